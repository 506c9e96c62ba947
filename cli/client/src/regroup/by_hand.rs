//! Takes a plan's steps from this machine, for a group with a voter before rules 30. An interruption leaves it partly done.

use bocage_api::words::{Code, Phase};
use bocage_protocol::cell::{TenantAction, TokenRole, rollout::Intent};

use super::plan::{Part, Plan};
use crate::{
    authority::Owned,
    deletion,
    failure::{Exit, Failure},
    group::Member,
    rollout::{Change, until_live},
    secrets::{self, Values, encryption},
};

impl Plan {
    pub(super) async fn run_by_hand(&mut self) -> Result<(), Failure> {
        let mut old_secrets = Vec::new();
        for part in &self.parts {
            old_secrets.push(match &part.member {
                Some(member) => member.secrets().await?,
                None => None,
            });
        }
        for step in 0..self.steps.len() {
            if let Err(failure) = Box::pin(self.take_step(step)).await {
                return Err(Box::pin(self.undo(self.blame(step, failure), &old_secrets)).await);
            }
        }
        for part in self.parts.iter().filter(|part| part.is_surplus) {
            let (Some(app), name) = (part.app(), &part.name) else { continue };
            Box::pin(deletion::part(&app, false)).await.map_err(|failure| {
                let what = format!("the release is live, but {name} is left over: {}", failure.what);
                Failure::new(Exit::Partial, &failure.code, what).next(format!("delete it: bocage rm {name}"))
            })?;
            app.control.say.step(format!("deleted {name}"));
        }
        self.tell_of_tiers().await;
        Ok(())
    }

    async fn take_step(&mut self, number: usize) -> Result<(), Failure> {
        self.announce(number);
        Box::pin(self.create_part_of(number)).await?;
        Box::pin(self.submit(number, None)).await?;
        let step = &self.steps[number];
        let (Some(app), Some((_, change))) = (self.parts[step.part].app(), step.effect) else { return Ok(()) };
        until_live(&app.control, app.cell, change).await.map(drop)
    }

    /// Adds the outcome to the failure.
    async fn undo(&self, failure: Failure, old_secrets: &[Option<Values>]) -> Failure {
        // A later change is under way, and will reach every part.
        if !self.can_undo() || failure.code() == Code::Superseded {
            return failure;
        }
        let (mut problems, mut is_changed) = (Vec::new(), false);
        for (index, (part, secrets)) in self.parts.iter().zip(old_secrets).enumerate() {
            if self.steps.iter().any(|step| step.part == index && step.effect.is_some()) {
                match Box::pin(part.restore(secrets.as_ref())).await {
                    Ok(was_undone) => is_changed |= was_undone,
                    Err(problem) => problems.push(format!("{}: {}", part.name, problem.what)),
                }
            }
        }
        if problems.is_empty() {
            for Owned { control, tenant, cell } in self.new_parts() {
                problems.extend(deletion::purge(&control, &tenant, cell).await.err().map(|problem| problem.what));
            }
        }
        match (problems.is_empty(), is_changed) {
            (false, _) => self.partly_undone(&failure, &problems.join("\n")),
            (true, true) => self.undone(failure),
            (true, false) => failure,
        }
    }
}

impl Part {
    /// Returns whether there was anything that the cell had not undone by itself.
    async fn restore(&self, old_secrets: Option<&Values>) -> Result<bool, Failure> {
        let (Some(old), Some(before)) = (&self.member, self.full()) else { return Ok(false) };
        let app @ Owned { control, tenant, cell } = &old.app;
        let Some(now) = Member::read(app.clone()).await? else { return Ok(false) };
        let present_secrets = now.secrets().await?;
        let values = old_secrets.filter(|old| present_secrets.as_ref() != Some(old));
        let change = if now.record() != old.record() {
            let (to, mut intent) = (old.current().number, Intent::default());
            control.say.step(format!("returning {} to release {to}", self.name));
            if let Some(values) = values {
                let sealed = encryption::sealed(control, *cell).await?;
                intent.secrets = Some(secrets::stage_values(control, tenant, *cell, &sealed, values.clone()).await?);
            }
            let command = tenant.change(Some(*cell), TenantAction::Rollback { to }, intent);
            let number = control.submit(*cell, &command).await?.number;
            let (min, max, scale) = (before.status.scale_min, before.status.scale_max, old.release().policy.scale);
            let may_scale = tenant.delegation.is_none() || tenant.role() == Some(TokenRole::Operator);
            if may_scale && (min, max) != (scale.min, scale.max) {
                app.submit(TenantAction::Scale { min, max }).await?;
            }
            Change::Step(number)
        } else if let Some(values) = values {
            control.say.step(format!("returning {} to its previous secrets", self.name));
            let restored = secrets::update(control, tenant, *cell, Intent::default(), |_| Ok(values.clone()));
            Change::Secrets(Box::pin(restored).await?.generation)
        } else {
            return Ok(false);
        };
        if before.rollout.as_ref().is_none_or(|rollout| rollout.phase() == Phase::Healthy) {
            until_live(control, *cell, change).await?;
        }
        Ok(true)
    }
}
