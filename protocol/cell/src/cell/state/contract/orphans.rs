//! Records that an app's billing hoster has left the mesh or was excluded. Its tenant can then always transfer.

use bocage_base::{
    id::{NodeId, OperatorId},
    refusal::{Code, Refusal},
};

use crate::cell::{
    billing::Account,
    contract::signer::Orphaned,
    history::Incident,
    state::{State, no, rules::RULES_OF_OPERATORS},
};

impl State {
    /// Apply cannot read the mesh's membership, so it takes the word of a quorum.
    pub(super) fn report_exclusion(&mut self, by: NodeId, operator: OperatorId) -> Result<(), Refusal> {
        // The same outcome as on a replica that cannot decode the update.
        if self.rules < RULES_OF_OPERATORS {
            return Err(no(Code::Invalid, "some of the app's voters are too old for this report"));
        }
        let voters: Vec<_> = self.members.voters().map(|voter| voter.node).collect();
        let hoster = self.account().and_then(|account| account.hoster.as_ref());
        if !voters.contains(&by) || hoster.is_none_or(|hoster| hoster.operator_id != operator) {
            return Err(no(Code::Unauthorised, "only a voter can report on the app's billing hoster"));
        }
        let witnesses = self.contract.get_or_insert_default().witnesses.get_or_insert_default();
        witnesses.retain(|node| voters.contains(node));
        witnesses.insert(by);
        if witnesses.len() > voters.len() / 2 {
            self.orphan(true);
        }
        Ok(())
    }

    /// The billing hoster's directive says whether it leaves.
    pub(super) fn follow_departure(&mut self, leaves: bool) {
        if leaves && self.rules >= RULES_OF_OPERATORS {
            self.orphan(false);
        } else if let Some(contract) = &mut self.contract {
            contract.orphaned.take_if(|orphaned| !orphaned.is_excluded);
        }
    }

    fn orphan(&mut self, is_excluded: bool) {
        let hoster = self.account().and_then(|account| account.hoster.as_ref());
        let operator = hoster.map(|hoster| hoster.operator.clone()).unwrap_or_default();
        let (since, contract) = (self.time, self.contract.get_or_insert_default());
        let is_news = contract.orphaned.is_none();
        contract.orphaned.get_or_insert(Orphaned { since, is_excluded }).is_excluded |= is_excluded;
        if is_news {
            self.record_incident(&Incident::HosterGone { operator, is_excluded });
        }
    }

    pub(super) fn is_orphaned(&self) -> bool {
        self.contract.as_ref().is_some_and(|contract| contract.orphaned.is_some())
    }

    /// With a new billing hoster, no order from before binds the app.
    pub(super) fn end_orphanhood(&mut self, account: &mut Account) {
        let Some(contract) = &mut self.contract else { return };
        contract.witnesses = None;
        if contract.orphaned.take().is_none() {
            return;
        }
        let suspended = account.suspension.take().and_then(|suspension| suspension.scale);
        let own = contract.scale.or(suspended).unwrap_or((self.policy.scale.min, self.policy.scale.max));
        (contract.hold, account.suspension_serial) = (None, 0);
        self.restrict(account, own);
    }
}
