//! Applies the main app's side of a [`GroupOperation`]: the order, and the voters' reports. `part` is the other side.

mod part;

use std::collections::BTreeSet;

use bocage_base::{
    codec,
    id::{ContentHash, NodeId},
    refusal::Code,
};
use bocage_membership::identity::{PublicKey, Signed, Verified};

pub(super) use self::part::Share;
use super::{Effects, Refusal, State, TENANT_SKEW_MAX, found, leases::cut, no, rules::RULES_OF_OPERATIONS};
use crate::cell::{
    Outcome, TenantAction,
    group_operation::{Failure, Finding, GroupOperation, Kind, Order, Report, Request, Verb},
    history::Incident,
    operation::ORDER_BYTES_MAX,
};

impl State {
    /// `None` unless the action is a request.
    pub(super) fn take_group_request(
        &mut self,
        signer: PublicKey,
        action: &TenantAction,
    ) -> Option<Result<Effects, Refusal>> {
        let encoded = Request::carried_by(action).filter(|_| self.rules >= RULES_OF_OPERATIONS)?;
        let request = codec::decode("request", encoded).ok().filter(|_| encoded.len() <= ORDER_BYTES_MAX);
        let result = match request {
            None => Err(no(Code::Invalid, "the order cannot be read, or is too large")),
            Some(Request::Begin(order)) => self.begin_group_operation(signer, order),
            Some(Request::Cancel(id)) => self.cancel_group_operation(signer, id),
        };
        Some(result.map(|()| Effects::head(Outcome::Done)))
    }

    fn begin_group_operation(&mut self, signer: PublicKey, signed: Signed<Order>) -> Result<(), Refusal> {
        let order = self.open_order(&signed)?;
        let is_for_this_cell = order.parts[0].cell == self.cell && signed.key() == signer;
        if !is_for_this_cell || found::skew(order.issued, self.time) > TENANT_SKEW_MAX {
            return Err(no(Code::Invalid, "the order is for another app, or by another signer, or too old"));
        }
        if (order.kind.deletes() || order.commands_of(0) == 0) && signer != self.tenant_key {
            return Err(no(Code::Unauthorised, format!("a {} needs the tenant's key", order.kind)));
        }
        if let Some(earlier) = self.group_operation.as_deref() {
            if earlier.id == order.id {
                return Ok(());
            }
            let is_replaced = order.kind.deletes() || order.replaces == Some(earlier.id);
            if earlier.order.as_ref().is_some_and(|open| !is_replaced || !self.may_override(signer, open.key())) {
                return Err(busy(self.app(), earlier.kind));
            }
        }
        if order.commands_of(0) > 0 {
            self.check_staged(&signed, &order, 0)?;
        }
        self.group_operation = Some(Box::new(GroupOperation {
            id: order.id,
            kind: order.kind,
            since: self.time,
            agenda: order.agenda(),
            order: Some(signed),
            serial: 0,
            silences: 0,
            failure: None,
            leftover: None,
        }));
        self.end_if_complete();
        Ok(())
    }

    /// Checks its signature and its form, but not who signed it.
    fn open_order(&self, signed: &Signed<Order>) -> Result<Order, Refusal> {
        let is_sound = |order: &Order| {
            let cells: BTreeSet<_> = order.parts.iter().map(|part| part.cell).collect();
            cells.len() == order.parts.len()
                && cells.contains(&self.cell)
                && order.steps.iter().all(|part| (*part as usize) < order.parts.len())
        };
        let order = signed.verify().ok().map(Verified::into_inner).filter(is_sound);
        order.ok_or_else(|| no(Code::Invalid, "the order is malformed, or does not name this app"))
    }

    fn cancel_group_operation(&mut self, signer: PublicKey, id: ContentHash) -> Result<(), Refusal> {
        let operation = self.group_operation.as_deref().filter(|operation| operation.id == id);
        match operation {
            Some(operation) if operation.failure.is_some() => Ok(()),
            Some(operation @ GroupOperation { order: Some(order), .. }) if operation.is_undecided() => {
                if !self.may_override(signer, order.key()) {
                    return Err(no(Code::Unauthorised, "a token can cancel only its own changes"));
                }
                self.give_up_group_operation(Failure::CANCELLED);
                Ok(())
            }
            _ => Err(no(Code::Conflict, "it is too late to cancel that change")),
        }
    }

    /// An undo can restore settings and secrets that are beyond a token's role.
    fn may_override(&self, signer: PublicKey, earlier_signer: PublicKey) -> bool {
        signer == self.tenant_key || signer == earlier_signer
    }

    /// Turns an operation that is not yet decided into its undo.
    pub(super) fn give_up_group_operation(&mut self, why: &str) {
        let Some(operation) = self.group_operation.as_deref_mut().filter(|open| open.is_undecided()) else { return };
        let (Some(stop), Some(Ok(order))) = (operation.next(), operation.order.as_ref().map(Signed::open)) else {
            return;
        };
        operation.failure = Some(Failure { at: stop.verb, error: cut(why.into()) });
        operation.agenda = order.agenda_of_undo();
        operation.serial = operation.serial.wrapping_add(1);
        self.end_if_complete();
    }

    pub(super) fn take_group_report(&mut self, by: NodeId, report: Report) -> Result<(), Refusal> {
        if self.members.voters().all(|voter| voter.node != by) {
            return Err(no(Code::Unauthorised, "only a voter can carry out an operation"));
        }
        let Report::Visited { id, serial, finding } = report else { return self.expire_group_work() };
        let operation = self.group_operation.as_deref_mut().filter(|open| (open.id, open.serial) == (id, serial));
        let Some(operation) = operation else { return Err(moved_on()) };
        let (Some(stop), Some(Ok(order))) = (operation.next(), operation.order.as_ref().map(Signed::open)) else {
            return Err(moved_on());
        };
        let name = &order.parts[stop.part as usize].name;
        let is_decided = matches!(stop.verb, Verb::Commit | Verb::Undo);
        match finding {
            Finding::Silent if is_decided => {
                operation.agenda.rotate_left(1);
                operation.silences = operation.silences.saturating_add(1);
            }
            Finding::Failed(error) if is_decided => {
                operation.leftover = Some(cut(format!("{name}: {error}")));
                operation.pass();
            }
            Finding::Passed => operation.pass(),
            Finding::Silent => {
                self.give_up_group_operation(&format!("{name} does not answer"));
                return Ok(());
            }
            Finding::Failed(error) => {
                self.give_up_group_operation(&format!("{name}: {error}"));
                return Ok(());
            }
        }
        operation.serial = serial.wrapping_add(1);
        self.end_if_complete();
        Ok(())
    }

    fn expire_group_work(&mut self) -> Result<(), Refusal> {
        let now = self.time;
        let is_due = |operation: &&mut GroupOperation| operation.expires().is_some_and(|at| at <= now);
        match self.group_operation.as_deref_mut().filter(is_due) {
            Some(operation) if operation.is_undecided() => {
                self.give_up_group_operation("it did not finish within a day");
            }
            Some(operation) => {
                operation.leftover = Some("a part has not answered in two days".into());
                operation.agenda.clear();
                self.end_if_complete();
            }
            None => return self.expire_share(),
        }
        Ok(())
    }

    fn end_if_complete(&mut self) {
        let Some(operation) = self.group_operation.as_deref_mut().filter(|open| open.agenda.is_empty()) else { return };
        let Some(order) = operation.order.take() else { return };
        let (kind, failure) = (operation.kind, operation.failure.as_ref().map(|failure| failure.error.clone()));
        let mut leftover = operation.leftover.clone();
        // It is deleted last, so that it holds the agenda until then.
        if kind.deletes() && leftover.is_none() {
            leftover = self.delete_by_order(&order, kind).err().map(|refusal| cut(refusal.detail));
        }
        let errors: Vec<_> = failure.into_iter().chain(leftover.clone()).collect();
        if let Some(operation) = self.group_operation.as_deref_mut().filter(|_| !errors.is_empty()) {
            operation.leftover = leftover;
            self.record_incident(&Incident::OperationFailed { kind: kind.to_string(), error: errors.join("; ") });
        }
    }

    fn delete_by_order(&mut self, order: &Signed<Order>, kind: Kind) -> Result<(), Refusal> {
        if order.key() != self.tenant_key {
            return Err(no(Code::Conflict, "the order is not signed by the tenant's present key"));
        }
        self.delete_and_maybe_erase(kind == Kind::Purge)
    }
}

impl GroupOperation {
    fn pass(&mut self) {
        self.agenda.remove(0);
        self.silences = 0;
    }
}

fn moved_on() -> Refusal {
    no(Code::Conflict, "the operation has moved on")
}

fn busy(main: &str, kind: Kind) -> Refusal {
    no(
        Code::Conflict,
        format!("{main} has an unfinished {kind}: wait for it, or cancel it with `bocage rollback {main}`"),
    )
}
