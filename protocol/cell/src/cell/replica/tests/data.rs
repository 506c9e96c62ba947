//! What a leader concludes from data reports. Replicas 1 to 3 vote, 1 writes, and 4 may join.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bocage_base::{
    codec,
    id::{ContentHash, NodeId, ReplicaId},
    time::{Instant, Timestamp},
};
use bocage_membership::identity::Signed;
use bocage_scheduling::placement::Volume;

use self::Fact::{
    Dead, Evicts, Hears, Is, Joins, Needed, Progress, Promises, Ready, Recovered, Rejoins, Returned, Unlinked, Wait,
    Wiped,
};
use crate::cell::{
    Base, CellGenesis, Command, Entry, Eviction, Evidence, HostAction, HostReport, Need, Outcome, Repair, Role, State,
    Workload,
    data::{
        Data, DataReport,
        DataState::{self, Behind, Copying, Current, Failed, Full, Unavailable},
        Reported,
    },
    replica::{
        mend::{Down, Known, Seen, Step},
        votes::Votes,
        writer,
    },
    state::{
        RULES_MAX,
        fixture::{self, Host},
    },
    successor::Promise,
};

/// The numbers are replicas, or seconds.
#[derive(Clone, Copy, Debug)]
enum Fact {
    Is(u64, DataState),
    /// It is current, and the writer leads its volume.
    Hears(u64),
    Evicts(u64),
    /// Replica 4 comes for this one's vote.
    Joins(u64),
    /// Its node is back with an empty disk, as a learner.
    Rejoins(u64),
    /// The cell continues from replica 1 alone, and has gained node 2 again.
    Recovered,
    Progress(u32),
    Ready,
    Unlinked(u64),
    Dead(u64),
    Wiped(u64),
    /// Some node has come back.
    Returned,
    Wait(u64),
    /// It reserves room for the writer's failover.
    Promises(u64),
    /// The app has needed a writer for so long.
    Needed(u64),
}

struct Cell {
    state: State,
    now: Timestamp,
    unlinked: BTreeMap<NodeId, Timestamp>,
    down: BTreeMap<NodeId, Down>,
    wiped: BTreeSet<ReplicaId>,
    returned: Option<Timestamp>,
    writer_needed_for: Duration,
}

fn host(replica: u64) -> Host {
    Host::new(&format!("operator {replica}"), &format!("site {replica}"), "FR")
}

fn copy(state: DataState) -> DataReport {
    let (position, repair_delay) = ((state != Copying).then_some((0, 1, 1)), Duration::from_secs(100));
    DataReport { state, position, votes: state != Copying, has_leader: true, repair_delay, ..DataReport::default() }
}

impl Cell {
    fn after(facts: &[Fact]) -> Self {
        let mut founding = fixture::Founding::of(&[1, 2, 3].map(host));
        founding.release.workload = Workload::containers(ContentHash([7; 32]), 1);
        founding.release.policy.set_volume(Volume { name: "data".into(), size_bytes: 1 << 30, snapshots: 0 });
        let state = State::found(&CellGenesis { rules: RULES_MAX, ..founding.genesis() }).unwrap();
        let (unlinked, down, wiped, returned, writer_needed_for) = Default::default();
        let mut cell = Self { now: state.time(), state, unlinked, down, wiped, returned, writer_needed_for };
        [1, 2, 3].map(|it| Is(it, Current)).iter().chain(facts).for_each(|fact| cell.learn(*fact));
        cell
    }

    fn learn(&mut self, fact: Fact) {
        match fact {
            Is(replica, state) => self.report(replica, copy(state)),
            Hears(replica) => self.report(replica, DataReport { writer_leads: true, ..copy(Current) }),
            Progress(copied_permille) => self.report(4, DataReport { copied_permille, ..copy(Copying) }),
            Evicts(by) => {
                let (replica, instance) = (Some(ReplicaId(by)), (by == 1).then_some(1));
                self.act(by, HostAction::Evict(Eviction { replica, instance, reason: "why".into(), made: self.now }));
            }
            Joins(voter) => {
                let is_wiped = self.wiped.contains(&ReplicaId(voter));
                let evidence = if is_wiped { Evidence::Wiped(host(voter).node()) } else { Evidence::Policy };
                self.add(4, Some(voter), evidence);
                self.learn(Progress(0));
            }
            Rejoins(voter) => self.add(voter, Some(voter), Evidence::Wiped(host(voter).node())),
            Recovered => {
                let base = Base { node: host(1).node(), replica: ReplicaId(1), term: 1, index: self.state.applied() };
                let papers = fixture::recovery(&self.state, base, &fixture::Party::tenant("tess"), &[], self.now);
                self.state = fixture::recovered(&self.state, papers, &host(1), self.now).unwrap();
                self.add(2, None, Evidence::Policy);
                self.act(2, HostAction::Ready(self.seat(2)));
                self.apply(Command::Repair(Box::new(Repair::Promote { learner: self.seat(2), leaves: None })));
            }
            Ready => {
                self.learn(Is(4, Current));
                self.act(4, HostAction::Ready(ReplicaId(4)));
            }
            Unlinked(replica) => self.unlinked.extend([(host(replica).node(), self.now)]),
            Dead(replica) => {
                self.learn(Unlinked(replica));
                self.down.insert(host(replica).node(), Down { since: Instant::default(), verdicts: Vec::new() });
            }
            Wiped(replica) => self.wiped.extend([ReplicaId(replica)]),
            Promises(by) => {
                let app = self.state.description();
                self.act(by, Promise::action(Promise::wanted_by(&app), &app));
            }
            Needed(seconds) => self.writer_needed_for = Duration::from_secs(seconds),
            Returned => self.returned = Some(self.now),
            Wait(seconds) => self.now = self.now + Duration::from_secs(seconds),
        }
    }

    fn seat(&self, node: u64) -> ReplicaId {
        self.state.replica_of(host(node).node()).unwrap()
    }

    fn add(&mut self, node: u64, replaces: Option<u64>, evidence: Evidence) {
        let (candidate, grant) = (host(node).candidate(), host(node).grant_to(&self.state, Role::Learn));
        let add = Repair::AddLearner { replaces: replaces.map(ReplicaId), evidence, candidate, grant };
        self.apply(Command::Repair(Box::new(add)));
        self.apply(host(node).support(&self.state, self.seat(node), RULES_MAX));
        if self.state.anchor().is_some() {
            self.apply(host(node).anchor(&self.state));
        }
    }

    fn report(&mut self, by: u64, report: DataReport) {
        let members =
            [(self.seat(by), Reported { report, serial: self.state.applied(), ..Reported::default() })].into();
        let value = codec::encode(&Data { members, ..Data::default() });
        self.act(by, HostAction::Annotate { key: Data::KEY.into(), expected: 0, value });
    }

    fn act(&mut self, by: u64, action: HostAction) {
        let report = HostReport { cell: self.state.cell(), line: self.state.line(), action };
        self.apply(Command::Report(Signed::seal(&host(by).keys, &report)));
    }

    fn apply(&mut self, command: Command) {
        let entry = Entry { stamp: self.now, ..fixture::entry(&self.state, command) };
        let outcome = self.state.apply(self.state.applied() + 1, &entry).outcome;
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    }

    fn decide(&self, decide: fn(&State, &Seen<'_>) -> Option<Step>) -> Option<Step> {
        let (unlinked, led_for) = (self.unlinked.keys().copied().collect(), Duration::from_hours(1));
        let known = |node| Known { matched: 1, committed: 1, answers: !self.unlinked.contains_key(&node) };
        let seen = Seen {
            down: Some(&self.down),
            unlinked: Some(&unlinked),
            unlinked_for: self.unlinked.iter().map(|(node, since)| (*node, self.now.since(*since))).collect(),
            wiped: Some(&self.wiped),
            logs: self.state.members().map(|it| (it.replica, known(it.node))).collect(),
            since_return: self.returned.map(|then| self.now.since(then)),
            now: Instant::default() + led_for,
            stamp: self.now,
            led_for,
            writer_needed_for: self.writer_needed_for,
            ..Seen::default()
        };
        decide(&self.state, &seen)
    }
}

fn votes(facts: &[Fact]) -> Option<Step> {
    Cell::after(facts).decide(|state, seen| Votes { state, seen }.mend())
}

fn replace(replica: u64) -> Step {
    Step::Seek(Need::vote(Some(ReplicaId(replica))))
}

#[test]
fn a_member_is_replaced_when_its_copy_will_not_become_current() {
    let cases: &[(&[Fact], Option<u64>)] = &[
        (&[Wait(9_999)], None),
        (&[Is(2, Failed), Wait(15)], None),
        (&[Is(2, Failed), Wait(16)], Some(2)),
        (&[Is(2, Full), Wait(16)], Some(2)),
        (&[Is(2, Unavailable), Wait(600)], None),
        (&[Is(2, Unavailable), Wait(601)], Some(2)),
        (&[Evicts(2), Evicts(3), Is(3, Unavailable)], Some(3)),
        // A new copy needs a source.
        (&[Is(1, Behind), Is(2, Failed), Is(3, Failed), Wait(9_999)], None),
        (&[Is(1, Behind), Is(2, Copying), Is(3, Behind), Wait(900), Is(1, Current), Wait(20)], None),
        (&[Is(1, Full), Is(2, Full), Is(3, Full), Wait(16)], Some(1)),
        // A dead voter is awaited only while all others are current.
        (&[Dead(2), Wait(99)], None),
        (&[Dead(2), Wait(100)], Some(2)),
        (&[Dead(2), Is(3, Behind)], Some(2)),
        (&[Is(2, Copying), Dead(2)], Some(2)),
        // Learners.
        (&[Evicts(3), Joins(3), Is(4, Current), Wait(3_600)], None),
        (&[Evicts(3), Joins(3), Is(4, Current), Wait(3_601)], Some(4)),
        (&[Evicts(3), Joins(3), Wait(601)], Some(4)),
        (&[Evicts(3), Joins(3), Wait(500), Progress(1), Wait(500)], None),
        (&[Evicts(3), Joins(3), Progress(9), Wait(500), Progress(1), Wait(500)], Some(4)),
        (&[Evicts(3), Joins(3), Is(4, Full), Wait(16)], Some(4)),
    ];
    for (facts, replaced) in cases {
        assert_eq!(votes(facts), replaced.map(replace), "{facts:?}");
    }
}

#[test]
fn a_recovered_cell_gains_a_third_voter_before_it_replaces_one() {
    for state in [Current, Full, Failed] {
        assert_eq!(votes(&[Recovered, Is(1, state), Is(2, Current), Wait(16)]), Some(Step::Seek(Need::vote(None))));
    }
}

#[test]
fn a_move_yields_to_a_voter_without_a_copy() {
    let promote = Step::Promote { learner: ReplicaId(4), leaves: Some(ReplicaId(3)) };
    let redirect = Step::Redirect { to: ReplicaId(2) };
    let cases: &[(&[Fact], Option<&Step>)] = &[
        (&[], None),
        (&[Ready], Some(&promote)),
        (&[Ready, Is(4, Behind)], None),
        (&[Ready, Unlinked(2)], None),
        (&[Ready, Is(2, Copying)], None),
        (&[Ready, Unlinked(3)], Some(&promote)),
        (&[Ready, Is(2, Unavailable), Unlinked(3)], None),
        (&[Ready, Is(2, Unavailable), Dead(3)], Some(&promote)),
        (&[Dead(2)], Some(&redirect)),
        (&[Ready, Wiped(2)], Some(&redirect)),
        (&[Is(2, Failed), Wait(16)], Some(&redirect)),
        (&[Is(2, Unavailable), Evicts(2)], Some(&redirect)),
        (&[Evicts(2)], None),
    ];
    for (facts, step) in cases {
        assert_eq!(votes(&[&[Evicts(3), Joins(3)], *facts].concat()).as_ref(), *step, "{facts:?}");
    }
}

#[test]
fn a_repair_is_called_off_only_when_the_voter_is_current_again() {
    let promote = Step::Promote { learner: ReplicaId(4), leaves: Some(ReplicaId(2)) };
    let dismiss = Step::EndCopy { replica: ReplicaId(4), evidence: Evidence::Policy };
    let cases: &[(&[Fact], Option<Step>)] = &[
        (&[Is(2, Failed), Joins(2), Is(2, Behind)], None),
        (&[Is(2, Failed), Joins(2), Is(2, Current)], Some(dismiss)),
        (&[Wiped(2)], Some(Step::Seek(Need::rejoin(ReplicaId(2), host(2).node())))),
        (&[Wiped(2), Joins(2), Ready], Some(promote)),
    ];
    for (facts, step) in cases {
        assert_eq!(votes(facts), *step, "{facts:?}");
    }
}

#[test]
fn the_writer_moves_only_to_a_better_copy() {
    let cases: &[(&[Fact], Option<u64>)] = &[
        (&[], None),
        (&[Is(1, Failed)], Some(2)),
        (&[Is(1, Full)], Some(2)),
        (&[Wiped(1)], Some(2)),
        (&[Rejoins(1)], Some(2)),
        (&[Is(1, Failed), Rejoins(2)], Some(3)),
        (&[Is(1, Failed), Is(2, Copying)], Some(3)),
        (&[Is(1, Failed), Unlinked(2)], Some(3)),
        (&[Is(1, Failed), Is(2, Behind), Is(3, Copying)], None),
        (&[Is(1, Unavailable)], Some(2)),
        (&[Is(1, Unavailable), Is(2, Unavailable)], Some(3)),
        (&[Is(1, Unavailable), Is(2, Unavailable), Is(3, Full)], None),
        (&[Is(1, Behind), Wait(10)], None),
        (&[Is(1, Behind), Wait(11)], Some(2)),
        (&[Is(1, Behind), Is(2, Behind), Is(3, Behind), Wait(9), Is(2, Current), Wait(2)], None),
        // Silence.
        (&[Unlinked(1), Wait(8)], None),
        (&[Unlinked(1), Wait(9)], Some(2)),
        (&[Hears(1), Unlinked(1), Wait(9)], Some(2)),
        (&[Hears(3), Unlinked(1), Wait(59)], None),
        (&[Unlinked(1), Wait(12), Returned, Wait(14)], None),
        // The successor is asked first, and then each in turn.
        (&[Promises(3), Is(1, Failed)], Some(3)),
        (&[Promises(3), Is(1, Failed), Needed(3)], Some(2)),
        (&[Promises(3), Is(1, Failed), Needed(6)], Some(3)),
        (&[Promises(3), Is(1, Failed), Is(3, Copying)], Some(2)),
        // The last resorts.
        (&[Is(1, Failed), Is(2, Full)], Some(3)),
        (&[Is(1, Failed), Is(2, Behind), Is(3, Full)], Some(3)),
        (&[Is(1, Full), Is(2, Full), Is(3, Full)], None),
        (&[Is(1, Failed), Evicts(2)], Some(3)),
        (&[Is(1, Failed), Evicts(2), Is(3, Copying)], Some(2)),
        (&[Evicts(1), Evicts(2), Is(3, Full)], None),
    ];
    for (facts, writer) in cases {
        let step = Cell::after(facts).decide(writer::mend).filter(|step| *step != Step::StayAwake);
        assert_eq!(step, writer.map(|it| Step::Seek(Need::beside(fixture::law("FR"), host(it).node()))), "{facts:?}");
    }
}

#[test]
fn a_silent_writer_is_excused_for_a_minute_at_most() {
    let step = Cell::after(&[Hears(3), Unlinked(1), Wait(60)]).decide(writer::mend);
    assert!(matches!(step, Some(Step::Seek(_) | Step::End { .. })), "{step:?}");
}
