//! Applies the [deletion](crate::cell::deletion) of an app, its erasure and the members' confirmations.

use bocage_base::{id::NodeId, refusal::Code, time::Timestamp};
use bocage_membership::identity::Signed;

use super::{Effects, Keys, REMOVAL_GRACE, RULES_OF_DELETION, Refusal, Sessions, State, no};
use crate::cell::operation::Operation;
use crate::cell::{HostReport, Outcome, Secrets, TenantCommand, deletion::Deletion, rollout::Intent};

/// The encoding of a member's confirmation of erasure.
const CONFIRMATION_BYTES_MAX: usize = 128;

impl State {
    pub(super) fn remove(&mut self, signed: &Signed<TenantCommand>) -> Result<Effects, Refusal> {
        self.delete_and_maybe_erase(self.purges(signed)).map(|()| Effects::head(Outcome::Done))
    }

    pub(super) fn delete_and_maybe_erase(&mut self, purges: bool) -> Result<(), Refusal> {
        self.delete()?;
        // Part of a copy must not be what a later undelete brings back.
        if purges || self.operation.as_deref().is_some_and(Operation::is_incomplete) {
            self.erase();
        }
        Ok(())
    }

    pub(super) fn delete(&mut self) -> Result<(), Refusal> {
        if self.rules >= RULES_OF_DELETION {
            if let Some(lock) = self.object_lock().filter(|lock| lock.until > self.time) {
                return Err(no(Code::Conflict, format!("cannot delete {}: {lock}", self.app())));
            }
            self.deletion.get_or_insert_default();
        }
        self.removed.get_or_insert(self.time);
        self.leases.end_all();
        self.abort_operation("the app was deleted");
        self.give_up_group_operation("the app was deleted");
        self.end_share();
        Ok(())
    }

    pub(super) fn purges(&self, signed: &Signed<TenantCommand>) -> bool {
        self.rules >= RULES_OF_DELETION && Intent::of(signed).is_some_and(|intent| intent.purges)
    }

    /// Followers reject entries that are stamped ahead of their own clocks, so one node cannot bring the expiry forward.
    pub(super) fn report_erasure(&mut self, signed: &Signed<HostReport>, report: &HostReport) -> Result<(), Refusal> {
        let has_expired = |removed: Timestamp| removed + REMOVAL_GRACE <= self.time;
        if report.action == Deletion::expiry() && self.removed.is_some_and(has_expired) {
            self.erase();
            return Ok(());
        }
        let Some(deletion) = self.deletion.as_mut().filter(|it| it.erased.is_some()) else {
            return Err(no(Code::Conflict, "the app's data is not due for erasure"));
        };
        if Deletion::confirmed_at(report, self.cell).is_none()
            || signed.envelope().payload.len() > CONFIRMATION_BYTES_MAX
        {
            return Err(no(Code::Invalid, "the confirmation of erasure cannot be read"));
        }
        deletion.confirmations.entry(NodeId(signed.key().0)).or_insert_with(|| signed.clone());
        Ok(())
    }

    pub(in crate::cell) fn is_erased(&self) -> bool {
        self.deletion.as_ref().is_some_and(|it| it.erased.is_some())
    }

    /// Leaves what evidence and the last bill need, and the hashes by which members find the releases' files.
    pub(super) fn erase(&mut self) {
        if self.is_erased() {
            return;
        }
        self.deletion.get_or_insert_default().erased = Some(self.time);
        (self.keys, self.secrets, self.data_sessions) = (Keys::default(), Secrets::default(), Sessions::default());
        (self.responses, self.rollouts, self.operation) = (None, None, None);
        (self.group_operation, self.share) = (None, None);
        (self.policy.cron, self.policy.webhook) = (Vec::new(), None);
        self.releases.erase_settings();
        self.erase_events();
        if let Some(hosting) = &mut self.hosting {
            hosting.annotations.clear();
        }
    }
}
