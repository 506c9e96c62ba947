//! The replicated state apart from file contents: members, volumes, the writer and snapshots.
//!
//! Every function here is deterministic, and ignores a command that does not apply.
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bocage_base::id::ContentHash;
use bocage_raft::NUMBER_MAX;
use minicbor::{Decode, Encode};

use super::{
    command::{Action, Change, Command, Content, Genesis, Plan, Reason, check_volumes},
    integrity::Integrity,
    timeline::Timeline,
    trash::Trashed,
    version,
};
use crate::{
    Epoch, Error, MEMBERS_MAX, NAME_BYTES_MAX, Node, Result, Snapshot, VOLUMES_MAX, batch::Batch, codec::encode,
};

/// Requests whose outcome is remembered, to recognise duplicates.
const OUTCOMES_MAX: usize = 128;

pub(crate) type Volumes = BTreeMap<String, Volume>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Control {
    /// The index of the last applied entry. Zero on an empty replica.
    #[n(0)]
    pub applied: u64,
    #[n(1)]
    pub term: u64,
    #[n(2)]
    pub recovery: u64,
    /// Tells two histories apart, should two nodes ever start the same recovery epoch.
    #[n(3)]
    pub lineage: u64,
    /// No writer attaches until a quorum of the desired voters has the recovered copy.
    #[n(4)]
    pub recovering: bool,
    #[n(5)]
    pub plan: Option<Plan>,
    /// By Raft id.
    #[n(6)]
    pub members: BTreeMap<u64, Member>,
    #[n(7)]
    pub volumes: BTreeMap<String, Volume>,
    #[n(8)]
    pub last_tree: u64,
    /// The highest epoch that has attached, and its node.
    #[n(9)]
    pub epoch: Option<(Epoch, Node)>,
    #[n(10)]
    pub writer: Option<Stream>,
    /// The only lease that may be unexpired. It outlives a writer that is fenced.
    #[n(11)]
    pub lease: Option<Lease>,
    /// The restore or import in progress.
    #[n(12)]
    pub stage: Option<Stream>,
    #[n(13)]
    pub snapshots: BTreeMap<u64, Record>,
    #[n(14)]
    pub last_snapshot: u64,
    #[n(15)]
    outcomes: VecDeque<Outcome>,
    /// The index of the last outcome that was dropped.
    #[n(16)]
    forgotten: u64,
    /// The log's version, once it is above the first.
    #[n(17)]
    pub(super) raised: Option<u64>,
    /// The last stage that asked the writer to stop.
    #[n(18)]
    barring: Option<u64>,
    /// Since version 3, like `trash`.
    #[n(19)]
    pub timeline: Option<Timeline>,
    #[n(20)]
    pub trash: Option<Vec<Trashed>>,
    /// Since version 4.
    #[n(21)]
    pub integrity: Option<Box<Integrity>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Member {
    #[n(0)]
    pub node: Node,
    #[n(1)]
    pub voter: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Volume {
    #[n(0)]
    pub tree: u64,
    /// The largest size that it has had, which bounds what the tree holds. See [`Control::limit`].
    #[n(1)]
    pub size: u64,
}

/// A numbered sequence of batches from one member. Each attachment, restore and import has its own.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Stream {
    #[n(0)]
    pub id: u64,
    #[n(1)]
    pub member: u64,
    #[n(2)]
    pub sequence: u64,
    /// All that it may write to.
    #[n(3)]
    pub volumes: BTreeMap<String, Volume>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Lease {
    #[n(0)]
    pub stream: u64,
    #[n(1)]
    pub member: u64,
    /// The only term in which it can be renewed.
    #[n(2)]
    pub term: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Record {
    #[n(0)]
    pub content: Content,
    #[n(1)]
    pub holders: BTreeSet<u64>,
    /// A quorum has held it.
    #[n(2)]
    pub complete: bool,
    /// The retention under which a daily snapshot was taken. Since version 2.
    #[n(3)]
    pub days_kept: Option<u64>,
    /// The members that had no room for it while it was incomplete. Since version 2.
    #[n(4)]
    pub declined: Option<BTreeSet<u64>>,
}

impl Record {
    pub(crate) fn is_available(&self) -> bool {
        self.complete && !self.holders.is_empty()
    }
}

impl Content {
    pub(crate) fn describe(self, id: u64) -> Snapshot {
        let Self { bytes, time, reason, .. } = self;
        Snapshot { id, time, automatic: reason != Reason::Manual, bytes }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
struct Outcome {
    #[n(0)]
    request: u64,
    #[n(1)]
    index: u64,
    #[n(2)]
    result: Result<u64>,
}

impl Control {
    /// Returns the batch to store, if the command is a write that takes effect.
    pub(super) fn apply(&mut self, command: Command) -> Option<(u64, Batch)> {
        match command {
            Command::Write { stream, sequence, batch } => {
                return self.admit(stream, sequence, &batch).then_some((stream, batch));
            }
            Command::Attach { stream, member, epoch } => self.attach(stream, member, epoch),
            Command::Lease { stream } => {
                if let Some(writer) = self.writer.as_ref().filter(|writer| writer.id == stream) {
                    self.lease = Some(Lease { stream, member: writer.member, term: self.term });
                }
            }
            Command::Close { stream } => {
                self.fence(stream);
                self.lease.take_if(|lease| lease.stream == stream);
            }
            Command::Configure(plan) => self.configure(plan),
            Command::Raise(version) if version > self.version() => {
                self.raised = Some(version);
                self.settle();
                if version >= version::FOURTH {
                    self.begin_integrity();
                }
            }
            Command::Request { action, .. } if self.version() < action.version() => {}
            Command::Raise(_) | Command::Sealed(..) => {}
            Command::Request { id, after, action } => self.request(id, after, action),
        }
        None
    }

    fn admit(&mut self, id: u64, sequence: u64, batch: &Batch) -> bool {
        #[cfg(test)]
        if super::simulation::Bug::MissingFence.is_planted() && self.stream(id).is_none() {
            return true;
        }
        let mut streams = self.writer.iter_mut().chain(&mut self.stage);
        let Some(stream) = streams.find(|stream| stream.id == id && stream.sequence + 1 == sequence) else {
            return false;
        };
        if !batch.is_valid(|tree| stream.volumes.values().any(|volume| volume.tree == tree)) {
            self.fence(id);
            return false;
        }
        stream.sequence = sequence;
        true
    }

    pub(super) fn fence(&mut self, id: u64) {
        self.writer.take_if(|stream| stream.id == id);
        self.stage.take_if(|stream| stream.id == id);
    }

    fn attach(&mut self, id: u64, member: u64, epoch: Epoch) {
        let Some(&Member { node, voter: true }) = self.members.get(&member) else { return };
        if self.accepts(epoch, node)
            && epoch.recovery == self.recovery
            && self.stream(id).is_none()
            && !self.bars_writers()
        {
            let mut volumes = self.volumes.clone();
            volumes.retain(|name, _| self.is_listed(name));
            self.writer = Some(Stream { id, member, sequence: 0, volumes });
            self.epoch = Some((epoch, node));
        }
    }

    fn configure(&mut self, mut plan: Plan) {
        // An older build drops them.
        plan.operators.take_if(|_| !self.is_guarded());
        if plan.check().is_err() || plan.recovery != self.recovery || self.has_reached(&plan) {
            return;
        }
        for (name, &size) in &plan.volumes {
            if !self.volumes.contains_key(name) && self.volumes.len() < VOLUMES_MAX {
                self.last_tree += 1;
                self.volumes.insert(name.clone(), Volume { tree: self.last_tree, size });
            }
            let streams = self.writer.iter_mut().chain(&mut self.stage).map(|stream| &mut stream.volumes);
            for volume in streams.chain([&mut self.volumes]).filter_map(|volumes| volumes.get_mut(name)) {
                volume.size = volume.size.max(size);
            }
        }
        self.plan = Some(plan);
        self.note_operators();
        self.settle();
    }

    fn request(&mut self, request: u64, after: u64, action: Action) {
        if self.outcome(request).is_some() {
            return;
        }
        let result = if after < self.forgotten { Err(Error::no_quorum()) } else { self.act(action) };
        self.outcomes.push_back(Outcome { request, index: self.applied, result });
        if self.outcomes.len() > OUTCOMES_MAX
            && let Some(oldest) = self.outcomes.pop_front()
        {
            self.forgotten = oldest.index;
        }
        self.settle();
    }

    /// Returns the id of the newest snapshot.
    fn act(&mut self, action: Action) -> Result<u64> {
        match action {
            Action::Barrier => {}
            Action::DeleteVolume(name) => drop(self.delete_volume(&name)?),
            Action::TrashVolume(name, time_ms) => self.trash_volume(name, time_ms)?,
            Action::PurgeVolume(name) => self.purge_volume(&name)?,
            Action::DiscardTree(tree) => drop(self.discard(|trashed| trashed.volume.tree == tree)),
            Action::Stage { stream, member, volumes } => self.begin_stage(stream, member, volumes)?,
            Action::StopWriter { stream, fence } => {
                self.barring = Some(self.stage.as_ref().filter(|stage| stage.id == stream).ok_or(Error::Fenced)?.id);
                self.writer.take_if(|_| fence);
            }
            Action::Swap { stream } => {
                let undeleted = self.check_swap()?;
                let stage = self.stage.take_if(|stage| stage.id == stream).ok_or(Error::Fenced)?;
                let volumes = self.volumes.clone().into_iter().chain(stage.volumes).collect();
                check_volumes(&volumes)?;
                (self.volumes, self.writer) = (volumes, None);
                self.discard(|trashed| Some(trashed.volume.tree) == undeleted);
            }
            Action::AddSnapshot { member, content } => self.add_snapshot(member, content)?,
            Action::Cut { member, reason } => return self.begin_cut(member, reason),
            Action::AddCut { member, at, content } => self.add_cut(member, at, content)?,
            Action::Hold { member, snapshot } => {
                self.snapshots.get_mut(&snapshot).ok_or_else(|| Error::no_snapshot(snapshot))?.holders.insert(member);
            }
            Action::Decline { member, snapshot } => self.decline(member, snapshot),
            Action::DeleteSnapshot(id) => drop(self.snapshots.remove(&id).ok_or_else(|| Error::no_snapshot(id))?),
        }
        Ok(self.last_snapshot)
    }

    pub(super) fn delete_volume(&mut self, name: &str) -> Result<Volume> {
        if self.is_listed(name) {
            return Err(Error::Invalid(format!(
                "volume {name:?} is in use\nRemove it from the manifest and deploy first."
            )));
        }
        self.writer.take_if(|stream| stream.volumes.contains_key(name));
        self.stage.take_if(|stream| stream.volumes.contains_key(name));
        // The error becomes part of the state, so its length needs a bound.
        let shown = &name[..name.floor_char_boundary(NAME_BYTES_MAX)];
        self.volumes.remove(name).ok_or_else(|| Error::no_volume(shown))
    }

    /// Replaces any earlier stage, so that one whose node has died blocks nothing.
    fn begin_stage(&mut self, id: u64, member: u64, sizes: BTreeMap<String, u64>) -> Result<()> {
        check_volumes(&sizes)?;
        let mut volumes = BTreeMap::new();
        for (name, size) in sizes {
            self.last_tree += 1;
            let size = self.volumes.get(&name).map_or(size, |volume| volume.size.max(size));
            volumes.insert(name, Volume { tree: self.last_tree, size });
        }
        self.stage = Some(Stream { id, member, sequence: 0, volumes });
        Ok(())
    }

    /// Returns whether the change took effect.
    pub(super) fn change(&mut self, change: Change) -> bool {
        let votes = |id| self.members.get(&id).map(|member| member.voter);
        match change {
            _ if !self.follows_plan(change) => return false,
            Change::Add(id, node)
                if id != 0
                    && votes(id).is_none()
                    && self.member_at(node).is_none()
                    && self.members.len() < MEMBERS_MAX =>
            {
                self.members.insert(id, Member { node, voter: false });
            }
            Change::Promote(id) if votes(id) == Some(false) => {
                self.members.entry(id).and_modify(|member| member.voter = true);
            }
            Change::Demote(id) if votes(id) == Some(true) && self.voters().count() > 1 => {
                self.members.entry(id).and_modify(|member| member.voter = false);
            }
            Change::Remove(id) if votes(id) == Some(false) => {
                self.members.remove(&id);
            }
            _ => return false,
        }
        self.settle();
        true
    }

    pub(super) fn begin(&mut self, genesis: Genesis) {
        (self.recovery, self.lineage, self.recovering) = (genesis.recovery, genesis.lineage, genesis.recovery > 0);
        self.members = genesis.voters.into_iter().map(|(id, node)| (id, Member { node, voter: true })).collect();
        (self.plan, self.writer, self.stage) = (None, None, None);
        if let Some(integrity) = &mut self.integrity {
            // The new members get their copies on the word of one.
            integrity.anchor = None;
        }
        self.begin_chain(0);
        self.settle();
    }

    /// Updates what follows from the members, the plan and the holders of snapshots.
    fn settle(&mut self) {
        self.writer.take_if(|stream| !self.members.contains_key(&stream.member));
        self.stage.take_if(|stream| !self.members.contains_key(&stream.member));
        self.recovering &= self.plan.as_ref().is_none_or(|plan| self.voters().count() <= plan.voters.len() / 2);
        self.settle_snapshots();
    }

    pub(crate) fn version(&self) -> u64 {
        self.raised.unwrap_or(version::FIRST)
    }

    /// A restore or import is about to swap its trees in.
    pub(crate) fn bars_writers(&self) -> bool {
        self.stage.as_ref().is_some_and(|stage| Some(stage.id) == self.barring)
    }

    pub(super) fn accepts(&self, epoch: Epoch, node: Node) -> bool {
        self.epoch.is_none_or(|last| epoch > last.0 || (epoch, node) == last)
    }

    pub(super) fn outcome(&self, request: u64) -> Option<&Result<u64>> {
        self.outcomes.iter().find(|outcome| outcome.request == request).map(|outcome| &outcome.result)
    }

    pub(super) fn is_new_request(&self, request: u64, after: u64) -> bool {
        self.outcome(request).is_none() && after >= self.forgotten
    }

    /// A hash of the state, without the wording of errors, which may differ between builds.
    pub(crate) fn fingerprint(&self) -> ContentHash {
        let mut state = self.clone();
        state.outcomes.iter_mut().filter(|it| it.result.is_err()).for_each(|it| it.result = Err(Error::Fenced));
        ContentHash::of(&encode(&state))
    }

    pub(crate) fn has_reached(&self, plan: &Plan) -> bool {
        self.plan
            .as_ref()
            .is_some_and(|own| own.version() >= plan.version() || (self.is_guarded() && own.is_like(plan)))
    }

    pub(crate) fn is_listed(&self, volume: &str) -> bool {
        self.plan.as_ref().is_none_or(|plan| plan.volumes.contains_key(volume))
    }

    pub(crate) fn streams(&self) -> impl Iterator<Item = &Stream> {
        self.writer.iter().chain(&self.stage)
    }

    pub(crate) fn stream(&self, id: u64) -> Option<&Stream> {
        self.streams().find(|stream| stream.id == id)
    }

    /// The size up to which a writer lets the volume grow. It may already hold more.
    pub(crate) fn limit(&self, name: &str, volume: Volume) -> u64 {
        self.plan.as_ref().and_then(|plan| plan.volumes.get(name)).map_or(volume.size, |size| volume.size.min(*size))
    }

    /// The most that each tree in use can hold. Other trees are garbage.
    pub(crate) fn trees(&self) -> BTreeMap<u64, u64> {
        let staged = self.streams().flat_map(|stream| stream.volumes.values());
        let trashed = self.trashed().iter().map(|trashed| &trashed.volume);
        self.volumes.values().chain(staged).chain(trashed).map(|volume| (volume.tree, volume.size)).collect()
    }

    pub(crate) fn voters(&self) -> impl Iterator<Item = u64> {
        self.members.iter().filter(|(_, member)| member.voter).map(|(id, _)| *id)
    }

    pub(crate) fn member_at(&self, node: Node) -> Option<u64> {
        self.members.iter().find(|(_, member)| member.node == node).map(|(id, _)| *id)
    }

    pub(crate) fn node_of(&self, id: u64) -> Option<Node> {
        self.members.get(&id).map(|member| member.node)
    }

    /// Whether state from a peer meets the assumptions of Raft and of the store.
    pub(crate) fn is_valid(&self) -> bool {
        let counters = [self.applied, self.term, self.last_tree, self.last_snapshot];
        counters.into_iter().chain(self.streams().map(|stream| stream.sequence)).all(|number| number < NUMBER_MAX)
            && self.is_guarded() == (self.version() >= version::FOURTH)
            && self.applied.min(self.term) > 0
            && self.members.len() <= MEMBERS_MAX
            && !self.members.contains_key(&0)
            && self.voters().next().is_some()
            && check_volumes(&self.volumes).is_ok()
            && self.trees().keys().all(|tree| (1..=self.last_tree).contains(tree))
    }
}
