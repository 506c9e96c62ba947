//! A revision to which the cell can return after its rollouts have ended, for the undo of a group's operation.

use bocage_base::refusal::{Code, Refusal};
use minicbor::{Decode, Encode};

use super::Fallback;
use crate::cell::{
    InstanceState,
    billing::Account,
    rollout::Phase,
    state::{State, no},
};

#[derive(Clone, Debug, Encode, Decode)]
pub(in crate::cell::state) struct Savepoint {
    #[n(0)]
    pub(super) settings: Fallback,
    #[n(1)]
    was_healthy: bool,
}

impl State {
    pub(in crate::cell::state) fn savepoint(&self) -> Savepoint {
        Savepoint { settings: self.present_settings(), was_healthy: self.rollout_phase() == Some(&Phase::Healthy) }
    }

    /// It changes nothing if the cell's own revert has led there already.
    pub(in crate::cell::state) fn return_to(&mut self, savepoint: Savepoint, why: &str) -> Result<(), Refusal> {
        let Savepoint { settings, was_healthy } = savepoint;
        let cause = self.rollouts.as_ref().and_then(|rollouts| rollouts.current.cause());
        if cause.map_or(self.revision(), |revert| revert.restored) == settings.revision
            || self.revision() == settings.revision
        {
            return Ok(());
        }
        let mut release = self.restorable(&settings).ok_or_else(|| {
            no(Code::Conflict, format!("release {} or its secrets cannot be restored", settings.revision.release))
        })?;
        if self.account().is_some_and(Account::is_suspended) {
            release.policy.scale = self.policy.scale;
        }
        self.rollouts.get_or_insert_default().fallback = was_healthy.then(|| Box::new(settings.clone()));
        self.revert(settings, release, why.into());
        Ok(())
    }

    pub(in crate::cell::state) fn rollout_phase(&self) -> Option<&Phase> {
        Some(&self.rollouts.as_ref()?.current.phase)
    }

    pub(in crate::cell::state) fn has_never_started(&self) -> bool {
        self.rollout_phase() == Some(&Phase::Staged)
    }

    /// It has tried to start, nothing serves, and there is no healthy revision to return to.
    pub(in crate::cell::state) fn is_down(&self) -> bool {
        let has_tried = matches!(self.rollout_phase(), Some(Phase::Starting | Phase::Failed(_)));
        has_tried && self.way_back().is_none() && self.leases.iter().all(|lease| lease.state != InstanceState::Running)
    }
}
