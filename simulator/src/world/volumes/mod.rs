//! Runs apps with volumes: the real cells and data controllers over a [model](crate::volume) of the runners.

mod daemon;
mod pods;
mod faults;
mod recover;
mod watch;
mod truth;
mod reserves;
mod pauses;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bocage_protocol::{
    app::data::Testimony,
    cell::{
        Description,
        data::{DataReport, DataState},
    },
    command::Reply,
    id::{CellId, NodeId},
    refusal::Refusal,
};

use super::{Event, SECOND, WORLD, World, control};
use crate::{
    scenario::{self, VolumeFault},
    volume::{Group, TICK},
};

#[derive(Default)]
pub(super) struct Volumes {
    /// By app.
    apps: BTreeMap<u32, Volume>,
    /// Of runners and their operators, including those that have ended.
    faults: Vec<faults::Held>,
    /// By node.
    told: BTreeMap<u32, daemon::Told>,
    pauses: pauses::Pauses,
    is_ending: bool,
    backing: crate::check::reserves::Backing,
    /// The share of all memory that instances and replicas had when the faults began.
    booked: Option<f64>,
    /// When a node was last seen to give something up for the reserves.
    made_room: Option<u64>,
}

/// All maps are by node.
struct Volume {
    spec: scenario::Volume,
    group: Group,
    /// The app as each running daemon knows it.
    views: BTreeMap<u32, Arc<Description>>,
    /// The latest of those that there has been.
    newest: Option<Arc<Description>>,
    records: BTreeMap<u32, daemon::Record>,
    pods: BTreeMap<u32, pods::Pod>,
    watch: watch::Watch,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Tick(u64),
    Fault { app: u32, fault: VolumeFault, is_declared: bool },
    Recover(recover::Attempt),
    End,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Asked {
    View { app: u32 },
    Survey(recover::Attempt),
    Recovery(recover::Attempt),
}

impl World {
    pub(super) fn add_volumes(&mut self) {
        for (number, app) in (0..).zip(&self.apps) {
            let Some(spec) = app.volume().cloned() else { continue };
            let (views, newest, records, pods, watch) = Default::default();
            let volume = Volume { group: Group::new(&spec), spec, views, newest, records, pods, watch };
            self.volumes.apps.insert(number, volume);
        }
        if !self.volumes.apps.is_empty() {
            self.recovers = true;
            self.start_control(None);
        }
    }

    pub(super) fn plan_volumes(&mut self) {
        for app in self.volume_apps() {
            self.plan_volume_faults(app);
        }
        if !self.volumes.apps.is_empty() {
            self.volumes_later(TICK, Step::Tick(0));
        }
    }

    pub(super) fn volume_step(&mut self, step: Step) {
        match step {
            Step::Tick(number) => {
                if number == 0 {
                    self.note_booking();
                }
                self.tick_volumes(number.is_multiple_of(SECOND / TICK));
                self.volumes_later(TICK, Step::Tick(number + 1));
            }
            Step::Fault { app, fault, is_declared } => self.volume_fault(app, fault, is_declared),
            Step::Recover(attempt) => self.survey_volume(attempt),
            Step::End => self.end_between_moves(),
        }
    }

    pub(super) fn volume_answered(&mut self, node: u32, asked: Asked, result: Result<Reply, Refusal>) {
        match asked {
            Asked::View { app } => self.take_view(app, node, result),
            Asked::Survey(attempt) => self.recover_volume(node, attempt, result),
            Asked::Recovery(attempt) => self.volume_recovered(attempt, result),
        }
    }

    fn tick_volumes(&mut self, is_second: bool) {
        for app in self.volume_apps() {
            if is_second {
                self.wear_hosts(app);
                self.tend_replicas(app);
            }
            self.claim_volume(app);
            let mut group = std::mem::take(&mut self.volume_mut(app).group);
            for (node, replica) in &mut group.replicas {
                replica.is_full = self.runner_fault(*node) == Some(DataState::Full);
            }
            let wrote = group.tick(self.at, &|a, b| self.replicates(a, b));
            self.volume_mut(app).group = group;
            self.tend_pods(app, &wrote);
            self.watch_volume(app, &wrote);
        }
        self.tend_pauses();
        if is_second {
            self.running().into_iter().for_each(|node| self.advertise(node));
            self.watch_backing();
            self.end_once_settled();
        }
    }

    fn volumes_later(&mut self, after: u64, step: Step) {
        self.queue.push(self.at + after, WORLD, Event::Control(Box::new(control::Step::Volumes(step))));
    }

    fn volume_apps(&self) -> Vec<u32> {
        self.volumes.apps.keys().copied().filter(|app| self.apps[*app as usize].cell.is_some()).collect()
    }

    fn volume_app(&self, cell: CellId) -> Option<u32> {
        self.by_cell.get(&cell).copied().filter(|app| self.volumes.apps.contains_key(app))
    }

    fn volume(&self, app: u32) -> &Volume {
        &self.volumes.apps[&app]
    }

    fn volume_mut(&mut self, app: u32) -> &mut Volume {
        self.volumes.apps.get_mut(&app).expect("the app has a volume")
    }

    fn numbered(&self, nodes: impl IntoIterator<Item = NodeId>) -> BTreeSet<u32> {
        nodes.into_iter().map(|node| self.numbers[&node]).collect()
    }

    fn is_responsive(&self, node: u32) -> bool {
        self.is_member(node) && self.hosts[node as usize].stalled_until <= self.at
    }

    /// Whether one daemon would get an answer from the other, dialling if need be.
    fn can_call(&self, a: u32, b: u32) -> bool {
        self.is_responsive(a) && self.is_responsive(b) && (a == b || self.network.linked(a, b))
    }

    /// The runners' streams use the daemons' connections.
    fn replicates(&self, a: u32, b: u32) -> bool {
        self.can_call(a, b)
            && self.has_working_runner(a)
            && self.has_working_runner(b)
            && (a == b || (self.network.is_up_at(a, b) && self.network.is_up_at(b, a)))
    }

    /// The facts of the node's `DataReporter`.
    pub(super) fn data_report(&self, node: u32, cell: CellId) -> Option<DataReport> {
        self.volume_app(cell).map(|app| self.replica_report(app, node))
    }

    fn replica_report(&self, app: u32, node: u32) -> DataReport {
        let (volume, fault) = (self.volume(app), self.runner_fault(node));
        let replica = volume.group.replicas.get(&node).filter(|_| fault != Some(DataState::Unavailable));
        let mut report = replica.map(|it| it.report(node, self.at, volume.spec.size_bytes())).unwrap_or_default();
        report.state = fault.unwrap_or(report.state);
        report
    }

    fn data_testimony(&self, app: u32, asker: u32, node: u32) -> Option<Testimony> {
        let view = self.volume(app).views.get(&node).filter(|_| self.can_call(asker, node))?;
        Some(Testimony::new(view, Some(self.replica_report(app, node))))
    }
}
