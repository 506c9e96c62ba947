//! `bocage scale APP`: how many instances run, from now on and without a new release.
use bocage_api::{
    app::{Applied, Instance},
    rollout::{Contents, FullStatus},
    words::AppKind,
};
use bocage_client::{
    authority::Owned,
    control::Control,
    failure::{Exit, Failure},
    group::{Group, Member},
    invocation::Invocation,
    rollout::{self, Outcome},
    status,
};
use bocage_protocol::{cell::TenantAction, id::CellId};
use clap::Args;

use crate::say::{self, Results as _};

#[derive(Clone, Copy, Debug, Args)]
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
    /// Compose service, if several have replicas [default: the public one; all with --min 0 --max 0]
    #[arg(long, short)]
    service: Option<String>,
    /// Do not wait for the instances to start
    #[arg(long, alias = "no-wait")]
    detach: bool,
}

impl Scale {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let app = Owned::find(at, &self.app).await?;
        let applied = match Group::of(&app).await?.filter(Group::is_split) {
            Some(group) => self.scale_group(&group).await?,
            None if self.service.is_some() => return Err(self.no_tier()),
            None => self.scale(&app, self.bounds).await?,
        };
        at.say.result(&applied, |_| String::new());
        Ok(())
    }

    /// A group stops and starts as a whole. Any other limits are one part's.
    async fn scale_group(&self, group: &Group) -> Result<Applied, Failure> {
        let main = &group.main.app;
        if self.service.is_none() && self.bounds.max == Some(0) {
            for tier in group.tiers.iter().rev() {
                self.scale(&tier.app, self.bounds).await?;
            }
            return self.scale(main, self.bounds).await;
        }
        let (chosen, mut applied) = (self.choose(group).await?, None);
        for member in group.members() {
            let (app, scale) = (&member.app, member.release().policy.scale);
            if member.name == chosen.name {
                applied = Some(self.scale(app, self.bounds).await?);
            } else if self.service.is_none() && app.control.app_status(app.cell).await?.scale_max == 0 {
                // A restored app's first release has no instances.
                let (min, max) = if scale.max == 0 { (1, 1) } else { (scale.min, scale.max) };
                self.scale(app, Bounds { min: Some(min), max: Some(max) }).await?;
            }
        }
        Ok(applied.expect("the chosen part is a member"))
    }

    async fn choose<'a>(&self, group: &'a Group) -> Result<&'a Member, Failure> {
        let scales = |it: &&Member| it.release().policy.scale.max > 1;
        let (main, tier) = (&group.main, group.tier_for(self.service.as_ref(), None));
        let Some(service) = &self.service else {
            let scaled: Vec<_> = group.members().filter(scales).collect();
            let only = if let [only] = scaled[..] { Some(only) } else { None };
            return only.or(tier).ok_or_else(|| {
                Failure::new(Exit::Usage, "ambiguous", format!("{} has several parts", self.app))
                    .next("choose one with --service")
            });
        };
        let contents: Contents = main.app.control.get(&format!("/v1/cells/{}/contents", main.app.cell)).await?;
        let is_in_main = contents.containers.is_some_and(|it| it.service(service).is_some());
        tier.or(Some(main).filter(|it| is_in_main && scales(it))).ok_or_else(|| self.no_tier())
    }

    fn no_tier(&self) -> Failure {
        let what = format!(
            "{} has no service {:?} that scales separately",
            self.app,
            self.service.as_deref().unwrap_or_default()
        );
        Failure::new(Exit::NotFound, "not-found", what)
            .next("unless it mounts a volume, give it deploy.replicas in the compose file; or leave out --service")
    }

    async fn scale(
        &self,
        &Owned { ref tenant, ref control, cell }: &Owned,
        bounds: Bounds,
    ) -> Result<Applied, Failure> {
        let FullStatus { status: now, rollout, .. } = control.full_status(cell).await?;
        let min = bounds.min.unwrap_or(now.scale_min);
        let max =
            bounds.max.unwrap_or(if now.kind() == AppKind::Container { now.scale_max.max(min) } else { now.scale_max });
        if min > max {
            return Err(Failure::new(Exit::Usage, "bounds", format!("min ({min}) is greater than max ({max})"))
                .next("lower --min, or raise --max"));
        }
        let command = tenant.command(Some(cell), TenantAction::Scale { min, max });
        let applied = control.submit(cell, &command).await?;
        if !self.detach && status::running_at_home(&now) < min as usize {
            until_grown(control, cell, min as usize).await?;
        }
        let parks = min == 0 && max > 0;
        if !self.detach && parks && now.scaling.is_some() && !now.instances.iter().any(Instance::serves) {
            let release = now.releases.iter().find(|it| it.current).map_or(0, |it| it.number);
            bocage_client::deployment::until_running(control, cell, release).await?;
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
        if !control.say.is_json() {
            control.say.step(format!("Scaled {}: {min} to {max} instances.", now.app));
        }
        if parks {
            control.say.step(if now.scaling.is_some() {
                "When it is idle, it is parked until its next request."
            } else {
                "Some of the app's nodes are too old to scale to or from zero, so it is not parked or woken."
            });
        }
        Ok(applied)
    }
}

/// Waits until so many run at home, for as long as more come.
async fn until_grown(control: &Control, cell: CellId, wanted: usize) -> Result<(), Failure> {
    let Outcome { status, failure } = rollout::until_scaled(control, cell, wanted).await?;
    let Some(why) = failure else { return Ok(()) };
    let running = status::running_at_home(&status);
    let what = format!("the limits are set, but only {running} of {wanted} home instances are running: {why}");
    Err(Failure::new(Exit::Partial, "too-few", what)
        .next(format!("placement is retried automatically; check progress: bocage status {}", status.app)))
}
