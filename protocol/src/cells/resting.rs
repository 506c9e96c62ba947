//! Replicas on disk only: those that have slept for long. What their node must know of them stays here, and so does what is said to
//! all cells while they are away; whatever one of them would have woken for, or looked at, brings it back.
//!
//! | what comes | a resting replica |
//! |---|---|
//! | closed marks, descriptions, surveys, how fresh a copy is | is answered for from here |
//! | the link to a node on which it relies is gone | comes back and wakes |
//! | a verdict, a drain, a word on keys of its parties, this node stops | comes back if it leads; else it is told when it does |
//! | any frame, command, question | waits until it is back (`node/loading`) |
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::{Cells, Output, ended};
use crate::{
    cell::{Dormant, Input as CellInput, Output as CellOutput, Replica, Told},
    flat::FlatSet,
    id::{CellId, NodeId},
    identity::Signed,
    notice::Notice,
    record::RecordBody,
    store::{CellBoot, DiskFault},
    time::{Instant, Now},
};

/// A sleeping replica to which nothing comes for so long leaves memory.
pub(super) const REST_AFTER: Duration = Duration::from_secs(2);

/// One that was needed again within this stays for as long the next time: bringing it back reads all its state, and an app that is asked
/// every few seconds would have that done for each request.
pub(super) const RESTLESS: Duration = Duration::from_secs(20);

/// Nodes that are down of which the verdicts are kept. Of one more, a replica that comes back hears by its links only.
const VERDICTS_MAX: usize = 4_096;

/// A replica that left memory.
#[derive(Debug)]
pub(super) struct Resting {
    pub(super) dormant: Dormant,
    /// When it left.
    since: Instant,
    /// The disk was asked for it.
    loading: bool,
    /// Of the nodes on which it relies, those whose links have gone. They may be linked again before it is back, and hold nothing.
    lost: FlatSet<NodeId>,
    /// Why it cannot come back before this node has restarted.
    pub(super) stopped: Option<String>,
}

/// What was said to all cells, for those that come back.
#[derive(Debug, Default)]
pub(super) struct Said {
    verdicts: BTreeMap<NodeId, Vec<Signed<RecordBody>>>,
    pub(super) departs: bool,
    /// Its clock is off.
    pub(super) clock_off: bool,
}

impl Said {
    pub(super) fn verdict(&mut self, node: NodeId, down: bool, evidence: &[Signed<RecordBody>]) {
        if !down || evidence.is_empty() {
            self.verdicts.remove(&node);
        } else if self.verdicts.len() < VERDICTS_MAX || self.verdicts.contains_key(&node) {
            self.verdicts.insert(node, evidence.to_vec());
        }
    }
}

impl Cells {
    /// Whether the replica here is on disk only, and can come back: ask for it by `Input::Rouse`.
    #[must_use]
    pub fn is_resting(&self, cell: CellId) -> bool {
        self.resting.get(&cell).is_some_and(|resting| resting.stopped.is_none())
    }

    /// How many replicas are on disk only.
    #[must_use]
    pub fn resting(&self) -> usize {
        self.resting.len()
    }

    /// The replica leaves memory, if nothing is under way there.
    pub(super) fn rest(&mut self, now: Now, cell: CellId) -> bool {
        let Some(mut dormant) = self.open.get(&cell).and_then(|replica| replica.dormant()) else { return false };
        self.open.remove(&cell);
        self.restless.remove(&cell);
        let told = dormant.fold(&mut self.folder);
        self.outbox.push(Output::Told { cell, told });
        let resting = Resting { dormant, since: now.instant, loading: false, lost: FlatSet::default(), stopped: None };
        self.resting.insert(cell, Box::new(resting));
        true
    }

    /// A resting replica is needed.
    pub(super) fn rouse(&mut self, cell: CellId) {
        let Some(resting) = self.resting.get_mut(&cell).filter(|resting| resting.stopped.is_none()) else { return };
        if !std::mem::replace(&mut resting.loading, true) {
            self.outbox.push(Output::Load(cell));
        }
    }

    /// The resting replicas that would have acted upon what was said: of those with a member or host on this node, or of all.
    pub(super) fn rouse_those(&mut self, node: Option<NodeId>, act: impl Fn(&Dormant) -> bool) {
        let acts = |cell: &&CellId| self.resting.get(cell).is_some_and(|resting| act(&resting.dormant));
        let cells: Vec<CellId> = match node {
            Some(node) => self.by_node.get(&node).into_iter().flat_map(FlatSet::iter).filter(acts).copied().collect(),
            None => self.resting.keys().filter(acts).copied().collect(),
        };
        for cell in cells {
            self.rouse(cell);
        }
    }

    /// The link to a node is gone: who relies on it comes back, and is told so.
    pub(super) fn rouse_without(&mut self, node: NodeId) {
        for cell in self.by_node.get(&node).into_iter().flat_map(FlatSet::iter) {
            if let Some(resting) = self.resting.get_mut(cell).filter(|resting| resting.dormant.relies_on(node)) {
                resting.lost.insert(node);
            }
        }
        self.rouse_those(Some(node), |dormant| dormant.relies_on(node));
    }

    /// What the disk says of a resting replica.
    pub(super) fn loaded(&mut self, now: Now, cell: CellId, result: Result<Option<Box<CellBoot>>, DiskFault>) {
        let Some(resting) = self.resting.remove(&cell) else { return };
        let boot = match result {
            Ok(Some(boot)) => *boot,
            // As at the start: what rots is dropped, and comes back from the others under a new id.
            Ok(None) | Err(DiskFault::Corrupt(_)) => {
                let reason = "the disk returned other bytes than were written".to_owned();
                self.say(cell, CellOutput::Notice(Notice::CellQuarantined { cell, reason }));
                self.say(cell, CellOutput::Sleeps(false));
                return self.close(cell);
            }
            Err(fault) => return self.keep_stopped(cell, *resting, fault.to_string(), Notice::DiskFailed(fault)),
        };
        let (config, seed) = (self.config.clone(), self.seed.split_for("cell", &cell.0));
        match Replica::resume(config, seed, self.identity.clone(), &resting.dormant, boot, now) {
            Ok(replica) => {
                if let Some(told) = replica.description().map(Told::Whole) {
                    self.outbox.push(Output::Told { cell, told });
                }
                self.open.insert(cell, Box::new(replica));
                if now.instant.since(resting.since) < RESTLESS {
                    self.restless.insert(cell);
                }
                self.drain(now, cell);
                self.brief(now, cell, &resting);
            }
            Err(refusal) => {
                let reason = refusal.to_string();
                self.keep_stopped(cell, *resting, reason.clone(), Notice::CellQuarantined { cell, reason });
            }
        }
    }

    /// It cannot come back, and what is on disk of it stays there.
    fn keep_stopped(&mut self, cell: CellId, resting: Resting, reason: String, notice: Notice) {
        self.marks.forget(cell);
        self.resting.insert(cell, Box::new(Resting { loading: false, stopped: Some(reason), ..resting }));
        self.say(cell, CellOutput::Notice(notice));
        self.say(cell, CellOutput::Sleeps(false));
    }

    fn say(&mut self, cell: CellId, output: CellOutput) {
        self.outbox.push(Output::Of { cell, output });
    }

    /// Tells a replica what was said of a node before it cared.
    pub(super) fn tell_of(&mut self, now: Now, cell: CellId, node: NodeId) {
        if let Some(presence) = self.draining.get(&node).cloned() {
            self.hand(now, cell, CellInput::Drain { node, presence: Some(presence) });
        }
        if let Some(evidence) = self.said.verdicts.get(&node).cloned() {
            self.hand(now, cell, CellInput::Verdict { node, down: true, evidence });
        }
    }

    /// Tells one that is back how its nodes are, and what was said to all.
    fn brief(&mut self, now: Now, cell: CellId, Resting { dormant, lost, .. }: &Resting) {
        self.tell_of_this_node(now, cell);
        let description = dormant.description();
        self.ended.set(cell, ended::forgotten(now, &description));
        let members: BTreeSet<NodeId> = description.members.iter().map(|member| member.node).collect();
        let hosts = description.leases.iter().map(|lease| lease.node);
        for node in members.iter().copied().chain(hosts).collect::<BTreeSet<_>>() {
            self.tell_of(now, cell, node);
            // A host without a replica need not be linked, unless the leader relies on it.
            let up = self.linked.contains(&node);
            if up && lost.contains(&node) {
                self.hand(now, cell, CellInput::Link { node, up: false });
            }
            let counts = up || dormant.relies_on(node) || members.contains(&node);
            if counts && node != self.identity.node() {
                self.hand(now, cell, CellInput::Link { node, up });
            }
        }
        if self.said.departs {
            self.hand(now, cell, CellInput::Depart);
        }
    }
}
