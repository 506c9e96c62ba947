//! What a daemon does for its replicas: it passes on the plan, reports readiness, asks to move, and deletes old copies.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bocage_protocol::{
    app::data::{Departure, witnesses_needed},
    capacity::{Admission, Capabilities},
    cell::{self, Description, Eviction, HostAction, HostReport, Member, data::DataState},
    command::{Command, Reply},
    id::{CellId, NodeId},
    refusal::Refusal,
};

use super::Asked;
use crate::{
    scenario::VolumeFaultKind,
    volume::Plan,
    world::{SECOND, Waiting, World, watch::ASK_MAX},
};

/// A node whose runner is down for this long asks to be replaced.
const RUNNER_DOWN_MAX: u64 = 60 * SECOND;
const KEEP_S: u64 = 7 * 86_400;

/// In the daemon's directory, so a wiped runner does not found the group again.
#[derive(Clone, Copy)]
pub(super) struct Record {
    epoch: u64,
    witnesses: usize,
    /// When the voters first confirmed that they have replaced this node.
    replaced: Option<u64>,
}

/// What a node has been told in this life.
#[derive(Default)]
pub(super) struct Told {
    admission: Admission,
    links: BTreeSet<NodeId>,
}

impl World {
    pub(in crate::world) fn admission(&self, node: u32) -> Admission {
        let mut admission = Admission::default();
        if !self.volumes.apps.is_empty() {
            let has_runner = self.runner_fault(node) != Some(DataState::Unavailable);
            let reserves = Capabilities::RESERVES.when(self.volumes.apps.values().all(|volume| volume.spec.reserves));
            admission.capabilities =
                Capabilities::COMPONENT | Capabilities::BLOBS | Capabilities::VOLUME.when(has_runner) | reserves;
            let evicted = self.faults_at(node, VolumeFaultKind::Evict).filter_map(|it| self.apps[it.app as usize].cell);
            admission.evicted = evicted.map(|cell| (cell, "maintenance".into())).collect();
        }
        admission
    }

    pub(super) fn advertise(&mut self, node: u32) {
        if !self.is_responsive(node) {
            return;
        }
        let replicas = self.volumes.apps.values().filter_map(|volume| volume.group.replicas.get(&node));
        let peers = replicas.flat_map(crate::volume::Replica::contacts).filter(|peer| *peer != node);
        let links: BTreeSet<_> = peers.map(|peer| self.hosts[peer as usize].id).collect();
        let admission = self.admission(node);
        let told = Told { admission: admission.clone(), links: links.clone() };
        let before = self.volumes.told.insert(node, told).unwrap_or_default();
        if before.admission != admission {
            self.ask(node, Waiting::Offered, None, Command::Admit(Box::new(admission)), ASK_MAX);
        }
        if before.links != links {
            self.ask(node, Waiting::Offered, None, Command::Link(links), ASK_MAX);
        }
    }

    pub(in crate::world) fn refresh_view(&mut self, node: u32, cell: CellId) {
        if let Some(app) = self.volume_app(cell) {
            self.ask(node, Waiting::Volume(Asked::View { app }), None, Command::Cells(Some(cell)), ASK_MAX);
        }
    }

    pub(super) fn take_view(&mut self, app: u32, node: u32, result: Result<Reply, Refusal>) {
        let Ok(Reply::Cells(mut views)) = result else { return };
        let Some(view) = views.pop() else { return drop(self.volume_mut(app).views.remove(&node)) };
        self.watch_cell(app, &view);
        self.volume_mut(app).views.insert(node, view);
    }

    /// The daemon has died.
    pub(in crate::world) fn forget_volumes(&mut self, node: u32) {
        self.volumes.told.remove(&node);
        self.forget_pause(node);
        for volume in self.volumes.apps.values_mut() {
            volume.views.remove(&node);
        }
    }

    /// Both the daemon and the runner have lost their directories.
    pub(in crate::world) fn wipe_volumes(&mut self, node: u32) {
        for volume in self.volumes.apps.values_mut() {
            volume.records.remove(&node);
            volume.group.replicas.remove(&node);
        }
    }

    pub(super) fn tend_replicas(&mut self, app: u32) {
        let volume = self.volume(app);
        let nodes = volume.views.keys().chain(volume.records.keys()).copied();
        for node in nodes.filter(|node| self.is_responsive(*node)).collect::<BTreeSet<_>>() {
            let (view, me) = (self.volume(app).views.get(&node).cloned(), self.hosts[node as usize].id);
            match view.as_ref().and_then(|view| Some((view, view.members.iter().rfind(|it| it.node == me)?))) {
                Some((view, member)) => {
                    self.configure_replica(app, node, view, member);
                    if let Some(action) = self.host_action(app, node, view, member) {
                        let report = HostReport { cell: view.cell, line: view.line, action };
                        let command = Box::new(cell::Command::Report(self.hosts[node as usize].identity.seal(&report)));
                        self.ask(node, Waiting::Offered, None, Command::Submit { cell: view.cell, command }, ASK_MAX);
                    }
                }
                None => self.depart(app, node),
            }
        }
    }

    fn configure_replica(&mut self, app: u32, node: u32, view: &Description, member: &Member) {
        if !self.has_working_runner(node) {
            return;
        }
        let (plan, seats) = (view.volume_plan(), view.hosting.as_ref().map_or(&[][..], |it| &it.volume_founders));
        let (voters, learners) = (self.numbered(plan.voters), self.numbered(plan.learners));
        let plan = Plan { epoch: plan.epoch, revision: view.applied, voters, learners };
        let founders: Vec<u32> = seats.iter().map(|(_, node)| self.numbers[node]).collect();
        let record = Record { epoch: plan.epoch, witnesses: witnesses_needed(view), replaced: None };
        let volume = self.volume_mut(app);
        let may_found = volume.records.insert(node, record).is_none() && view.may_found_volumes(member);
        volume.group.configure(node, &plan, may_found.then_some(&founders));
    }

    /// What the cell has yet to hear from this member.
    fn host_action(&self, app: u32, node: u32, view: &Description, member: &Member) -> Option<HostAction> {
        let hosting = view.hosting.as_ref()?;
        let refuses = self.faults_at(node, VolumeFaultKind::Evict).any(|it| it.app == app)
            || self.faults_at(node, VolumeFaultKind::RunnerDown).any(|it| self.at > it.began + RUNNER_DOWN_MAX);
        let replica = refuses.then_some(member.replica);
        let instance = view.leases.iter().find(|it| refuses && it.node == member.node).map(|it| it.instance.number);
        let before = hosting.evictions.get(&member.node);
        if before.map_or((None, None), |it| (it.replica, it.instance)) != (replica, instance) {
            let made = before.map_or(self.wall(), |it| self.wall().max(it.made + Duration::from_secs(1)));
            return Some(HostAction::Evict(Eviction { replica, instance, reason: "maintenance".into(), made }));
        }
        let is_awaited = !member.votes && hosting.ready != Some(member.replica);
        (is_awaited && self.replica_report(app, node).state == DataState::Current)
            .then_some(HostAction::Ready(member.replica))
    }

    /// A former member deletes its copy once the voters have confirmed that they do not need it.
    fn depart(&mut self, app: u32, node: u32) {
        let volume = self.volume(app);
        let has_copy = volume.group.replicas.contains_key(&node) && self.has_working_runner(node);
        let Some(mut record) = volume.records.get(&node).copied().filter(|_| has_copy) else { return };
        let reached = volume.views.iter().filter(|(peer, _)| self.can_call(node, **peer)).map(|(_, view)| view);
        let Some(view) = reached.max_by_key(|view| view.position()).map(Arc::clone) else { return };
        let answer =
            |it: &Member| Some((it.node, it.operator, self.data_testimony(app, node, self.numbers[&it.node])?));
        let answers: Vec<_> = view.members.iter().filter(|it| it.votes).filter_map(answer).collect();
        let verdict = Departure::judge(self.hosts[node as usize].id, record.witnesses, &answers);
        let Departure::Replaced { epoch } = verdict else { return };
        let is_same_epoch = epoch == record.epoch;
        let keep_s = volume.spec.keep_s.unwrap_or(KEEP_S);
        let is_due = self.at >= *record.replaced.get_or_insert(self.at) + keep_s * SECOND
            || (is_same_epoch && volume.group.has_removed(node, &|a, b| self.replicates(a, b)));
        self.volume_mut(app).records.insert(node, record);
        if is_due {
            self.watch_deletion(app, node);
            self.volume_mut(app).group.replicas.remove(&node);
        }
    }
}
