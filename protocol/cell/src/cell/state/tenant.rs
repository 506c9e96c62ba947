//! Applies a tenant's signed commands, each exactly once.
use bocage_base::refusal::Code;
use bocage_membership::identity::Signed;

use super::{
    Effects, RULES_OF_AUTHORITY, RULES_OF_CHECKED_ROLLBACKS, RULES_OF_CONVERGING, RULES_OF_FRESH_STARTS,
    RULES_OF_HOSTING, RULES_OF_HTTP, RULES_OF_MOVES, Refusal, State, TENANT_SKEW_MAX, found, hosting, no,
    place::{self, Keeper},
    release,
    rules::RULES_OF_WORKING_HISTORY,
};
use crate::cell::{Outcome, Receipt, Release, ReleaseProof, TenantAction, TenantCommand, Write, data::VolumeRecovery};

impl State {
    /// In this order: who signed it; whether it was done before; whether it is for this cell and fresh; then what it says.
    /// Only what passes the first three is remembered, so that nobody but the tenant fills the tenant's sessions.
    pub(super) fn tenant(
        &mut self,
        index: u64,
        signed: &Signed<TenantCommand>,
        receipts: &[Signed<Receipt>],
    ) -> Result<Effects, Refusal> {
        let command = signed.open().map_err(|_| no(Code::Invalid, "a tenant's command cannot be read"))?;
        // The same outcome as on a replica that cannot decode the action.
        if matches!(command.action, TenantAction::Authority(_)) && self.rules < RULES_OF_AUTHORITY {
            return Err(no(Code::Invalid, "some of the app's voters are too old for this command"));
        }
        self.check_signer(signed, &command)?;
        if let Some(outcome) = self.tenant_sessions.recall(command.op, Some(command.issued))? {
            return Ok(Effects::quiet(outcome.clone()));
        }
        if command.cell != Some(self.cell) {
            return Err(no(Code::Unauthorised, "the command was signed for another cell"));
        }
        if found::skew(command.issued, self.time) > TENANT_SKEW_MAX {
            let detail = "the command was signed more than a day before or after cell time: sign it again";
            return Err(no(Code::Expired, detail));
        }
        let before = self.revision();
        let effects = self.perform(index, signed, command.action, Some(receipts)).unwrap_or_else(Effects::refused);
        if self.revision() != before {
            self.end_share();
        }
        self.tenant_sessions.remember(command.op, Some(command.issued), effects.outcome.clone(), self.time);
        Ok(effects)
    }

    /// `receipts` is `None` for a staged command that is now due. Its receipts were checked when it was staged.
    pub(super) fn perform(
        &mut self,
        index: u64,
        signed: &Signed<TenantCommand>,
        mut action: TenantAction,
        receipts: Option<&[Signed<Receipt>]>,
    ) -> Result<Effects, Refusal> {
        if !(matches!(action, TenantAction::Remove) && self.purges(signed)) {
            self.not_removed()?;
        }
        self.check_role(signed, &action)?;
        if let TenantAction::Release(release) = &mut action {
            self.keep_for_deployer(signed, &mut release.policy);
        }
        if let Some(result) = self.change_bucket_retention(signed.key(), &action) {
            return result;
        }
        if let Some(result) = self.take_order(index, &action) {
            return result;
        }
        if let Some(result) = self.take_group_request(signed.key(), &action) {
            return result;
        }
        if let Some(result) = self.take_purge(&action) {
            return result;
        }
        self.check_operation(&action)?;
        self.check_bucket(&action)?;
        self.check_spending(&action)?;
        if let Some(receipts) = receipts {
            if let Some(staging) = self.staging_of(signed) {
                return self.stage_command(signed, action, receipts, staging);
            }
            self.check_share(signed.key(), &action)?;
        }
        let is_rollback = matches!(action, TenantAction::Rollback { .. });
        let accepts_data = is_rollback || matches!(action, TenantAction::Release(_) | TenantAction::Scale { .. });
        let effects = match action {
            TenantAction::Release(mut release) => {
                if signed.key() != self.tenant_key {
                    self.keep_retention(&mut release.policy);
                }
                self.roll_out_release(signed, |it| it.release(*release, it.proof_of(signed)?, receipts))
            }
            TenantAction::Authority(action) => self.change_authority(*action),
            TenantAction::Rollback { to } => self.roll_out_release(signed, |it| it.roll_back(signed, to)),
            TenantAction::Scale { min, max } => self.set_scale(min, max).map(|()| Effects::head(Outcome::Done)),
            TenantAction::Write(writes) => match VolumeRecovery::of(&writes).filter(|_| self.keeps_data()) {
                Some(recovery) => self.recover_volumes(&recovery),
                None => self.write(index, &writes).map(Effects::quiet),
            },
            TenantAction::Secrets(secrets) => self.roll_out_secrets(signed, secrets),
            TenantAction::Remove => self.remove(signed),
        }?;
        if accepts_data {
            self.supersede_operation(is_rollback);
        }
        Ok(effects)
    }

    pub(super) fn check_scale(&self, min: u32, max: u32) -> Result<(), Refusal> {
        release::check_scale(min, max)?;
        if max > 1 && self.policy.has_volumes() {
            return Err(no(Code::Invalid, "an app with volumes runs one instance: use a maximum of 0 or 1"));
        }
        Ok(())
    }

    pub(super) fn set_scale(&mut self, min: u32, max: u32) -> Result<(), Refusal> {
        self.check_scale(min, max)?;
        self.policy.scale.min = min;
        self.policy.scale.max = max;
        self.keep_scale();
        Ok(())
    }

    /// Makes a release current. What it changes of placement is only recorded here; repair brings it about.
    fn release(
        &mut self,
        release: Release,
        proof: Option<Box<ReleaseProof>>,
        receipts: Option<&[Signed<Receipt>]>,
    ) -> Result<Effects, Refusal> {
        let release = self.checked_release(release, receipts)?;
        Ok(self.make_current(release, proof, None))
    }

    /// The release as it would be in force.
    pub(super) fn checked_release(
        &self,
        mut release: Release,
        receipts: Option<&[Signed<Receipt>]>,
    ) -> Result<Release, Refusal> {
        release.policy.converging = self.known_to_converge(release.policy.converging);
        release.policy.http.take_if(|_| self.rules < RULES_OF_HTTP);
        hosting::downgrade(&mut release.policy, self.rules);
        release.check()?;
        let release = self.keeping_volumes(release)?;
        if release.app != self.releases.current().release.app {
            return Err(no(Code::Conflict, "a release never changes its app's name: deploy another app"));
        }
        if release.policy.recovery != self.policy.recovery {
            return Err(no(Code::Conflict, "who may recover an app is fixed when it is created"));
        }
        self.hides_no_keys(&release)?;
        // Receipts also show that the voters have room for new or larger volumes.
        let grows = release.policy.has_volumes() && !self.policy.replica.covers(&release.policy.replica);
        if let Some(receipts) = receipts
            && (grows || self.rules < RULES_OF_MOVES || release.workload != self.releases.current().release.workload)
        {
            place::durable(&release.workload, &self.keepers(), receipts, self.rules >= RULES_OF_HOSTING)?;
        }
        Ok(release)
    }

    /// Makes what an earlier release said current again: its workload, environment, domains and policy, its scale included.
    fn roll_back(&mut self, signed: &Signed<TenantCommand>, to: u64) -> Result<Effects, Refusal> {
        let Some(retained) = self.releases.numbered(to) else {
            let detail = format!("release {to} is not among the {} retained ones", release::RELEASES_MAX);
            return Err(no(Code::NotFound, detail));
        };
        if self.rules >= RULES_OF_CHECKED_ROLLBACKS {
            self.hides_no_keys(&retained.release)?;
        }
        let mut release = self.keeping_volumes(retained.release.clone())?;
        self.check_rolled_back_volumes(&release.policy)?;
        self.keep_retention(&mut release.policy);
        self.keep_for_deployer(signed, &mut release.policy);
        Ok(self.make_current(release, retained.proof.clone(), Some(to)))
    }

    /// Nobody could read the keys that the cell holds of a store, once that converges.
    pub(super) fn hides_no_keys(&self, release: &Release) -> Result<(), Refusal> {
        let Some(store) = release.policy.converging.iter().find(|store| self.keys.holds(store)) else { return Ok(()) };
        let detail = format!(
            "the store {store:?} holds keys of the cell: a store that converges begins empty, under another name"
        );
        Err(no(Code::Conflict, detail))
    }

    pub(super) fn make_current(
        &mut self,
        release: Release,
        proof: Option<Box<ReleaseProof>>,
        rolled_back_to: Option<u64>,
    ) -> Effects {
        self.policy = release.policy.clone();
        self.begin_volumes();
        if self.rules >= RULES_OF_FRESH_STARTS {
            self.leases.forget_failures();
        }
        let number = self.releases.push(release, proof, rolled_back_to, self.time);
        let kept = self.kept_releases();
        if self.rules >= RULES_OF_WORKING_HISTORY {
            self.releases.trim_failures(&kept);
        }
        self.releases.trim(&kept);
        Effects::head(Outcome::Released(number))
    }

    /// The nodes whose receipts count for a release: members, and holders of leases.
    fn keepers(&self) -> Vec<Keeper> {
        let mut keepers: Vec<Keeper> = Vec::new();
        for member in self.members.voters() {
            let site = (member.operator, member.site.clone());
            keepers.push(Keeper { node: member.node, site, votes: true });
        }
        let learners = self.members.iter().map(|member| (member.node, member.operator, &member.site));
        let hosts = self.leases.iter().map(|lease| (lease.node, lease.operator, &lease.site));
        for (node, operator, site) in learners.chain(hosts) {
            if keepers.iter().all(|keeper| keeper.node != node) {
                keepers.push(Keeper { node, site: (operator, site.clone()), votes: false });
            }
        }
        keepers
    }

    /// Earlier rules know of no stores that converge.
    fn known_to_converge(&self, stores: Vec<String>) -> Vec<String> {
        if self.rules < RULES_OF_CONVERGING { Vec::new() } else { stores }
    }

    /// Writes keys; those of a converging store are not the cell's.
    pub(super) fn write(&mut self, index: u64, writes: &[Write]) -> Result<Outcome, Refusal> {
        let elsewhere = writes.iter().map(Write::store).find(|store| self.policy.converges(store));
        if let Some(store) = elsewhere {
            let detail = format!(
                "the store {store:?} converges: the cell holds nothing of it. Write through a node that hosts the app"
            );
            return Err(no(Code::Invalid, detail));
        }
        if self.guards_bucket() { self.write_index(index, writes) } else { self.keys.write(index, writes) }
    }
}
