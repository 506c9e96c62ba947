//! Starts a rollout for a tenant's release, rollback or change of secrets.

use std::collections::BTreeSet;

use bocage_base::{
    codec,
    id::ContentHash,
    refusal::{Code, Refusal},
};
use bocage_membership::identity::Signed;

use super::Fallback;
use crate::cell::{
    Outcome, Release, Secrets, TenantCommand,
    history::Incident,
    rollout::{Intent, Phase, Provenance},
    state::{
        Effects, RULES_OF_ROLLOUTS, State, no,
        rules::{RULES_OF_COMMITS, RULES_OF_WORKING_HISTORY},
    },
};

/// The names of the secrets that one release limits to files.
const FILE_SECRETS_BYTES_MAX: usize = 64 << 10;

/// The commit that a release names.
const COMMIT_BYTES_MAX: usize = 64;

impl State {
    /// For a cell that has just been created.
    pub(in crate::cell::state) fn begin_first_rollout(
        &mut self,
        signed: &Signed<TenantCommand>,
    ) -> Result<(), Refusal> {
        if self.rules < RULES_OF_ROLLOUTS {
            return Ok(());
        }
        let mut intent = Intent::of(signed).unwrap_or_default();
        check(&intent)?;
        // The quote may have been for other nodes than those that accepted the app.
        if let Some(ceiling) = &mut intent.ceiling {
            let prices = self.leases.costs().map(|cost| cost.of(&ceiling.quoted).per_hour);
            ceiling.per_hour = prices.fold(ceiling.per_hour, u64::max);
        }
        self.record_signer(signed, &intent, false);
        self.take_settings(&intent);
        self.follow_rollout();
        self.follow_contract();
        if let Some(contract) = &mut self.contract {
            contract.needs_hoster = intent.needs_hoster;
        }
        let rollout = &mut self.rollouts.get_or_insert_default().current;
        rollout.is_first = true;
        if intent.awaits_secrets {
            rollout.phase = Phase::Staged;
            self.stage_new_app(signed);
        }
        if let Some(source) = intent.awaits_data {
            self.stage_operation(source);
        }
        if intent.imports {
            self.record_incident(&Incident::AppImported);
        }
        Ok(())
    }

    /// `change` makes a release current, or fails and changes nothing.
    pub(in crate::cell::state) fn roll_out_release(
        &mut self,
        signed: &Signed<TenantCommand>,
        change: impl FnOnce(&mut Self) -> Result<Effects, Refusal>,
    ) -> Result<Effects, Refusal> {
        if self.rules < RULES_OF_ROLLOUTS {
            return change(self);
        }
        let intent = Intent::of(signed);
        let (has_old_client, intent) = (intent.is_none(), intent.unwrap_or_default());
        check(&intent)?;
        let secrets = intent.secrets.map(|hash| self.staged(hash)).transpose()?;
        let healthy = self.if_healthy();
        let before = Release { policy: self.policy.clone(), ..self.releases.current().release.clone() };
        let effects = self.within_role(signed, change)?;
        if self.rules >= RULES_OF_WORKING_HISTORY && self.has_only_failed() {
            self.releases.mark_reverted(0);
        }
        self.record_signer(signed, &intent, secrets.is_some());
        if let Some(secrets) = secrets {
            self.secrets = secrets;
        }
        self.take_settings(&intent);
        self.record_resizes(before);
        self.begin(healthy, has_old_client);
        Ok(effects)
    }

    pub(in crate::cell::state) fn roll_out_secrets(
        &mut self,
        signed: &Signed<TenantCommand>,
        secrets: Secrets,
    ) -> Result<Effects, Refusal> {
        self.check_secrets(&secrets)?;
        if self.rules < RULES_OF_ROLLOUTS {
            self.secrets = secrets;
            return Ok(Effects::head(Outcome::Done));
        }
        let intent = Intent::of(signed);
        if intent.as_ref().is_some_and(|it| it.stages) {
            self.rollouts.get_or_insert_default().staged = Some(Box::new(secrets));
            return Ok(Effects::quiet(Outcome::Done));
        }
        self.replace_secrets(secrets, intent.is_none());
        if intent.is_some_and(|it| it.restarts) {
            self.record_incident(&Incident::Restarted);
            self.record_no_deploy();
        }
        Ok(Effects::head(Outcome::Done))
    }

    pub(in crate::cell::state) fn replace_secrets(&mut self, secrets: Secrets, has_old_client: bool) {
        let (healthy, deleted) = (self.if_healthy(), &names(&self.secrets) - &names(&secrets));
        self.rollouts.get_or_insert_default().current.file_secrets.retain(|name| !deleted.contains(name));
        self.secrets = secrets;
        self.begin(healthy, has_old_client);
    }

    /// No release has started, so no revert has marked any.
    fn has_only_failed(&self) -> bool {
        let rollout = self.rollouts.as_ref().map(|rollouts| &rollouts.current);
        rollout.is_some_and(|rollout| rollout.is_first && matches!(rollout.phase, Phase::Failed(_)))
    }

    fn begin(&mut self, healthy: Option<Box<Fallback>>, has_old_client: bool) {
        let rollouts = self.rollouts.get_or_insert_default();
        (rollouts.fallback, rollouts.staged) = (healthy.or(rollouts.fallback.take()), None);
        self.retarget(has_old_client);
    }

    /// A bucket never reverts: its secrets are its access keys, and a revoked key must stay revoked.
    fn if_healthy(&self) -> Option<Box<Fallback>> {
        let rollout = &self.rollouts.as_ref()?.current;
        let is_healthy = rollout.phase == Phase::Healthy && !self.policy.is_bucket();
        is_healthy.then(|| Box::new(Fallback { revision: rollout.target, ..self.present_settings() }))
    }

    pub(super) fn present_settings(&self) -> Fallback {
        let scale = self.unsuspended_policy().scale;
        Fallback {
            revision: self.revision(),
            secrets: self.secrets.clone(),
            scale: (scale.min, scale.max),
            ceiling: self.rollouts.as_ref().and_then(|rollouts| rollouts.current.ceiling),
            file_secrets: self.file_secrets().to_vec(),
        }
    }

    fn staged(&self, hash: ContentHash) -> Result<Secrets, Refusal> {
        let staged = self.rollouts.as_ref().and_then(|it| it.staged.as_deref());
        let is_usable = |it: &&Secrets| ContentHash::of(&codec::encode(*it)) == hash && self.check_secrets(it).is_ok();
        let detail = "the app was changed during this deploy, so nothing was deployed: deploy again";
        staged.filter(is_usable).cloned().ok_or_else(|| no(Code::Conflict, detail))
    }

    fn take_settings(&mut self, intent: &Intent) {
        let (existing, rollout) = (names(&self.secrets), &mut self.rollouts.get_or_insert_default().current);
        rollout.ceiling = intent.ceiling.or(rollout.ceiling);
        if !intent.file_secrets.is_empty() {
            let kept = rollout.file_secrets.iter().filter(|name| existing.contains(name));
            rollout.file_secrets = Vec::from_iter(kept.chain(&intent.file_secrets).cloned().collect::<BTreeSet<_>>());
        }
    }

    fn record_signer(&mut self, signed: &Signed<TenantCommand>, intent: &Intent, changed_secrets: bool) {
        let delegation = self.authority.as_ref().and_then(|it| it.delegates.get(&signed.key())?.open().ok());
        let (signer, token) = (Some(signed.key()), delegation.map(|it| it.name));
        let commit = intent.commit.clone().filter(|it| self.rules >= RULES_OF_COMMITS && it.len() <= COMMIT_BYTES_MAX);
        self.releases.set_provenance(Provenance { signer, token, changed_secrets, was_reverted: false, commit });
    }

    /// A release that does nothing else is not recorded as a deploy.
    fn record_resizes(&mut self, mut before: Release) {
        let volumes = std::mem::replace(&mut before.policy.volumes, self.policy.volumes.clone());
        before.policy.replica.disk_bytes = self.policy.replica.disk_bytes;
        let is_only_change = before == self.releases.current().release
            && self.rollouts.as_ref().is_some_and(|it| it.current.target.secrets == self.secrets.key_generation);
        for old in volumes {
            let to_bytes = self.policy.volumes.iter().find(|it| it.name == old.name).map_or(0, |it| it.size_bytes);
            if to_bytes != old.size_bytes {
                self.record_incident(&Incident::Resized { volume: old.name, from_bytes: old.size_bytes, to_bytes });
                if is_only_change {
                    self.record_no_deploy();
                }
            }
        }
    }
}

fn names(secrets: &Secrets) -> BTreeSet<&String> {
    secrets.values.iter().map(|(name, _)| name).collect()
}

fn check(intent: &Intent) -> Result<(), Refusal> {
    if codec::encode(&intent.file_secrets).len() > FILE_SECRETS_BYTES_MAX {
        return Err(no(Code::Invalid, format!("the names of the secrets exceed {FILE_SECRETS_BYTES_MAX} bytes")));
    }
    Ok(())
}
