//! The controllers' facts, and simulated jobs, release commands, CA and webhook.

use std::{collections::BTreeMap, time::Duration};

use bocage_protocol::{
    app::{
        Action, Controller as _, View,
        backup::{Archiver, Made, Scheduler, Shipped},
        certificates::{self, Certificate, Certificates, Issuer, Outcome, SealedKey, Source, Stage, Task},
        contract::Registrar,
        cron::{self, Cron, Tick},
        data::DataReporter,
        health::Reporter,
        internal::{Conductor, Copier, ErrandResult, LagWatch},
        ports::Allotter,
        release_command::ReleaseCommand,
        rollout::Judge,
        webhook::{Cursor, Delivery, Webhook},
    },
    cell::{Answer, Barrier, Query},
    codec,
    command::{Command, Reply},
    id::InstanceId,
    internal::operation,
    placement::{Job, Policy},
    refusal::Refusal,
    time::Timestamp,
};

use super::{ASK_MAX, Handle, Step};
use crate::{
    check::controllers::HOSTNAME,
    report::Property,
    world::{Waiting, World, found::App},
};

const TICK_MS: u64 = 10_000;
const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(90);
const TASK_MS_MAX: u64 = 4_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Concern {
    Cron,
    Certificates,
    Webhook,
    Backup,
    Archive,
    Rollout,
    Health,
    Data,
    Contract,
    Ports,
    Restore,
    Lag,
    /// Of this instance.
    Command(u64),
    Group,
}

pub(super) enum Machine {
    Cron(Cron),
    Certificates(Issuer),
    Rollout(Judge),
    Health(Reporter),
    Data(DataReporter),
    Contract(Registrar),
    Ports(Allotter),
    Backup(Scheduler),
    Archive(Archiver),
    Restore(Copier),
    Lag(LagWatch),
    Group(Conductor),
    /// With the delivery whose events are being read.
    Webhook(Webhook, Option<Delivery>),
    /// With its instance and release.
    Command(ReleaseCommand, InstanceId, u64),
}

#[derive(Debug)]
pub(in crate::world) enum Ended {
    Job(Tick),
    Order(Outcome),
    Delivery(Option<Cursor>),
    Backup(Result<Made, String>),
    Shipment(Shipped),
    Copy(operation::Step),
    LagEvent,
    Errand(Box<ErrandResult>),
    Allotment(Vec<u16>),
    Command,
}

impl Machine {
    pub(super) fn of(app: &App) -> Vec<(Concern, Self)> {
        let mut machines = vec![
            (Concern::Rollout, Self::Rollout(Judge::default())),
            (Concern::Health, Self::Health(Reporter::default())),
        ];
        if app.is_controlled {
            machines.extend([
                (Concern::Cron, Self::Cron(Cron::default())),
                (Concern::Certificates, Self::Certificates(Issuer::default())),
                (Concern::Webhook, Self::Webhook(Webhook::default(), None)),
                (Concern::Backup, Self::Backup(Scheduler::default())),
                (Concern::Archive, Self::Archive(Archiver::default())),
            ]);
        }
        if let Some(volume) = app.volume() {
            let reporter = DataReporter::with_repair_delay(volume.repair_delay_s.map(Duration::from_secs));
            machines.push((Concern::Data, Self::Data(reporter)));
        }
        machines
    }
}

pub(in crate::world) fn equip(policy: &mut Policy) {
    policy.webhook = Some("https://hook.test/".into());
    policy.cron.push(Job {
        name: "job".into(),
        schedule: "*/10 * * * * *".into(),
        timezone: None,
        timeout: Duration::from_millis(TASK_MS_MAX),
        path: Some("/".into()),
        method: None,
        command: Vec::new(),
        service: None,
    });
}

impl World {
    /// One step. A task has been started when it returns.
    pub(super) fn step_controller(&mut self, handle: Handle, view: &View<'_>) -> Action<()> {
        let node = handle.key.0;
        let orderer = Certificates::of(view.app).order.and_then(|order| self.numbers.get(&order.by));
        let reaches_orderer = orderer.is_some_and(|peer| self.hosts[node as usize].peers.contains(peer));
        let seen = self.control().starts.get(&(node, handle.key.1)).map(|it| it.seen.clone());
        let position = Some(codec::encode(&self.volume_position()));
        let copy = self.data_report(node, handle.key.1);
        let received = self.control().holds.as_ref().map(|it| it.facts(node, handle.key.1)).unwrap_or_default();
        self.check_hold(node, view.app);
        let wanted = self.check_ports(node, view.app);
        let copy_facts = self.copy_facts(node, view.app);
        let Some(slot) = self.slot(handle) else { return Action::Idle };
        match &mut slot.machine {
            Machine::Rollout(judge) => judge.step(view, &()).map(|task| match task {}),
            Machine::Contract(registrar) => registrar.step(view, &received).map(|task| match task {}),
            Machine::Ports(allotter) => allotter.step(view, &wanted).map(|request| self.allot(handle, &request)),
            Machine::Health(reporter) => reporter.step(view, &seen).map(|task| match task {}),
            Machine::Data(reporter) => reporter.step(view, &copy).map(|task| match task {}),
            Machine::Backup(_) if let Some(write) = super::backups::set_plan(view) => write,
            Machine::Backup(scheduler) => scheduler.step(view, &true).map(|_| self.back_up(handle, view)),
            Machine::Archive(archiver) => archiver.step(view, &position).map(|after| self.ship(handle, view, &after)),
            Machine::Restore(copier) => copier.step(view, &copy_facts).map(|attempt| self.start_copy(handle, attempt)),
            Machine::Group(conductor) => conductor.step(view, &()).map(|errand| self.run_errand(handle, errand)),
            Machine::Lag(watch) => {
                watch.step(view, &position).map(|_| self.start_task(handle, "archive_lags", Ended::LagEvent))
            }
            Machine::Cron(cron) => {
                let facts = cron::Facts::new(|_, time| Some(Timestamp((time.0 / TICK_MS + 1) * TICK_MS)), Some(0));
                cron.step(view, &facts).map(|tick| {
                    let found = self.control().check.tick(view.app, tick.time);
                    self.note(Property::Always, Some(node), found);
                    self.start_task(handle, "cron_runs", Ended::Job(tick));
                })
            }
            Machine::Certificates(issuer) => {
                let facts = certificates::Facts::new(vec![HOSTNAME.into()], Vec::new(), reaches_orderer);
                issuer.step(view, &facts).map(|task| self.ask_ca(handle, view, task))
            }
            Machine::Webhook(webhook, reading) => {
                webhook.step(view, &()).map(|delivery| reading.insert(delivery).after()).map(|after| {
                    let queries = vec![Query::Events(after)];
                    let read = Command::Read { cell: view.app.cell, barrier: Barrier::AtLeast(0), queries };
                    self.ask(node, Waiting::Events(handle), None, read, ASK_MAX);
                })
            }
            &mut Machine::Command(ref mut command, instance, release) => {
                let action = command.step(view, &());
                let found = match action {
                    Action::Run(()) => self.control().check.command_starts(node, instance, view.app),
                    Action::Idle => self.control().check.release_starts(view.app, release),
                    _ => Ok(()),
                };
                self.note(Property::Always, Some(node), found);
                action.map(|()| self.start_task(handle, "release_commands", Ended::Command))
            }
        }
    }

    pub(super) fn end_task(&mut self, handle: Handle, ended: Ended) {
        let Some(slot) = self.slot(handle) else { return };
        match (&mut slot.machine, ended) {
            (Machine::Ports(allotter), Ended::Allotment(ports)) => allotter.finished(ports),
            (Machine::Cron(cron), Ended::Job(tick)) => cron.finished((tick, Ok(()))),
            (Machine::Certificates(issuer), Ended::Order(outcome)) => issuer.finished(outcome),
            (Machine::Webhook(webhook, _), Ended::Delivery(cursor)) => webhook.finished(cursor),
            (Machine::Backup(scheduler), Ended::Backup(result)) => scheduler.finished(result),
            (Machine::Archive(archiver), Ended::Shipment(shipped)) => archiver.finished(shipped),
            (Machine::Restore(copier), Ended::Copy(end)) => copier.finished(end),
            (Machine::Group(conductor), Ended::Errand(result)) => conductor.finished(*result),
            (Machine::Lag(watch), Ended::LagEvent) => watch.finished(()),
            (&mut Machine::Command(ref mut command, instance, release), Ended::Command) => {
                command.finished(());
                self.control().check.command_succeeds(handle.key.0, instance, release);
            }
            _ => unreachable!("a task ends at the controller that started it"),
        }
    }

    pub(in crate::world) fn post_events(&mut self, handle: Handle, result: &Result<Reply, Refusal>) {
        let Some(Machine::Webhook(_, reading)) = self.slot(handle).map(|slot| &mut slot.machine) else { return };
        let delivery = reading.take().expect("events are read for a delivery");
        let mut cursor = None;
        if let Ok(Reply::Answered(answered)) = result
            && let [Answer::Events(events)] = &answered.answers[..]
            && let Some(batch) = delivery.batch(events)
        {
            let is_accepted = !self.is_unlucky();
            let found = self.control().check.posted(handle.key.1, delivery.after(), batch, is_accepted);
            self.note(Property::Always, Some(handle.key.0), found);
            cursor = delivery.cursor(batch, if is_accepted { Ok(()) } else { Err("it answered 500".into()) });
        }
        self.start_task(handle, "webhook_posts", Ended::Delivery(cursor));
    }

    fn ask_ca(&mut self, handle: Handle, view: &View<'_>, task: Task) {
        let now = view.now.wall;
        let (name, outcome) = match task {
            Task::Order(_) if self.is_unlucky() => {
                let retry = |_| now + Duration::from_secs(5);
                let failure = Certificates::of(view.app).failure(HOSTNAME, Stage::Ca, "it is busy", retry);
                ("certificates_refused", Outcome::Failed { failures: [failure].into(), lost_account: None })
            }
            Task::Order(names) => {
                let (pem, valid) =
                    (SealedKey::new(codec::encode(&now), BTreeMap::new()), now..now + CERTIFICATE_LIFETIME);
                let certificate = Certificate::new(names, pem, Source::Acme, "CA".into(), valid, view.me);
                ("certificates_issued", Outcome::Issued(certificate))
            }
            _ => ("domain_proofs", Outcome::Checked(BTreeMap::new())),
        };
        self.start_task(handle, name, Ended::Order(outcome));
    }

    pub(super) fn start_task(&mut self, handle: Handle, name: &'static str, ended: Ended) {
        self.tally.count(name);
        let takes = Duration::from_millis(self.control().rng.below(TASK_MS_MAX));
        self.control_later(handle.key.0, takes, Step::Ended(handle, ended));
    }

    pub(super) fn is_unlucky(&mut self) -> bool {
        self.healed.is_none() && self.control().rng.below(4) == 0
    }
}
