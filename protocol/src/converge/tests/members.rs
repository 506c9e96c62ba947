//! Whole parts of whole nodes, on links that carry everything at once and disks that are as fast as they are asked.
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use super::super::{Converge, FILL_MAX, FORMER_KEPT, Input, Message, Output};
use crate::{
    cell::{Answer, Applied, Barrier, Description, Outcome, Query, State, Write, fixture, state::RULES_OF_CONVERGING},
    codec::Blob,
    command::Command,
    context::Context,
    id::{CellId, DiskId, InstanceId, NodeId, OpId, RequestId},
    machine::Machine,
    random::Seed,
    refusal::Code,
    store::{DiskFault, Rot, StoreOp, WriteBatch},
    time::{Instant, Now, Timestamp},
};

const STORE: &str = "visits";

struct World {
    now: Now,
    nodes: Vec<NodeId>,
    parts: Vec<Converge>,
    disks: Vec<BTreeMap<Blob, Blob>>,
    /// Pairs that cannot speak.
    cut: BTreeSet<(usize, usize)>,
    description: Arc<Description>,
    said: Vec<(RequestId, Result<Applied, Code>)>,
    /// Messages sent since somebody looked.
    sent: usize,
    /// A disk that takes its time: what was asked of it.
    held_back: Option<VecDeque<(usize, CellId, crate::id::WriteId)>>,
    requests: u64,
}

impl World {
    fn new() -> Self {
        let hosts = fixture::hosts(3);
        let mut founding = fixture::Founding::of(&hosts);
        founding.release.policy.converging = vec![STORE.to_owned()];
        let mut genesis = founding.genesis();
        genesis.rules = RULES_OF_CONVERGING;
        let mut description = State::found(&genesis).unwrap().description();
        let nodes: Vec<NodeId> = hosts.iter().map(fixture::Host::node).collect();
        let lease = description.leases[0].clone();
        let of = |(number, node): (u64, &NodeId)| crate::cell::LeaseInfo {
            instance: InstanceId { cell: description.cell, number },
            node: *node,
            ..lease.clone()
        };
        description.leases = (1..).zip(&nodes).map(of).collect();
        let description = Arc::new(description);
        let now = Now { instant: Instant::START, wall: fixture::FOUNDED };
        let mut this = Self {
            now,
            parts: Vec::new(),
            disks: vec![BTreeMap::new(); nodes.len()],
            cut: BTreeSet::new(),
            description,
            said: Vec::new(),
            sent: 0,
            held_back: None,
            requests: 0,
            nodes,
        };
        for at in 0..3 {
            this.parts.push(this.opened(at, 1, &Rot::default()));
        }
        for at in 0..3 {
            this.begin(at);
        }
        this.pass(Duration::from_secs(20));
        this
    }

    fn opened(&self, at: usize, boots: u64, rot: &Rot) -> Converge {
        let disk = DiskId([u8::try_from(at).unwrap(); 32]);
        Converge::open(self.nodes[at], Seed([7; 32]), &self.disks[at], rot, (disk, boots), self.now)
    }

    fn begin(&mut self, at: usize) {
        let mut queue = VecDeque::new();
        self.drain(at, &mut queue);
        for (at, input) in queue {
            self.give(at, input);
        }
        self.give(at, Input::Described(Arc::clone(&self.description)));
        let others = (0..self.parts.len()).filter(|other| *other != at && !self.is_cut(at, *other));
        for other in others.collect::<Vec<_>>() {
            self.give(at, Input::PeerUp(self.nodes[other]));
            self.give(other, Input::PeerUp(self.nodes[at]));
        }
    }

    /// The process dies and starts again from its disk.
    fn restart(&mut self, at: usize, boots: u64, rot: &Rot) {
        for other in (0..self.parts.len()).filter(|other| *other != at) {
            self.give(other, Input::PeerDown(self.nodes[at]));
        }
        self.parts[at] = self.opened(at, boots, rot);
        self.begin(at);
    }

    /// The others go on without it.
    fn leave(&mut self, at: usize) {
        let mut without = (*self.description).clone();
        without.members.retain(|member| member.node != self.nodes[at]);
        without.leases.retain(|lease| lease.node != self.nodes[at]);
        let without = Arc::new(without);
        for other in (0..self.parts.len()).filter(|other| *other != at) {
            self.give(other, Input::Described(Arc::clone(&without)));
        }
        self.give(at, Input::Over(without));
    }

    /// These are the members from now on, and all know it.
    fn members(&mut self, members: &[usize]) {
        let lease = |at: &usize| crate::cell::LeaseInfo { node: self.nodes[*at], ..self.description.leases[0].clone() };
        let leases = members.iter().map(lease).collect();
        let changed = Arc::new(Description { members: Vec::new(), leases, ..(*self.description).clone() });
        let before = std::mem::replace(&mut self.description, Arc::clone(&changed));
        for at in 0..self.parts.len() {
            if members.contains(&at) {
                self.give(at, Input::Described(Arc::clone(&changed)));
            } else if before.holders().contains_key(&self.nodes[at]) {
                self.give(at, Input::Over(Arc::clone(&changed)));
            }
        }
    }

    /// One more node, which is no member.
    fn newcomer(&mut self) -> usize {
        let at = self.nodes.len();
        self.nodes.push(NodeId([9; 32]));
        self.disks.push(BTreeMap::new());
        self.parts.push(self.opened(at, 1, &Rot::default()));
        self.begin(at);
        at
    }

    /// Whether anything of the stores is on its disk.
    fn holds(&self, at: usize) -> bool {
        self.disks[at].keys().any(|key| key.starts_with(b"converge/"))
    }

    fn is_cut(&self, a: usize, b: usize) -> bool {
        self.cut.contains(&(a.min(b), a.max(b)))
    }

    fn cut(&mut self, a: usize, b: usize) {
        self.cut.insert((a, b));
        self.give(a, Input::PeerDown(self.nodes[b]));
        self.give(b, Input::PeerDown(self.nodes[a]));
    }

    fn heal(&mut self) {
        for (a, b) in std::mem::take(&mut self.cut) {
            self.give(a, Input::PeerUp(self.nodes[b]));
            self.give(b, Input::PeerUp(self.nodes[a]));
        }
    }

    fn give(&mut self, at: usize, input: Input) {
        let mut queue = VecDeque::from([(at, input)]);
        while let Some((at, input)) = queue.pop_front() {
            // As the node does: whoever asks is told how the cell is.
            let view = Converge::concerns(&input).map(|_| Arc::clone(&self.description));
            self.parts[at].look(view);
            self.parts[at].handle_input(self.now, input);
            self.drain(at, &mut queue);
        }
    }

    fn drain(&mut self, at: usize, queue: &mut VecDeque<(usize, Input)>) {
        while let Some(output) = self.parts[at].poll_output() {
            match output {
                Output::Send { to, cell, message } => {
                    self.sent += 1;
                    assert!(message.is_lawful(), "{message:?}");
                    let to = self.nodes.iter().position(|node| *node == to).unwrap();
                    if !self.is_cut(at, to) {
                        queue.push_back((to, Input::Received { from: self.nodes[at], cell, message }));
                    }
                }
                Output::Persist { cell, write, batch } => {
                    if let Some(held_back) = &mut self.held_back {
                        held_back.push_back((at, cell, write));
                        continue;
                    }
                    self.keep(at, batch);
                    queue.push_back((at, Input::Persisted { cell, write }));
                }
                Output::Forget { batch, .. } => self.keep(at, batch),
                Output::Applied { request, applied } => self.said.push((request, Ok(applied))),
                Output::Refuse { request, refusal } => self.said.push((request, Err(refusal.code))),
                Output::GuestRead { .. } | Output::Answered { .. } | Output::Want { .. } => {}
                Output::Elsewhere { .. } => panic!("it is about a converging store"),
            }
        }
    }

    fn keep(&mut self, at: usize, batch: WriteBatch) {
        for op in batch.ops {
            match op {
                StoreOp::Put { key, value } => drop(self.disks[at].insert(key, value)),
                StoreOp::Delete { key } => drop(self.disks[at].remove(&key)),
                other => panic!("only keyed state is kept: {other:?}"),
            }
        }
    }

    fn pass(&mut self, time: Duration) {
        let (began, until) = (self.now, self.now.instant + time);
        loop {
            let due = self.parts.iter().enumerate().filter_map(|(at, part)| Some((part.poll_timeout()?.at, at))).min();
            let Some((instant, at)) = due.filter(|(instant, _)| *instant <= until) else { break };
            self.now.instant = instant.max(self.now.instant);
            self.now.wall = began.wall + self.now.instant.since(began.instant);
            self.parts[at].handle_timeout(self.now);
            let mut queue = VecDeque::new();
            self.drain(at, &mut queue);
            while let Some((at, input)) = queue.pop_front() {
                self.give(at, input);
            }
        }
        self.now = Now { instant: until, wall: began.wall + time };
    }

    fn ask(&mut self, at: usize, op: Option<OpId>, write: Write) -> RequestId {
        self.requests += 1;
        let request = RequestId(self.requests);
        let context = Context { op, ..Context::until(request, self.now.instant + Duration::from_secs(5)) };
        let lease = self.description.leases.iter().find(|lease| lease.node == self.nodes[at]);
        let (instance, generation) =
            lease.map_or((InstanceId { cell: self.cell(), number: 99 }, 0), |lease| (lease.instance, lease.generation));
        let command = Box::new(Command::Write { instance, generation, writes: vec![write] });
        self.give(at, Input::Asked { context, command });
        request
    }

    fn add(&mut self, at: usize) {
        let request = self.ask(at, None, Write::Increment { store: STORE.into(), key: "n".into(), delta: 1 });
        let said = self.said.iter().find(|(of, _)| *of == request);
        assert!(
            matches!(said, Some((_, Ok(applied))) if matches!(applied.outcome, Outcome::Written { .. })),
            "{said:?}"
        );
    }

    fn cell(&self) -> CellId {
        self.description.cell
    }

    fn counts(&self) -> Vec<Option<String>> {
        let key = (STORE.to_owned(), "n".to_owned());
        let count =
            |part: &Converge| part.shown(self.cell()).get(&key).map(|it| String::from_utf8_lossy(it).into_owned());
        self.parts.iter().map(count).collect()
    }

    fn all_count(&self, count: u64) {
        assert_eq!(self.counts(), vec![Some(count.to_string()); self.parts.len()]);
    }
}

#[test]
fn what_one_member_writes_the_others_have_and_then_nobody_says_anything() {
    let mut world = World::new();
    world.add(0);
    world.add(1);
    world.all_count(2);
    world.pass(Duration::from_secs(10));
    world.sent = 0;
    world.pass(Duration::from_hours(2));
    assert_eq!(world.sent, 0, "a quiet store costs nothing");
    assert!(world.parts.iter().all(|part| part.poll_timeout().is_none()));
}

#[test]
fn both_sides_of_a_cut_count_and_come_to_the_sum() {
    let mut world = World::new();
    world.add(0);
    world.cut(0, 1);
    world.cut(0, 2);
    (0..5).for_each(|_| world.add(0));
    (0..3).for_each(|_| world.add(2));
    world.pass(Duration::from_mins(20));
    assert_eq!(world.counts(), [Some("6".to_owned()), Some("4".to_owned()), Some("4".to_owned())]);
    world.heal();
    world.pass(Duration::from_secs(5));
    world.all_count(9);
}

#[test]
fn who_cannot_speak_to_the_writer_hears_of_it_from_others() {
    let mut world = World::new();
    world.cut(0, 2);
    world.add(0);
    assert_eq!(world.counts()[2], None);
    world.pass(Duration::from_secs(5));
    world.all_count(1);
}

#[test]
fn a_push_that_was_lost_is_made_up_for_while_writes_go_on() {
    let mut world = World::new();
    world.cut.extend([(0, 1), (0, 2)]);
    world.add(0);
    world.cut.clear();
    for _ in 0..10 {
        world.ask(0, None, Write::Increment { store: STORE.into(), key: "other".into(), delta: 1 });
        world.pass(Duration::from_millis(500));
    }
    world.all_count(1);
}

#[test]
fn a_retry_that_reaches_the_same_node_counts_once_also_after_a_restart() {
    let mut world = World::new();
    let op = fixture::op("visitor", 1);
    let write = || Write::Increment { store: STORE.into(), key: "n".into(), delta: 1 };
    let first = world.ask(0, Some(op), write());
    world.restart(0, 2, &Rot::default());
    let again = world.ask(0, Some(op), write());
    world.all_count(1);
    let counters = |request| {
        world.said.iter().find(|(of, _)| *of == request).map(|(_, said)| match said {
            Ok(Applied { outcome: Outcome::Written { counters, .. }, .. }) => counters.clone(),
            other => panic!("{other:?}"),
        })
    };
    assert_eq!((counters(first), counters(again)), (Some(vec![1]), Some(vec![1])));
}

#[test]
fn nothing_is_told_or_answered_before_it_is_durable() {
    let mut world = World::new();
    world.pass(Duration::from_secs(10));
    world.held_back = Some(VecDeque::new());
    world.sent = 0;
    let write = |delta| Write::Increment { store: STORE.into(), key: "n".into(), delta };
    let first = world.ask(0, None, write(1));
    let second = world.ask(0, None, write(1));
    world.pass(Duration::from_mins(1));
    assert!(world.said.iter().all(|(request, _)| *request != first && *request != second));
    assert_eq!((world.sent, world.counts()[1].clone()), (0, None));
    // The power goes: nothing of it ever was.
    world.held_back = None;
    world.restart(0, 2, &Rot::default());
    world.add(0);
    world.pass(Duration::from_secs(5));
    world.all_count(1);
}

#[test]
fn what_a_failed_disk_took_is_no_answer_and_nobody_hears_of_it() {
    let mut world = World::new();
    world.held_back = Some(VecDeque::new());
    let add = || Write::Increment { store: STORE.into(), key: "n".into(), delta: 1 };
    let (under_way, waiting) = (world.ask(0, None, add()), world.ask(0, None, add()));
    world.sent = 0;
    let (cell, fault) = (world.cell(), DiskFault::Full);
    world.give(0, Input::PersistFailed { cell, fault });
    let later = world.ask(0, None, add());
    let failed: Vec<_> = [under_way, waiting, later].map(|of| (of, Err(Code::DiskFailed))).into();
    assert_eq!(world.said.iter().filter(|(of, _)| failed.iter().any(|(it, _)| it == of)).count(), 3);
    assert!(failed.iter().all(|it| world.said.contains(it)), "{:?}", world.said);
    world.held_back = None;
    world.pass(Duration::from_mins(1));
    assert_eq!(world.sent, 0);
}

#[test]
fn whose_a_store_is_stands_beside_what_it_holds() {
    let mut world = World::new();
    world.add(1);
    let context = Context::until(RequestId(900), world.now.instant + Duration::from_secs(5));
    let queries = vec![Query::Describe, Query::Get { store: STORE.into(), key: "n".into() }];
    let command = Box::new(Command::Read { cell: world.cell(), barrier: Barrier::Linear, queries });
    world.parts[0].look(Some(Arc::clone(&world.description)));
    world.parts[0].handle_input(world.now, Input::Asked { context, command });
    let Some(Output::Answered { answered, .. }) = world.parts[0].poll_output() else { panic!("it is not answered") };
    let [Answer::Description(description), Answer::Value(Some(value))] = &answered.answers[..] else {
        panic!("{answered:?}")
    };
    assert_eq!((description.tenant, &value.value[..]), (world.description.tenant, &b"1"[..]));
}

#[test]
fn a_wiped_disk_is_filled_before_it_serves_and_reuses_no_number() {
    let mut world = World::new();
    (0..4).for_each(|_| world.add(0));
    world.disks[0].clear();
    world.restart(0, 1, &Rot::default());
    world.add(0);
    world.pass(Duration::from_secs(5));
    world.all_count(5);
}

#[test]
fn a_disk_that_is_an_older_copy_of_itself_reuses_no_number() {
    let mut world = World::new();
    world.add(0);
    let older = world.disks[0].clone();
    (0..3).for_each(|_| world.add(0));
    world.pass(Duration::from_secs(5));
    world.disks[0] = older;
    world.restart(0, 2, &Rot::default());
    world.pass(Duration::from_secs(5));
    world.add(0);
    world.pass(Duration::from_secs(5));
    world.all_count(5);
}

#[test]
fn what_a_disk_lost_comes_back_from_others() {
    let mut world = World::new();
    (0..3).for_each(|_| world.add(0));
    world.pass(Duration::from_secs(5));
    let lost: BTreeSet<Blob> =
        world.disks[0].keys().filter(|key| key[b"converge/".len() + 32] == b'k').cloned().collect();
    assert_eq!(lost.len(), 1);
    world.disks[0].retain(|key, _| !lost.contains(key));
    world.restart(0, 2, &Rot { keys: lost, ..Rot::default() });
    world.add(0);
    world.pass(Duration::from_secs(5));
    world.all_count(4);
}

/// It named itself at nothing, and the others dropped all that it said of what it has, for ever (hunts, seed 416).
#[test]
fn who_has_never_written_is_heard_after_its_disk_rotted() {
    let mut world = World::new();
    world.add(1);
    world.restart(0, 1, &Rot { unnamed: 1, ..Rot::default() });
    world.pass(Duration::from_secs(5));
    world.cut(0, 1);
    world.cut(0, 2);
    world.add(1);
    world.heal();
    world.pass(Duration::from_secs(10));
    world.all_count(2);
    world.sent = 0;
    world.pass(Duration::from_hours(1));
    assert_eq!(world.sent, 0);
}

#[test]
fn a_newcomer_that_can_ask_nobody_serves_after_a_while() {
    let mut world = World::new();
    world.add(1);
    world.disks[0].clear();
    world.cut(0, 1);
    world.cut(0, 2);
    world.restart(0, 1, &Rot::default());
    let write = Write::Increment { store: STORE.into(), key: "n".into(), delta: 1 };
    let request = world.ask(0, None, write);
    assert!(world.said.iter().all(|(of, _)| *of != request), "it waits to be filled");
    world.pass(FILL_MAX + Duration::from_secs(1));
    assert!(world.said.iter().any(|(of, said)| *of == request && said.is_ok()));
    world.heal();
    world.pass(Duration::from_secs(5));
    world.all_count(2);
}

/// Seed 6 of `counts_of_one_writer_that_are_added_up` in `simulator/tests/simulated/planted.rs`: it took itself for filled at once, again and again.
#[test]
fn a_newcomer_that_served_alone_begins_anew_and_waits_for_what_the_others_have() {
    let mut world = World::new();
    world.add(1);
    world.ask(1, None, Write::Delete { store: STORE.into(), key: "n".into() });
    world.pass(Duration::from_secs(10));
    world.add(1);
    world.pass(Duration::from_secs(5));
    world.disks[0].clear();
    world.cut(0, 1);
    world.cut(0, 2);
    world.restart(0, 1, &Rot::default());
    world.pass(FILL_MAX + Duration::from_secs(1));
    world.add(0);
    world.heal();
    world.pass(Duration::from_secs(10));
    world.all_count(2);
}

#[test]
fn who_leaves_hands_over_what_only_it_has_and_forgets_the_rest() {
    let mut world = World::new();
    world.add(0);
    world.cut(0, 1);
    world.cut(0, 2);
    world.add(0);
    world.leave(0);
    assert!(world.holds(0), "nobody else has it");
    world.heal();
    world.pass(Duration::from_secs(10));
    assert_eq!(world.counts(), [None, Some("2".to_owned()), Some("2".to_owned())]);
    assert!(!world.holds(0));
}

/// It had said that it holds nothing, and the others took that for its farewell.
#[test]
fn who_hears_of_his_lease_when_it_is_over_and_writes_under_it_hands_that_over() {
    let mut world = World::new();
    world.add(0);
    let late = world.newcomer();
    let without = Arc::clone(&world.description);
    let mut with = (*without).clone();
    with.leases.push(crate::cell::LeaseInfo { node: world.nodes[late], ..without.leases[0].clone() });
    world.description = Arc::new(with);
    for description in [Arc::clone(&world.description), Arc::clone(&without)] {
        (0..late).for_each(|at| world.give(at, Input::Described(Arc::clone(&description))));
    }
    world.give(late, Input::Described(Arc::clone(&world.description)));
    world.pass(Duration::from_secs(6));
    world.add(late);
    world.give(late, Input::Over(without));
    world.pass(Duration::from_secs(10));
    assert_eq!(world.counts()[..late], vec![Some("2".to_owned()); late]);
    assert!(!world.holds(late));
}

/// It knew nobody who held the app any more, and nobody there knew it (`change-of-law.toml`, seed 1).
#[test]
fn who_was_away_while_all_members_changed_twice_hands_over_to_those_of_today() {
    let mut world = World::new();
    world.members(&[0, 1]);
    world.add(0);
    world.pass(Duration::from_secs(10));
    let last = world.newcomer();
    (1..=last).for_each(|other| world.cut(0, other));
    world.add(0);
    for members in [&[1][..], &[1, 2], &[2], &[2, last], &[last]] {
        world.members(members);
        world.pass(Duration::from_secs(10));
    }
    world.restart(1, 2, &Rot::default());
    world.heal();
    world.pass(Duration::from_secs(10));
    assert_eq!(world.counts(), [None, None, None, Some("2".to_owned())]);
}

/// Each is only told that it has left, and takes the other for a member still.
#[test]
fn of_two_that_leave_at_once_neither_counts_on_the_other() {
    let mut world = World::new();
    world.cut(0, 2);
    world.cut(1, 2);
    world.add(0);
    world.pass(Duration::from_secs(10));
    // Each hears it before a word of the other's has come.
    world.cut.insert((0, 1));
    (0..2).for_each(|at| world.give(at, Input::Over(Arc::clone(&world.description))));
    world.cut.remove(&(0, 1));
    world.pass(Duration::from_secs(10));
    world.heal();
    world.pass(Duration::from_secs(10));
    assert_eq!(world.counts(), [None, None, Some("1".to_owned())]);
}

#[test]
fn who_took_over_alone_does_not_count_on_who_gave_it() {
    let mut world = World::new();
    world.cut(0, 2);
    world.cut(1, 2);
    world.add(0);
    world.pass(Duration::from_secs(10));
    world.give(0, Input::Over(Arc::clone(&world.description)));
    world.cut(0, 1);
    world.give(1, Input::Over(Arc::clone(&world.description)));
    assert_eq!((world.holds(0), world.holds(1)), (false, true));
}

/// No cell tells it a second time that it has left.
#[test]
fn who_stops_while_it_hands_over_goes_on_when_it_starts() {
    let mut world = World::new();
    world.cut(0, 1);
    world.cut(0, 2);
    world.add(0);
    world.members(&[1, 2]);
    world.restart(0, 2, &Rot::default());
    world.heal();
    world.pass(Duration::from_secs(10));
    assert_eq!(world.counts(), [None, Some("1".to_owned()), Some("1".to_owned())]);
}

/// The others had heard that it held nothing, and answered it no more: its copy stayed for a week under the law that the tenant had left.
#[test]
fn who_lost_the_deletion_in_a_crash_is_let_go_again_but_not_with_what_only_it_has() {
    for has_more in [false, true] {
        let mut world = World::new();
        world.add(0);
        world.pass(Duration::from_secs(10));
        world.cut(0, 1);
        world.cut(0, 2);
        if has_more {
            world.add(0);
        }
        world.members(&[1, 2]);
        for at in [1, 2] {
            let (from, cell) = (world.nodes[0], world.cell());
            world.give(at, Input::Received { from, cell, message: Message::Gone { heirs: None } });
        }
        world.restart(0, 2, &Rot::default());
        world.heal();
        world.pass(Duration::from_secs(10));
        assert_eq!(world.holds(0), has_more);
        assert_eq!(world.counts()[1..], [Some("1".to_owned()), Some("1".to_owned())]);
    }
}

#[test]
fn what_nobody_takes_over_is_deleted_when_nobody_would_any_more() {
    let mut world = World::new();
    world.cut(0, 1);
    world.cut(0, 2);
    world.add(0);
    world.members(&[1, 2]);
    let wall = world.now.wall;
    world.now.wall = wall + FORMER_KEPT * 2;
    world.give(0, Input::PeerDown(world.nodes[1]));
    assert!(world.holds(0), "a clock that jumps deletes nothing");
    world.now.wall = wall;
    world.pass(FORMER_KEPT.saturating_sub(Duration::from_mins(1)));
    assert!(world.holds(0));
    world.pass(Duration::from_mins(2));
    assert!(!world.holds(0));
}

/// The others remembered that it held nothing, took it for a stranger as soon as it had left again, and dropped what it brought (hunts,
/// seed 3808).
#[test]
fn who_has_left_once_and_comes_back_hands_over_again() {
    let mut world = World::new();
    world.add(0);
    world.pass(Duration::from_secs(10));
    world.leave(0);
    world.pass(Duration::from_secs(10));
    // Frames are lost, and no link ends.
    world.cut.extend([(0, 1), (0, 2)]);
    (0..3).for_each(|at| world.give(at, Input::Described(Arc::clone(&world.description))));
    world.pass(FILL_MAX * 2);
    world.add(0);
    world.leave(0);
    world.cut.clear();
    world.pass(Duration::from_mins(2));
    assert_eq!(world.counts(), [None, Some("2".to_owned()), Some("2".to_owned())]);
}

#[test]
fn who_has_left_and_holds_nothing_is_sent_no_more_writes() {
    let mut world = World::new();
    world.leave(0);
    world.pass(Duration::from_secs(10));
    world.cut(1, 2);
    world.sent = 0;
    world.add(1);
    assert_eq!(world.sent, 0);
}

#[test]
fn whoever_is_no_member_is_not_heard_and_an_instance_without_a_lease_writes_nothing() {
    let mut world = World::new();
    let stranger = NodeId([42; 32]);
    let seen = super::super::vector::Vector::default();
    let message = Message::Have { seen, filled: true, ask: true, former: None, left: None };
    let cell = world.cell();
    world.sent = 0;
    world.give(0, Input::Received { from: stranger, cell, message });
    assert_eq!(world.sent, 0);
    let context = Context::until(RequestId(900), world.now.instant + Duration::from_secs(5));
    let writes = vec![Write::Increment { store: STORE.into(), key: "n".into(), delta: 1 }];
    let instance = InstanceId { cell, number: 77 };
    let command = Box::new(Command::Write { instance, generation: 1, writes });
    world.give(0, Input::Asked { context, command });
    assert!(world.said.contains(&(RequestId(900), Err(Code::Fenced))));
}

/// They handed over to each other, and the last of them was a stranger to the line that stands.
#[test]
fn what_was_written_on_a_line_that_ends_goes_to_the_survivor() {
    let mut world = World::new();
    let late = world.newcomer();
    for (one, other) in [(0, 2), (1, 2), (2, late)] {
        world.cut(one, other);
    }
    let mut old = (*world.description).clone();
    old.members.clear();
    old.leases[2].node = world.nodes[late];
    let old = Arc::new(old);
    let new = Description { line: 2, members: Vec::new(), ..(*world.description).clone() };
    world.give(2, Input::Described(Arc::new(Description { leases: new.leases[2..].to_vec(), ..new })));
    for at in [0, 1, late] {
        world.give(at, Input::Described(Arc::clone(&old)));
    }
    world.add(0);
    world.pass(Duration::from_secs(10));

    for at in [0, 1, late] {
        world.give(at, Input::Ended { cell: old.cell, line: old.which_line(), survivor: world.nodes[2] });
        world.give(at, Input::Described(Arc::clone(&old)));
        world.give(at, Input::Over(Arc::clone(&old)));
    }
    world.heal();
    world.pass(Duration::from_mins(1));
    assert_eq!(world.counts()[2].as_deref(), Some("1"));
    assert_eq!([0, 1, late].map(|at| world.holds(at)), [false; 3]);
}

#[test]
fn one_batch_is_not_made_in_strong_and_converging_stores() {
    let mut world = World::new();
    let context = Context::until(RequestId(900), world.now.instant + Duration::from_secs(5));
    let get = |store: &str| Query::Get { store: store.to_owned(), key: "n".to_owned() };
    let queries = vec![get(STORE), get("default")];
    let cell = world.cell();
    let command = Box::new(Command::Read { cell, barrier: Barrier::Linear, queries });
    world.give(0, Input::Asked { context, command });
    assert!(world.said.contains(&(RequestId(900), Err(Code::Invalid))));
}

#[test]
fn a_deletion_is_forgotten_once_all_have_it_and_nothing_comes_back() {
    let mut world = World::new();
    world.add(0);
    world.cut(0, 2);
    world.cut(1, 2);
    world.ask(1, None, Write::Delete { store: STORE.into(), key: "n".into() });
    world.pass(Duration::from_mins(1));
    assert_eq!(world.counts(), [None, None, Some("1".to_owned())]);
    world.heal();
    world.pass(Duration::from_secs(10));
    assert_eq!(world.counts(), [None, None, None]);
    let keys = |disk: &BTreeMap<Blob, Blob>| disk.keys().filter(|key| key[b"converge/".len() + 32] == b'k').count();
    assert_eq!(world.disks.iter().map(keys).collect::<Vec<_>>(), [0, 0, 0], "no tombstone is left");
    world.now.wall = Timestamp(world.now.wall.0 - 3_600_000);
    world.add(2);
    world.pass(Duration::from_secs(10));
    world.all_count(1);
}
