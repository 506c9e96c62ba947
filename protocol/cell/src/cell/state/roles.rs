//! What a token may change. Tokens have roles from rules 28 on.

use bocage_base::{refusal::Code, resources::Resources};
use bocage_membership::identity::Signed;
use bocage_scheduling::placement::Policy;

use super::{Effects, RESPONSES_STORE, RULES_OF_INDEX_2, Refusal, State, no, rules::RULES_OF_CACHES};
use crate::{
    cell::{
        AuthorityAction, Release, Secrets, TenantAction, TenantCommand, Token, TokenRole, Workload,
        cache::{Cache, Settings as CacheSettings},
        group_operation::Request,
        rollout::Intent,
    },
    manifest::RESTORE_WINDOW_VARIABLE,
};

/// The CLI rounds the room for a release's files up to this.
const FILES_STEP_BYTES: u64 = 16 << 20;
/// A deployer's images may add this many times their packed size to an instance's disk.
const UNPACKING_FACTOR_MAX: u64 = 16;

impl Token {
    /// Whether it may sign this kind of command. The cell also checks what the command changes.
    #[must_use]
    pub fn may_sign(&self, action: &TenantAction) -> bool {
        let (deploys, operates) = (self.role != Some(TokenRole::Viewer), self.is_at_least(TokenRole::Operator));
        match action {
            TenantAction::Release(release) => deploys && release.policy.volumes.iter().all(|it| it.size_bytes > 0),
            TenantAction::Rollback { .. } => deploys,
            TenantAction::Secrets(_) => self.is_at_least(TokenRole::Deployer),
            TenantAction::Scale { .. } => operates,
            TenantAction::Write(_) if Request::carried_by(action).is_some() || Cache::is_purge(action) => deploys,
            TenantAction::Write(writes) => operates && writes.iter().all(|it| it.store() != RESPONSES_STORE),
            TenantAction::Authority(action) => {
                operates && matches!(**action, AuthorityAction::AddDomain(_) | AuthorityAction::RemoveDomain(_))
            }
            TenantAction::Remove => false,
        }
    }
}

impl State {
    /// `None` for the tenant and for a deploy token.
    fn role_of(&self, signed: &Signed<TenantCommand>) -> Option<TokenRole> {
        let delegation = self.authority.as_ref()?.delegates.get(&signed.key());
        Token::open(delegation.filter(|_| signed.key() != self.tenant_key)?)?.role
    }

    /// Rejects a change that is beyond the signer's role.
    pub(super) fn check_role(&self, signed: &Signed<TenantCommand>, action: &TenantAction) -> Result<(), Refusal> {
        let Some(role) = self.role_of(signed) else { return self.check_window(signed, action) };
        let intent = Intent::of(signed).unwrap_or_default();
        let setting = match action {
            // Its release holds nothing but its size and retention.
            _ if self.policy.is_bucket() => Some("a bucket"),
            _ if intent.stages || intent.secrets.is_some() => Some("secrets"),
            _ if role == TokenRole::Deployer && intent.ceiling.is_some() => Some("the price ceiling"),
            TenantAction::Release(release) => self.setting_beyond(role, release),
            TenantAction::Rollback { to } => self.setting_beyond_in(role, *to),
            // The same secrets under a new generation restart the app.
            TenantAction::Secrets(secrets) => {
                let key_generation = self.secrets.key_generation.saturating_add(1);
                (*secrets != Secrets { key_generation, ..self.secrets.clone() }).then_some("secrets")
            }
            TenantAction::Scale { .. } | TenantAction::Write(_) | TenantAction::Authority(_) | TenantAction::Remove => {
                None
            }
        };
        setting.map_or(Ok(()), |setting| {
            let detail =
                format!("the {role} role cannot change {setting}: keep the current value, or use the tenant's key");
            Err(no(Code::Unauthorised, detail))
        })
    }

    /// A deploy token keeps the rights that it had in 0.2.0, which had no point-in-time history to shorten.
    fn check_window(&self, signed: &Signed<TenantCommand>, action: &TenantAction) -> Result<(), Refusal> {
        let release = match action {
            TenantAction::Release(release) => Some(&**release),
            TenantAction::Rollback { to } => self.releases.numbered(*to).map(|it| &it.release),
            _ => None,
        };
        if self.rules >= RULES_OF_INDEX_2
            && signed.key() != self.tenant_key
            && release.is_some_and(|it| self.changes_window(it))
        {
            let detail = "a token cannot change restore.window: keep the current value, or use the tenant's key";
            return Err(no(Code::Unauthorised, detail));
        }
        Ok(())
    }

    fn changes_window(&self, release: &Release) -> bool {
        let window = |it: &Release| it.env.iter().find(|(name, _)| name == RESTORE_WINDOW_VARIABLE).cloned();
        window(release) != window(&self.releases.current().release)
    }

    /// `change` makes a release current. Its revert must stay within the signer's role too.
    pub(super) fn within_role(
        &mut self,
        signed: &Signed<TenantCommand>,
        change: impl FnOnce(&mut Self) -> Result<Effects, Refusal>,
    ) -> Result<Effects, Refusal> {
        let (role, disk_bytes) = (self.role_of(signed), self.approved_disk_bytes());
        // Otherwise a release that fails on purpose would undo a change that the tenant is still rolling out.
        let undoes =
            role.zip(self.fallback_release()).is_some_and(|(role, to)| self.setting_beyond_in(role, to).is_some());
        let effects = change(self)?;
        if undoes {
            self.forget_fallback();
        } else if role == Some(TokenRole::Deployer) {
            self.keep_scale();
        }
        self.approved_disk = (role == Some(TokenRole::Deployer)).then_some(disk_bytes);
        Ok(effects)
    }

    /// A deployer's release or rollback keeps the scale, which others change without a release.
    pub(super) fn keep_for_deployer(&self, signed: &Signed<TenantCommand>, policy: &mut Policy) {
        if self.role_of(signed) == Some(TokenRole::Deployer) {
            (policy.scale, policy.cooldown_ms) = (self.policy.scale, self.policy.cooldown_ms);
        }
    }

    fn approved_disk_bytes(&self) -> u64 {
        self.approved_disk.unwrap_or(self.policy.instance.disk_bytes)
    }

    fn setting_beyond_in(&self, role: TokenRole, number: u64) -> Option<&'static str> {
        let mut release = self.releases.numbered(number)?.release.clone();
        self.keep_retention(&mut release.policy);
        self.setting_beyond(role, &release)
    }

    /// The first setting that `release` changes although `role` may not.
    fn setting_beyond(&self, role: TokenRole, release: &Release) -> Option<&'static str> {
        let (old, current) = (&self.policy, &self.releases.current().release);
        let new = release.policy.clone().keeping_volumes_of(old);
        let shortens = |name: &String, kept| old.volumes.iter().any(|it| it.name == *name && it.snapshots > kept);
        if self.changes_window(release) {
            return Some("restore.window");
        } else if new.volumes.iter().any(|it| shortens(&it.name, it.snapshots)) {
            return Some("the number of snapshots");
        } else if role >= TokenRole::Operator {
            return None;
        }
        // Spelt out, so that a new setting has to be classified.
        let Policy {
            home,
            away,
            voters,
            max_price,
            allow_degraded,
            replica,
            instance,
            cut,
            max_staleness,
            volumes,
            requires,
            scale: _,
            cooldown_ms: _,
            recovery: _,
            outbound: _,
            converging: _,
            http: _,
            needs: _,
            cron: _,
            webhook: _,
        } = &new;
        let compute = |it: &Resources| (it.cpu_millis, it.memory_bytes);
        let (files, old_files) = (files_bytes(&release.workload), files_bytes(&current.workload));
        let disk_max = self.approved_disk_bytes().saturating_add(files.saturating_mul(UNPACKING_FACTOR_MAX));
        let cached_at = |it: &Release| CacheSettings::of(&it.env).map(|settings| settings.at).unwrap_or_default();
        let changes = [
            ("cache.at", self.rules >= RULES_OF_CACHES && cached_at(release) != cached_at(current)),
            ("place.home", *home != old.home),
            ("place.away", *away != old.away),
            ("place.voters", *voters != old.voters),
            ("place.max_price", *max_price != old.max_price),
            ("place.allow_degraded", *allow_degraded != old.allow_degraded),
            ("[require]", *requires != old.requires),
            ("the partition policy", (cut, max_staleness) != (&old.cut, &old.max_staleness)),
            ("the volumes", *volumes != old.volumes),
            ("CPU or memory", [instance, replica].map(compute) != [&old.instance, &old.replica].map(compute)),
            ("the instances' disk space", instance.disk_bytes > disk_max.max(old.instance.disk_bytes)),
            (
                "the replicas' disk space",
                replica.disk_bytes.saturating_sub(files) > old.replica.disk_bytes.saturating_sub(old_files),
            ),
        ];
        changes.into_iter().find_map(|(setting, is_changed)| is_changed.then_some(setting))
    }
}

/// The room for a site or images, which follows the code.
fn files_bytes(workload: &Workload) -> u64 {
    let stored = workload.stored().filter(|_| !matches!(workload, Workload::Component { .. }));
    stored.map_or(0, |(_, bytes)| bytes.div_ceil(FILES_STEP_BYTES).saturating_mul(FILES_STEP_BYTES))
}
