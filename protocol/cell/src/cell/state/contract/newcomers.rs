//! Announces an operator that has joined the mesh since the app was created, before it gets any of the app.

use std::time::Duration;

use bocage_base::{
    id::OperatorId,
    refusal::{Code, Refusal},
};
use bocage_membership::charter::Credentials;

use crate::cell::{
    Candidate, Repair,
    contract::is_named,
    history::Incident,
    state::{Effects, State, no},
};

/// Announcements that one app remembers. Another replaces the oldest, whose notice then ends.
const NEWCOMERS_MAX: usize = 256;

impl State {
    /// Applies a repair, unless it brings in an operator of which the tenant has not had the agreed notice.
    pub(in crate::cell::state) fn repair_with_notice(&mut self, repair: &Repair) -> Result<Effects, Refusal> {
        let (Repair::AddLearner { candidate, .. }
        | Repair::GrantLease { candidate, .. }
        | Repair::AddCopy { candidate, .. }) = repair
        else {
            return self.repair(repair);
        };
        self.check_notice(candidate)?;
        let newcomer = self.newcomer(candidate);
        self.repair(repair).inspect(|_| newcomer.into_iter().for_each(|(operator, name)| self.announce(operator, name)))
    }

    pub(in crate::cell::state) fn check_notice(&self, candidate: &Candidate) -> Result<(), Refusal> {
        let Some((operator, name)) = self.newcomer(candidate) else { return Ok(()) };
        let announced = self.contract.as_ref().and_then(|it| it.newcomers.get(&operator).copied());
        if announced.unwrap_or(self.time + self.operator_notice()) > self.time && !is_named(&self.policy, operator) {
            return Err(no(
                Code::Unplaceable,
                format!("the tenant has not yet had the agreed notice of operator {name}"),
            ));
        }
        Ok(())
    }

    pub(super) fn announce(&mut self, operator: OperatorId, name: String) {
        let (notice, now) = (self.operator_notice(), self.time);
        let Some(contract) = self.contract.as_mut().filter(|it| !it.newcomers.contains_key(&operator)) else { return };
        let oldest = contract.newcomers.iter().map(|(operator, from)| (*from, *operator)).min();
        if let Some((from, oldest)) = oldest.filter(|_| contract.newcomers.len() >= NEWCOMERS_MAX) {
            contract.newcomers.remove(&oldest);
            contract.since = contract.since.max(now.min(from - notice));
        }
        contract.newcomers.insert(operator, now + notice);
        self.record_incident(&Incident::OperatorAnnounced { operator, name, from: now + notice });
    }

    fn operator_notice(&self) -> Duration {
        Duration::from_millis(self.account().map_or(0, |it| it.clauses().operator_notice_ms))
    }

    fn newcomer(&self, candidate: &Candidate) -> Option<(OperatorId, String)> {
        let (since, charter) = (self.contract.as_ref()?.since, self.charter.as_ref()?);
        let (certificate, none) = (candidate.certificate.open().ok()?, Credentials::default());
        let (operator, shown) = (certificate.operator_id(), candidate.credentials.as_deref().unwrap_or(&none));
        let is_known = self.members().any(|it| it.operator == operator)
            || shown.judge(charter, self.mesh, operator, since).is_ok();
        (!is_known).then_some((operator, certificate.operator.name))
    }
}
