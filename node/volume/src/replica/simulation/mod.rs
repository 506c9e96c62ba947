//! Seeded faults against the replication and fencing machine: safety throughout, and liveness once they end.
mod world;
mod daemons;
mod liar;
mod lies;
mod repairs;
mod upgrades;

use std::{cell::Cell, collections::BTreeSet, time::Duration};

use self::world::{NODES, Verdict, World, node};
use super::{
    Replica,
    command::{Action, Command, Content, Reason},
    memory::{fuzz, fuzz_seeds},
    version,
};
use crate::{
    Deed, Node,
    batch::{Batch, Key, table},
    codec::{Data, encode},
};

const SECOND: Duration = Duration::from_secs(1);

/// Deliberate bugs, which show that the checks can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bug {
    EarlyAcknowledgement,
    MissingFence,
    NoLeaseWait,
    OneSealSuffices,
    AnyEpoch,
    AnyPlan,
    UncheckedWarrants,
    ReplayableOrders,
    AnySnapshot,
    UnlimitedSnapshots,
    NoVault,
    UnconfirmedImages,
    AnyChange,
    OneDismissalSuffices,
    ResetsOnHeartbeat,
    AdmitsEchoes,
    SignsBeforeSync,
    SameCopyId,
    NoAnchor,
    NoDoubt,
}

thread_local!(static PLANTED: Cell<Option<Bug>> = const { Cell::new(None) });

impl Bug {
    pub(super) fn is_planted(self) -> bool {
        PLANTED.get() == Some(self)
    }
}

impl World {
    fn isolate(&mut self, index: usize) {
        self.cuts.extend((0..NODES).flat_map(|other| [(index, other), (other, index)]));
    }

    fn heal(&mut self) {
        self.cuts.clear();
        self.promote();
        (0..NODES).for_each(|index| self.start(index));
    }

    /// As a cell does, once its learners hold the data.
    fn promote(&mut self) {
        let holds_data = |node: &Node| {
            let replica = self.hosts.get(&node.0[0].into()).and_then(|host| host.replica.as_ref());
            replica.is_some_and(|replica| replica.is_caught_up(replica.me.id))
        };
        if !self.plan.learners.is_empty() && self.plan.learners.iter().all(holds_data) {
            self.plan.voters.append(&mut self.plan.learners);
            self.plan.revision += 1;
        }
    }

    fn voter(&mut self) -> usize {
        let place = self.below(self.plan.voters.len());
        self.plan.voters.iter().nth(place).unwrap().0[0].into()
    }

    /// Exactly the desired voters hold replicas, and all of them know it.
    fn is_settled(&self) -> bool {
        self.hosts.values().map(|host| &host.me.node).eq(&self.plan.voters)
            && self.hosts.values().all(|host| {
                host.replica.as_ref().is_some_and(|replica| {
                    let control = replica.control();
                    let voters: BTreeSet<_> = control.voters().collect();
                    control.has_reached(&self.plan)
                        && replica.is_caught_up(host.me.id)
                        && voters == self.hosts.values().map(|host| host.me.id).collect()
                })
            })
    }

    /// Keeps one desired voter that has data, as placement does. The others vote at once, which is harsher than a cell.
    /// A guarded group of one must grow by learners, because only they take an image on its sole voter's word.
    fn replan(&mut self) {
        let kept = self.voter();
        if self
            .replica(kept)
            .is_some_and(|replica| replica.is_caught_up(replica.me.id) && replica.node.raft.promotable())
        {
            let count = [1, 3, 3, 3, 5][self.below(5)];
            let mut others = BTreeSet::new();
            while others.len() + 1 < count {
                let index = self.below(NODES);
                others.extend((index != kept).then(|| node(index)));
            }
            let grows_by_learners = self.daemons.are_guarding && self.plan.voters.len() == 1;
            (self.plan.voters, self.plan.learners) = ([node(kept)].into(), others);
            if !grows_by_learners {
                self.plan.voters.append(&mut self.plan.learners);
            }
            self.plan.revision += 1;
            self.start(kept);
        }
    }

    fn restore(&mut self, index: usize) {
        let (stream, stop, swap) = (self.id(), self.id(), self.id());
        self.order(index, Deed::Replace(None));
        self.daemons.swaps.extend(self.daemons.are_guarding.then_some((swap, stream)));
        if let Some(replica) = self.replica(index) {
            replica
                .request(stream, Action::Stage { stream, member: replica.me.id, volumes: [("data".into(), 0)].into() });
            replica.request(stop, Action::StopWriter { stream, fence: stream % 2 == 0 });
            replica.request(swap, Action::Swap { stream });
        }
    }

    fn disturb(&mut self) {
        let (index, other, voter) = (self.below(NODES), self.below(NODES), self.voter());
        match self.below(24) {
            0 => self.crash(index),
            1 if other == 0 => (0..NODES).for_each(|index| self.crash(index)),
            2 => self.replica(index).into_iter().for_each(|replica| replica.disk_mut().tear = Some(other % 2)),
            3 | 4 => self.isolate(voter),
            5 => drop(self.cuts.insert((index, other))),
            6 => self.hosts.get_mut(&index).into_iter().for_each(|host| host.paused = true),
            7 | 8 => self.replan(),
            9 if self.is_settled() && self.hosts.len() >= 3 => self.create(voter, false),
            10 => self.detach(index),
            11 => self.restore(voter),
            12..=14 => self.checkpoint(index),
            15..=17 => self.attach(voter),
            18..=21 => self.heal(),
            _ => self.start(index),
        }
    }

    /// Ends the faults. A writer must then commit, and the members must reach the plan.
    fn converge(&mut self) -> Verdict {
        self.lossy = false;
        let index = self.voter();
        self.detach(index);
        for _ in 0..90 {
            self.heal();
            match self.hosts[&index].writer {
                None => self.attach(index),
                Some(writer) if writer.committed > 2 && self.is_settled() => {
                    // Leaves time for all that is in flight, so that only a real loss fails the audit.
                    self.detach(index);
                    return self.run(2 * SECOND).and_then(|()| self.audit(index));
                }
                Some(_) => {}
            }
            self.run(SECOND)?;
        }
        self.dump();
        Err("the group did not recover")
    }

    /// In version 4, a group needs a recovery if its quorum depends on an image that only one operator can confirm.
    fn converge_or_recover(&mut self) -> Verdict {
        let verdict = self.converge();
        let replicas = || self.hosts.iter().filter_map(|(index, host)| Some((*index, host.replica.as_ref()?)));
        let newest = replicas().map(|it| it.1.control.applied).max();
        let ahead = replicas().filter(|it| Some(it.1.control.applied) == newest && it.1.control.is_guarded());
        let [survivor] = ahead.map(|it| it.0).collect::<Vec<_>>()[..] else { return verdict };
        if verdict != Err("the group did not recover") || replicas().any(|it| it.1.has_leader()) {
            return verdict;
        }
        self.recover_from(survivor)?;
        self.converge()
    }

    fn dump(&self) {
        println!("{:?}", self.plan);
        for Replica { me, node, control, .. } in self.hosts.values().filter_map(|host| host.replica.as_ref()) {
            let (raft, revision) = (&node.raft, control.plan.as_ref().map(|plan| plan.revision));
            println!("{:?} as {}: {:?} in term {} at {}", me.node, me.id, raft.state, raft.term, control.applied);
            println!("  revision {revision:?}, {:?}", control.members);
        }
    }

    fn writing(seed: u64, founders: usize, writer: usize) -> Self {
        Self::new(seed, founders).written_by(writer)
    }

    fn written_by(mut self, writer: usize) -> Self {
        self.attach(writer);
        self.run(3 * SECOND).unwrap();
        assert!(self.hosts[&writer].writer.unwrap().committed > 0);
        self
    }

    fn is_leased(&self, index: usize) -> bool {
        self.hosts[&index].writer.is_some_and(|writer| writer.leased_until > self.now)
    }
}

fn storm(seed: u64) -> Result<World, &'static str> {
    batter(World::writing(seed, [3, 1, 3, 5][(seed % 4) as usize], 0))
}

fn guarded_storm(seed: u64) -> Result<World, &'static str> {
    batter(World::new(seed, [3, 1, 3, 5][(seed % 4) as usize]).guarded().written_by(0))
}

fn batter(mut world: World) -> Result<World, &'static str> {
    world.lossy = true;
    for _ in 0..60 {
        world.disturb();
        let pause = [50, 150, 600, 4000][world.below(4)];
        world.run(Duration::from_millis(pause))?;
    }
    world.converge_or_recover().map(|()| world)
}

fn weather(storm: fn(u64) -> Result<World, &'static str>, seeds: impl IntoIterator<Item = u64>) {
    let (mut images, mut failures) = (0, Vec::new());
    for seed in seeds {
        match std::panic::catch_unwind(|| storm(seed)).unwrap_or(Err("panicked")) {
            Ok(world) => images += world.images,
            Err(failure) => failures.push((seed, failure)),
        }
    }
    assert_eq!(failures, []);
    assert!(images > 0);
}

#[test]
fn acknowledged_writes_survive_crashes_partitions_and_membership_changes() {
    weather(storm, 0..24);
}

#[test]
fn so_they_do_when_changes_need_seals_and_images_confirmation() {
    weather(guarded_storm, 0..12);
}

#[test]
fn a_late_removal_notice_spares_a_replica_that_was_added_again() {
    assert_eq!(storm(480).err(), None);
}

#[test]
fn a_seed_determines_the_run() {
    let (first, second) = (storm(3).unwrap(), storm(3).unwrap());
    assert_eq!((first.now, first.history), (second.now, second.history));
}

#[test]
fn planted_bugs_are_caught() {
    for (bug, failure) in [
        (Bug::EarlyAcknowledgement, "an acknowledged batch was lost"),
        (Bug::MissingFence, "a fenced writer's batch was applied"),
        (Bug::NoLeaseWait, "two writers hold leases"),
    ] {
        PLANTED.set(Some(bug));
        assert_eq!((0..40).find_map(|seed| storm(seed).err()), Some(failure));
    }
    PLANTED.set(None);
}

#[test]
fn a_partitioned_writer_pauses_and_resumes() -> Verdict {
    let mut world = World::writing(0, 3, 0);
    world.isolate(0);
    world.run(10 * SECOND)?;
    assert!(!world.is_leased(0));
    let paused = world.hosts[&0].writer.unwrap();
    world.heal();
    world.run(4 * SECOND)?;
    assert!(world.is_leased(0) && world.hosts[&0].writer.unwrap().committed > paused.committed + 8);
    world.audit(0)
}

#[test]
fn a_successor_waits_only_for_a_lease_that_was_not_released() -> Verdict {
    let mut world = World::writing(0, 3, 0);
    world.detach(0);
    world.attach(1);
    world.run(SECOND)?;
    assert!(world.is_leased(1));
    world.crash(1);
    world.attach(2);
    world.run(5 * SECOND)?;
    assert!(!world.is_leased(2));
    world.run(5 * SECOND)?;
    assert!(world.is_leased(2));
    Ok(())
}

#[test]
fn recovery_starts_from_the_most_advanced_survivor() -> Verdict {
    for (ahead, behind) in [(3, 4), (4, 3)] {
        let mut world = World::writing(0, 5, 0);
        world.isolate(behind);
        world.run(3 * SECOND)?;
        world.hosts.retain(|index, _| *index > 2);
        (world.plan.recovery, world.plan.voters) = (1, [0, ahead, behind].map(node).into());
        world.create(0, true);
        world.converge()?;
    }
    Ok(())
}

#[test]
fn recovery_comes_up_empty_only_if_no_founder_ever_had_a_replica() -> Verdict {
    let mut world = World::new(0, 3);
    world.plan.recovery = 1;
    (0..3).for_each(|index| world.create(index, index > 0));
    assert_eq!(world.converge(), Err("the group did not recover"));
    world.create(0, true);
    world.converge()
}

#[test]
fn a_batch_outside_its_volume_only_fences_its_writer() {
    let mut world = World::writing(0, 1, 0);
    let row = |key| Batch { rows: [(key, None)].into(), ..Batch::default() };
    let block = Key::new(1, 2, table::BLOCK);
    for batch in [
        row(Key::header(0)),
        row(Key::header(2)),
        row(Key::new(1, 2, table::EXTENT)),
        Batch { holes: vec![(block.at(9), 3)], ..Batch::default() },
        Batch { blocks: [(block.at(u64::MAX), Data::default())].into(), ..Batch::default() },
        Batch { blocks: [(block, Data::copy(&[1; 4097]))].into(), ..Batch::default() },
    ] {
        let mut control = world.replica(0).unwrap().control().clone();
        let writer = control.writer.clone().unwrap();
        assert_eq!(control.apply(Command::Write { stream: writer.id, sequence: writer.sequence + 1, batch }), None);
        assert_eq!(control.writer, None);
    }
}

#[test]
fn only_members_of_the_same_recovery_epoch_are_heard() {
    let recorded = World::writing(0, 3, 1).recorded;
    for (sender, from, recovery, is_heard) in [(1, 2, 0, true), (4, 9, 0, false), (2, 2, 0, false), (1, 2, 1, false)] {
        let mut world = World::new(0, 3);
        let replica = world.replica(0).unwrap();
        for mut envelope in recorded.clone() {
            (envelope.from, envelope.recovery) = (from, recovery);
            replica.receive(SECOND, node(sender), envelope);
        }
        assert_eq!(replica.node.raft.term > 1, is_heard);
    }
}

#[test]
fn damaged_messages_and_entries_cause_no_panic() {
    let mut world = World::writing(0, 3, 1);
    let conversation: Vec<u8> = world.recorded.iter().flat_map(encode).collect();
    assert!(conversation.len() > 500);
    let seeds = [fuzz_seeds(), vec![conversation]].concat();
    for seed in seeds.iter().cycle().take(3000) {
        let mut bytes = seed.clone();
        for _ in 0..2 {
            bytes[world.below(seed.len())] ^= 1 << world.below(5);
        }
        fuzz(&bytes);
    }
}

#[test]
fn daily_snapshots_expire_and_manual_ones_stay() {
    let mut control = World::writing(0, 1, 0).replica(0).unwrap().control().clone();
    assert!(!control.needs_daily_snapshot(0));
    control.plan.as_mut().unwrap().snapshots_kept = 2;
    for hour in 0..100 {
        let reason = if hour == 0 { Reason::Manual } else { Reason::Daily };
        let content = Content { root: [0; 32], bytes: 1, time: hour * 3600, reason };
        if control.needs_daily_snapshot(content.time) {
            let request = Command::Request { id: hour, after: 0, action: Action::AddSnapshot { member: 1, content } };
            control.apply(request.clone());
            control.apply(request);
        }
    }
    assert_eq!(control.snapshots.values().map(|record| record.content.time / 3600).collect::<Vec<_>>(), [0, 73, 97]);
}

mod slow {
    use super::*;

    #[test]
    #[ignore = "slow"]
    fn acknowledged_writes_survive_many_more_seeds() {
        weather(storm, 24..1000);
    }

    #[test]
    #[ignore = "slow"]
    fn so_they_do_in_version_4() {
        weather(guarded_storm, 12..150);
        upgrades::upgrade_during(8..40, version::FOURTH);
    }

    #[test]
    #[ignore = "slow"]
    fn snapshots_survive_a_lying_voter_for_many_more_seeds() {
        lies::lie_during(8..520);
    }

    #[test]
    #[ignore = "slow"]
    fn wipes_and_upgrades_are_survived_for_many_more_seeds() {
        repairs::wipe_during(12..300);
        upgrades::upgrade_during(8..300, version::THIRD);
    }
}
