//! Tracks the current revision until an instance has started it, and keeps the last healthy one until then.
//!
//! `begin` applies the tenant's changes, `revert` a voter's verdict, and `records` the annotations.

mod begin;
mod revert;
mod savepoint;
mod records;
mod rate;

use std::collections::BTreeMap;

use bocage_base::resources::Currency;
use minicbor::{Decode, Encode};

pub(super) use self::savepoint::Savepoint;
use super::{RULES_OF_ROLLOUTS, State};
use crate::cell::{
    InstanceState, LeaseInfo, Secrets, Served,
    rollout::{Ceiling, Observations, Phase, Revision, Rollout},
};

#[derive(Clone, Debug, Default, Encode, Decode)]
pub(super) struct Rollouts {
    /// Its `can_revert` is computed when it is published.
    #[n(0)]
    current: Rollout,
    /// `None` while the current revision is healthy.
    #[n(1)]
    fallback: Option<Box<Fallback>>,
    #[n(2)]
    staged: Option<Box<Secrets>>,
    #[n(3)]
    observations: Observations,
    /// The hourly price that the next rise is measured from. Empty until the app is fully placed.
    #[n(4)]
    rate: BTreeMap<Currency, u64>,
}

/// The last healthy revision, and the settings that were in force with it.
#[derive(Clone, Debug, Encode, Decode)]
struct Fallback {
    #[n(0)]
    revision: Revision,
    #[n(1)]
    secrets: Secrets,
    #[n(2)]
    scale: (u32, u32),
    #[n(3)]
    ceiling: Option<Ceiling>,
    #[n(4)]
    file_secrets: Vec<String>,
}

impl State {
    /// Follows every change of the head.
    pub(super) fn follow_rollout(&mut self) {
        if self.rules < RULES_OF_ROLLOUTS {
            return;
        }
        let target = self.revision();
        let rollouts = self.rollouts.get_or_insert_default();
        rollouts.current.target = target;
        let observed = &mut rollouts.observations;
        if !observed.instances.is_empty() {
            let leases: Vec<_> = self.leases.iter().map(|lease| lease.instance.number).collect();
            observed.instances.retain(|number, _| leases.binary_search(number).is_ok());
        }
        let has_started = |lease: &LeaseInfo| {
            let is_observed = observed.of(lease.instance.number).is_some_and(|it| it.started == Some(target));
            lease.state == InstanceState::Running
                && lease.served == Some(Served { release: target.release, stuck: None })
                && (is_observed || !rollouts.current.needs_observation)
        };
        if matches!(rollouts.current.phase, Phase::Starting | Phase::Failed(_)) && self.leases.iter().any(has_started) {
            rollouts.succeed();
        }
        self.follow_rate();
        self.note_stuck_stragglers();
    }

    /// The instances that serve an earlier revision, once another has started the current one.
    pub(super) fn stragglers(&self) -> impl Iterator<Item = &LeaseInfo> {
        let rollouts = self.rollouts.as_ref().filter(|it| it.current.phase == Phase::Healthy);
        self.leases.iter().filter(move |lease| rollouts.is_some_and(|rollouts| rollouts.is_behind(lease)))
    }

    /// The releases that a revert or an undo would need.
    pub(super) fn kept_releases(&self) -> Vec<u64> {
        let savepoint = self.savepoint_of_share().map(|savepoint| savepoint.settings.revision.release);
        self.fallback_release().into_iter().chain(savepoint).collect()
    }

    pub(super) fn fallback_release(&self) -> Option<u64> {
        Some(self.rollouts.as_ref()?.fallback.as_ref()?.revision.release)
    }

    pub(super) fn forget_fallback(&mut self) {
        if let Some(rollouts) = &mut self.rollouts {
            rollouts.fallback = None;
        }
    }

    /// The scale that the tenant has just set outlasts a revert.
    pub(super) fn keep_scale(&mut self) {
        let scale = (self.policy.scale.min, self.policy.scale.max);
        if let Some(fallback) = self.rollouts.as_mut().and_then(|it| it.fallback.as_mut()) {
            fallback.scale = scale;
        }
        if let Some(savepoint) = self.savepoint_of_share_mut() {
            savepoint.settings.scale = scale;
        }
    }

    pub(super) fn price_ceiling(&self) -> Option<Ceiling> {
        self.rollouts.as_ref()?.current.ceiling
    }

    pub(super) fn file_secrets(&self) -> &[String] {
        self.rollouts.as_ref().map_or(&[], |it| &it.current.file_secrets)
    }

    pub(super) fn revision(&self) -> Revision {
        Revision::new(self.releases.current().info.number, self.secrets.key_generation)
    }

    /// The release or the secrets have just changed.
    fn retarget(&mut self, has_old_client: bool) {
        let target = self.revision();
        let rollout = &mut self.rollouts.get_or_insert_default().current;
        rollout.needs_observation = rollout.target.release == target.release && rollout.phase != Phase::Staged;
        (rollout.target, rollout.phase, rollout.has_old_client) = (target, Phase::Starting, has_old_client);
        self.leases.forget_failures();
    }
}

impl Rollouts {
    fn is_behind(&self, lease: &LeaseInfo) -> bool {
        let target = self.current.target;
        let has_old_release = lease.served.as_ref().is_some_and(|served| served.release != target.release);
        let started = self.observations.of(lease.instance.number).and_then(|seen| seen.started);
        let has_old_secrets = self.current.needs_observation && started.is_some_and(|started| started != target);
        lease.state == InstanceState::Running && lease.retired.is_none() && (has_old_release || has_old_secrets)
    }

    fn succeed(&mut self) {
        (self.current.phase, self.current.is_first, self.fallback) = (Phase::Healthy, false, None);
    }
}
