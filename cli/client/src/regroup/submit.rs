//! Brings one step of a plan to its part, where it is staged or takes effect at once.

use bocage_api::{app::Sealed, words::Code};
use bocage_protocol::{
    cell::{
        Secrets, TenantAction,
        rollout::{Intent, Revision},
    },
    internal::group_operation::Staging,
};

use super::plan::{Act, MAIN, NewRelease, Part, Plan, changed_meanwhile};
use crate::{
    authority::Owned,
    billing::terms,
    deployment,
    failure::{Exit, Failure},
    group, old_nodes,
    rollout::Change,
    say,
    secrets::{self, Values, encryption},
    services,
};

impl Plan {
    /// Creates the step's part if that does not exist. No instance starts before the step.
    pub(super) async fn create_part_of(&mut self, step: usize) -> Result<(), Failure> {
        let step = &mut self.steps[step];
        let part = &mut self.parts[step.part];
        let (None, Act::Release(new)) = (&part.seen, &mut step.act) else { return Ok(()) };
        let (control, tenant) = (&part.control.clone(), &part.tenant.clone());
        let content = new.content.as_ref().expect("a release that creates a part has its content");
        content.upload(control).await?;
        let mut intent = new.intent.clone();
        (intent.awaits_secrets, intent.staging) = (true, Some(self.staging));
        let action = TenantAction::Release(Box::new(new.release.clone()));
        let (cell, is_own) = match deployment::found(control, tenant, &part.name, content, action, intent).await {
            Ok(deployed) => {
                deployment::tell_voters(control, &deployed).await;
                control.say.step(format!("created {} as cell {}", part.name, say::short(&deployed.cell)));
                (deployed.cell, true)
            }
            // A node was still creating it for a command that has been interrupted.
            Err(taken) if taken.exit == Exit::Conflict => {
                (deployment::heard_of(control, tenant, &part.name).await?.ok_or(taken)?.cell, false)
            }
            Err(failure) => return Err(failure),
        };
        let cell = cell.parse().expect("a node names cells by their ids");
        group::check_owner(control, cell, &new.release).await?;
        let full = control.full_status(cell).await?;
        if !group::has_never_started(&full) {
            return Err(changed_meanwhile(&part.name));
        }
        part.see(cell, full);
        if is_own {
            step.act = Act::Start(new.secrets.take().unwrap_or_default());
        }
        Ok(())
    }

    /// With `staging`, the part holds the step back until the operation runs it.
    pub(super) async fn submit(&mut self, number: usize, staging: Option<Staging>) -> Result<(), Failure> {
        let step = &self.steps[number];
        let part = &self.parts[step.part];
        let (app, Revision { release, secrets, .. }) = (part.app().expect("it has been created"), part.revision);
        let (mut intent, mut content) = (Intent::default(), None);
        let (action, revision, change) = match &step.act {
            Act::Release(new) => {
                (intent, content) = (Box::pin(part.prepare_release(&app, new)).await?, new.content.as_ref());
                let revision = Revision::new(release + 1, secrets + u64::from(intent.secrets.is_some()));
                (TenantAction::Release(Box::new(new.release.clone())), revision, Change::Step(release + 1))
            }
            Act::Rollback(to) => {
                (TenantAction::Rollback { to: *to }, Revision::new(release + 1, secrets), Change::Step(release + 1))
            }
            &Act::Scale(min, max) => (TenantAction::Scale { min, max }, part.revision, Change::Step(release)),
            Act::Start(values) => {
                (part.seal(&app, Some(values)).await?, Revision::new(release, secrets + 1), Change::Step(release))
            }
            Act::Secrets(values) => (
                part.seal(&app, Some(values)).await?,
                Revision::new(release, secrets + 1),
                Change::Secrets(secrets + 1),
            ),
            Act::Restart(values) => {
                intent.restarts = true;
                let action = part.seal(&app, values.as_ref()).await?;
                (action, Revision::new(release, secrets + 1), Change::Restart(secrets + 1))
            }
        };
        intent.staging = staging;
        let command = app.tenant.change(Some(app.cell), action, intent);
        let send = async || app.control.submit(app.cell, &command).await;
        let applied = match content {
            Some(content) => content.while_copying(&app.control, send).await?,
            None => send().await?,
        };
        let step = &mut self.steps[number];
        (step.effect, self.parts[step.part].revision) = (Some((revision, change)), revision);
        if step.part == MAIN {
            self.index = applied.index;
        }
        Ok(())
    }

    /// Names the part in the failure of a release, unless its message does.
    pub(super) fn blame(&self, step: usize, failure: Failure) -> Failure {
        let step = &self.steps[step];
        let name = &self.parts[step.part].name;
        if !matches!(step.act, Act::Release(_) | Act::Start(_)) || failure.what.starts_with(&format!("{name} ")) {
            return failure;
        }
        Failure { what: format!("{name}: {}", failure.what), ..failure }
    }

    pub(super) fn announce(&self, step: usize) {
        if let Some(title) = &self.steps[step].title {
            self.parts[MAIN].control.say.step(title);
        }
    }

    /// The parts that this change has created, the main app last.
    pub(super) fn new_parts(&self) -> Vec<Owned> {
        self.parts.iter().rev().filter(|part| part.member.is_none()).filter_map(Part::app).collect()
    }

    /// Gives new tiers the main app's budget, and returns what to warn of.
    pub(super) async fn share_budget(&self) -> Vec<String> {
        let (main, mut warnings) = (self.main(), Vec::new());
        for part in self.parts.iter().skip(1).filter(|part| part.tenant.delegation.is_none() && !part.is_surplus) {
            if let Some(tier) = part.app().filter(|_| self.has_release_for(part))
                && let Err(failure) = terms::share_budget(&main, &tier).await
            {
                warnings.push(format!("the budget does not cover {} yet: {}", part.name, failure.what));
            }
        }
        warnings
    }

    /// Once all steps have succeeded.
    pub(super) async fn tell_of_tiers(&self) {
        self.share_budget().await.iter().for_each(say::warning);
        for Owned { control, cell, .. } in
            self.parts.iter().skip(1).filter(|part| self.has_release_for(part)).filter_map(Part::app)
        {
            if let Ok(status) = control.app_status(cell).await {
                services::warnings(&services::list(&control, cell, &status).await).iter().for_each(say::warning);
            }
        }
    }

    fn has_release_for(&self, part: &Part) -> bool {
        let mut own = self.steps.iter().filter(|step| self.parts[step.part].name == part.name);
        own.any(|step| matches!(step.act, Act::Release(_) | Act::Start(_)))
    }
}

impl Part {
    /// Stores its content and secrets, and returns the intent that names those.
    async fn prepare_release(&self, app: &Owned, new: &NewRelease) -> Result<Intent, Failure> {
        let (Owned { control, tenant, cell }, mut intent) = (app, new.intent.clone());
        let full = self.full().expect("it has been created");
        old_nodes::check_requirements(control, &new.release.policy).await?;
        if let Some(content) = &new.content {
            content.upload(control).await?;
            deployment::claim(control, tenant, *cell, &full.status).await;
            deployment::tell_of_scale(control, tenant, &full.status, &new.release.policy);
        }
        let Some(values) = &new.secrets else { return Ok(intent) };
        // During a rollout, equal values could be reverted before the release arrives.
        let is_settled = full.rollout.as_ref().is_none_or(|rollout| !rollout.can_revert);
        let is_unchanged = match secrets::current(control, tenant, *cell, &self.name).await {
            Err(failure) if failure.code() == Code::Sealed => false,
            current => current? == *values,
        };
        if !(is_settled && is_unchanged) {
            let sealed = self.sealed(app).await?;
            intent.secrets = Some(secrets::stage_values(control, tenant, *cell, &sealed, values.clone()).await?);
        }
        Ok(intent)
    }

    /// The next generation of its secrets. Without values it has the present ciphertext.
    async fn seal(&self, app: &Owned, values: Option<&Values>) -> Result<TenantAction, Failure> {
        let sealed = self.sealed(app).await?;
        Ok(TenantAction::Secrets(match values {
            Some(values) => encryption::encrypt(&app.tenant, &sealed, &values.clone().into_iter().collect::<Vec<_>>())?,
            None => Secrets { key_generation: self.revision.secrets + 1, ..encryption::before(&sealed)? },
        }))
    }

    /// The new values derive from those that the plan has seen.
    async fn sealed(&self, app: &Owned) -> Result<Sealed, Failure> {
        let sealed = encryption::sealed(&app.control, app.cell).await?;
        if encryption::before(&sealed)?.key_generation != self.revision.secrets {
            return Err(changed_meanwhile(&self.name));
        }
        Ok(sealed)
    }
}
