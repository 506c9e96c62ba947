//! One lease that is held here.
use std::time::Duration;

use super::{AGAIN, custody::Wait, elastic::Load};
use crate::{
    cell::{Description, InstanceState, LeaseInfo, Secrets, Served, Workload, state::RULES_OF_DATA_KEYS},
    codec::Blob,
    id::{CellId, ContentHash, InstanceId, NodeId},
    io::Start,
    machine::Deadline,
    time::{Instant, Timestamp, millis},
};

/// How far an instance is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// The data key of its app's secrets is not wrapped for this node yet.
    Locked,
    /// Its bytes are sought.
    Fetching {
        /// Which.
        content: ContentHash,
    },
    /// Ordered from the runtime.
    Starting,
    /// Serves.
    Running,
    /// Idle and stopped. It counts as serving, because a request starts it.
    Parked,
    /// Stopped after `hold_for`, until the cell confirms the lease.
    Lapsed,
    /// Does not start, and why.
    Failed(String),
}

#[derive(Debug)]
pub(super) struct Held {
    pub(super) generation: u64,
    pub(super) line: u64,
    pub(super) writer: u64,
    pub(super) rules: u32,
    pub(super) duration: Duration,
    pub(super) phase: Phase,
    /// The release that serves now: a new one that is still starting, or fails to, does not take it away.
    pub(super) serving: Option<u64>,
    /// It takes no new requests: its node drains and others serve, or its node stops.
    pub(super) lets_go: bool,
    /// Of the last renewal that was asked for.
    pub(super) serial: u64,
    pub(super) renew_at: Instant,
    /// The cell has taken a renewal of this process.
    pub(super) was_renewed: bool,
    /// For the data key.
    pub(super) wait: Option<Wait>,
    /// The release that runs, or is being started.
    pub(super) release: Option<u64>,
    pub(super) load: Load,
    pub(super) hold_for: Duration,
    /// When the first renewal since the last accepted one was sent.
    pub(super) unconfirmed_since: Option<Instant>,
}

/// All that an instance is given, but its bounds: when any of it changes, it is started anew.
#[derive(PartialEq)]
struct Given<'a> {
    release: u64,
    rolled_back_to: Option<u64>,
    workload: &'a Workload,
    env: &'a [(String, String)],
    /// [`Secrets::word`]: another data key is no other word.
    secrets: (u64, Blob),
    /// Its node can open them.
    opens: bool,
    outbound: &'a [String],
}

impl<'a> Given<'a> {
    /// As the cell says; `None`: it has no such release.
    fn by(description: &'a Description, node: NodeId) -> Option<Self> {
        let release = description.release()?;
        Some(Self {
            release: release.number,
            rolled_back_to: release.rolled_back_to,
            workload: &release.workload,
            env: &description.env,
            secrets: description.secrets.word(),
            opens: description.secrets.open_to(node),
            outbound: &description.policy.outbound,
        })
    }
}

impl Held {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            generation: 0,
            line: 0,
            writer: 0,
            rules: 0,
            duration: AGAIN,
            phase: Phase::Starting,
            serving: None,
            lets_go: false,
            serial: 0,
            renew_at: now + AGAIN,
            was_renewed: false,
            wait: None,
            release: None,
            load: Load::default(),
            hold_for: Duration::MAX,
            unconfirmed_since: None,
        }
    }

    /// Takes in what the cell says, and said before.
    pub(super) fn take(&mut self, before: Option<&Description>, description: &Description, lease: &LeaseInfo) {
        let wanted = Given::by(description, lease.node);
        let given = before.filter(|_| self.release.is_some()).and_then(|before| Given::by(before, lease.node));
        let same = self.generation == lease.generation && given == wanted;
        self.generation = lease.generation;
        self.line = description.line;
        self.writer = description.writer;
        self.rules = description.rules;
        self.duration = lease.duration;
        self.hold_for = description.policy.cut.hold_for;
        self.load.follow(description, lease);
        if same {
            return;
        }
        let content = wanted.as_ref().and_then(|wanted| wanted.workload.stored());
        // By earlier rules nobody will ever wrap the data key for this node.
        let locked = description.rules >= RULES_OF_DATA_KEYS && wanted.as_ref().is_some_and(|wanted| !wanted.opens);
        self.release = wanted.map(|wanted| wanted.release);
        self.phase = match content {
            Some(_) if locked => Phase::Locked,
            Some((content, _)) => Phase::Fetching { content },
            None => Phase::Failed("this kind of workload does not run on this node".into()),
        };
    }

    /// The cell has a later renewal than the one of this serial. Once it has taken one of this process, that is a copy or was overtaken. Until
    /// then it may be of an earlier process, whose clock was ahead: serials begin at the time of day. Twice as much is beyond any clock's error.
    pub(super) fn was_behind(&mut self, now: Instant, serial: u64) {
        let is_stuck = !self.was_renewed && serial == self.serial;
        if let Some(beyond) = serial.checked_mul(2).filter(|_| is_stuck) {
            (self.serial, self.renew_at) = (beyond, now);
        }
    }

    /// What the cell is told.
    pub(super) fn state(&self) -> InstanceState {
        match &self.phase {
            Phase::Failed(why) if self.serving.is_none() => InstanceState::Failed(why.clone()),
            _ if self.serving.is_some() && !self.lets_go => InstanceState::Running,
            _ => InstanceState::Starting,
        }
    }

    /// And which release.
    pub(super) fn served(&self) -> Option<Served> {
        let stuck = match &self.phase {
            Phase::Failed(why) => Some(why.clone()),
            Phase::Locked
            | Phase::Fetching { .. }
            | Phase::Starting
            | Phase::Running
            | Phase::Parked
            | Phase::Lapsed => None,
        };
        Some(Served { release: self.serving?, stuck })
    }

    /// Whether this release is being started.
    pub(super) fn starts(&self, release: u64) -> bool {
        self.phase == Phase::Starting && self.release == Some(release)
    }

    /// It serves now. That may have been ordered before the newest release was.
    pub(super) fn serves(&mut self, release: u64) {
        // A failure with the previous secrets may have been reported after this start was ordered.
        if self.release == Some(release) && matches!(self.phase, Phase::Starting | Phase::Failed(_)) {
            self.phase = Phase::Running;
        }
        self.serving = Some(release);
    }

    pub(super) fn wants(&self, wanted: ContentHash) -> bool {
        matches!(self.phase, Phase::Fetching { content } if content == wanted)
    }

    /// The order, now that the bytes are here.
    pub(super) fn start(&mut self, description: &Description, node: NodeId, instance: InstanceId) -> Option<Start> {
        let Given { release, workload, env, outbound, opens, .. } = Given::by(description, node)?;
        if description.rollout().is_some_and(|it| it.phase == crate::cell::rollout::Phase::Staged) {
            return None;
        }
        // Where it cannot open them it starts without, as it ever did by earlier rules.
        let secrets = if opens { description.secrets.clone() } else { Secrets::default() };
        self.phase = Phase::Starting;
        Some(Start {
            instance,
            generation: self.generation,
            tenant: description.tenant,
            app: description.app.clone(),
            release,
            workload: workload.clone(),
            env: env.to_vec(),
            secrets,
            outbound: outbound.to_vec(),
            resources: description.policy.instance,
        })
    }

    pub(super) fn deadline(&self) -> Deadline {
        Deadline { at: self.renew_at, reason: "renew a lease" }
    }
}

/// When a lease of this cell is renewed next: all holders do so at one moment of the wall clock, another for each cell, so
/// that the cell's members wake once for all of them. Later than a quarter of `every`, and within five quarters.
pub(super) fn until_renewal(wall: Timestamp, cell: CellId, every: Duration) -> Duration {
    let every = millis(every).max(1);
    let own = cell.0.iter().fold(0_u64, |sum, byte| sum.wrapping_mul(257).wrapping_add(u64::from(*byte))) % every;
    let left = every - (wall.0 + every - own) % every;
    Duration::from_millis(if left * 4 > every { left } else { left + every })
}

/// A lease without what every renewal changes: what is worth writing to disk again.
pub(super) fn without_renewals(lease: LeaseInfo) -> LeaseInfo {
    LeaseInfo {
        renewed: Timestamp(0),
        state: InstanceState::Starting,
        served: None,
        load: lease.load.filter(|load| load.parked),
        ..lease
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cell::{State, fixture};

    #[test]
    fn all_holders_of_a_cells_leases_renew_at_one_moment_and_those_of_others_at_another() {
        let every = Duration::from_secs(3);
        let next = |wall: u64, cell: u8| wall + millis(until_renewal(Timestamp(wall), CellId([cell; 32]), every));
        let moments: Vec<u64> = (1_000_000..1_009_000).step_by(7).map(|wall| next(wall, 1) % 3_000).collect();
        assert!(moments.iter().all(|moment| *moment == moments[0]), "{moments:?}");
        assert_ne!(next(1_000_000, 1) % 3_000, next(1_000_000, 2) % 3_000);
        for wall in 1_000_000..1_003_000 {
            let wait = next(wall, 1) - wall;
            assert!(wait > 750 && wait <= 3_750, "{wait} ms");
        }
        assert_eq!(until_renewal(Timestamp(0), CellId::default(), Duration::ZERO), Duration::from_millis(1));
    }

    #[test]
    fn a_release_that_does_not_start_leaves_the_one_before_serving_and_the_next_one_takes_over() {
        let hosts = fixture::hosts(3);
        let description = |release: u64| {
            let mut description = State::found(&fixture::genesis(&hosts)).unwrap().description();
            description.current = release;
            description.releases[0].number = release;
            description
        };
        let mut held = Held::new(Instant::START);
        let deployed = |held: &mut Held, release: u64| {
            let description = description(release);
            let lease = &description.leases[0];
            held.take(None, &description, lease);
            assert!(matches!(held.phase, Phase::Fetching { .. }), "{:?}", held.phase);
            held.start(&description, lease.node, lease.instance).expect("the cell has this release")
        };
        assert_eq!((deployed(&mut held, 1).release, held.state()), (1, InstanceState::Starting));
        held.serves(1);
        assert_eq!(held.served(), Some(Served { release: 1, stuck: None }));

        deployed(&mut held, 2);
        assert_eq!(held.state(), InstanceState::Running, "the first one, meanwhile");
        assert!(held.starts(2) && !held.starts(1));
        held.phase = Phase::Failed("it traps".to_owned());
        assert_eq!(held.state(), InstanceState::Running);
        assert_eq!(held.served(), Some(Served { release: 1, stuck: Some("it traps".to_owned()) }));

        deployed(&mut held, 3);
        held.serves(1);
        assert!(held.starts(3), "an old order's word does not take it for started");
        held.serves(3);
        assert_eq!((held.served(), held.phase), (Some(Served { release: 3, stuck: None }), Phase::Running));
    }
}
