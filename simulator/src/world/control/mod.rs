//! Executes the app controllers on each simulated node. `tasks` stands in for what they start outside the cell.

mod tasks;
mod rollouts;
mod backups;
mod holds;
mod ports;
mod restores;
mod groups;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bocage_protocol::{
    app::{
        Action, Bug, RETRY, View, Write,
        contract::Registrar,
        internal::{Conductor, Copier, Lag, LagWatch},
        ports::Allotter,
        release_command::ReleaseCommand,
    },
    cell::{self, Answer, Barrier, Description, HostReport, Outcome, Query},
    command::{Command, Reply},
    id::CellId,
    internal::operation::Operation,
    io::Order,
    random::Rng,
    refusal::Refusal,
};

pub(super) use self::tasks::equip;
use self::tasks::{Concern, Ended, Machine};
use super::{Event, Waiting, World, watch::ASK_MAX};
use crate::{check::controllers::Controlled, report::Property};

pub(super) struct Control {
    bug: Option<Bug>,
    rng: Rng,
    slots: BTreeMap<Key, Slot>,
    /// Numbers slots and timers, so that a late event reaches no successor.
    serial: u64,
    check: Controlled,
    has_rollouts: bool,
    has_groups: bool,
    holds: Option<holds::Holds>,
    ports: Option<ports::Allotments>,
    restores: Option<restores::Restores>,
    /// The backup target takes no changes until the faults are over.
    has_outage: bool,
    starts: rollouts::Starts,
}

/// A node, an app and one of its controllers.
type Key = (u32, CellId, Concern);

/// One life of one controller.
#[derive(Clone, Copy, Debug)]
pub(super) struct Handle {
    key: Key,
    serial: u64,
}

struct Slot {
    serial: u64,
    machine: Machine,
    timer: u64,
    asked: Option<Asked>,
    /// It was woken while it waited for a reply.
    is_stale: bool,
}

enum Asked {
    Local,
    Read,
    Write { write: Write, app: Arc<Description>, is_current: bool },
}

#[derive(Debug)]
pub(super) enum Step {
    Booted,
    Timer(Handle, u64),
    Ended(Handle, Ended),
    Volumes(super::volumes::Step),
    /// Each tenant changes its app.
    Change,
    /// The billing hoster signs its next directive.
    Direct,
    /// The apps ask for other ports, and the nodes review their ledgers.
    Ports,
    /// Each tenant orders a restore in place.
    Restore,
    /// This attempt has copied its data.
    Swap(Handle, Box<Operation>),
    /// The tenant changes its group.
    Regroup,
    /// A command that follows others, such as the release after an app's staged secrets.
    Release(usize, Box<(cell::rollout::Intent, cell::TenantAction)>),
}

impl World {
    pub(crate) fn add_controllers(&mut self, bug: Option<Bug>) {
        self.start_control(bug);
        self.apps.iter_mut().for_each(|app| app.is_controlled = true);
    }

    pub(super) fn start_control(&mut self, bug: Option<Bug>) {
        let rng = self.seed.split("controllers").rng();
        self.control = Some(Control {
            bug,
            rng,
            slots: BTreeMap::new(),
            serial: 0,
            check: Controlled::default(),
            has_rollouts: false,
            has_groups: false,
            holds: None,
            ports: None,
            restores: None,
            has_outage: false,
            starts: BTreeMap::new(),
        });
    }

    pub(super) fn boot_controllers(&mut self, node: u32) {
        if self.control.is_some() {
            self.control_later(node, Duration::ZERO, Step::Booted);
        }
    }

    pub(super) fn kill_controllers(&mut self, node: u32) {
        if let Some(control) = &mut self.control {
            control.slots.retain(|key, _| key.0 != node);
            control.starts.retain(|key, _| key.0 != node);
            control.check.commands_stop(node, None);
            if let Some(ports) = control.ports.as_mut().filter(|_| control.bug == Some(Bug::ForgottenPorts)) {
                ports.ledgers.remove(&node);
            }
        }
    }

    pub(super) fn control_order(&mut self, node: u32, order: &Order) {
        let Some(control) = &mut self.control else { return };
        let (instance, release) = match order {
            Order::Reconcile(cell) => return self.reconcile(node, *cell),
            Order::Start(start) => (start.instance, Some(start.release)),
            Order::Stop { instance, .. } | Order::Park { instance, .. } => (*instance, None),
            Order::Seal(_) => return,
        };
        let key = (node, instance.cell, Concern::Command(instance.number));
        control.slots.remove(&key);
        control.check.commands_stop(node, Some(instance));
        if let Order::Start(start) = order {
            self.begin_start(node, start);
        }
        if let Some(release) = release.filter(|_| self.apps.iter().any(|app| app.is_controlled)) {
            self.wake_or_create(
                key,
                Machine::Command(ReleaseCommand::new(instance.number, release), instance, release),
            );
        }
    }

    pub(super) fn control_step(&mut self, node: u32, step: Step) {
        match step {
            Step::Volumes(step) => self.volume_step(step),
            Step::Direct => self.direct_apps(),
            Step::Ports => self.change_ports(),
            Step::Restore => self.order_restores(),
            Step::Swap(handle, attempt) => self.swap_volumes(handle, &attempt),
            Step::Regroup => self.change_group(),
            Step::Change => self.change_apps(),
            Step::Release(app, change) => self.send_change(app, change.0, change.1),
            Step::Booted if !self.runs(node) => {}
            Step::Booted => {
                self.ask(node, Waiting::Offered, None, Command::Admit(Box::new(self.admission(node))), ASK_MAX);
                for cell in self.apps.iter().filter_map(|app| app.cell).collect::<Vec<_>>() {
                    self.reconcile(node, cell);
                }
            }
            Step::Timer(handle, timer) => {
                if self.slot(handle).is_some_and(|slot| slot.timer == timer) {
                    self.wake_controller(handle);
                }
            }
            Step::Ended(handle, ended) => {
                self.end_task(handle, ended);
                self.wake_controller(handle);
            }
        }
    }

    pub(super) fn control_answered(&mut self, handle: Handle, result: Result<Reply, Refusal>) {
        let Some(asked) = self.slot(handle).and_then(|slot| slot.asked.take()) else { return };
        match (asked, result) {
            (Asked::Local, Ok(Reply::Cells(mut apps))) => match apps.pop() {
                Some(app) => self.advance(handle, app, false),
                None => self.rest(handle, None),
            },
            (Asked::Read, Ok(Reply::Answered(mut answered))) => match answered.answers.pop() {
                Some(Answer::Description(app)) => self.advance(handle, app.into(), true),
                _ => self.rest(handle, Some(RETRY)),
            },
            (
                Asked::Write { write, mut app, is_current },
                Ok(Reply::Applied(cell::Applied { outcome: Outcome::Written { version, .. }, .. })),
            ) => {
                write.apply(Arc::make_mut(&mut app), self.hosts[handle.key.0 as usize].id, version);
                self.advance(handle, app, is_current);
            }
            _ => {
                self.tally.count("controller_retries");
                self.rest(handle, Some(RETRY));
            }
        }
    }

    pub(super) fn end_controllers(&mut self) {
        let Some(control) = &self.control else { return };
        let mut found = Vec::new();
        for (_, app) in
            self.apps.iter().filter(|app| app.is_controlled && app.is_wanted()).filter_map(|app| app.newest())
        {
            found.extend(control.holds.as_ref().and_then(|it| it.undelivered(app)));
            found.extend(control.ports.as_ref().and_then(|it| it.lacking(app)));
            found.extend(crate::check::restores::unfinished(app));
            found.extend(Lag::since(app).map(|_| format!("{} is still degraded by its archive", app.app)));
            if control.has_rollouts {
                found.extend(crate::check::rollouts::unfinished(app));
                if app.rollout().is_some_and(|it| !it.reverts.is_empty()) {
                    self.tally.count("apps_reverted");
                }
            }
            let Some(leader) = app.leader.and_then(|leader| self.numbers.get(&leader)) else { continue };
            found.extend(control.check.overdue(app, self.hosts[*leader as usize].clock.now(self.at).wall));
        }
        if control.has_groups {
            let parts = self.parts_of_group();
            found.extend(parts.first().and_then(crate::check::groups::unfinished));
            found.extend(crate::check::groups::is_whole(&parts).err());
        }
        for what in found {
            self.violated(Property::Eventually, None, what);
        }
    }

    pub(super) fn reconcile(&mut self, node: u32, cell: CellId) {
        self.refresh_view(node, cell);
        if let Some(app) = self.by_cell.get(&cell) {
            for (concern, machine) in Machine::of(&self.apps[*app as usize]) {
                self.wake_or_create((node, cell, concern), machine);
            }
            if self.control().ports.is_some() {
                self.wake_or_create((node, cell, Concern::Ports), Machine::Ports(Allotter::default()));
            }
            if self.control().restores.is_some() {
                self.wake_or_create((node, cell, Concern::Restore), Machine::Restore(Copier::default()));
            }
            if self.control().has_groups {
                self.wake_or_create((node, cell, Concern::Group), Machine::Group(Conductor::default()));
            }
            if self.control().has_outage {
                self.wake_or_create((node, cell, Concern::Lag), Machine::Lag(LagWatch::default()));
            }
            if self.control().holds.is_some() {
                self.wake_or_create((node, cell, Concern::Contract), Machine::Contract(Registrar::default()));
            }
        }
    }

    fn wake_or_create(&mut self, key: Key, machine: Machine) {
        let control = self.control();
        control.serial += 1;
        let new = Slot { serial: control.serial, machine, timer: 0, asked: None, is_stale: false };
        let serial = control.slots.entry(key).or_insert(new).serial;
        self.rest(Handle { key, serial }, Some(Duration::ZERO));
    }

    fn wake_controller(&mut self, handle: Handle) {
        let Some(slot) = self.slot(handle) else { return };
        slot.is_stale = slot.asked.is_some();
        if !slot.is_stale {
            self.ask_for(handle, Asked::Local, Command::Cells(Some(handle.key.1)));
        }
    }

    /// Steps until the controller waits for something.
    fn advance(&mut self, handle: Handle, app: Arc<Description>, is_current: bool) {
        let (node, cell, _) = handle.key;
        let host = &self.hosts[node as usize];
        let view = View::new(&app, host.id, host.clock.now(self.at), is_current).with_bug(self.control().bug);
        match self.step_controller(handle, &view) {
            Action::Idle => self.rest(handle, None),
            Action::Wait(time) => self.rest(handle, Some(time)),
            Action::Read => {
                let read = Command::Read { cell, barrier: Barrier::Linear, queries: vec![Query::Describe] };
                self.ask_for(handle, Asked::Read, read);
            }
            Action::Write(write) => {
                let report = HostReport { cell, line: app.line, action: write.action() };
                let command = Box::new(cell::Command::Report(self.hosts[node as usize].identity.seal(&report)));
                self.ask_for(handle, Asked::Write { write, app, is_current }, Command::Submit { cell, command });
            }
            Action::Run(()) => self.advance(handle, app, is_current),
            _ => unreachable!("the simulator executes every action"),
        }
    }

    /// Without a time the controller is dropped, as in the daemon.
    fn rest(&mut self, handle: Handle, time: Option<Duration>) {
        let Some(slot) = self.slot(handle) else { return };
        slot.is_stale |= time == Some(Duration::ZERO);
        slot.timer += 1;
        let timer = slot.timer;
        match slot.is_stale.then_some(Duration::ZERO).or(time) {
            Some(time) => self.control_later(handle.key.0, time, Step::Timer(handle, timer)),
            None => drop(self.control().slots.remove(&handle.key)),
        }
    }

    fn ask_for(&mut self, handle: Handle, asked: Asked, command: Command) {
        let Some(slot) = self.slot(handle) else { return };
        slot.asked = Some(asked);
        self.ask(handle.key.0, Waiting::Control(handle), None, command, ASK_MAX);
    }

    /// Timers have a resolution of 1 ms, as in the daemon.
    fn control_later(&mut self, node: u32, after: Duration, step: Step) {
        let at = self.at + (bocage_protocol::time::millis(after) + 1) * super::MILLI;
        self.queue.push(at, node, Event::Control(Box::new(step)));
    }

    fn control(&mut self) -> &mut Control {
        self.control.as_mut().expect("only a run with controllers has their events")
    }

    fn slot(&mut self, handle: Handle) -> Option<&mut Slot> {
        self.control().slots.get_mut(&handle.key).filter(|slot| slot.serial == handle.serial)
    }
}
