//! Three voters' controllers on one real cell state, with crashes, stale views and reports that get lost.

use bocage_base::{
    codec::Blob,
    id::ContentHash,
    random::{Rng, Seed},
    time::Now,
};
use bocage_cell::{
    cell::{
        CellGenesis, Command, Description, HostReport, Outcome, State, TenantAction,
        fixture::{self, FOUNDED, Founding},
        state::RULES_MAX,
    },
    internal::operation::{Data, Kind, Loaded, ORDER_LASTS, Order},
};

use super::*;

/// The time that a copy takes.
const COPY_SECONDS: u64 = 40;

struct Cell {
    founding: Founding,
    state: State,
    second: u64,
    voters: Vec<Voter>,
    rng: Rng,
    /// The share of reads and reports that fail, in percent. Half of the failed reports are applied all the same.
    loss: u64,
    /// What a copy ends with.
    result: Step,
    /// The voters and seconds at which copies began.
    begun: Vec<(usize, u64)>,
}

struct Voter {
    copier: Copier,
    /// Its replica, which is one step behind the leader's.
    view: Description,
    /// The attempt that it is running, and when that ends.
    copying: Option<(u32, u64)>,
    is_up: bool,
    is_ready: bool,
}

impl Cell {
    /// A restore in place has just been ordered.
    fn new(seed: u8) -> Self {
        let founding = Founding::of(&fixture::hosts(3));
        let mut state = State::found(&CellGenesis { rules: RULES_MAX, ..founding.genesis() }).unwrap();
        let source = ContentHash::default();
        let data = Data::Backup { plan: source, key: Blob::default(), size_bytes: 1, until_ms: None, time: FOUNDED };
        let order = Order { kind: Kind::Restore, source, release: 1, data, only: None, scale: None, secrets: None };
        let action: TenantAction = Operation::action(Some(&order));
        let entry = fixture::entry(&state, founding.tenant.command(&state, fixture::op("order", 1), action));
        assert_eq!(state.apply(state.applied() + 1, &entry).outcome, Outcome::Done);
        let voter = |_| Voter {
            copier: Copier::default(),
            view: state.description(),
            copying: None,
            is_up: true,
            is_ready: true,
        };
        let (voters, rng) = ((0..3).map(voter).collect(), Seed([seed; 32]).rng());
        let result = Step::Finish(Loaded { previous: Some(4), missing: None });
        Self { founding, state, second: 0, voters, rng, loss: 0, result, begun: Vec::new() }
    }

    fn operation(&self) -> Operation {
        Operation::of(&self.state.description()).unwrap()
    }

    fn is_lost(&mut self) -> bool {
        self.rng.below(100) < self.loss
    }

    fn crash(&mut self, number: usize) {
        let voter = &mut self.voters[number];
        (voter.copier, voter.copying) = (Copier::default(), None);
    }

    /// Until the operation ends, for at most this long.
    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            if self.operation().phase != Phase::Copying {
                return;
            }
            self.second += 1;
            for number in 0..3 {
                if self.voters[number].is_up {
                    self.end_copy(number);
                    self.settle(number);
                }
            }
        }
    }

    fn end_copy(&mut self, number: usize) {
        let (attempts, second, voter) = (self.operation().attempts, self.second, &mut self.voters[number]);
        if let Some((attempt, _)) = voter.copying.take_if(|(attempt, ends)| *attempt != attempts || *ends <= second) {
            let superseded = Step::Fail { error: "superseded".into(), is_final: false };
            voter.copier.finished(if attempt == attempts { self.result.clone() } else { superseded });
        }
    }

    /// As the daemon executes a controller.
    fn settle(&mut self, number: usize) {
        let (host, elapsed) = (self.founding.voters[number].clone(), Duration::from_secs(self.second));
        let now = Now { instant: Instant::START + elapsed, wall: FOUNDED + elapsed };
        let mut app = std::mem::replace(&mut self.voters[number].view, self.state.description());
        let (facts, mut is_current) =
            (CopyFacts { is_ready: self.voters[number].is_ready, ..CopyFacts::default() }, false);
        for _ in 0..20 {
            match self.voters[number].copier.step(&View::new(&app, host.node(), now, is_current), &facts) {
                Action::Read if self.is_lost() => return,
                Action::Read => (app, is_current) = (self.state.description(), true),
                Action::Write(write) => {
                    let is_lost = self.is_lost();
                    if is_lost && self.rng.below(2) == 0 {
                        return;
                    }
                    let report = HostReport { cell: app.cell, line: app.line, action: write.action() };
                    let mut entry = fixture::entry(&self.state, Command::Report(host.identity().seal(&report)));
                    entry.stamp = now.wall;
                    let outcome = self.state.apply(self.state.applied() + 1, &entry).outcome;
                    if is_lost || matches!(outcome, Outcome::Refused(_)) {
                        return;
                    }
                }
                Action::Run(operation) => {
                    assert_eq!(operation.runner.unwrap().node, host.node());
                    let running = self.voters[number].copying.replace((operation.attempts, self.second + COPY_SECONDS));
                    assert_eq!(running, None, "a voter runs one copy at a time");
                    self.begun.push((number, self.second));
                }
                Action::Idle | Action::Wait(_) => return,
            }
        }
        panic!("the controller does not settle");
    }
}

#[test]
fn one_voter_copies_for_longer_than_the_others_would_wait_for_a_silent_one() {
    let mut cell = Cell::new(0);
    cell.run(60);
    assert_eq!((cell.begun.len(), cell.operation().phase, cell.operation().loaded.previous), (1, Phase::Done, Some(4)));
}

#[test]
fn another_voter_takes_over_from_a_dead_one_and_a_restarted_one_begins_again_at_once() {
    for (is_dead, pause) in [(true, 17..=25), (false, 1..=2)] {
        let mut cell = Cell::new(0);
        cell.run(10);
        let first = cell.begun[0].0;
        cell.crash(first);
        cell.voters[first].is_up = !is_dead;
        cell.run(100);
        let [_, (second, began)] = cell.begun[..] else { panic!("{:?}", cell.begun) };
        assert!(pause.contains(&(began - 10)) && (second != first) == is_dead, "{:?}", cell.begun);
        assert_eq!(cell.operation().phase, Phase::Done);
    }
}

#[test]
fn only_a_voter_that_is_ready_copies() {
    let mut cell = Cell::new(0);
    cell.voters.iter_mut().for_each(|voter| voter.is_ready = false);
    cell.run(30);
    cell.voters[2].is_ready = true;
    cell.run(60);
    assert_eq!((cell.begun[0].0, cell.operation().phase), (2, Phase::Done));
}

#[test]
fn a_failed_attempt_passes_to_another_voter_until_the_order_expires() {
    let mut cell = Cell::new(0);
    cell.result = Step::Fail { error: "the target is down".into(), is_final: false };
    cell.run(100);
    assert_ne!(cell.begun[0].0, cell.begun[1].0);
    cell.second += ORDER_LASTS.as_secs();
    cell.run(200);
    let Operation { phase, failure, .. } = cell.operation();
    assert_eq!(
        (phase, &failure.unwrap().error[..]),
        (Phase::Failed, "it did not finish within a day: the target is down")
    );
}

#[test]
fn it_finishes_once_the_faults_end() {
    for seed in 0..12 {
        let mut cell = Cell::new(seed);
        cell.loss = 40;
        for _ in 0..8 {
            let (number, seconds) = (cell.rng.below(3).try_into().unwrap(), 1 + cell.rng.below(25));
            cell.crash(number);
            cell.voters[number].is_up = cell.rng.below(3) > 0;
            cell.run(seconds);
        }
        cell.loss = 0;
        cell.voters.iter_mut().for_each(|voter| voter.is_up = true);
        cell.run(RUNNER_SILENCE_MAX.as_secs() + RETRY_MAX.as_secs() + 2 * COPY_SECONDS);
        assert_eq!(cell.operation().phase, Phase::Done, "seed {seed}: {:?}", cell.begun);
    }
}
