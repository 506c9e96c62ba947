//! `bocage scale APP`: how many instances run, from now on and without a new release.
use bocage_node::control::{api::Instance, rollout::FullStatus};
use bocage_protocol::{cell::TenantAction, id::CellId};
use clap::Args;

use super::status;
use crate::{
    control::Control,
    failure::{Exit, Failure},
    invocation::Invocation,
    say,
    startup::{self, Goal, Outcome},
};

#[derive(Debug, Args)]
#[group(required = true, multiple = true, id = "bounds")]
pub(crate) struct Bounds {
    /// Minimum instances in the home jurisdictions; with 0, an idle app is parked until its next request
    #[arg(long, value_name = "N")]
    min: Option<u32>,
    /// Maximum instances, including remote ones and replacements; 0 stops the app and keeps its data
    #[arg(long, value_name = "N")]
    max: Option<u32>,
}

#[derive(Debug, Args)]
pub(crate) struct Scale {
    /// App name
    app: String,
    #[command(flatten)]
    bounds: Bounds,
    /// Do not wait for the instances to start
    #[arg(long, alias = "no-wait")]
    detach: bool,
}

impl Scale {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let tenant = at.tenant()?;
        let control = at.control(&tenant)?;
        let cell = control.cell_of(tenant.id(), &self.app).await?;
        let FullStatus { status: now, rollout, .. } = control.full_status(cell).await?;
        let min = self.bounds.min.unwrap_or(now.scale_min);
        let max =
            self.bounds.max.unwrap_or(if now.kind == "container" { now.scale_max.max(min) } else { now.scale_max });
        if min > max {
            return Err(Failure::new(Exit::Usage, "bounds", format!("min ({min}) is greater than max ({max})"))
                .next("lower --min, or raise --max"));
        }
        let command = tenant.command(Some(cell), TenantAction::Scale { min, max });
        let applied = control.submit(cell, &command).await?;
        if !self.detach && status::running_at_home(&now) < min as usize {
            until_grown(&control, cell, min as usize).await?;
        }
        let parks = min == 0 && max > 0;
        if !self.detach && parks && now.scaling.is_some() && !now.instances.iter().any(Instance::serves) {
            let release = now.releases.iter().find(|it| it.current).map_or(0, |it| it.number);
            super::deploy::until_running(&control, cell, release).await?;
        }
        // A change that was made while the app was stopped is only tried now.
        if let Some(pending) = rollout.filter(|it| it.can_revert)
            && let Ok(FullStatus { rollout: Some(after), .. }) = control.full_status(cell).await
            && let Some(revert) = after.reverts.iter().find(|it| it.failed == pending.target)
        {
            say::warning(format!(
                "the last deploy or change of secrets did not start, and was undone: {}",
                say::printable(&revert.error)
            ));
        }
        at.say.done(&applied, format!("Scaled {}: {min} to {max} instances.", self.app));
        if parks {
            at.say.step(if now.scaling.is_some() {
                "When it is idle, it is parked until its next request."
            } else {
                "Some of the app's nodes are too old to scale to or from zero, so it is not parked or woken."
            });
        }
        Ok(())
    }
}

/// Waits until so many run at home, for as long as more come.
async fn until_grown(control: &Control, cell: CellId, wanted: usize) -> Result<(), Failure> {
    let Outcome { status, failure } = startup::wait(control, cell, Goal::AtHome(wanted)).await?;
    let Some(why) = failure else { return Ok(()) };
    let running = status::running_at_home(&status);
    let what = format!("the limits are set, but only {running} of {wanted} home instances are running: {why}");
    Err(Failure::new(Exit::Partial, "too-few", what)
        .next(format!("placement is retried automatically; check progress: bocage status {}", status.app)))
}
