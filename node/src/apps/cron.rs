//! The cron controller's facts: time zones, and the state of this node's clock.

use bocage_api::cron::Schedule;
use bocage_protocol::{
    app::cron::Facts,
    cell::Description,
    command::{Command, Reply},
};

use super::Apps;

pub(crate) async fn facts(apps: &Apps, app: &Description) -> Facts {
    let mut clock_off_ms = None;
    if !app.policy.cron.is_empty()
        && app.leases.iter().any(|lease| lease.node == apps.me)
        && let Ok(Reply::Status(node)) = apps.ask(Command::Status).await
    {
        clock_off_ms = Some(node.clock_off_ms);
        for error in app.policy.cron.iter().filter_map(|job| Schedule::of(job).err()) {
            tracing::warn!(app = app.app, "cannot schedule a job: {error}");
        }
    }
    Facts::new(|job, time| Schedule::of(job).ok()?.after(time), clock_off_ms)
}
