//! What a host decides alone: when load is worth reporting, when to park and wake an instance, and when to stop one
//! whose cell it has not reached for `hold_for`.

use super::{
    Due, Leases, Output,
    held::{Held, Phase},
};
use crate::{
    cell::{Description, InstanceLoad, LeaseInfo, state::RULES_OF_USAGE},
    id::InstanceId,
    io::Order,
    machine::Deadline,
    notice::Notice,
    resources::Resources,
    time::{Instant, Now},
};

/// A change of less than this fraction of the target, or of the last report, is not worth waking the cell for.
const DEADBAND_DIVISOR: u32 = 5;

/// Concurrency is in thousandths of a request.
#[derive(Debug, Default)]
pub(super) struct Load {
    /// `None`: the cell's rules have no autoscaler.
    target: Option<u32>,
    sample: u32,
    reported: u32,
    /// When the instance last started or had a request.
    used: Instant,
    /// The lease is retired, and ends once it reports no requests.
    drains: bool,
}

impl Load {
    pub(super) fn follow(&mut self, description: &Description, lease: &LeaseInfo) {
        let target = description.policy.scale.target_concurrency.saturating_mul(1_000);
        self.target = (description.rules >= RULES_OF_USAGE).then_some(target);
        self.drains = lease.retired.is_some();
    }

    /// Returns whether the cell should be told.
    fn observe(&mut self, now: Instant, sample: u32) -> bool {
        let smoothed = if sample == 0 { 0 } else { sample.midpoint(self.sample) };
        (self.sample, self.used) = (sample, now);
        let is_news = self.target.is_some_and(|target| {
            let deadband = if sample == 0 { 0 } else { target.max(self.reported) / DEADBAND_DIVISOR };
            smoothed.abs_diff(self.reported) > deadband
        });
        if is_news {
            self.reported = smoothed;
        }
        is_news
    }
}

impl Held {
    /// What a renewal carries.
    pub(super) fn reported_load(&self) -> Option<InstanceLoad> {
        let concurrency_milli = if self.load.drains { self.load.sample } else { self.load.reported };
        let load = InstanceLoad { concurrency_milli, parked: self.phase == Phase::Parked };
        (self.load.target.is_some() && load != InstanceLoad::default()).then_some(load)
    }
}

impl Leases {
    pub(super) fn on_load(&mut self, now: Now, instance: InstanceId, sample: u32) {
        let Some(held) = self.held.get_mut(&instance) else { return };
        let idleness_changed = (held.load.sample == 0) != (sample == 0);
        if held.load.observe(now.instant, sample) {
            self.renew(now, instance);
        }
        if idleness_changed {
            self.park_or_wake(now, instance);
        }
    }

    /// The cooldown of an instance begins when it has started.
    pub(super) fn on_started(&mut self, now: Now, instance: InstanceId) {
        if let Some(held) = self.held.get_mut(&instance) {
            held.load.used = now.instant;
        }
        self.park_or_wake(now, instance);
    }

    pub(super) fn park_or_wake(&mut self, now: Now, instance: InstanceId) {
        let (Some(held), Some(app)) = (self.held.get(&instance), self.description(instance.cell)) else { return };
        let is_idle = held.load.sample == 0;
        let park_at =
            (held.phase == Phase::Running && is_idle && app.parks()).then(|| held.load.used + app.policy.cooldown());
        let later = park_at.filter(|at| *at > now.instant);
        self.agenda.set(Due::Park(instance), later.map(|at| Deadline { at, reason: "park an idle instance" }));
        if held.phase == Phase::Parked && (!is_idle || app.policy.scale.min > 0) {
            self.start_again(&app, instance);
        } else if park_at.is_some() && later.is_none() {
            self.park(instance);
            self.recount(&app);
            self.changed(now, instance, "is parked".to_owned());
        }
    }

    /// A lease that was parked when this process started stays parked.
    pub(super) fn restore_parked(&mut self, lease: &LeaseInfo) {
        let served = lease.served.as_ref().map(|served| served.release);
        let is_current = |held: &Held| matches!(held.phase, Phase::Fetching { .. }) && held.release == served;
        if lease.is_parked() && self.held.get(&lease.instance).is_some_and(is_current) {
            self.park(lease.instance);
            self.outbox.push(Output::Serving { instance: lease.instance, running: true });
        }
    }

    fn park(&mut self, instance: InstanceId) {
        if let Some(held) = self.held.get_mut(&instance) {
            (held.phase, held.serving) = (Phase::Parked, held.release);
            self.outbox.push(Output::Run(Order::Park { instance, generation: held.generation }));
        }
    }

    fn start_again(&mut self, app: &Description, instance: InstanceId) {
        let content = app.release().and_then(|release| release.workload.stored());
        let (Some(held), Some((content, size_bytes))) = (self.held.get_mut(&instance), content) else { return };
        held.phase = Phase::Fetching { content };
        self.need(instance.cell, content, size_bytes);
        self.recount(app);
    }

    /// Before each renewal: stops the instance if none has been accepted for `hold_for`. Renewals continue.
    pub(super) fn enforce_hold(&mut self, now: Now, instance: InstanceId) {
        let Some(held) = self.held.get_mut(&instance) else { return };
        let unconfirmed = now.instant.since(*held.unconfirmed_since.get_or_insert(now.instant));
        if unconfirmed < held.hold_for.max(held.duration) || held.serving.is_none() {
            return;
        }
        (held.phase, held.serving, held.load.sample, held.load.reported) = (Phase::Lapsed, None, 0, 0);
        self.outbox.push(Output::Run(Order::Stop { instance, generation: held.generation }));
        self.outbox.push(Output::Serving { instance, running: false });
        let what = "is stopped: its lease could not be renewed within hold_for".to_owned();
        self.outbox.push(Output::Notice(Notice::Instance { instance, what }));
        if let Some(app) = self.description(instance.cell) {
            self.recount(&app);
        }
    }

    /// The cell has accepted a renewal, or sleeps with this lease in force.
    pub(super) fn on_confirmed(&mut self, instance: InstanceId) {
        let Some(held) = self.held.get_mut(&instance) else { return };
        held.unconfirmed_since = None;
        if held.phase == Phase::Lapsed
            && let Some(app) = self.description(instance.cell)
        {
            self.start_again(&app, instance);
        }
    }

    pub(super) fn reserved(&self, app: &Description) -> Resources {
        let is_stopped = |held: &Held| matches!(held.phase, Phase::Parked | Phase::Lapsed);
        app.reserved_with(self.identity.node(), |lease| self.held.get(&lease.instance).is_some_and(is_stopped))
    }

    fn recount(&mut self, app: &Description) {
        let uses = self.reserved(app);
        self.count_used(app.cell, &uses);
        if let Some(seen) = self.cells.get_mut(&app.cell) {
            seen.uses = uses;
        }
    }
}
