//! Ends a failed rollout, and restores the last healthy release and secrets.

use super::Fallback;
use crate::cell::{
    Release, Secrets,
    history::Incident,
    rollout::{Phase, Provenance, Revert},
    state::State,
};

/// Reverts that a cell remembers, for clients that have yet to learn how their change ended.
const REVERTS_MAX: usize = 4;

impl State {
    /// What a failure would restore, with its release as it would be in force.
    pub(super) fn way_back(&self) -> Option<(&Fallback, Release)> {
        let rollouts = self.rollouts.as_ref().filter(|it| it.current.cause().is_none())?;
        let fallback = rollouts.fallback.as_deref()?;
        let release = &self.releases.numbered(fallback.revision.release)?.release;
        // A change of placement or domains alone cannot be what fails, and must hold even while the app is down.
        let is_to_blame = !starts_alike(release, &self.releases.current().release) || !self.has_secrets_of(fallback);
        Some((fallback, is_to_blame.then(|| self.restorable(fallback))??))
    }

    /// Its release as it would be in force. `None` if that is gone, or no member could open its secrets.
    pub(super) fn restorable(&self, fallback: &Fallback) -> Option<Release> {
        let release = &self.releases.numbered(fallback.revision.release)?.release;
        let opens = self.has_secrets_of(fallback) || self.members().any(|it| fallback.secrets.open_to(it.node));
        if !opens || self.hides_no_keys(release).is_err() {
            return None;
        }
        let mut release = release.clone();
        (release.policy.scale.min, release.policy.scale.max) = fallback.scale;
        // The failed release may have written to a volume that it added, but must not add back a deleted one.
        for mut volume in release.policy.volumes.clone() {
            if self.policy.volumes.iter().all(|it| it.name != volume.name) {
                volume.size_bytes = 0;
                release.policy.set_volume(volume);
            }
        }
        self.keep_retention(&mut release.policy);
        self.keeping_volumes(release).ok()
    }

    pub(super) fn fail_rollout(&mut self, error: String) {
        let (failed, way_back) = (self.revision(), self.way_back().map(|(to, release)| (to.clone(), release)));
        let restored = way_back.as_ref().map(|(to, _)| to.revision);
        self.record_incident(&Incident::RolloutFailed { failed, restored, error: error.clone() });
        if let Some((fallback, release)) = way_back {
            return self.revert(fallback, release, error);
        }
        // A fallback that no longer starts would undo each step of the tenant's repair.
        let rollouts = self.rollouts.get_or_insert_default();
        rollouts.fallback.take_if(|_| rollouts.current.cause().is_some());
        rollouts.current.phase = Phase::Failed(error);
    }

    /// Both numbers keep rising, so that no report about the failed revision is taken for one about the restored one.
    pub(super) fn revert(&mut self, fallback: Fallback, release: Release, error: String) {
        let (failed, restored, changed_secrets) = (self.revision(), fallback.revision, !self.has_secrets_of(&fallback));
        if changed_secrets {
            self.secrets = Secrets { key_generation: failed.secrets.saturating_add(1), ..fallback.secrets };
        }
        if restored.release != failed.release {
            let proof = self.releases.numbered(restored.release).and_then(|it| it.proof.clone());
            self.releases.mark_reverted(restored.release);
            self.make_current(release, proof, Some(restored.release));
            self.releases.set_provenance(Provenance { changed_secrets, ..Provenance::default() });
        }
        self.retarget(false);
        let rollout = &mut self.rollouts.get_or_insert_default().current;
        (rollout.ceiling, rollout.file_secrets) = (fallback.ceiling, fallback.file_secrets);
        rollout.reverts.push(Revert { failed, restored, current: rollout.target, error });
        rollout.reverts.drain(..rollout.reverts.len().saturating_sub(REVERTS_MAX));
    }

    fn has_secrets_of(&self, fallback: &Fallback) -> bool {
        self.secrets.word().1 == fallback.secrets.word().1
    }
}

fn starts_alike(a: &Release, b: &Release) -> bool {
    let given = |it: &Release| (it.policy.instance, it.policy.needs);
    (&a.workload, &a.env, &a.policy.outbound, given(a)) == (&b.workload, &b.env, &b.policy.outbound, given(b))
}
