//! Applies the tenant's orders for an [`Operation`], and the voters' reports on it.

use bocage_base::{
    codec,
    id::{ContentHash, NodeId},
    refusal::Code,
    time::Timestamp,
};

use super::{Effects, Refusal, State, leases::cut, no, rules::RULES_OF_OPERATIONS};
use crate::cell::{
    Outcome, Secrets, TenantAction,
    history::Incident,
    operation::{
        Data, Failure, Loaded, ORDER_BYTES_MAX, Operation, Order, Phase, RUNNER_SILENCE_MAX, Report, Runner, Step,
    },
};

impl State {
    /// For a cell that has just been created, and awaits the data of `source`.
    pub(super) fn stage_operation(&mut self, source: ContentHash) {
        if self.rules >= RULES_OF_OPERATIONS {
            self.operation = Some(Box::new(self.new_operation(0, source, true)));
        }
    }

    fn new_operation(&self, id: u64, source: ContentHash, is_new: bool) -> Operation {
        Operation {
            id,
            source,
            is_new,
            phase: Phase::Staged,
            since: self.time,
            order: None,
            runner: None,
            attempts: 0,
            failure: None,
            chain: None,
            loaded: Loaded::default(),
        }
    }

    /// `None` unless the action is an order. No token can sign one.
    pub(super) fn take_order(&mut self, index: u64, action: &TenantAction) -> Option<Result<Effects, Refusal>> {
        let encoded = Operation::order_in(action).filter(|_| self.rules >= RULES_OF_OPERATIONS)?;
        let order = codec::decode::<Option<Order>>("order", encoded).ok().filter(|_| encoded.len() <= ORDER_BYTES_MAX);
        let result = match order {
            None => Err(no(Code::Invalid, "the order cannot be read, or is too large")),
            Some(None) => self.close_operation(),
            Some(Some(order)) => self.commit_order(index, order),
        };
        Some(result.map(|()| Effects::head(Outcome::Done)))
    }

    fn commit_order(&mut self, index: u64, order: Order) -> Result<(), Refusal> {
        let (app, is_new) = (self.app(), order.scale.is_some());
        if order.release != self.releases.current().info.number {
            return Err(no(Code::Conflict, format!("{app} was deployed meanwhile: run the command again")));
        }
        let open = self.operation.as_deref().filter(|open| open.phase == Phase::Copying || open.is_incomplete());
        let mut operation = match open {
            Some(open) if (open.source, open.is_new) == (order.source, is_new) => open.clone(),
            Some(open) => return Err(self.busy(open)),
            None if is_new => return Err(no(Code::Conflict, format!("{app} is not waiting for its data"))),
            None => self.new_operation(index, order.source, false),
        };
        if let Some((min, max)) = order.scale {
            self.check_scale(min, max)?;
        }
        if let Some(secrets) = &order.secrets {
            self.check_secrets(secrets)?;
        }
        if operation.phase != Phase::Copying {
            (operation.id, operation.phase, operation.runner) = (index, Phase::Copying, None);
        }
        let is_complete = order.data == Data::Present;
        (operation.since, operation.order, operation.failure) = (self.time, Some(order), None);
        self.operation = Some(Box::new(operation));
        if is_complete {
            self.finish_operation(Loaded::default());
        }
        Ok(())
    }

    fn close_operation(&mut self) -> Result<(), Refusal> {
        if let Some(open) = self.operation.as_deref().filter(|open| open.is_incomplete()) {
            return Err(self.busy(open));
        }
        self.abort_operation("the tenant cancelled it");
        self.operation = None;
        Ok(())
    }

    fn busy(&self, open: &Operation) -> Refusal {
        let (app, kind) = (self.app(), open.kind());
        let cancel = if open.is_new {
            format!("bocage rm {app} --purge")
        } else {
            format!("bocage backups restore {app} --cancel")
        };
        let finish = if open.phase == Phase::Copying { "wait for it" } else { "repeat its command" };
        no(Code::Conflict, format!("{app} has an unfinished {kind}: {finish}, or cancel it with `{cancel}`"))
    }

    /// Rejects a command that conflicts with an unfinished copy. A rollback supersedes a restore in place instead.
    pub(super) fn check_operation(&self, action: &TenantAction) -> Result<(), Refusal> {
        let Some(open) = self.operation.as_deref() else { return Ok(()) };
        let is_copying = open.phase == Phase::Copying;
        let conflicts = match action {
            // A new app would start without its data.
            TenantAction::Release(_) => is_copying || open.is_incomplete(),
            TenantAction::Rollback { .. } | TenantAction::Scale { .. } => is_copying && open.is_new,
            TenantAction::Write(_) | TenantAction::Secrets(_) | TenantAction::Authority(_) | TenantAction::Remove => {
                false
            }
        };
        if conflicts { Err(self.busy(open)) } else { Ok(()) }
    }

    /// The tenant has scaled the app or rolled it back, and so accepts it as it is.
    pub(super) fn supersede_operation(&mut self, is_rollback: bool) {
        if is_rollback {
            self.abort_operation("a rollback superseded it");
        }
        self.operation.take_if(|operation| operation.is_incomplete());
    }

    /// Fails a running copy.
    pub(super) fn abort_operation(&mut self, why: &str) {
        self.fail_operation(NodeId::default(), why.into());
    }

    pub(super) fn take_operation_report(&mut self, by: NodeId, Report { id, step }: Report) -> Result<(), Refusal> {
        self.not_removed()?;
        if self.members.voters().all(|voter| voter.node != by) {
            return Err(no(Code::Unauthorised, "only a voter can carry out an operation"));
        }
        let now = self.time;
        let Some(operation) = self.operation.as_deref_mut().filter(|operation| operation.id == id) else {
            return Err(no(Code::Conflict, "that operation has ended"));
        };
        let is_copying = operation.phase == Phase::Copying;
        let is_runner = is_copying && operation.runner.is_some_and(|runner| runner.node == by);
        let is_free = is_copying && operation.runner.is_none_or(|runner| now.since(runner.heard) >= RUNNER_SILENCE_MAX);
        let has_expired = operation.expires().is_some_and(|at| at <= now);
        match step {
            Step::Claim { chain } if is_runner || is_free => {
                operation.runner = Some(Runner { node: by, heard: now, copied_bytes: 0 });
                (operation.attempts, operation.chain) =
                    (operation.attempts.saturating_add(1), operation.chain.or(chain));
            }
            Step::Progress { copied_bytes } if is_runner => {
                operation.runner = Some(Runner { node: by, heard: now, copied_bytes });
            }
            Step::Finish(loaded) if is_runner => self.finish_operation(loaded),
            Step::Fail { error, is_final: true } if is_runner => self.fail_operation(by, error),
            Step::Fail { error, is_final: false } if is_runner => {
                (operation.runner, operation.failure) = (None, Some(Failure { node: by, at: now, error: cut(error) }));
            }
            Step::Expire if has_expired && is_free => {
                let last = operation.failure.as_ref().map(|failure| format!(": {}", failure.error)).unwrap_or_default();
                self.fail_operation(by, format!("it did not finish within a day{last}"));
            }
            Step::Expire if has_expired && !is_copying => {
                self.delete()?;
                self.erase();
            }
            _ => return Err(no(Code::Conflict, "the operation has moved on")),
        }
        Ok(())
    }

    fn finish_operation(&mut self, loaded: Loaded) {
        let Some(mut operation) = self.operation.take() else { return };
        let scale = operation.order.as_ref().and_then(|order| order.scale);
        // A suspension may have begun since the order. The data is complete all the same.
        let refusal = scale.and_then(|(min, max)| {
            self.check_spending(&TenantAction::Scale { min, max }).and_then(|()| self.set_scale(min, max)).err()
        });
        let failure =
            refusal.map(|refusal| Failure { node: NodeId::default(), at: self.time, error: cut(refusal.detail) });
        if let Some(secrets) = operation.order.as_mut().and_then(|order| order.secrets.take()) {
            self.restore_secrets(&operation, *secrets);
        }
        operation.end(Phase::Done, self.time, failure);
        operation.loaded = Loaded { missing: loaded.missing.map(cut), ..loaded };
        if let Some(missing) = &operation.loaded.missing {
            let (kind, error) = (operation.kind().to_string(), format!("it copied the rest, but not {missing}"));
            self.record_incident(&Incident::OperationFailed { kind, error });
        }
        self.operation = Some(operation);
    }

    fn restore_secrets(&mut self, operation: &Operation, secrets: Secrets) {
        if self.check_secrets(&secrets).is_ok() {
            self.replace_secrets(secrets, false);
        } else {
            let error = "it copied the data, but kept the secrets, because they were set meanwhile".into();
            self.record_incident(&Incident::OperationFailed { kind: operation.kind().to_string(), error });
        }
    }

    fn fail_operation(&mut self, node: NodeId, error: String) {
        let now = self.time;
        let Some(operation) = self.operation.as_deref_mut().filter(|open| open.phase == Phase::Copying) else { return };
        let (kind, error) = (operation.kind().to_string(), cut(error));
        operation.end(Phase::Failed, now, Some(Failure { node, at: now, error: error.clone() }));
        self.record_incident(&Incident::OperationFailed { kind, error });
    }
}

impl Operation {
    /// The access to the source does not outlive the copy.
    fn end(&mut self, phase: Phase, now: Timestamp, failure: Option<Failure>) {
        (self.phase, self.since, self.runner, self.failure) = (phase, now, None, failure);
        if let Some(order) = &mut self.order {
            (order.data, order.secrets) = (Data::Present, None);
        }
    }
}
