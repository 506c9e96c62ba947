//! Checks of `[[cron]]` that need more than the manifest: time zones, the clock and the app's services.

use bocage_api::{cron::Schedule, time::wall};
use bocage_protocol::placement::Job;
use bocage_workload::App;

use crate::failure::{Exit, Failure};

fn invalid(job: &Job, what: &str) -> Failure {
    Failure::new(Exit::Usage, "cron", format!("cron job {}: {what}", job.name))
}

pub(super) fn check_schedule(job: &Job) -> Result<(), Failure> {
    let schedule =
        Schedule::of(job).map_err(|what| invalid(job, &what).next("use an IANA name, such as \"Europe/Paris\""))?;
    let never =
        || invalid(job, &format!("the schedule {:?} never occurs", job.schedule)).next("check its day and month");
    schedule.after(wall()).map(drop).ok_or_else(never)
}

pub(super) fn check_target(job: &Job, app: &App) -> Result<(), Failure> {
    let names: Vec<&str> = app.services.iter().map(|service| &service.name[..]).collect();
    let choose = |what: &str| Err(invalid(job, what).next(format!("set service to one of: {}", names.join(", "))));
    match job.service.as_deref() {
        Some(name) if !names.contains(&name) => choose(&format!("there is no service {name:?}")),
        None if app.ingress.is_none() && job.path.is_some() => {
            Err(invalid(job, "the app has no public port").next("use command in place of path"))
        }
        None if app.ingress.is_none() && names.len() > 1 => choose("the app has several services"),
        _ => Ok(()),
    }
}
