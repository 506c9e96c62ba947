//! Changes an app's billing hoster between two statements, so that each hoster bills its own period.

use bocage_base::refusal::{Code, Refusal};

use crate::cell::{
    billing::{Account, BillingHoster, Mandate, Terms},
    history::Incident,
    state::{State, billing::request, no},
};

impl State {
    /// `mandate` is valid, and names another invite than the current terms.
    pub(in crate::cell::state) fn begin_transfer(
        &mut self,
        account: &mut Account,
        mandate: &Mandate,
    ) -> Result<(), Refusal> {
        self.not_removed()?;
        if self.is_bound(account) {
            let detail = format!(
                "{} is held or has a notice of suspension: settle that with its billing hoster first",
                self.app()
            );
            return Err(no(Code::Conflict, detail));
        }
        request(account)?;
        self.contract.get_or_insert_default().successor = Some(mandate.clone());
        Ok(())
    }

    /// A hold or a notice that has come meanwhile cancels it.
    pub(in crate::cell::state) fn finish_transfer(&mut self, account: &mut Account) {
        let is_stated = !account.is_requested && account.draft.is_none();
        if let Some(mandate) = self.contract.as_mut().and_then(|it| it.successor.take_if(|_| is_stated))
            && let Ok((terms, Some(hoster))) = mandate.verify(self.mesh, self.tenant, self.cell)
            && !self.is_bound(account)
        {
            self.record_incident(&Incident::Transferred { operator: hoster.operator.clone() });
            self.end_orphanhood(account);
            self.adopt_terms(account, mandate, &terms, Some(hoster));
        }
    }

    pub(in crate::cell::state) fn adopt_terms(
        &mut self,
        account: &mut Account,
        mandate: Mandate,
        terms: &Terms,
        hoster: Option<BillingHoster>,
    ) {
        if let Some(contract) = &mut self.contract {
            contract.successor = None;
            if account.mandate.as_ref().and_then(Mandate::sponsorship) != terms.sponsorship {
                (contract.trial, contract.serial) = (mandate.clauses().trial, 0);
            }
            if account.hoster.as_ref().map(|it| it.node) != hoster.as_ref().map(|it| it.node) {
                account.suspension_serial = 0;
            }
        }
        (account.mandate, account.budget, account.hoster) = (Some(mandate), terms.budget, hoster);
    }

    fn is_bound(&self, account: &Account) -> bool {
        let is_held = self.contract.as_ref().is_some_and(|it| it.hold.is_some());
        (account.suspension.is_some() || is_held) && !self.is_orphaned()
    }
}
