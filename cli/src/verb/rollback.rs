//! `bocage rollback APP`: an earlier release becomes current again, under a new number.
use std::iter::successors;

use bocage_api::{
    app::{AppStatus, Applied, Release},
    group_operations::GroupOperationStatus,
    rollout::{FullStatus, Rollout},
    words::{AppKind, Code},
};
use bocage_client::{
    authority::Owned,
    control::Control,
    deployment::roll_back,
    failure::{Exit, Failure},
    group::{Group, Member},
    invocation::Invocation,
    old_nodes,
    regroup::operation,
    status::newest_served,
    tenant::Tenant,
};
use bocage_protocol::{
    cell::{TenantAction, state::RULES_OF_ROLLOUTS},
    id::CellId,
};
use clap::Args;

use crate::say::{self, Results as _};

#[derive(Debug, Args)]
pub(crate) struct Rollback {
    /// App name
    app: String,
    /// Release to roll back to [default: the last one that started, and differs from the running one]
    #[arg(long, value_name = "N")]
    to: Option<u64>,
    /// Allow the app and its data to move if that release has different jurisdictions or requirements
    #[arg(long = "move")]
    may_move: bool,
    /// Return as soon as the rollback is committed, before an instance runs
    #[arg(long)]
    no_wait: bool,
}

impl Rollback {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let tenant = at.tenant()?;
        let control = at.control(&tenant)?;
        let cell = control.cell_of(tenant.id(), &self.app).await?;
        let app = Owned::new(&control, &tenant, cell);
        Group::reject_tier(&app, "rollback").await?;
        let superseded = Box::pin(operation::supersede(&app)).await?;
        let FullStatus { status: AppStatus { releases, .. }, rollout, .. } = control.full_status(cell).await?;
        if let Some(ended) = superseded.filter(|_| self.to.is_none()) {
            return self.confirm_end(&control, &ended, &releases);
        }
        let group = Group::of(&app).await?;
        let is_complete = group.as_ref().is_none_or(|it| it.gap().is_none());
        // `bocage deploy || bocage rollback` must not undo the working release too.
        if let Some(revert) = rollout.as_ref().and_then(Rollout::cause)
            && revert.failed.release != revert.restored.release
            && self.to.is_none()
            && is_complete
        {
            let (failed, kept) = (format!("release {}", revert.failed.release), [revert.restored, revert.current]);
            return self.confirm_revert(&control, cell, &failed, kept.map(|it| it.release)).await;
        }
        if let Some(&Release { number, rolled_back_to: Some(to), .. }) = releases.iter().find(|it| it.current)
            && group.as_ref().is_some_and(Group::follows_failure)
            && self.to.is_none()
            && is_complete
        {
            return self.confirm_revert(&control, cell, &format!("release {}", number - 1), [to, number]).await;
        }
        if let Some(tier) = group.as_ref().and_then(Group::reverted_tier).filter(|_| self.to.is_none() && is_complete)
            && let Some(&Release { number, .. }) = releases.iter().find(|it| it.current)
        {
            let failed = format!("the last deploy of {}", tier.name);
            return self.confirm_revert(&control, cell, &failed, [number, number]).await;
        }
        let to = match (self.to, &group) {
            (Some(to), _) => Some(to),
            (None, Some(group)) => group.way_back(&releases, before(&releases, |_| true)),
            (None, None) => {
                let history = Member::read(app.clone()).await?;
                before(&releases, |number| history.as_ref().is_none_or(|history| history.is_way_back(number)))
            }
        };
        let to = to.ok_or_else(|| {
            let what = format!("{} has no earlier release that started and differs from this one", self.app);
            Failure::new(Exit::Conflict, "no-release", what).next(match releases.len() {
                1 => "deploy the version that you want".into(),
                _ => format!("choose one with --to, from: bocage releases {}", self.app),
            })
        })?;
        let Some(release) = releases.iter().find(|release| release.number == to) else {
            let what = format!("{} has no retained release {to}", self.app);
            return Err(Failure::new(Exit::NotFound, "not-found", what)
                .next(format!("list releases: bocage releases {}", self.app)));
        };
        if release.elsewhere && !self.may_move {
            let what = format!(
                "release {to} would move {} and its data to different jurisdictions, or change its [require]; \
                 nothing was changed",
                self.app
            );
            return Err(Failure::new(Exit::Conflict, "would-move", what).next(format!(
                "allow the move with `bocage rollback {} --to {to} --move`, or deploy the earlier code with the \
                 current manifest",
                self.app
            )));
        }
        let applied = match &group {
            Some(group) => Box::pin(group.roll_back(to, !self.no_wait)).await?,
            None => roll_back(&app, to).await?,
        };
        bocage_client::status::tell_of_a_move(&control, cell).await;
        if !self.no_wait {
            bocage_client::deployment::until_running(&control, cell, applied.number).await?;
        }
        super::volumes::warn_of_unmounted(&control, cell, &self.app).await;
        at.say.done(&applied, format!("Rolled {} back to release {to}, as release {}.", self.app, applied.number));
        Ok(())
    }

    /// For an unfinished change that has now been undone, or an unfinished rollback.
    fn confirm_end(
        &self,
        control: &Control,
        ended: &GroupOperationStatus,
        releases: &[Release],
    ) -> Result<(), Failure> {
        let (app, kind) = (&self.app, ended.kind);
        if let Some(problem) = operation::leftover(ended) {
            return Err(Failure::new(
                Exit::Partial,
                "left-over",
                format!("the {kind} has not ended in all parts: {problem}"),
            )
            .next(format!("see: bocage status {app}")));
        }
        let current = releases.iter().find(|release| release.current);
        let number = current.map_or(0, |release| release.number);
        let runs = current.and_then(|release| release.rolled_back_to).unwrap_or(number);
        let outcome = if ended.error.is_some() { "was given up" } else { "has finished" };
        let text =
            format!("The unfinished {kind} {outcome}, and {app} is on release {runs}. To go back further, add --to N.");
        control.say.done(&Applied { index: 0, outcome: "released".into(), number }, text);
        Ok(())
    }

    async fn confirm_revert(
        &self,
        control: &Control,
        cell: CellId,
        failed: &str,
        [to, number]: [u64; 2],
    ) -> Result<(), Failure> {
        let app = &self.app;
        say::warning(format!("{failed} did not start, and was rolled back already. To go back further, add --to N"));
        if !self.no_wait {
            bocage_client::deployment::until_running(control, cell, number).await?;
        }
        let applied = Applied { index: 0, outcome: "released".into(), number };
        let alias = if to == number { String::new() } else { format!(", as release {number}") };
        control.say.done(&applied, format!("{app} stays on release {to}{alias}."));
        Ok(())
    }
}

/// The newest release that `is_way_back` accepts, before the one that runs.
fn before(releases: &[Release], is_way_back: impl Fn(u64) -> bool) -> Option<u64> {
    let numbered = |number| releases.iter().find(|release| release.number == number);
    let current = releases.iter().find(|release| release.current)?.number;
    // A rollback stands for its target, so the releases that it left behind are no way back.
    let runs = successors(Some(current), |number| numbered(*number)?.rolled_back_to.filter(|to| to < number)).last()?;
    releases.iter().map(|release| release.number).filter(|number| *number < runs && is_way_back(*number)).max()
}

/// Undoes a release whose containers do not start, in a cell whose rules are too old to do that itself.
///
/// `previous` served before the deploy. It is the target if no host could keep or restart an earlier release.
pub(super) async fn undo(
    control: &Control,
    tenant: &Tenant,
    cell: CellId,
    release: u64,
    previous: Option<u64>,
    failure: Failure,
) -> Failure {
    let Ok(status) = control.app_status(cell).await else { return failure };
    if old_nodes::has_rules(&status, RULES_OF_ROLLOUTS) {
        return failure;
    }
    let is_current = status.releases.iter().any(|it| it.current && it.number == release);
    let serving = newest_served(&status).or(previous);
    let Some(to) = serving.filter(|to| {
        is_current && *to < release && status.kind() == AppKind::Container && failure.code() == Code::NotRunning
    }) else {
        return failure;
    };
    match control.submit(cell, &tenant.command(Some(cell), TenantAction::Rollback { to })).await {
        Ok(applied) => {
            failure.next(format!("fix it and deploy again; release {} is a rollback to {to}", applied.number))
        }
        Err(_) => failure.next(format!("make the working release current again: bocage rollback {}", status.app)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_way_back_leads_to_a_working_release_before_the_one_that_runs() {
        // The target of each release that is a rollback. The last release is the current one.
        for (story, targets, failed, expected) in [
            ("the first release", &[None][..], &[][..], None),
            ("three deploys", &[None, None, None], &[], Some(2)),
            ("not to the one that was left", &[None, None, None, Some(2)], &[], Some(1)),
            ("past a failure, to its revert", &[None, None, Some(1), None], &[2], Some(3)),
            ("a rollback to a revert", &[None, None, None, Some(2), None, Some(4)], &[3], Some(1)),
            ("only a failed first deploy", &[None, None], &[1], None),
        ] {
            let release = |(number, rolled_back_to): (u64, &Option<u64>)| Release {
                number,
                current: number == targets.len() as u64,
                content: String::new(),
                deployed_ms: 0,
                rolled_back_to: *rolled_back_to,
                elsewhere: false,
            };
            let releases: Vec<_> = (1..).zip(targets).map(release).collect();
            assert_eq!(before(&releases, |number| !failed.contains(&number)), expected, "{story}");
        }
    }
}
