//! Who belongs changes while the mesh runs: hosters come by invite, and electors vote others out or hand over to others. The world does what these
//! people do, and in the end asks each member whom it counts.
use std::collections::{BTreeMap, BTreeSet};

use bocage_protocol::{
    charter::{Matter, Papers},
    command::{Command, Reply},
    notice::Notice,
    random::Seed,
    refusal::Refusal,
};

use super::{Beat, Bug, Event, SECOND, WORLD, Waiting, World, watch::ASK_MAX};
use crate::{check::roll::Rolls, measure::Samples, report::Property, seating::Place};

/// An elector whose ballot was not taken turns to another node after so long.
const CAST_AGAIN: u64 = SECOND;

/// What people have done about who belongs, and what came of it.
#[derive(Debug, Default)]
pub(super) struct Electorate {
    /// By the operator's number.
    newcomers: BTreeMap<u32, Newcomer>,
    /// Their nodes that have heard of the admission.
    inside: BTreeSet<u32>,
    /// Operators, by number.
    excluded: BTreeSet<u32>,
    ballots: Vec<Ballot>,
    /// From a newcomer's coming until he knew that he is admitted.
    pub(super) admissions: Samples,
    rolls: Rolls,
}

#[derive(Debug)]
struct Newcomer {
    /// The node that counts his invite, which is all that he knows of the mesh.
    witness: u32,
    /// Since when he waits, while he does.
    waits_since: Option<u64>,
}

/// One elector's, with the motion that it answers.
#[derive(Debug)]
struct Ballot {
    papers: Papers,
    /// The node that has said that it is on its disk.
    kept_by: Option<u32>,
}

impl World {
    /// A hoster sets up a node beside one of these, and comes with an invite that a majority has signed. How many came.
    pub(super) fn join(&mut self, neighbours: &[u32], stream: Seed) -> u64 {
        let mut rng = stream.split("join").rng();
        let mut witnesses = self.honest();
        witnesses.retain(|node| !self.network.place(*node).at_home);
        let mut any = |of: &[u32]| rng.index(of.len()).map(|index| of[index]);
        let (Some(neighbour), Some(witness)) = (any(neighbours), any(&witnesses)) else { return 0 };
        let beside = *self.network.place(neighbour);
        let place = self.population.invite(&beside, self.hosts[witness as usize].id, self.wall());
        self.electorate.newcomers.insert(place.operator, Newcomer { witness, waits_since: Some(self.at) });
        let node = self.settle(place);
        self.queue.push(self.at, node, Event::Start);
        1
    }

    /// Whom a newcomer's invite tells him to dial, as long as that node belongs to the mesh.
    pub(super) fn witness_of(&self, node: u32) -> Option<u32> {
        let newcomer = self.electorate.newcomers.get(&self.network.place(node).operator)?;
        Some(newcomer.witness).filter(|witness| !self.is_out(*witness))
    }

    /// Whether it is a stranger's; or a newcomer's, and has not heard that he is admitted.
    pub(super) fn is_outside(&self, node: u32) -> bool {
        let Electorate { newcomers, inside, .. } = &self.electorate;
        let place = self.network.place(node);
        !self.population.is_admitted(place) || (newcomers.contains_key(&place.operator) && !inside.contains(&node))
    }

    /// A node may have heard that its own operator is admitted.
    pub(super) fn noticed_of_members(&mut self, node: u32, notice: &Notice) {
        let Notice::Operator { operator, member: true, .. } = notice else { return };
        let number = self.network.place(node).operator;
        let Some(newcomer) = self.electorate.newcomers.get_mut(&number) else { return };
        if *operator != self.population.operator_id(number) {
            return;
        }
        if let Some(since) = newcomer.waits_since.take() {
            self.electorate.admissions.add(self.at - since);
            self.tally.count("newcomers_admitted");
        }
        self.electorate.inside.insert(node);
        self.hosts[node as usize].disturbed_at = self.at;
    }

    /// A node is gone, or counts no more. Whoever waits for its word on his invite gives up.
    pub(super) fn witness_is_lost(&mut self, witness: u32) {
        self.give_up(|newcomer| newcomer.witness == witness);
    }

    /// Such newcomers go away, if they still wait.
    fn give_up(&mut self, such: impl Fn(&Newcomer) -> bool) {
        let waits = |place: &Place| self.waits(place) && such(&self.electorate.newcomers[&place.operator]);
        let theirs = self.all_nodes().filter(|node| waits(self.network.place(*node)) && !self.is_out(*node));
        for node in theirs.collect::<Vec<_>>() {
            self.tally.count("newcomers_given_up");
            self.leave(node);
        }
    }

    /// A majority of the electors votes those operators of these nodes out who are members, each at a node of his choice. How many.
    pub(super) fn exclude(&mut self, nodes: &[u32]) -> u64 {
        let (operators, mut ballots) = (self.members_among(nodes), Vec::new());
        for operator in operators.iter().copied() {
            self.electorate.excluded.insert(operator);
            let theirs = self.all_nodes().filter(|node| self.network.place(*node).operator == operator);
            self.vote_out(self.population.operator_id(operator), &theirs.collect::<Vec<_>>());
            ballots.extend(self.population.exclusion(operator, self.wall()));
        }
        self.cast_all(ballots);
        operators.len() as u64
    }

    /// A majority of the electors hands over to those operators of these nodes who are members. How many they are.
    pub(super) fn amend(&mut self, nodes: &[u32]) -> u64 {
        let operators = self.members_among(nodes);
        if !operators.is_empty() {
            // An invite ends with the charter under which it was made.
            self.give_up(|_| true);
            let ballots = self.population.amendment(&operators, self.wall());
            self.cast_all(ballots);
        }
        operators.len() as u64
    }

    /// Publishes the scenario's dominance cap at `at`, if it sets one.
    pub(super) fn plan_cap(&mut self, at: u64) {
        let Some(papers) = self.population.cap_amendment() else { return };
        self.queue.push(at, WORLD, Event::Beat(Beat::Cast { ballot: self.electorate.ballots.len() }));
        self.electorate.ballots.push(Ballot { papers, kept_by: None });
    }

    /// The operators of these nodes who are members.
    fn members_among(&self, nodes: &[u32]) -> BTreeSet<u32> {
        let is_member =
            |place: &&Place| self.population.is_admitted(place) && !self.waits(place) && !self.is_excluded(place);
        nodes.iter().map(|node| self.network.place(*node)).filter(is_member).map(|place| place.operator).collect()
    }

    fn cast_all(&mut self, ballots: Vec<Papers>) {
        let first = self.electorate.ballots.len() + usize::from(self.bug == Some(Bug::LostBallot));
        self.electorate.ballots.extend(ballots.into_iter().map(|papers| Ballot { papers, kept_by: None }));
        (first..self.electorate.ballots.len()).for_each(|ballot| self.cast(ballot));
    }

    /// Whether the operator at this place is a newcomer who has never heard that he is admitted.
    fn waits(&self, place: &Place) -> bool {
        self.electorate.newcomers.get(&place.operator).is_some_and(|it| it.waits_since.is_some())
    }

    /// Whether the operator at this place was voted out.
    pub(super) fn is_excluded(&self, place: &Place) -> bool {
        self.electorate.excluded.contains(&place.operator)
    }

    /// An elector hands his ballot to some honest node.
    pub(super) fn cast(&mut self, ballot: usize) {
        let honest = self.honest();
        let Some(node) = self.streams.faults.index(honest.len()).map(|index| honest[index]) else {
            return self.cast_later(ballot);
        };
        let papers = Box::new(self.electorate.ballots[ballot].papers.clone());
        self.ask_in_time(node, Waiting::Cast { ballot }, None, Command::Papers(papers), ASK_MAX);
    }

    fn cast_later(&mut self, ballot: usize) {
        self.queue.push(self.at + CAST_AGAIN, WORLD, Event::Beat(Beat::Cast { ballot }));
    }

    pub(super) fn was_cast(&mut self, node: u32, ballot: usize, result: &Result<Reply, Refusal>) {
        if result.is_ok() && !self.is_out(node) {
            self.electorate.ballots[ballot].kept_by = Some(node);
        } else {
            self.cast_later(ballot);
        }
    }

    /// What a node had on its disk is lost to the mesh. Electors who had left their ballots there cast them again.
    pub(super) fn lose_papers(&mut self, node: u32) {
        for ballot in 0..self.electorate.ballots.len() {
            if self.electorate.ballots[ballot].kept_by.take_if(|keeper| *keeper == node).is_some() {
                self.cast_later(ballot);
            }
        }
    }

    pub(super) fn roll_shown(&mut self, node: u32, result: Result<Reply, Refusal>) {
        let Ok(Reply::Roll(roll)) = result else { return };
        let members = roll.members.iter().filter(|member| member.excluded.is_none()).map(|member| &member.operator);
        // Where all clocks were ahead together, an admission that was stamped then takes effect when that time has come.
        let wall = self.hosts[node as usize].clock.now(self.at).wall;
        let coming =
            roll.cases.iter().filter(|case| case.effective > Some(wall)).filter_map(|case| match &case.motion.matter {
                Matter::Admit { operator, .. } => Some(operator),
                Matter::Exclude { .. } | Matter::Amend(_) | Matter::Alias { .. } | Matter::Attestor { .. } => None,
            });
        let counted = members.chain(coming).map(|operator| operator.name.clone()).collect();
        let version = roll.versions.last().map_or(0, |newest| newest.charter.version);
        self.electorate.rolls.shown(node, version, counted);
    }

    /// In the end, if electors have decided anything: all who should belong know the newest charter and count the same operators, each other's among them.
    pub(super) fn check_rolls(&mut self) {
        if self.electorate.newcomers.is_empty() && self.electorate.ballots.is_empty() {
            return;
        }
        let belongs = |node: &u32| self.liars.is_honest(*node) && !self.is_out(*node);
        let nodes: Vec<u32> = self.running().into_iter().filter(belongs).collect();
        for node in &nodes {
            self.ask(*node, Waiting::Roll, None, Command::Roll, ASK_MAX);
        }
        let name = |operator: u32| self.population.seating.operators[operator as usize].0.as_str();
        let members = nodes.iter().map(|node| name(self.network.place(*node).operator)).collect();
        let excluded = self.electorate.excluded.iter().map(|operator| name(*operator)).collect();
        let version = self.population.electors().charter.version;
        for (node, what) in self.electorate.rolls.ended(version, &members, &excluded) {
            self.violated(Property::Roll, Some(node), what);
        }
    }
}
