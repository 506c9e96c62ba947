//! Stages a plan in its parts, commits the order for it, and watches the nodes. It may be interrupted at any point.

use std::time::Duration;

use bocage_api::{
    group_operations::{GroupOperationState, GroupOperationStatus},
    rollout::FullStatus,
    time::wall,
    words::Code,
};
use bocage_protocol::{
    cell::{TenantAction, rollout::Intent},
    identity::Signed,
    internal::group_operation::{Kind, Order, Participant, Request},
};
use tokio::time::timeout;

use super::{
    operation,
    plan::{MAIN, Part, Plan, revision},
};
use crate::{
    authority::Owned,
    billing::books,
    changes::Changes,
    deletion,
    failure::{Exit, Failure},
    group::has_never_started,
    rollout, say,
};

/// The nodes get this long to notice a failure that the command has seen, so that the event names its cause.
const VERDICT_MAX: Duration = Duration::from_secs(5);
const LOOK: Duration = Duration::from_millis(500);

/// A step that did not start, as the command saw it.
struct Witnessed {
    step: usize,
    failure: Failure,
    has_cancelled: bool,
}

impl Plan {
    /// Returns `false`, and has staged nothing, if a voter is too old.
    pub(crate) async fn hand_over(&mut self) -> Result<bool, Failure> {
        match Box::pin(self.stage()).await {
            Ok(true) => {}
            Ok(false) => return Ok(false),
            Err(failure) => return Err(self.abandon(failure).await),
        }
        // The command may not live to do this afterwards.
        let _ = self.share_budget().await;
        match self.commit_order().await {
            Err(failure) if failure.exit != Exit::Indefinite => return Err(self.abandon(failure).await),
            result => result?,
        }
        self.parts[MAIN].control.say.step("its nodes have taken over, and will finish without this command");
        Ok(true)
    }

    async fn stage(&mut self) -> Result<bool, Failure> {
        // Tiers are placed near the main app, and that refuses first if another operation is open.
        let mut steps: Vec<_> = (0..self.steps.len()).collect();
        steps.sort_by_key(|step| self.steps[*step].part != MAIN);
        for step in steps.clone() {
            if self.has_operations() {
                Box::pin(self.create_part_of(step)).await.map_err(|failure| self.blame(step, failure))?;
            }
        }
        if !self.has_operations() {
            return Ok(false);
        }
        for step in steps {
            Box::pin(self.submit(step, Some(self.staging))).await.map_err(|failure| self.blame(step, failure))?;
        }
        for part in self.parts.iter().filter(|part| part.is_surplus) {
            let (Some(app), Some(full), mut intent) = (part.app(), part.full(), Intent::default()) else { continue };
            deletion::prepare(&app, &full.status).await?;
            intent.staging = Some(self.staging);
            app.control.submit(app.cell, &app.tenant.change(Some(app.cell), TenantAction::Remove, intent)).await?;
        }
        Ok(true)
    }

    /// Erases the new parts, unless another command has put them to use. Whatever else was staged expires.
    async fn abandon(&self, failure: Failure) -> Failure {
        let is_busy = |full: FullStatus| full.group_operation.is_some_and(|operation| !operation.has_ended());
        let Some(main) = self.parts[MAIN].app() else { return failure };
        for Owned { control, tenant, cell } in self.new_parts() {
            let is_unused = |full: FullStatus| full.status.removed_ms.is_some() || has_never_started(&full);
            if control.full_status(cell).await.is_ok_and(is_unused)
                && !main.control.full_status(main.cell).await.is_ok_and(is_busy)
            {
                let _ = deletion::purge(&control, &tenant, cell).await;
            }
        }
        failure
    }

    pub(super) async fn commit_order(&mut self) -> Result<(), Failure> {
        let participant = |part: &Part| {
            let seen = part.seen.as_ref().expect("every part has been created");
            let (name, revision, is_surplus) = (part.name.clone(), revision(&seen.full), part.is_surplus);
            Participant { cell: seen.cell, name, revision, is_new: part.is_new(), is_surplus }
        };
        let main = self.main();
        let status = main.control.app_status(main.cell).await?;
        let members = status.cells.iter().flat_map(|cell| &cell.replicas);
        let order = Order {
            id: self.staging.operation,
            kind: self.kind,
            issued: wall(),
            parts: self.parts.iter().map(participant).collect(),
            steps: self.steps.iter().map(|step| u32::try_from(step.part).unwrap_or(u32::MAX)).collect(),
            drivers: members.filter_map(|member| member.node_id.parse().ok()).collect(),
            can_undo: self.can_undo(),
            replaces: self.staging.replaces,
        };
        self.index = main.submit(Request::Begin(Signed::seal(&main.tenant.key.keys, &order)).action()).await?.index;
        Ok(())
    }

    /// Waits until the operation has ended.
    pub(crate) async fn follow(&self) -> Result<(), Failure> {
        let witnessed = Box::pin(self.follow_steps()).await?;
        let end = operation::until_ended(&self.main(), &self.id(), self.can_undo()).await?;
        let Some(end) = end else {
            let (name, kind) = (&self.parts[MAIN].name, self.kind);
            let what = format!("another command has replaced this {kind}, or deleted {name}");
            return Err(witnessed.map_or_else(
                || Failure::new(Exit::Partial, Code::Superseded, what).next(format!("see: bocage events {name}")),
                |witnessed| witnessed.failure,
            ));
        };
        if end.error.is_some() {
            return Err(self.explain(&end, witnessed).await);
        }
        // One instance with new secrets lets the operation go on, whereas the command has waited for all.
        if let Some(witnessed) = witnessed.filter(|_| matches!(self.kind, Kind::Secrets | Kind::Restart)) {
            return Err(witnessed.failure);
        }
        let surplus: Vec<_> = self.parts.iter().filter(|part| part.is_surplus).collect();
        if let Some(problem) = operation::leftover(&end).filter(|_| end.leftover.is_some() || !surplus.is_empty()) {
            return Err(Failure::new(Exit::Partial, "left-over", format!("the change is live, but {problem}"))
                .next(format!("see what is left: bocage status {}", self.parts[MAIN].name)));
        }
        for part in surplus {
            books::keep_final(&part.control, part.tenant.id(), &part.name).await;
            part.control.say.step(format!("deleted {}", part.name));
        }
        self.tell_of_tiers().await;
        Ok(())
    }

    /// Shows the progress of each step. It cancels the operation if one does not start.
    async fn follow_steps(&self) -> Result<Option<Witnessed>, Failure> {
        for (number, step) in self.steps.iter().enumerate() {
            let (Some(app), Some((_, change))) = (self.parts[step.part].app(), step.effect) else { break };
            if !self.until_begun(number, &app).await? {
                break;
            }
            self.announce(number);
            let failure = match Box::pin(rollout::until_live(&app.control, app.cell, change)).await {
                Err(failure) if failure.code() != Code::Superseded => self.blame(number, failure),
                _ => continue,
            };
            let has_moved_on = |state: &GroupOperationStatus| !is_running(state) || state.step > index(number);
            let (main, id) = (self.main(), self.id());
            match timeout(VERDICT_MAX, operation::until(&main, &id, has_moved_on)).await {
                // It was undone for a later step's failure.
                Ok(Ok(Some(state))) if state.step > index(number) && self.kind != Kind::Secrets => {}
                Ok(Ok(state)) if !state.as_ref().is_some_and(is_running) => {
                    return Ok(Some(Witnessed { step: number, failure, has_cancelled: false }));
                }
                _ if failure.code() == Code::NotRunning => {
                    let has_cancelled = operation::cancel(&main, &id).await.is_ok();
                    return Ok(Some(Witnessed { step: number, failure, has_cancelled }));
                }
                _ => return Err(failure),
            }
        }
        Ok(None)
    }

    /// `false` if the step will never run.
    async fn until_begun(&self, step: usize, app: &Owned) -> Result<bool, Failure> {
        let (Some((expected, _)), mut changes) = (self.steps[step].effect, Changes::of_app(app.cell)) else {
            return Ok(false);
        };
        loop {
            let Some(state) = operation::status(&self.main(), &self.id()).await? else { return Ok(false) };
            let is_past = state.step > index(step) || (state.error.is_none() && !is_running(&state));
            let has_run = async || {
                let now = app.control.full_status(app.cell).await.map(|full| revision(&full));
                now.is_ok_and(|now| now.release >= expected.release && now.secrets >= expected.secrets)
            };
            if is_past || (state.step == index(step) && has_run().await) {
                return Ok(true);
            } else if !is_running(&state) {
                return Ok(false);
            }
            changes.wait(&app.control, LOOK).await;
        }
    }

    async fn explain(&self, end: &GroupOperationStatus, witnessed: Option<Witnessed>) -> Failure {
        let (name, error) = (&self.parts[MAIN].name, say::printable(end.error.as_deref().unwrap_or_default()));
        let is_cause = |seen: &Witnessed| seen.has_cancelled || (end.step == index(seen.step) && !end.is_cancelled);
        let failure = match witnessed.filter(is_cause) {
            Some(witnessed) => witnessed.failure,
            None if end.step.is_none() && !end.is_cancelled => {
                Failure::new(Exit::Conflict, "conflict", format!("the {} did not begin: {error}", self.kind))
                    .next("run this command again")
            }
            None => Failure::new(Exit::Partial, "given-up", format!("the {} was given up: {error}", self.kind))
                .next(format!("see: bocage events {name}")),
        };
        if !self.can_undo() {
            return failure;
        } else if let Some(problem) = operation::leftover(end) {
            return self.partly_undone(&failure, &problem);
        }
        let failure = self.abandon(failure).await;
        let has_begun = end.step.is_some() || end.is_cancelled;
        if has_begun { self.undone(failure) } else { failure }
    }

    pub(super) fn id(&self) -> String {
        self.staging.operation.to_string()
    }
}

fn is_running(operation: &GroupOperationStatus) -> bool {
    operation.state == GroupOperationState::Running
}

fn index(step: usize) -> Option<u32> {
    step.try_into().ok()
}
