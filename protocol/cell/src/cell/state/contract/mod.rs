//! Applies hosters' directives and refusals to the app's [`Contract`].
//!
//! `transfer` changes the billing hoster, `orphans` records that it is gone, and `newcomers` announces the operators
//! that join the mesh.

mod transfer;
mod orphans;
mod newcomers;

use std::time::Duration;

use bocage_base::{id::NodeId, refusal::Code};
use bocage_membership::identity::Signed;
use bocage_scheduling::placement::Policy;

use super::{RULES_OF_CONTRACTS, Refusal, State, leases::cut, no};
use crate::cell::{
    billing::{Account, Trial},
    contract::{
        Contract, Directive, TERMINATION_MIN, Takedown, Update,
        signer::{Parties, Signer},
    },
    history::Incident,
};

/// An app of up to this age shares the notice that its tenant was given earlier. An older one always gets a full
/// notice period, because the cell cannot tell whether a notice is backdated.
const NEW_APP_AGE_MAX: Duration = Duration::from_hours(1);
/// Nodes whose refusal one app records. Another replaces the oldest.
const REFUSALS_MAX: usize = 32;

impl State {
    /// Follows every change of the head.
    pub(super) fn follow_contract(&mut self) {
        if self.rules >= RULES_OF_CONTRACTS && self.contract.is_none() {
            let trial = self.account().and_then(|it| it.clauses().trial);
            self.contract = Some(Box::new(Contract { since: self.time, trial, ..Contract::default() }));
        }
    }

    pub(super) fn update_contract(&mut self, by: NodeId, update: Update) -> Result<(), Refusal> {
        if let Update::Excluded(operator) = update {
            return self.report_exclusion(by, operator);
        }
        self.not_removed()?;
        match update {
            Update::Directive(signed) => self.obey_directive(&signed),
            Update::Refusal(operator, signed) => self.record_refusal(cut(operator), signed),
            Update::Newcomer(operator, name) => {
                self.announce(operator, cut(name));
                Ok(())
            }
            Update::Excluded(_) => unreachable!("handled above"),
        }
    }

    /// `None` unless the directive is genuine and binds this app.
    fn signer_of(&self, signed: &Signed<Directive>, account: &Account) -> Option<(Signer, Directive)> {
        let directive = signed.verify().ok().filter(|it| it.tenant == self.tenant)?.into_inner();
        let is_from_issuer = account.hoster.as_ref().is_some_and(|hoster| signed.key() == hoster.node.into());
        if !is_from_issuer {
            directive.certificate.as_ref()?.verify().ok()?;
        }
        let parties = Parties { account, contract: self.contract.as_deref(), rules: self.rules, now: self.time };
        Some((parties.signer(signed, self.members())?, directive))
    }

    fn obey_directive(&mut self, signed: &Signed<Directive>) -> Result<(), Refusal> {
        let mut account = self.account().cloned().unwrap_or_default();
        let Some((hoster, (signer, directive))) = account.hoster.clone().zip(self.signer_of(signed, &account)) else {
            return Err(no(Code::Unauthorised, "the directive is not from this app's billing hoster"));
        };
        let (clauses, scale) = (account.clauses(), self.own_scale());
        let reason = directive.suspension.as_ref().map(|it| it.0.clone());
        self.give_notice(&mut account, hoster.node, directive.serial, reason)?;
        if let Some((suspension, (_, given))) = account.suspension.as_mut().zip(directive.suspension.as_ref())
            && signer == Signer::Hoster
            && self.created().is_some_and(|at| *given < at && self.time < at + NEW_APP_AGE_MAX)
        {
            suspension.from = suspension.from.min(self.time.max(*given + Duration::from_millis(hoster.notice_ms)));
            account.start_round();
        }
        let hold = match signer {
            Signer::Hoster => Directive::hold_on(signed, self.app()).filter(|_| clauses.may_hold),
            Signer::Host => self.contract.as_ref().and_then(|contract| contract.hold.clone()),
        };
        let ending = account.suspension.as_ref().filter(|_| directive.terminates);
        let contract = self.contract.get_or_insert_default();
        let deletion = ending.map(|it| contract.deletion.unwrap_or(it.from.max(self.time) + TERMINATION_MIN));
        let held = |statement| Incident::Held { operator: hoster.operator, statement };
        let incidents = [
            (hold != contract.hold).then(|| hold.clone().map_or(Incident::HoldLifted, held)),
            deletion.filter(|_| contract.deletion.is_none()).map(|at| Incident::TerminationScheduled { at }),
        ];
        (contract.serial, contract.hold, contract.deletion) = (directive.serial, hold, deletion);
        if signer == Signer::Hoster {
            contract.trial = clauses.trial.filter(|_| !directive.is_trial_over);
            self.follow_departure(directive.leaves.is_some());
        }
        self.restrict(&mut account, scale);
        self.hosting.get_or_insert_default().account = Some(Box::new(account));
        incidents.iter().flatten().for_each(|incident| self.record_incident(incident));
        Ok(())
    }

    /// The `min` and `max` that the tenant has set.
    pub(super) fn own_scale(&self) -> (u32, u32) {
        let suspended = || self.account()?.suspension.as_ref()?.scale;
        let held = self.contract.as_ref().and_then(|it| it.scale);
        held.or_else(suspended).unwrap_or((self.policy.scale.min, self.policy.scale.max))
    }

    /// Sets the scale that a hold or a suspension leaves of the tenant's own, and remembers that one.
    pub(super) fn restrict(&mut self, account: &mut Account, own: (u32, u32)) {
        let Some(contract) = &mut self.contract else { return };
        contract.scale = contract.hold.is_some().then_some(own);
        contract.deletion.take_if(|_| account.suspension.is_none());
        let mut most = u32::MAX;
        if let Some(remembered) = account.suspension.as_mut().and_then(|it| it.scale.as_mut()) {
            // A bucket keeps a gateway, so that its tenant can read it with any S3 client.
            (*remembered, most) = (own, self.policy.is_bucket().into());
        }
        if contract.hold.is_some() {
            most = 0;
        }
        (self.policy.scale.min, self.policy.scale.max) = (own.0.min(most), own.1.min(most));
    }

    /// It goes by a quorum's clocks. A compliance lock postpones it.
    pub(super) fn terminate_if_due(&mut self, account: &Account) {
        let due = self.contract.as_ref().and_then(|it| it.deletion).filter(|_| self.removed.is_none());
        if due.is_some() && account.is_suspended() && account.clock() >= due && self.delete().is_ok() {
            self.record_incident(&Incident::Terminated);
        }
    }

    /// Rejects a policy that a hold or the trial quota rules out.
    pub(super) fn check_contract(&self, new: &Policy, grows: bool) -> Result<(), Refusal> {
        if let Some(hold) = self.contract.as_ref().and_then(|it| it.hold.as_ref()?.open().ok()) {
            let (app, reason) = (self.app(), hold.reason.unwrap_or_default());
            let detail = format!("{app} is held ({reason:?}): contact your billing hoster, or run bocage export {app}");
            return Err(no(Code::Conflict, detail));
        }
        self.trial().filter(|_| grows).map_or(Ok(()), |trial| trial.check(new))
    }

    pub(super) fn trial(&self) -> Option<Trial> {
        self.contract.as_ref()?.trial
    }

    fn record_refusal(&mut self, operator: String, statement: Signed<Takedown>) -> Result<(), Refusal> {
        let new = Takedown::about(&statement, self.tenant, self.app()).filter(|it| !it.is_hold);
        let new = new.ok_or_else(|| no(Code::Invalid, "the refusal is invalid, or about another app"))?;
        let (node, refusals) = (NodeId(statement.key().0), &mut self.contract.get_or_insert_default().refusals);
        let old = refusals.get(&node).and_then(|it| it.1.open().ok());
        if old.as_ref().is_some_and(|old| old.made > new.made) {
            return Err(no(Code::Conflict, "the node has made a later statement"));
        }
        let rank = |it: &Signed<Takedown>| it.open().ok().map(|it| (it.reason.is_some(), it.made));
        let oldest = refusals.iter().min_by_key(|(_, it)| rank(&it.1)).map(|(node, _)| *node);
        if let Some(oldest) = oldest.filter(|_| old.is_none() && refusals.len() >= REFUSALS_MAX) {
            refusals.remove(&oldest);
        }
        refusals.insert(node, (operator.clone(), statement.clone()));
        if old.and_then(|it| it.reason) != new.reason {
            self.record_incident(&match new.reason {
                Some(_) => Incident::Refused { operator, statement },
                None => Incident::RefusalLifted { operator },
            });
        }
        Ok(())
    }
}
