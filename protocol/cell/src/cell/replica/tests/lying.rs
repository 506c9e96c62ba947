//! One of three voters lies while clients write over a lossy network. The others keep what was committed, agree again,
//! and name nobody but the liar.

use std::{collections::BTreeSet, time::Duration};

use bocage_base::{
    codec,
    id::{ContentHash, ReplicaId},
};
use bocage_membership::{
    attestation::{Attested, Fault, Proof},
    identity::Admitted,
};

use super::world::{COUNTER, Knobs, STORE, World, counter};
use crate::cell::{
    Answer, CellConfig, Command, Evidence, HostAction, HostReport, Input, Message, Outcome, Query, RaftMessage, Repair,
    Role, SnapshotOffer, State, Support,
    data::{DataBug, PlantedDataBug},
    header::{Header, Voucher},
    history::Incident,
    replica::{Note, Replica, announce::SUPPORTED, audit::root, letter},
    state::{ANCHOR_KEY, RULES_MAX, RULES_OF_INTEGRITY, fixture},
};

const SECOND: Duration = Duration::from_secs(1);
const SPARE: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lie {
    /// It runs twice, and makes a quorum with each of the others.
    Fork,
    /// The same, but it signs only one side.
    UnsignedFork,
    /// It poses as leader, in this epoch or the next, and sends a state that was never committed.
    Image,
    Removal,
    AlteredState,
    OldDisk,
    /// It poses as leader, and says that an entry from next year is committed.
    Leap,
    /// It signs histories that nobody has, and accuses the others.
    Slander,
}

const LIES: [Lie; 8] =
    [Lie::Fork, Lie::UnsignedFork, Lie::Image, Lie::Removal, Lie::AlteredState, Lie::OldDisk, Lie::Leap, Lie::Slander];

struct Story {
    world: World,
    liar: usize,
    honest: [usize; 2],
}

fn value(state: &State, key: &str) -> Answer {
    state.answer(&Query::Get { store: STORE.into(), key: key.into() })
}

fn is_genuine(state: &State) -> bool {
    matches!(value(state, "mark"), Answer::Value(Some(it)) if it.value[..] == *b"genuine")
}

fn altered(state: &State) -> State {
    let mut bytes = state.encode().to_vec();
    let at = bytes.windows(7).position(|it| it == b"genuine").unwrap();
    bytes[at..at + 7].copy_from_slice(b"altered");
    State::decode(&bytes).unwrap()
}

fn apply(state: &mut State, command: Command) -> Outcome {
    state.apply(state.applied() + 1, &fixture::entry(state, command)).outcome
}

fn report(state: &State, by: &fixture::Host, action: HostAction) -> Command {
    Command::Report(by.identity().seal(&HostReport { cell: state.cell(), line: state.line(), action }))
}

fn annotation(key: &str, value: &[u8]) -> HostAction {
    HostAction::Annotate { key: key.into(), expected: 0, value: value.into() }
}

impl Story {
    fn new(seed: u64) -> Self {
        let config = CellConfig { snapshot_entries: 40, ..CellConfig::default() };
        let knobs =
            Knobs { delay_us: (5_000, 40_000), config, places: true, rules: Some(SUPPORTED.get()), ..Knobs::default() };
        let mut world = World::new(seed, 3, 1, knobs);
        world.run(2 * SECOND);
        world.propose(world.leading(), world.write(1, vec![fixture::set(STORE, "mark", "genuine")]), SECOND);
        world.run(SECOND);
        world.knobs.loss_per_mille = world.rng.below(20);
        let (liar, step) = (world.rng.index(3).unwrap(), 1 + world.rng.index(2).unwrap());
        let honest = [(liar + step) % 3, (liar + 2 * step) % 3];
        world.add_client(honest[0]);
        let mut this = Self { world, liar, honest };
        this.pass(1);
        this
    }

    fn pass(&mut self, seconds_min: u32) {
        let time = SECOND * seconds_min + self.world.rng.duration_below(2 * SECOND);
        self.world.run(time);
    }

    fn send(&mut self, to: usize, line: u64, message: RaftMessage) {
        let from = self.world.sites[self.liar].host.node();
        self.world.input(to, Input::Received { from, message: Message::Raft { line, message } });
    }

    fn id(&self, site: usize) -> ReplicaId {
        self.world.replica(site).replica()
    }

    /// Offers a state with a seal by the liar and by an operator that it has made up.
    fn offer(&mut self, to: usize, mut state: State, line: u64) {
        let admitted = self.world.sites[..3].iter().map(|it| it.host.operator.operator_id()).collect();
        self.world.input(to, Input::Counted(Admitted::these(admitted, BTreeSet::new())));
        (0..500).for_each(|_| state.skip(state.applied() + 1));
        state.rehash();
        let liar = self.world.replica(self.liar);
        let (mut meta, term) = (liar.meta_now(), liar.raw.raft.term + 1);
        (meta.index, meta.term, meta.voters) = (state.applied(), term, state.heirs().iter().map(|it| it.0.0).collect());
        let mut point = liar.attestation(self.world.applied(self.liar)).unwrap();
        (point.index, point.content) = (meta.index, Some(root(&state, &meta)));
        let seal = [self.liar, self.liar, SPARE].map(|site| self.world.sites[site].host.identity()).map(|it| Voucher {
            attested: Attested::new(it.seal(&point), None),
            certificate: it.signed_certificate().clone(),
        });
        let bytes = Header { history: point.history, seal: seal.into(), ..Header::default() }.before(&state.encode());
        let offer = SnapshotOffer { meta, content: ContentHash::of(&bytes), size_bytes: bytes.len() as u64 };
        self.world.sites[self.liar].provides.insert(offer.content, bytes);
        let (kind, from, snapshot) = (letter::SNAPSHOT, self.id(self.liar).0, Some(Box::new(offer)));
        self.send(to, line, RaftMessage { kind, from, to: self.id(to).0, term, snapshot, ..RaftMessage::default() });
    }

    /// The liar's state, had the spare node taken this voter's place.
    fn without(&self, site: usize) -> State {
        let (mut state, new) = (self.world.state(self.liar).clone(), &self.world.sites[SPARE].host);
        let (learner, leaves) = (ReplicaId(4), Some(self.id(site)));
        let down = |by: usize| {
            let liveness = bocage_membership::membership::Liveness::Down;
            self.world.sites[by].host.verdict(self.world.sites[site].host.node(), liveness)
        };
        let (evidence, grant) = (Evidence::Down(vec![down(self.liar), down(SPARE)]), new.grant_to(&state, Role::Learn));
        let join = Repair::AddLearner { replaces: leaves, evidence, candidate: new.candidate(), grant };
        assert_eq!(apply(&mut state, Command::Repair(Box::new(join))), Outcome::Done);
        let support = Support { cell: state.cell(), replica: learner, rules: RULES_MAX, founded: None };
        apply(&mut state, Command::Support(new.identity().seal(&support)));
        for (anchor, is_promoted) in [(ContentHash::of(b"forged"), false), (state.anchor().unwrap(), true)] {
            let command = report(&state, new, annotation(ANCHOR_KEY, &anchor.0));
            apply(&mut state, command);
            let outcome = apply(&mut state, Command::Repair(Box::new(Repair::Promote { learner, leaves })));
            assert_eq!(outcome == Outcome::Done, is_promoted, "only a learner with the cell's state is promoted");
        }
        state
    }

    /// Each side commits a key that is named after its honest voter.
    fn fork(&mut self, is_signed: bool) {
        let [one, other] = self.honest;
        self.world.cut(one, other, true);
        let twin = self.world.twin(self.liar, other);
        self.world.sites[twin].withholds_audit = !is_signed;
        for (honest, liar) in [(one, self.liar), (other, twin)] {
            let write = self.world.write(2 + honest as u64, vec![fixture::set(STORE, &honest.to_string(), "side")]);
            let has_it = |world: &World| value(world.state(honest), &honest.to_string()) != Answer::Value(None);
            let is_written = (0..20).any(|_| {
                self.world.propose(honest, write.clone(), SECOND);
                self.world.propose(liar, write.clone(), SECOND);
                self.world.run_until(SECOND, has_it).is_some()
            });
            assert!(is_written, "each side has a quorum");
        }
        self.pass(3);
        self.world.cut(one, other, false);
        if !is_signed {
            self.pass(2);
            self.world.kill(twin);
            self.world.cut(twin, other, true);
            self.world.cut(self.liar, other, false);
        }
    }

    fn leap(&mut self, to: usize) {
        let (state, raft) = (self.world.state(to), &self.world.replica(to).raw.raft);
        let mut entry = fixture::entry(state, report(state, &self.world.sites[self.liar].host, annotation("any", b"")));
        entry.stamp = entry.stamp + Duration::from_hours(9_000);
        let (index, log_term, term) = (raft.raft_log.last_index(), raft.raft_log.last_term(), raft.term + 1);
        let entries = vec![bocage_store::store::LogEntry {
            index: index + 1,
            term,
            kind: 0,
            data: codec::encode(&entry),
            context: codec::Blob::default(),
        }];
        let append =
            RaftMessage { kind: 3, term, index, log_term, entries, commit: index + 1, ..RaftMessage::default() };
        self.send(to, 1, RaftMessage { from: self.id(self.liar).0, to: self.id(to).0, ..append });
    }

    fn slander(&mut self, victim: usize) {
        let liar = self.world.replica(self.liar);
        let mut point = liar.attestation(self.world.applied(self.liar)).unwrap();
        (point.history, point.replica) = (ContentHash::of(b"nobody's"), 7);
        let note = Note::Attest { attested: liar.sign(&point), asks: false };
        self.send(victim, 1, note.addressed(self.id(self.liar), self.id(victim)));
        let Some((odd, mut point)) = self.world.replica(victim).own_voucher() else { return };
        point.content = Some(ContentHash::of(b"nobody's"));
        let sign = |site: usize| Attested::new(self.world.sites[site].host.identity().seal(&point), None);
        let proof = codec::encode(&Proof::Outvoted { odd: odd.attested, others: vec![sign(self.liar), sign(SPARE)] });
        let command =
            report(self.world.state(victim), &self.world.sites[self.liar].host, annotation(Proof::KEY, &proof));
        (0..3).for_each(|site| _ = self.world.propose(site, command.clone(), SECOND));
    }

    /// Returns the fault that the liar must be named for.
    fn tell(&mut self, lie: Lie) -> Option<Fault> {
        let (liar, [one, other]) = (self.liar, self.honest);
        match lie {
            Lie::Fork | Lie::UnsignedFork => self.fork(lie == Lie::Fork),
            Lie::Image => {
                self.offer(one, altered(self.world.state(liar)), 1);
                self.offer(other, altered(self.world.state(liar)), 2);
                self.offer(other, altered(&self.without(one)), 1);
            }
            Lie::Removal => self.honest.into_iter().for_each(|site| self.offer(site, self.without(site), 1)),
            Lie::AlteredState => {
                self.world.sites[liar].replica.as_mut().unwrap().state = Some(altered(self.world.state(liar)));
            }
            Lie::OldDisk => {
                let old = self.world.sites[liar].disk.clone();
                self.pass(4);
                self.world.kill(liar);
                self.world.sites[liar].disk = old;
                self.world.restart_at(SECOND, liar);
            }
            Lie::Leap => self.honest.into_iter().for_each(|site| self.leap(site)),
            Lie::Slander => (0..6).for_each(|round| {
                self.slander(self.honest[round % 2]);
                self.pass(0);
            }),
        }
        match lie {
            Lie::Fork => Some(Fault::Forked),
            Lie::AlteredState => Some(Fault::Altered),
            Lie::OldDisk => Some(Fault::RolledBack),
            Lie::UnsignedFork | Lie::Image | Lie::Removal | Lie::Leap | Lie::Slander => None,
        }
    }

    fn check(&self, lie: Lie, fault: Option<Fault>) -> Result<(), &'static str> {
        let require = |holds: bool, otherwise| holds.then_some(()).ok_or(otherwise);
        let (world, sites) = (&self.world, self.honest.map(|it| &self.world.sites[it]));
        let copies =
            || sites.iter().flat_map(|it| [it.replica.as_ref().and_then(Replica::state), it.kept.as_ref()]).flatten();
        require(copies().all(is_genuine), "a forged state was installed")?;
        require(sites.iter().all(|it| it.left.is_none()), "an honest voter has left")?;
        let states = self.honest.map(|it| world.state(it));
        require(states[0].encode() == states[1].encode(), "the honest voters differ")?;
        let (liar, named) = (world.sites[self.liar].host.node(), states[0].integrity().named);
        require(named.iter().all(|it| it.at.node == liar), "an honest operator is named")?;
        require(fault.is_none_or(|fault| named.iter().any(|it| it.fault == fault)), "the liar is not named")?;
        require(fault.is_none() || states[0].replica_of(liar).is_none(), "the liar is not replaced")?;
        require(self.honest.iter().all(|it| world.replica(*it).conflicts().is_empty()), "a conflict remains")?;
        if !matches!(lie, Lie::Fork | Lie::UnsignedFork) {
            let acknowledged = world.acknowledged.last().copied().unwrap_or(0);
            return require(counter(&value(states[0], COUNTER)) >= acknowledged, "a write is lost");
        }
        let is_kept = |side: &usize| copies().any(|it| value(it, &side.to_string()) != Answer::Value(None));
        require(self.honest.iter().all(is_kept), "a side is lost")?;
        let Answer::Events(events) = states[0].answer(&Query::Events(0)) else { panic!() };
        let is_told = events.iter().any(|it| matches!(it.change.incident(), Some(Incident::SetAside { .. })));
        require(is_told, "the tenant is not told")
    }
}

/// For seeds that were found by a search. Another state machine version would give them other histories.
fn replay(seed: u64, lie: Lie) -> Result<(), &'static str> {
    let newest = SUPPORTED.replace(RULES_OF_INTEGRITY);
    let result = run(seed, lie);
    SUPPORTED.set(newest);
    result
}

fn run(seed: u64, lie: Lie) -> Result<(), &'static str> {
    let mut story = Story::new(seed);
    let fault = story.tell(lie);
    let has_leapt = |world: &World| {
        let mut states = story.honest.iter().filter_map(|it| world.sites[*it].replica.as_ref()?.state());
        states.any(|it| it.time() > world.clock().wall)
    };
    if story.world.run_until(SECOND, has_leapt).is_some() {
        return Err("cell time has leapt");
    }
    story.pass(10);
    story.world.stop_clients();
    story.world.knobs.loss_per_mille = 0;
    story.pass(40);
    story.world.run_until(20 * SECOND, |world| world.applied(story.honest[0]) == world.applied(story.honest[1]));
    story.check(lie, fault)?;
    assert_eq!(story.world.quarantined, [""; 0], "seed {seed}, {lie:?}");
    Ok(())
}

fn survives(seeds: u64) {
    let runs = (0..seeds).flat_map(|seed| LIES.map(|lie| (seed, lie)));
    let failures: Vec<_> = runs.filter_map(|(seed, lie)| Some((seed, lie, run(seed, lie).err()?))).collect();
    assert_eq!(failures, []);
}

#[test]
fn two_honest_voters_survive_each_lie() {
    survives(5);
}

#[test]
fn a_snapshot_hides_no_lie_and_a_forker_elects_no_second_leader() {
    for (seed, lie) in [
        (15, Lie::UnsignedFork),
        (21, Lie::UnsignedFork),
        (448, Lie::UnsignedFork),
        (82, Lie::OldDisk),
        (70, Lie::Fork),
    ] {
        assert_eq!(replay(seed, lie), Ok(()), "seed {seed}, {lie:?}");
    }
}

#[test]
#[cfg(any(debug_assertions, feature = "planted"))]
fn each_missing_protection_is_caught() {
    for (bug, lie, violation) in [
        (DataBug::UnsealedSnapshot, Lie::Image, "a forged state was installed"),
        (DataBug::UnconfirmedRemoval, Lie::Removal, "an honest voter has left"),
        (DataBug::UnnoticedConflict, Lie::Fork, "the honest voters differ"),
        (DataBug::UnnoticedRollback, Lie::OldDisk, "the liar is not named"),
        (DataBug::DiscardedSide, Lie::Fork, "a side is lost"),
        (DataBug::UnconfirmedLeap, Lie::Leap, "cell time has leapt"),
    ] {
        let _planted = PlantedDataBug::new(Some(bug));
        assert!((0..5).any(|seed| run(seed, lie) == Err(violation)), "{bug:?}");
    }
    // Few seeds need this protection.
    let _planted = PlantedDataBug::new(Some(DataBug::ForgottenCopy));
    assert_eq!(replay(82, Lie::OldDisk), Err("the liar is not named"));
}

#[test]
#[cfg(any(debug_assertions, feature = "planted"))]
fn a_proven_forker_still_acknowledges_entries_but_elects_nobody() {
    let mut story = Story::new(1);
    let (node, from, honest) = (story.world.sites[story.liar].host.node(), story.id(story.liar).0, story.honest[0]);
    story.tell(Lie::Fork);
    let (append, acknowledgement, vote) = (3, 4, 6);
    let drops = |world: &World, kind| {
        let replica = world.sites[honest].replica.as_ref();
        replica.is_some_and(|it| it.shuns(node, &RaftMessage { kind, from, ..RaftMessage::default() }))
    };
    story.world.run_until(50 * SECOND, |world| drops(world, append) && !drops(world, acknowledgement)).unwrap();
    assert!(drops(&story.world, vote));
    let _planted = PlantedDataBug::new(Some(DataBug::ForkersVote));
    assert!(!drops(&story.world, vote));
}

#[test]
fn a_voter_that_is_far_behind_gets_a_sealed_snapshot_from_the_only_other_one_left() {
    let Story { mut world, liar: late, honest: [stays, dies] } = Story::new(1);
    world.kill(late);
    world.run(20 * SECOND);
    world.kill(dies);
    world.kill(stays);
    world.restart_at(SECOND, stays);
    world.restart_at(SECOND, late);
    let before = world.acknowledged.len();
    assert!(world.run_until(30 * SECOND, |world| world.acknowledged.len() > before + 5).is_some());
    assert_eq!(world.fetched, 1);
    world.assert_sound();
}

#[test]
fn a_replaced_voter_keeps_its_state_only_if_no_second_operator_confirms() {
    for is_confirmed in [true, false] {
        let mut story = Story::new(2);
        let [victim, witness] = story.honest;
        if is_confirmed {
            story.tell(Lie::OldDisk);
        } else {
            story.world.cut(victim, witness, true);
            story.world.sites[story.liar].withholds_audit = true;
            story.offer(victim, story.without(victim), 1);
        }
        story.pass(15);
        let site = &story.world.sites[if is_confirmed { story.liar } else { victim }];
        assert!(site.left.is_some());
        assert_eq!(site.kept.as_ref().map(is_genuine), (!is_confirmed).then_some(true));
    }
}

#[test]
fn a_follower_whose_clock_is_a_day_slow_follows_on_the_word_of_both_others() {
    let Story { mut world, .. } = Story::new(3);
    let slow = (world.leading() + 1) % 3;
    for site in (0..3).filter(|site| *site != slow) {
        world.sites[site].wall_ahead = Duration::from_hours(23);
    }
    world.run(5 * SECOND);
    let index = world.applied(world.leading());
    assert!(world.run_until(30 * SECOND, |world| world.applied(slow) >= index).is_some());
    assert!(world.state(slow).time() > world.clock().wall + Duration::from_hours(22));
}

#[test]
fn a_leap_does_not_wait_for_a_node_that_has_lost_its_replica() {
    for seed in 0..3 {
        let Story { mut world, .. } = Story::new(seed);
        let [leader, wiped, behind] = [0, 1, 2].map(|step| (world.leading() + step) % 3);
        world.knobs.places = false;
        world.kill(behind);
        for site in [leader, wiped] {
            world.sites[site].wall_ahead = Duration::from_hours(23);
        }
        world.run(5 * SECOND);
        assert!(world.state(leader).time() > world.clock().wall + Duration::from_hours(22));
        world.wipe(wiped);
        world.sites[leader].wall_ahead = Duration::ZERO;
        world.restart_at(SECOND, behind);
        let committed = world.applied(leader);
        world.run(8 * SECOND);
        assert!(world.applied(behind) < committed, "it first waits for the third voter");
        assert!(world.run_until(60 * SECOND, |world| world.applied(behind) > committed + 5).is_some(), "seed {seed}");
    }
}

#[test]
fn a_follower_whose_clock_is_set_back_keeps_its_leader() {
    let Story { mut world, .. } = Story::new(1);
    world.sites.iter_mut().for_each(|it| it.wall_ahead = Duration::from_hours(1));
    world.run(20 * SECOND);
    let follower = (world.leading() + 1) % 3;
    let before = world.applied(follower);
    world.sites[follower].wall_ahead = Duration::ZERO;
    world.input(follower, Input::ClockOff(true));
    assert_eq!(world.run_until(20 * SECOND, |world| world.replica(follower).leader().is_none()), None);
    assert!(world.applied(follower) > before + 20);
}

#[test]
fn a_corrected_clock_allows_no_leap() {
    let mut story = Story::new(5);
    let (victim, world) = (story.honest[0], &mut story.world);
    world.stop_clients();
    for (wall_ahead, is_off) in [(Duration::from_hours(24 * 365 * 100), true), (Duration::ZERO, false)] {
        world.sites[victim].wall_ahead = wall_ahead;
        world.input(victim, Input::ClockOff(is_off));
        world.run(2 * SECOND);
    }
    story.leap(victim);
    story.pass(1);
    assert!(story.world.state(victim).time() <= story.world.clock().wall);
}

#[test]
fn repeating_a_leap_gains_nothing_while_the_third_voter_answers() {
    let mut story = Story::new(5);
    story.world.stop_clients();
    for _ in 0..20 {
        story.leap(story.honest[0]);
        story.pass(1);
        assert!(story.world.state(story.honest[0]).time() <= story.world.clock().wall);
    }
}

#[test]
fn the_tenant_ends_a_conflict_that_the_liar_has_left_undecided() {
    let mut story = Story::new(4);
    let (liar, [one, other]) = (story.liar, story.honest);
    story.world.sites[liar].withholds_audit = true;
    story.fork(false);
    story.pass(20);
    let world = &mut story.world;
    world.stop_clients();
    for (site, rival) in [(one, other), (other, one)] {
        let integrity = world.replica(site).description().unwrap().integrity();
        assert_eq!((integrity.conflicts, integrity.named), (vec![world.sites[rival].host.node()], vec![]));
        assert!(!world.replica(site).holding(world.now).unwrap().votes, "a survey finds no quorum");
    }
    let base = world.replica(one).holding(world.now).unwrap().base;
    let papers = fixture::recovery(world.state(one), base, &world.founding.tenant, &[], world.clock().wall);
    world.input(one, Input::Recover { ticket: 1, papers: Box::new(papers) });
    world.run(20 * SECOND);
    assert_eq!(world.carried[&1], Ok(2));
    assert_ne!(value(world.sites[other].kept.as_ref().unwrap(), &other.to_string()), Answer::Value(None));
}

#[test]
fn a_member_cannot_name_an_operator_by_reporting_the_event() {
    let hosts = fixture::hosts(3);
    let mut state = State::found(&crate::cell::CellGenesis { rules: RULES_MAX, ..fixture::genesis(&hosts) }).unwrap();
    let (at, log) = (state.members().next().unwrap().into(), bocage_membership::attestation::Log::Cell);
    let event =
        Incident::FaultProven(crate::cell::integrity::Named { at, log, fault: Fault::Forked, time: state.time() });
    for action in [event.report(), annotation("event/restarted", &codec::encode(&event))] {
        let command = report(&state, &hosts[1], action);
        apply(&mut state, command);
    }
    let Answer::Events(events) = state.answer(&Query::Events(0)) else { panic!() };
    let carried: Vec<_> =
        events.iter().filter_map(|it| Some((it.change.incident_kind()?, it.change.incident()))).collect();
    assert_eq!(carried, [("restarted", None)]);
}

mod slow {
    #[test]
    #[ignore = "takes minutes"]
    fn two_honest_voters_survive_each_lie_over_500_seeds() {
        super::survives(500);
    }
}
