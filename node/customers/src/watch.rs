//! Compares each customer's contract and apps with what they were last told.

use std::{collections::BTreeMap, time::Duration};

use bocage_billing::text::plain;
use bocage_protocol::{
    cell::billing::{Amount, Month},
    id::CellId,
    refusal::Refusal,
    time::Timestamp,
};
use futures::{StreamExt as _, stream};
use serde::{Deserialize, Serialize};

use crate::{
    Customers, State,
    customer::Customer,
    mail::{Outbox, Text},
    provider::{AppReport, Config, Contract},
    wording::{self, time},
};

/// The pause between rounds grows with the register, which bounds the load.
const PAUSE: Duration = Duration::from_secs(10);
const PAUSE_PER_CUSTOMER: Duration = Duration::from_millis(20);
const CHECKED_AT_ONCE: usize = 8;
/// Watched apps of one customer. Further ones cause no mail.
const APPS_MAX: usize = 2_000;
/// An older event is not mailed. An app that has not been seen for twice as long is forgotten.
const EVENT_AGE_MAX: Duration = Duration::from_hours(14 * 24);
/// Characters that are quoted from one text of another node.
const QUOTED_CHARS_MAX: usize = 1_000;
const DAY: Duration = Duration::from_hours(24);

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Watched {
    /// The times of suspension and deletion, and whether each had passed.
    deadlines: [Option<(u64, bool)>; 2],
    apps: BTreeMap<CellId, App>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct App {
    name: String,
    /// Only to the day, so that a quiet app causes few writes.
    seen: Timestamp,
    position: (u64, u64),
    /// The time and id of the last event that was mailed. Ids alone can fall in a recovery.
    last_event: (u64, u64),
    down_since: Option<Timestamp>,
    outage_is_told: bool,
    backups_fail: bool,
    /// The month, limit and percentage of the last warning.
    budget: Option<(Month, u64, u8)>,
}

impl Customers {
    pub(crate) async fn watch(&self) {
        loop {
            let count = self.check_all().await;
            tokio::time::sleep(PAUSE + PAUSE_PER_CUSTOMER * count.try_into().unwrap_or(u32::MAX)).await;
        }
    }

    /// Returns the number of customers that needed a check.
    pub(crate) async fn check_all(&self) -> usize {
        // The use of an invite at another endpoint can become known after it has expired.
        let ids = self
            .register
            .select(|it| matches!(it.state, State::Unconfirmed | State::Invited | State::Expired | State::Active));
        let count = ids.len();
        // `problems` reports unreadable settings.
        if count > 0
            && let Ok(config) = &self.provider.config().await
        {
            let check = |id: String| async move {
                if let Err(error) = self.check(&id, config).await {
                    tracing::warn!(%error, id, "cannot check a customer");
                }
            };
            stream::iter(ids).for_each_concurrent(CHECKED_AT_ONCE, check).await;
        }
        count
    }

    async fn check(&self, id: &str, config: &Config) -> Result<(), Refusal> {
        let (slot, customer) = self.load(id).await?;
        if customer.state == State::Unconfirmed
            && customer.confirmation.is_none_or(|it| it.has_expired(self.provider.now()))
        {
            return slot.delete().await;
        }
        // The apps' nodes may be slow to answer.
        drop(slot);
        let Some((tenant, mail)) = customer.tenant.zip(config.mail.as_ref()) else { return Ok(()) };
        let seen = customer.watched.apps.iter().map(|(cell, app)| (*cell, app.position)).collect();
        let reports = self.provider.apps(tenant, seen).await;

        let (mut slot, mut customer) = self.load(id).await?;
        if customer.tenant == Some(tenant) {
            let now = self.provider.now();
            customer.follow_contract(config, &self.provider.contract(tenant).await?, now);
            customer.follow_apps(reports, mail.outage_after, now);
        }
        slot.save(&customer).await
    }
}

impl Customer {
    fn follow_contract(&mut self, config: &Config, contract: &Contract, now: Timestamp) {
        // The mail about a termination also states when the apps stop.
        let suspension_ms = contract.suspension_ms.filter(|_| contract.deletion_ms.is_none());
        let deadlines = [suspension_ms, contract.deletion_ms].map(|it| it.map(|ms| (ms, ms <= now.0)));
        if std::mem::replace(&mut self.watched.deadlines, deadlines) != deadlines {
            self.outbox.post(config, wording::contract(contract, now), now);
        }
    }

    fn follow_apps(&mut self, reports: BTreeMap<CellId, Option<AppReport>>, patience: Duration, now: Timestamp) {
        let (apps, outbox) = (&mut self.watched.apps, &mut self.outbox);
        for (cell, report) in reports {
            if let Some(report) = report.as_ref().filter(|_| apps.len() < APPS_MAX) {
                apps.entry(cell).or_insert_with(|| App { name: quoted(&report.app), ..App::default() });
            }
            let Some(app) = apps.get_mut(&cell) else { continue };
            if now.since(app.seen) > DAY {
                app.seen = now;
            }
            let Some(report) = report else {
                outbox.notify(app.outage("down", "We cannot reach any of its nodes.", patience, now), false);
                continue;
            };
            app.events(&report, outbox, now);
            outbox.notify(app.outage(&report.health, &quoted(&report.summary), patience, now), false);
            // A voter without a quorum may be behind.
            if report.has_quorum {
                outbox.notify(app.backups(&report), false);
                outbox.notify(app.budget(&report, now), false);
            }
        }
        apps.retain(|_, app| now.since(app.seen) < EVENT_AGE_MAX * 2);
    }
}

impl App {
    fn events(&mut self, report: &AppReport, outbox: &mut Outbox, now: Timestamp) {
        self.position = report.position;
        for (ms, id, message) in &report.events {
            let at = Timestamp(*ms);
            if (*ms, *id) > self.last_event && at < now + DAY && now.since(at) < EVENT_AGE_MAX {
                self.last_event = (*ms, *id);
                let body = format!("{}, on {}: {}", self.name, time(at), quoted(message));
                outbox.notify(Some(Text::new(&format!("A notice about {}", self.name), body)), true);
            }
        }
    }

    fn outage(&mut self, health: &str, summary: &str, patience: Duration, now: Timestamp) -> Option<Text> {
        let name = &self.name;
        match health {
            "down" => {
                let since = *self.down_since.get_or_insert(now);
                (now.since(since) >= patience && !std::mem::replace(&mut self.outage_is_told, true)).then(|| {
                    let body = format!("{name} has been down since {}. {summary}", time(since));
                    Text::new(&format!("{name} is down"), format!("{body} See `bocage status {name}`."))
                })
            }
            "healthy" | "idle" | "degraded" => {
                let since = self.down_since.take()?;
                let body = format!("The outage of {name} lasted from {} to {}. {summary}", time(since), time(now));
                std::mem::take(&mut self.outage_is_told).then(|| Text::new(&format!("{name} is serving again"), body))
            }
            "stopped" | "deleted" => {
                (self.down_since, self.outage_is_told) = (None, false);
                None
            }
            // An app that keeps crashing is often starting, which does not end its outage.
            _ => None,
        }
    }

    fn backups(&mut self, report: &AppReport) -> Option<Text> {
        let name = &self.name;
        match (std::mem::replace(&mut self.backups_fail, report.backup_problem.is_some()), &report.backup_problem) {
            (false, Some(problem)) => {
                Some(Text::new(&format!("Backups of {name} are failing"), format!("{name}: {}.", quoted(problem))))
            }
            (true, None) => Some(Text::new(
                &format!("Backups of {name} no longer fail"),
                format!("{name}: a backup has succeeded, or the backup settings were changed."),
            )),
            (true, Some(_)) | (false, None) => None,
        }
    }

    fn budget(&mut self, report: &AppReport, now: Timestamp) -> Option<Text> {
        let ((spent, limit, currency), month, name) = (report.budget?, Month::of(now), &self.name);
        let percent =
            [100, 80].into_iter().find(|it| u128::from(spent) * 100 >= u128::from(limit) * u128::from(*it))?;
        if self.budget.is_some_and(|told| (told.0, told.1) == (month, limit) && told.2 >= percent) {
            return None;
        }
        self.budget = Some((month, limit, percent));
        let [spent, limit] = [spent, limit].map(|micros| Amount { micros, currency });
        let body = format!(
            "{name} has cost {spent} in {month}, and its budget is {limit}. At the limit it keeps running and is still \
             billed, but cannot grow. See `bocage budget --help`."
        );
        Some(Text::new(&format!("{name} has used {percent}% of its budget"), body))
    }
}

fn quoted(text: &str) -> String {
    plain(text).chars().take(QUOTED_CHARS_MAX).collect()
}
