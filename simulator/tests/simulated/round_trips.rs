//! Placement by measured round trips, where the cheaper Belgian nodes are really in Tokyo and report 1 ms.

use std::{
    cell::RefCell,
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use bocage_protocol::{
    birth::Distances,
    cell::TenantAction,
    command::{Command, Reply},
    config::Config,
    context::Context,
    id::{NodeId, RequestId},
    io::{Input, LinkChange, Output},
    machine::{Deadline, Machine},
    node::Node,
    placement::Policy,
    property::{Properties, Witness},
    random::Seed,
    store::Boot,
    time::{Instant, Now},
};
use bocage_simulator::{Cores, Daemon, Options, run_with};

use crate::common::parsed;

/// `db` starts before anything is measured, so `BE-1` gets a replica, which its crash then moves.
const MESH: &str = r#"name = "round-trips"
duration_s = 900
settle_s = 45
workload.clients = 0
population = [
    { jurisdiction = "FR", operators = 3, city = "Paris", price = 10 },
    { jurisdiction = "BE", city = "Tokyo", price = 11 },
    { jurisdiction = "BE", city = "Tokyo", price = 12 },
    { jurisdiction = "BE", operators = 7, city = "Paris", price = 13 },
]
fault = [{ at_s = 120, what = "crash", who = { operator = "BE-1" }, for_s = 60 }]
[[app]]
name = "db"
home = ["FR", "BE"]
[app.load.volume]
size_mib = 10
repair_delay_s = 0
"#;
const FAR: [&str; 2] = ["BE-1", "BE-2"];
const PING: Duration = Duration::from_secs(5);
const PREVIEW_AT: Duration = Duration::from_secs(100);
const IDLE_FROM: Duration = Duration::from_mins(5);
const OWN: RequestId = RequestId(u64::MAX);

#[derive(Debug, Default)]
struct Observed {
    /// Each node previews an app like `db`, and then five instances near it.
    questions: Vec<Command>,
    /// With the operators of the voters or, near `db`, of the instances.
    previews: Vec<(Distances, Vec<String>)>,
    idle_frames: u64,
}

thread_local! {
    static OBSERVED: RefCell<Observed> = RefCell::default();
}

/// With `PINGS`, it pings each link every 5 s, as a daemon's transport does.
struct Pinging<const PINGS: bool> {
    node: Node,
    lies: bool,
    links: BTreeMap<NodeId, Duration>,
    next: Instant,
    asked: usize,
    outputs: VecDeque<Output>,
}

impl<const PINGS: bool> Pinging<PINGS> {
    fn drain(&mut self, now: Now) {
        while let Some(output) = self.node.poll_output() {
            if let Output::Reply { request: OWN, result } = output {
                let Ok(Reply::Planned(mut plan)) = result else { panic!("{result:?}") };
                let distances = Distances::take(&mut plan);
                let role = if distances.near.is_some() { "instance" } else { "voter" };
                let operators = plan.placed.into_iter().filter(|it| it.role == role).map(|it| it.operator_name);
                OBSERVED.with_borrow_mut(|it| it.previews.push((distances, operators.collect())));
                continue;
            }
            if matches!(output, Output::Send { .. }) && now.instant.as_duration() > IDLE_FROM {
                OBSERVED.with_borrow_mut(|it| it.idle_frames += 1);
            }
            self.outputs.push_back(output);
        }
    }
}

impl<const PINGS: bool> Daemon for Pinging<PINGS> {
    fn open(config: Config, seed: Seed, boot: Boot, now: Now) -> Self {
        let lies = FAR.contains(&&*config.identity.certificate().operator.name);
        let (node, next) = (Node::open(config, seed, boot, now), now.instant + PING);
        let mut this = Self { node, lies, links: BTreeMap::new(), next, asked: 0, outputs: VecDeque::new() };
        this.drain(now);
        this
    }

    fn testify(&self, witness: &mut dyn Witness) {
        self.node.properties(witness);
    }
}

fn questions(deploy: &Command) -> Option<Vec<Command>> {
    let Command::Deploy { release, .. } = deploy else { return None };
    let command = release.open().ok()?;
    let TenantAction::Release(db) = command.action else { return None };
    let mut web = Policy::default();
    (web.scale.min, web.scale.max) = (5, 5);
    Some(vec![Distances::ask(db.policy, None), Distances::ask(web, Some((command.tenant, &db.app)))])
}

impl<const PINGS: bool> Machine for Pinging<PINGS> {
    type Input = Input;
    type Output = Output;

    fn handle_input(&mut self, now: Now, input: Input) {
        match &input {
            Input::Link { peer, change: LinkChange::RoundTrip(time) } if PINGS => {
                self.links.insert(*peer, if self.lies { Duration::from_millis(1) } else { *time });
            }
            Input::Link { peer, change: LinkChange::Down } => drop(self.links.remove(peer)),
            Input::Command { command, .. } if let Some(questions) = questions(command) => {
                OBSERVED.with_borrow_mut(|it| it.questions = questions);
            }
            _ => {}
        }
        self.node.handle_input(now, input);
        self.drain(now);
    }

    fn handle_timeout(&mut self, now: Now) {
        self.node.handle_timeout(now);
        self.drain(now);
        if now.instant < self.next {
            return;
        }
        self.next = now.instant + PING;
        for (peer, time) in self.links.clone() {
            self.handle_input(now, Input::Link { peer, change: LinkChange::RoundTrip(time) });
        }
        let question = OBSERVED.with_borrow(|it| it.questions.get(self.asked).cloned());
        if let Some(command) = question.filter(|_| now.instant.as_duration() > PREVIEW_AT) {
            self.asked += 1;
            let context = Context::until(OWN, self.next);
            self.handle_input(now, Input::Command { context, command: Box::new(command) });
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Deadline> {
        self.node.poll_timeout().into_iter().chain([Deadline { at: self.next, reason: "ping" }]).min_by_key(|it| it.at)
    }
}

/// Also returns the operators that vote for `db` in the end.
fn run<const PINGS: bool>(seed: u64) -> (Observed, Vec<String>) {
    let scenario = parsed(MESH);
    let (report, _) = run_with::<Pinging<PINGS>>(&scenario, seed, &Options { cores: Cores::One, ..Options::default() });
    assert_eq!(report.violations, [], "seed {seed}");
    (OBSERVED.take(), report.operators.into_iter().filter(|it| it.votes > 0).map(|it| it.operator).collect())
}

fn has_far(operators: &[String]) -> bool {
    operators.iter().any(|it| FAR.contains(&it.as_str()))
}

#[test]
fn measurements_keep_work_from_far_liars_and_cost_an_idle_mesh_no_frames() {
    let ((guessed, guessed_voters), (measured, voters)) = (run::<false>(1), run::<true>(1));
    assert!(has_far(&guessed_voters) && !has_far(&voters) && voters.len() == 3, "{guessed_voters:?}, {voters:?}");
    for (observed, is_measured) in [(&guessed, false), (&measured, true)] {
        assert!(observed.previews.len() >= 2 * 12);
        for (distances, operators) in &observed.previews {
            let round_trip = distances.fsync.xor(distances.near).unwrap();
            assert_eq!((round_trip.is_measured, has_far(operators)), (is_measured, !is_measured), "{operators:?}");
        }
    }
    let [without, with] = [guessed.idle_frames, measured.idle_frames];
    assert!(with <= without * 105 / 100, "{with} frames against {without}");
}
