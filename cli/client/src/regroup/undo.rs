//! Returns a group to where it was before a change. A cell reverts its own failed release, but knows of no other.

use bocage_api::{
    rollout::FullStatus,
    words::{Code, Phase},
};
use bocage_protocol::cell::{TenantAction, TokenRole, rollout::Intent};

use crate::{
    authority::Owned,
    deletion,
    deployment::until_running,
    failure::{Exit, Failure},
    group::{Group, Member},
    secrets::{self, Values, encryption},
};

#[derive(Default)]
pub(super) struct Snapshot {
    /// The main app first. Empty if there is no working state to return to.
    parts: Vec<Saved>,
    /// The main app's release in the last deploy that reached all parts.
    pub(super) last_complete: Option<u64>,
}

struct Saved {
    member: Member,
    full: FullStatus,
    /// `None` without the key to them.
    secrets: Option<Values>,
}

impl Snapshot {
    pub(super) async fn take(main: &Owned, group: Option<&Group>) -> Result<Self, Failure> {
        let alone = if group.is_none() { Member::read(main.clone()).await?.map(Group::alone) } else { None };
        let Some(group) = group.or(alone.as_ref()) else { return Ok(Self::default()) };
        let mut parts = Vec::new();
        for member in group.members().cloned() {
            let secrets = member.secrets().await?;
            parts.push(Saved { full: member.app.control.full_status(member.app.cell).await?, secrets, member });
        }
        let has_run = parts.iter().all(|it| it.full.rollout.as_ref().is_none_or(|it| !it.is_first));
        let last_complete = if has_run && (group.lag().is_none() || group.is_tier_ahead()) {
            Some(group.main.current().number)
        } else {
            group.main.record().previous
        };
        Ok(if last_complete.is_some() { Self { parts, last_complete } } else { Self::default() })
    }

    /// Undoes the releases of this deploy, and adds the outcome to its failure.
    pub(super) async fn restore(&self, deploy: &str, failure: Failure) -> Failure {
        // A later deploy is under way, and will reach every part.
        let Some(main) = self.parts.first().filter(|_| failure.code() != Code::Superseded) else { return failure };
        let (name, number) = (&main.member.name, main.member.current().number);
        let (what, mut problems, mut is_changed) = (failure.what.trim_end(), Vec::new(), false);
        for part in &self.parts {
            match Box::pin(part.restore(deploy)).await {
                Ok(was_undone) => is_changed |= was_undone,
                Err(problem) => problems.push(format!("{}: {}", part.member.name, problem.what)),
            }
        }
        if problems.is_empty() && !is_changed {
            return failure;
        } else if problems.is_empty() {
            problems.extend(Box::pin(self.discard_new(&main.member, deploy)).await.err().map(|it| it.what));
        }
        if !problems.is_empty() {
            let what = format!("{what}\nThe change is not fully undone: {}", problems.join("\n"));
            return Failure::new(Exit::Partial, &failure.code, what)
                .next(format!("deploy again, or go back: bocage rollback {name} --to {number}"));
        }
        let failure = Failure { what: format!("{what}\nAll of {name} is back on release {number}."), ..failure };
        if failure.code() == Code::NotRunning { failure.next("fix it and deploy again") } else { failure }
    }

    async fn discard_new(&self, main: &Member, deploy: &str) -> Result<(), Failure> {
        for tier in Group::of(&main.app).await?.into_iter().flat_map(|it| it.tiers) {
            if tier.record().deploy == deploy && self.parts.iter().all(|it| it.member.name != tier.name) {
                deletion::purge(&tier.app.control, &tier.app.tenant, tier.app.cell).await?;
            }
        }
        Ok(())
    }
}

impl Saved {
    /// Returns whether there was anything to undo.
    async fn restore(&self, deploy: &str) -> Result<bool, Failure> {
        let Member { name, app: app @ Owned { control, tenant, cell }, .. } = &self.member;
        let now = Member::read(app.clone()).await?;
        let is_changed = |it: &Member| it.record().deploy == deploy && it.record() != self.member.record();
        let Some(now) = now.filter(is_changed) else { return Ok(false) };
        let (to, mut intent) = (self.member.current().number, Intent::default());
        control.say.step(format!("returning {name} to release {to}"));
        if let Some(values) = &self.secrets
            && now.secrets().await? != self.secrets
        {
            let sealed = encryption::sealed(control, *cell).await?;
            intent.secrets = Some(secrets::stage_values(control, tenant, *cell, &sealed, values.clone()).await?);
        }
        let applied = control.submit(*cell, &tenant.change(Some(*cell), TenantAction::Rollback { to }, intent)).await?;
        let (min, max, scale) =
            (self.full.status.scale_min, self.full.status.scale_max, self.member.release().policy.scale);
        let may_scale = tenant.delegation.is_none() || tenant.role() == Some(TokenRole::Operator);
        if may_scale && (min, max) != (scale.min, scale.max) {
            app.submit(TenantAction::Scale { min, max }).await?;
        }
        if self.full.rollout.as_ref().is_none_or(|it| it.phase() == Phase::Healthy) {
            until_running(control, *cell, applied.number).await?;
        }
        Ok(true)
    }
}
