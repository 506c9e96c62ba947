//! Applies billing reports, and enforces budgets and suspensions.

use std::time::Duration;

use bocage_base::{codec, id::NodeId, refusal::Code};
use bocage_scheduling::placement::Policy;

use super::{Effects, RULES_OF_INTEGRITY, RULES_OF_USAGE, Refusal, State, leases, no, place};
use crate::cell::{
    BindingProof, HostReport, Outcome, TenantAction,
    billing::{Account, Action, Attested, Mandate, Series, StatementId, Succession, Suspension},
};

/// Statements of one app that can be requested in a day.
const REQUESTS_MAX: u32 = 100;
/// The encoding of a report: room for every meter, or for long key histories.
const BILLING_REPORT_BYTES_MAX: usize = 64 << 10;

impl State {
    #[must_use]
    pub fn account(&self) -> Option<&Account> {
        self.hosting.as_ref()?.account.as_deref()
    }

    /// Whether this month's use has reached the tenant's budget.
    #[must_use]
    pub fn is_over_budget(&self) -> bool {
        self.account().is_some_and(Account::is_over_budget)
    }

    pub(super) fn bill(&mut self, by: NodeId, report: &HostReport, action: &Action) -> Result<Effects, Refusal> {
        // The same outcome as on a replica that cannot decode the action.
        if self.rules < RULES_OF_USAGE {
            return Err(no(Code::Invalid, "some of the app's voters are too old for billing"));
        }
        if report.cell != self.cell || codec::encode(action).len() > BILLING_REPORT_BYTES_MAX {
            return Err(no(Code::Invalid, "the billing report is too large, or for another app"));
        }
        // A copy, so that a rejection changes nothing.
        let mut account = self.account().cloned().unwrap_or_else(|| self.new_account());
        if account.is_closed {
            return Err(no(Code::Conflict, "the app was deleted, and its final statement is signed"));
        }
        let seat = account.seat(by).ok_or_else(|| no(Code::Unauthorised, "the report is not from a voter of this app"));
        let seat = self.on_this_line(report.line).and(seat);
        let scale = self.own_scale();
        match action {
            Action::Agree(mandate) => self.agree(&mut account, mandate)?,
            Action::Suspend { serial, reason } => self.give_notice(&mut account, by, *serial, reason.clone())?,
            Action::Open | Action::Draft => seat.map(drop)?,
            Action::Request => seat.and_then(|_| request(&mut account))?,
            Action::Sign(attestation) => {
                seat.and_then(|_| account.sign(attestation.clone()).map_err(|why| no(Code::Conflict, why)))?;
            }
            Action::Read(reading) => {
                let (seat, round) = (seat?, reading.vote.round);
                if round <= account.voters[seat].1.round || round > account.round.saturating_add(1) {
                    return Err(no(Code::Conflict, "the reading is for another round"));
                }
                account.read(seat, reading);
                self.suspend_if_due(&mut account);
            }
        }
        self.restrict(&mut account, scale);
        self.terminate_if_due(&account);
        self.finish_transfer(&mut account);
        if *action == Action::Draft || account.votes().count() == account.voters.len() {
            self.draft_if_due(&mut account);
        }
        self.hosting.get_or_insert_default().account = Some(Box::new(account));
        Ok(Effects::head(Outcome::Done))
    }

    fn new_account(&self) -> Account {
        let mut account =
            Account { mesh: self.mesh, next: self.first_statement(), since: self.time, ..Account::default() };
        account.set_voters(&self.billing_voters());
        account
    }

    fn first_statement(&self) -> StatementId {
        let recovered_ms = self.which_line().recovered.map_or(0, |made| made.0);
        StatementId { series: Series { cell: self.cell, recovered_ms }, number: 1 }
    }

    /// After a recovery. The lost quorum may have signed for the open period, so that use is dropped, not billed twice.
    pub(super) fn restart_account(&mut self) {
        let (next, now) = (self.first_statement(), self.time);
        let Some(account) = self.hosting.as_mut().and_then(|it| it.account.as_deref_mut()) else { return };
        (account.next, account.draft) = (next, None);
        account.meters.clear();
        account.start_period(now);
        self.update_meters();
    }

    fn draft_if_due(&self, account: &mut Account) {
        let Some(until) = account.clock().filter(|_| !account.is_closed && account.is_due()) else { return };
        let statement = account.statement(self.tenant, self.app(), until, |_, meter| meter.accrued_ms);
        let mut draft = Attested::draft(&statement);
        if let Some(succession) = self.succession(account) {
            draft.carry(&succession);
        }
        account.draft = Some((draft, account.round));
        account.is_requested = false;
    }

    /// `None` while the tenant's terms name the voters.
    fn succession(&self, account: &Account) -> Option<Succession> {
        let authority = self.authority.as_ref().filter(|_| self.rules >= RULES_OF_INTEGRITY)?;
        let named = account.mandate.as_ref().and_then(|it| it.terms.open().ok()).map(|it| it.voters);
        if named.is_some_and(|named| account.voters.iter().map(|(it, _)| it.operator_id).eq(named)) {
            return None;
        }
        let proof = match (&authority.claim.open().ok()?.nodes[..], &account.voters[..]) {
            ([_], [(only, _)]) => authority.proof_for(only.node)?,
            _ => BindingProof { lineage: authority.lineage.clone(), claim: authority.claim.clone(), vouchers: vec![] },
        };
        Some(Succession { proof, handovers: self.handovers().to_vec() })
    }

    fn agree(&mut self, account: &mut Account, mandate: &Mandate) -> Result<(), Refusal> {
        if mandate.terms.key() != self.tenant_key {
            return Err(no(Code::Unauthorised, "the billing terms are not signed by this app's tenant"));
        }
        let (terms, hoster) =
            mandate.verify(self.mesh, self.tenant, self.cell).map_err(|why| no(Code::Unauthorised, why))?;
        let before = account.mandate.as_ref().and_then(|it| it.terms.open().ok());
        if before.as_ref().is_some_and(|before| before.serial >= terms.serial && *before != terms) {
            return Err(no(Code::Conflict, "the app has newer billing terms: try again"));
        }
        // Such terms would make the statements of an honest sole operator look forged.
        if self.rules >= RULES_OF_INTEGRITY
            && account.voters.windows(2).all(|pair| pair[0].0.operator_id == pair[1].0.operator_id)
            && terms.voters.windows(2).any(|pair| pair[0] != pair[1])
        {
            return Err(no(Code::Conflict, "the billing terms do not name the app's voters: try again"));
        }
        let is_transfer =
            self.contract.is_some() && hoster.is_some() && before.is_some_and(|it| it.sponsorship != terms.sponsorship);
        if account.hoster.is_some() && account.hoster != hoster && !is_transfer {
            let detail = match hoster {
                Some(_) => {
                    "some of the app's voters are too old to change its billing hoster: ask their operators to upgrade"
                }
                None => {
                    "an app cannot drop its billing hoster: log in with another invite, and run bocage contract transfer"
                }
            };
            return Err(no(Code::Conflict, detail));
        }
        if let Some(budget) = terms.budget.filter(|budget| Some(*budget) != account.budget)
            && let Some(other) = self.costs_without([None, None]).find(|cost| cost.currency != budget.currency)
        {
            let detail = format!(
                "mixed currencies: the budget is in {}, but the app pays in {}",
                budget.currency, other.currency
            );
            return Err(no(Code::Invalid, detail));
        }
        if is_transfer {
            return self.begin_transfer(account, mandate);
        }
        self.adopt_terms(account, mandate.clone(), &terms, hoster);
        Ok(())
    }

    pub(super) fn give_notice(
        &mut self,
        account: &mut Account,
        by: NodeId,
        serial: u64,
        reason: Option<String>,
    ) -> Result<(), Refusal> {
        let Some(hoster) = account.hoster.as_ref().filter(|hoster| hoster.node == by) else {
            return Err(no(Code::Unauthorised, "only the node that invited the tenant can suspend this app"));
        };
        if serial < account.suspension_serial {
            return Err(no(Code::Conflict, "the billing hoster has given a later order"));
        }
        let from = self.time + Duration::from_millis(hoster.notice_ms);
        account.suspension_serial = serial;
        account.suspension = match (reason.map(leases::cut), account.suspension.take()) {
            (Some(reason), Some(before)) => Some(Suspension { reason, ..before }),
            (Some(reason), None) => Some(Suspension { reason, from, scale: None }),
            (None, _) => {
                self.policy = self.unsuspended_policy();
                None
            }
        };
        Ok(())
    }

    fn suspend_if_due(&mut self, account: &mut Account) {
        let clock = account.clock();
        if let Some(suspension) = account.suspension.as_mut().filter(|it| it.scale.is_none() && clock >= Some(it.from))
        {
            let scale = &mut self.policy.scale;
            suspension.scale = Some((std::mem::take(&mut scale.min), std::mem::take(&mut scale.max)));
        }
    }

    /// The policy as the tenant set it.
    pub(super) fn unsuspended_policy(&self) -> Policy {
        let mut policy = self.policy.clone();
        (policy.scale.min, policy.scale.max) = self.own_scale();
        policy
    }

    /// Rejects a change that a suspension, the budget or `max_price` rules out.
    pub(super) fn check_spending(&self, action: &TenantAction) -> Result<(), Refusal> {
        let Some((account, new)) = self.account().and_then(|it| Some((it, self.policy_after(action)?))) else {
            return Ok(());
        };
        let (old, app) = (&self.policy, self.app());
        if let Some(Suspension { reason, scale: Some(_), .. }) = &account.suspension {
            let detail =
                format!("{app} is suspended ({reason:?}): contact your billing hoster, or run bocage export {app}");
            return Err(no(Code::Conflict, detail));
        }
        let is_larger = !old.instance.covers(&new.instance) || !old.replica.covers(&new.replica);
        // Code may grow, so that a fix can always be deployed.
        let volumes = |policy: &Policy| policy.volumes.iter().map(|it| u128::from(it.size_bytes)).sum::<u128>();
        let grows = !old.instance.covers(&new.instance)
            || volumes(&new) > volumes(old)
            || new.scale.min > old.scale.min.max(1)
            || new.voters > old.voters
            || new.away.len() > old.away.len();
        self.check_contract(&new, grows)?;
        if grows && account.is_over_budget() {
            let detail = format!(
                "{app} has used its monthly budget, so it cannot grow: raise it with bocage budget {app} AMOUNT"
            );
            return Err(no(Code::Conflict, detail));
        }
        let replicas = self.members.costs([None, None]).map(|cost| cost.of(&new.replica));
        let instances = self.leases.costs().take(new.scale.max as usize).map(|cost| cost.of(&new.instance));
        if is_larger { place::affordable(&new, replicas.chain(instances)) } else { Ok(()) }
    }

    /// `None` if the action leaves the policy alone.
    pub(super) fn policy_after(&self, action: &TenantAction) -> Option<Policy> {
        let mut policy = match action {
            TenantAction::Release(release) => release.policy.clone(),
            TenantAction::Rollback { to } => self.releases.numbered(*to)?.release.policy.clone(),
            TenantAction::Scale { .. } => self.policy.clone(),
            TenantAction::Write(_) | TenantAction::Secrets(_) | TenantAction::Remove | TenantAction::Authority(_) => {
                return None;
            }
        };
        if let TenantAction::Scale { min, max } = *action {
            (policy.scale.min, policy.scale.max) = (min, max);
        }
        Some(policy.keeping_volumes_of(&self.policy))
    }
}

pub(super) fn request(account: &mut Account) -> Result<(), Refusal> {
    if account.requests >= REQUESTS_MAX {
        return Err(no(Code::Conflict, format!("an app signs at most {REQUESTS_MAX} requested statements a day")));
    }
    if !std::mem::replace(&mut account.is_requested, true) {
        account.requests += 1;
        account.start_round();
    }
    Ok(())
}
