//! Finds the node that has a role, and gives it a fault.

use bocage_protocol::cell::data::DataState;

use super::{Step, recover::Attempt};
use crate::{
    Property,
    scenario::{Fault, Select, VolumeFault, VolumeFaultKind as Kind, VolumeRole, What},
    volume::faults::draw,
    world::{SECOND, World},
};

/// A fault that has begun.
pub(super) struct Held {
    pub(super) app: u32,
    pub(super) node: Option<u32>,
    what: Kind,
    pub(super) began: u64,
    pub(super) until: u64,
}

impl World {
    pub(super) fn plan_volume_faults(&mut self, app: u32) {
        let spec = self.volume(app).spec.clone();
        let mut rng = self.seed.split_for("volume faults", &app.to_be_bytes()).rng();
        for (faults, is_declared) in [(draw(&spec, self.scenario.duration_s, &mut rng), false), (spec.fault, true)] {
            for fault in faults {
                self.volumes_later(fault.at_s * SECOND, Step::Fault { app, fault, is_declared });
            }
        }
    }

    /// Called once a second.
    pub(super) fn wear_hosts(&mut self, app: u32) {
        let volume = self.volume(app);
        let Some(lifetime_s) = volume.spec.host_lifetime_s.filter(|_| self.healed.is_none()) else { return };
        for node in volume.group.replicas.keys().copied().collect::<Vec<_>>() {
            if self.streams.faults.below(lifetime_s) == 0 {
                self.strike_volume(app, Kind::Replace, Some(node), None);
            }
        }
    }

    pub(super) fn volume_fault(&mut self, app: u32, fault: VolumeFault, is_declared: bool) {
        let node = fault.who.and_then(|role| self.node_in_role(app, role));
        if node.is_some() || fault.who.is_none() {
            self.strike_volume(app, fault.what, node, fault.for_s);
        } else if is_declared && self.scenario.check.faults {
            let what = format!("the volume's fault at {} s touched nothing: no node had that role", fault.at_s);
            self.violated(Property::Fault, None, what);
        }
    }

    fn node_in_role(&mut self, app: u32, role: VolumeRole) -> Option<u32> {
        let view = self.volume(app).newest.as_ref()?;
        let mut nodes = self.members();
        nodes.retain(|node| {
            let id = self.hosts[*node as usize].id;
            let votes = view.members.iter().rfind(|it| it.node == id).map(|it| it.votes);
            let writes = view.leases.iter().any(|lease| lease.node == id);
            match role {
                VolumeRole::Writer => writes,
                VolumeRole::Standby => votes == Some(true) && !writes,
                VolumeRole::Leader => view.leader == Some(id),
                VolumeRole::Learner => votes == Some(false),
                VolumeRole::Spare => votes.is_none(),
            }
        });
        self.streams.faults.shuffle(&mut nodes);
        let has_fault = |node| self.volumes.faults.iter().any(|it| it.node == Some(node) && self.at <= it.until);
        nodes.into_iter().min_by_key(|node| (has_fault(*node), self.replica_report(app, *node).position.is_none()))
    }

    fn strike_volume(&mut self, app: u32, what: Kind, node: Option<u32>, for_s: Option<u64>) {
        self.tally.count("volume_faults");
        self.watch_fault(app, what, for_s);
        let until = match for_s {
            _ if what == Kind::Pause => self.end_of_faults(),
            Some(for_s) => self.at + for_s * SECOND,
            None if matches!(what, Kind::DiskFailed | Kind::DiskFull | Kind::RunnerDown | Kind::Evict) => u64::MAX,
            None if what.lasts() => self.end_of_faults(),
            None => self.at,
        };
        self.volumes.faults.push(Held { app, node, what, began: self.at, until });
        let only = |node| Select { node, ..Select::default() };
        let (what, from) = match what {
            Kind::DiskFailed | Kind::DiskFull | Kind::RunnerDown | Kind::Evict => return,
            Kind::RunnerWiped => {
                let groups = self.volumes.apps.values_mut().map(|volume| &mut volume.group);
                return groups.for_each(|group| group.replicas.retain(|at, _| Some(*at) != node));
            }
            Kind::Recover => return self.survey_volume(Attempt::first(app)),
            Kind::Pause => return node.into_iter().for_each(|node| self.order_pause(node, for_s)),
            Kind::Drain => (What::Drain, None),
            Kind::Crash => (What::Crash, None),
            Kind::Power => (What::Power, None),
            Kind::Wipe => (What::Wipe, None),
            Kind::Replace => (What::Replace, None),
            Kind::Cut => (What::Cut, None),
            Kind::Silence => (What::Cut, Some(Select::default())),
            Kind::BrokenLink => {
                let roles = [VolumeRole::Leader, VolumeRole::Standby, VolumeRole::Writer].into_iter();
                let mut peers = roles.filter_map(|role| self.node_in_role(app, role));
                let Some(peer) = peers.find(|peer| Some(*peer) != node) else { return };
                (What::Cut, Some(only(Some(peer))))
            }
        };
        let at_s = (self.at - self.stood.unwrap_or(0)) / SECOND;
        self.add_fault(Fault { for_s, who: only(node), from, ..Fault::new(at_s, what) });
    }

    pub(super) fn end_of_faults(&self) -> u64 {
        self.stood.unwrap_or(0) + self.scenario.duration_s * SECOND
    }

    /// The faults of a kind that the node has now.
    pub(super) fn faults_at(&self, node: u32, what: Kind) -> impl Iterator<Item = &Held> {
        self.volumes.faults.iter().filter(move |it| it.node == Some(node) && it.what == what && self.at < it.until)
    }

    /// On a full disk, a replica continues in the space that it has reserved.
    pub(super) fn has_working_runner(&self, node: u32) -> bool {
        self.runner_fault(node).is_none_or(|it| it == DataState::Full)
    }

    /// What is wrong with the node's replicas.
    pub(super) fn runner_fault(&self, node: u32) -> Option<DataState> {
        let states = [
            (Kind::RunnerDown, DataState::Unavailable),
            (Kind::DiskFailed, DataState::Failed),
            (Kind::DiskFull, DataState::Full),
        ];
        states.into_iter().find(|(what, _)| self.faults_at(node, *what).next().is_some()).map(|(_, state)| state)
    }
}
