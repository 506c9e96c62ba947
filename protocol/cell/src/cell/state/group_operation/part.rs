//! Applies one cell's side of a group's operation: it holds back staged commands, and runs or undoes them on a visit.

use bocage_base::{
    codec,
    id::{ContentHash, NodeId},
    refusal::Code,
    time::Timestamp,
};
use bocage_membership::identity::{PublicKey, Signed};
use minicbor::{Decode, Encode};

use super::{busy, moved_on};
use crate::cell::{
    HostReport, LeaseInfo, Outcome, Receipt, TenantAction, TenantCommand,
    group_operation::{Kind, Order, Part, Progress, STAGING_LASTS, Staging, Verb, Visit},
    operation::{ORDER_BYTES_MAX, ORDER_LASTS},
    rollout::{Intent, Phase, Revision},
    state::{Effects, Refusal, State, TENANT_SKEW_MAX, found, no, rollout::Savepoint, rules::RULES_OF_OPERATIONS},
};

/// Staged in one cell. A deploy needs two at most.
const COMMANDS_MAX: usize = 4;
/// Of one staged command.
const COMMAND_BYTES_MAX: usize = 512 << 10;

/// The cell's share in the current or last operation.
#[derive(Clone, Debug, Encode, Decode)]
pub(in crate::cell::state) struct Share {
    #[n(0)]
    operation: ContentHash,
    #[n(1)]
    signer: PublicKey,
    /// `None` once it has ended.
    #[n(2)]
    expires: Option<Timestamp>,
    /// The app was created for an operation, and none has been committed.
    #[n(3)]
    is_new: bool,
    /// Those that have not run.
    #[n(4)]
    commands: Vec<Signed<TenantCommand>>,
    #[n(5)]
    open: Option<Open>,
    /// What the opening, the last step or the undo left.
    #[n(6)]
    revision: Revision,
    /// The last step changed the secrets of an app that was not running, so no start can confirm it.
    #[n(7)]
    is_untested: bool,
    /// The last revision that one instance started, and another failed to.
    #[n(8)]
    half_started: Option<Revision>,
}

#[derive(Clone, Debug, Encode, Decode)]
struct Open {
    /// The hash of the signed order.
    #[n(0)]
    order: ContentHash,
    #[n(1)]
    main: String,
    #[n(2)]
    kind: Kind,
    #[n(3)]
    steps_run: u32,
    #[n(4)]
    before: Savepoint,
}

/// The signer's commands.
impl State {
    pub(in crate::cell::state) fn staging_of(&self, signed: &Signed<TenantCommand>) -> Option<Staging> {
        (self.rules >= RULES_OF_OPERATIONS).then(|| Intent::of(signed)?.staging)?
    }

    /// For a cell that has just been created.
    pub(in crate::cell::state) fn stage_new_app(&mut self, signed: &Signed<TenantCommand>) {
        if let Some(staging) = self.staging_of(signed) {
            self.share = Some(Box::new(Share { is_new: true, ..self.new_share(signed.key(), staging) }));
        }
    }

    fn new_share(&self, signer: PublicKey, staging: Staging) -> Share {
        Share {
            operation: staging.operation,
            signer,
            expires: Some(self.time + STAGING_LASTS),
            is_new: self.share.as_ref().is_some_and(|earlier| earlier.is_new && self.has_never_started()),
            commands: Vec::new(),
            open: None,
            revision: self.revision(),
            is_untested: false,
            half_started: None,
        }
    }

    pub(in crate::cell::state) fn stage_command(
        &mut self,
        signed: &Signed<TenantCommand>,
        action: TenantAction,
        receipts: &[Signed<Receipt>],
        staging: Staging,
    ) -> Result<Effects, Refusal> {
        match action {
            TenantAction::Release(release) => drop(self.checked_release(*release, Some(receipts))?),
            TenantAction::Secrets(secrets) => self.check_secrets(&secrets)?,
            TenantAction::Rollback { .. } | TenantAction::Scale { .. } | TenantAction::Remove => {}
            TenantAction::Write(_) | TenantAction::Authority(_) => {
                return Err(no(Code::Invalid, "this command cannot be part of a group's operation"));
            }
        }
        let mut share = match self.share.as_deref() {
            Some(share) if share.operation == staging.operation => {
                let is_staging = share.signer == signed.key() && share.open.is_none() && share.expires.is_some();
                is_staging.then(|| share.clone()).ok_or_else(moved_on)?
            }
            Some(Share { operation, signer, open: Some(open), .. })
                if staging.replaces != Some(*operation) || !self.may_override(signed.key(), *signer) =>
            {
                return Err(busy(&open.main, open.kind));
            }
            _ => self.new_share(signed.key(), staging),
        };
        if share.commands.len() >= COMMANDS_MAX || signed.envelope().payload.len() > COMMAND_BYTES_MAX {
            return Err(no(Code::Invalid, "the staged commands are too many or too large"));
        }
        share.commands.push(signed.clone());
        self.share = Some(Box::new(share));
        Ok(Effects::head(Outcome::Done))
    }

    /// Rejects a command that conflicts with an open operation. A rollback supersedes it instead.
    pub(in crate::cell::state) fn check_share(&self, signer: PublicKey, action: &TenantAction) -> Result<(), Refusal> {
        let Some(Share { signer: earlier, open: Some(open), .. }) = self.share.as_deref() else { return Ok(()) };
        let conflicts = match action {
            TenantAction::Release(_) | TenantAction::Secrets(_) => true,
            TenantAction::Rollback { .. } => !self.may_override(signer, *earlier),
            TenantAction::Scale { .. } | TenantAction::Write(_) | TenantAction::Authority(_) | TenantAction::Remove => {
                false
            }
        };
        if conflicts { Err(busy(&open.main, open.kind)) } else { Ok(()) }
    }

    /// Leaves the app as it is.
    pub(in crate::cell::state) fn end_share(&mut self) {
        if let Some(share) = &mut self.share {
            (share.expires, share.is_new, share.open) = (None, false, None);
            share.commands.clear();
        }
    }

    /// What an undo would return to.
    pub(in crate::cell::state) fn savepoint_of_share(&self) -> Option<&Savepoint> {
        Some(&self.share.as_ref()?.open.as_ref()?.before)
    }

    pub(in crate::cell::state) fn savepoint_of_share_mut(&mut self) -> Option<&mut Savepoint> {
        Some(&mut self.share.as_mut()?.open.as_mut()?.before)
    }
}

/// The drivers' visits.
impl State {
    /// A refusal with `Conflict` is final, and any other may pass.
    pub(in crate::cell::state) fn take_visit(
        &mut self,
        index: u64,
        by: NodeId,
        report: &HostReport,
        encoded: &[u8],
    ) -> Result<Effects, Refusal> {
        let is_admissible = report.cell == self.cell && encoded.len() <= ORDER_BYTES_MAX;
        let visit = codec::decode::<Visit>("visit", encoded).ok().filter(|_| is_admissible);
        let Visit { order: signed, verb } = visit.ok_or_else(|| no(Code::Invalid, "the visit cannot be read"))?;
        let order = self.open_order(&signed)?;
        if !order.drivers.contains(&by) {
            return Err(no(Code::Unauthorised, "the order does not name this node"));
        }
        let part = (0..).zip(&order.parts).find_map(|(index, part)| (part.cell == self.cell).then_some(index));
        let result = self.visit(index, &signed, &order, part.unwrap_or_default(), verb);
        result.map(|()| Effects::head(Outcome::Done)).map_err(|refusal| no(Code::Conflict, refusal.detail))
    }

    fn visit(
        &mut self,
        index: u64,
        signed: &Signed<Order>,
        order: &Order,
        part: u32,
        verb: Verb,
    ) -> Result<(), Refusal> {
        if order.kind.deletes() {
            if verb != Verb::Commit || found::skew(order.issued, self.time) > TENANT_SKEW_MAX {
                return Err(no(Code::Expired, "the order is over a day old"));
            }
            return self.delete_by_order(signed, order.kind);
        }
        let share = self.share.as_deref().filter(|share| share.is_of(signed, order) && share.expires.is_some());
        let steps_run = share.and_then(|share| Some(share.open.as_ref()?.steps_run));
        match (verb, steps_run) {
            (Verb::Open, None) => self.open_share(signed, order, part),
            (Verb::Run(step), Some(steps_run)) => {
                let earlier = order.steps.iter().take(step as usize).filter(|other| **other == part).count();
                match earlier.cmp(&(steps_run as usize)) {
                    _ if order.steps.get(step as usize) != Some(&part) => Err(moved_on()),
                    std::cmp::Ordering::Less => Ok(()),
                    std::cmp::Ordering::Equal => self.run_step(index),
                    std::cmp::Ordering::Greater => Err(moved_on()),
                }
            }
            (Verb::Run(_) | Verb::AwaitData, _) => Err(changed_meanwhile()),
            (Verb::Commit, Some(_)) => {
                if order.parts[part as usize].is_surplus {
                    self.run_command(index)?;
                }
                self.end_share();
                Ok(())
            }
            (Verb::Undo, _) if share.is_some() => self.undo_share(order.can_undo, part == 0),
            (Verb::Open | Verb::Commit | Verb::Undo, _) => Ok(()),
        }
    }

    /// Whether the cell holds the commands that the order expects, and is at its revision.
    pub(super) fn check_staged(&self, signed: &Signed<Order>, order: &Order, part: u32) -> Result<(), Refusal> {
        let share = self.share.as_deref().filter(|share| share.is_of(signed, order) && share.expires.is_some());
        let is_whole = share.is_some_and(|share| share.commands.len() == order.commands_of(part));
        if is_whole && self.revision() == order.parts[part as usize].revision {
            Ok(())
        } else {
            Err(changed_meanwhile())
        }
    }

    fn open_share(&mut self, signed: &Signed<Order>, order: &Order, part: u32) -> Result<(), Refusal> {
        self.check_staged(signed, order, part)?;
        let (main, before) = (order.parts[0].name.clone(), self.savepoint());
        let open = Open { order: hash(signed), main, kind: order.kind, steps_run: 0, before };
        // It outlasts the main app's operation, so that an undo still finds it.
        let (expires, revision) = (self.time + ORDER_LASTS * 2, self.revision());
        if let Some(share) = &mut self.share {
            (share.open, share.expires, share.revision) = (Some(open), Some(expires), revision);
        }
        Ok(())
    }

    fn run_step(&mut self, index: u64) -> Result<(), Refusal> {
        if self.share.as_ref().is_none_or(|share| share.revision != self.revision()) {
            return Err(changed_meanwhile());
        }
        let (before, is_down) = (self.revision(), self.is_down());
        self.run_command(index)?;
        let revision = self.revision();
        if let Some(share) = &mut self.share {
            (share.revision, share.is_untested) = (revision, is_down && revision.release == before.release);
            share.commands = share.commands.iter().skip(1).cloned().collect();
            if let Some(open) = &mut share.open {
                open.steps_run += 1;
            }
        }
        Ok(())
    }

    /// The signer must still have the right to it.
    fn run_command(&mut self, index: u64) -> Result<(), Refusal> {
        let signed = self.share.as_ref().and_then(|share| share.commands.first()).cloned().ok_or_else(moved_on)?;
        let command = signed.open().map_err(|_| moved_on())?;
        self.check_signer(&signed, &command)?;
        self.perform(index, &signed, command.action, None).map(drop)
    }

    /// A new main app stays, as after any failed first deploy, because the tenant reaches its tiers through it.
    fn undo_share(&mut self, can_undo: bool, is_main: bool) -> Result<(), Refusal> {
        let is_new_tier = !is_main && self.share.as_ref().is_some_and(|share| share.is_new);
        if is_new_tier && (can_undo || self.has_never_started()) {
            return self.discard_new_app();
        }
        if let Some(before) = self.savepoint_of_share().filter(|_| can_undo).cloned() {
            self.return_to(before, "the change of its group was undone")?;
        }
        let revision = self.revision();
        if let Some(share) = &mut self.share {
            share.revision = revision;
        }
        self.end_share();
        Ok(())
    }

    pub(super) fn expire_share(&mut self) -> Result<(), Refusal> {
        let share = self.share.as_deref().filter(|share| share.expires.is_some_and(|at| at <= self.time));
        if share.ok_or_else(moved_on)?.is_new && self.has_never_started() {
            return self.discard_new_app();
        }
        self.end_share();
        Ok(())
    }

    /// One that has run or has volumes stays recoverable, and so does its log.
    fn discard_new_app(&mut self) -> Result<(), Refusal> {
        self.delete_and_maybe_erase(self.has_never_started() && !self.policy.has_volumes())
    }

    pub(in crate::cell::state) fn published_part(&self) -> Option<Part> {
        let share = self.share.as_deref()?;
        let is_current = share.revision == self.revision() && self.removed.is_none();
        let is_meant_to_run = self.policy.scale.min > 0 || (self.policy.scale.max > 0 && self.scaling.is_some());
        let progress = match self.rollout_phase() {
            _ if !is_current || share.half_started == Some(share.revision) => Progress::Failed,
            _ if share.is_untested || !is_meant_to_run => Progress::Settled,
            Some(Phase::Failed(_)) => Progress::Failed,
            Some(Phase::Staged | Phase::Starting) => Progress::Starting,
            Some(Phase::Healthy) | None => Progress::Settled,
        };
        let content = |signed: &Signed<TenantCommand>| match signed.open().ok()?.action {
            TenantAction::Release(release) => Some(release.workload.stored()?.0),
            _ => None,
        };
        let contents = share.commands.iter().filter_map(content).collect();
        // A share that has ended stays published, and should not change with every later rollout.
        let stragglers = share.expires.map_or(0, |_| self.stragglers().count().try_into().unwrap_or(u32::MAX));
        Some(Part { operation: share.operation, progress, expires: share.expires, contents, stragglers })
    }

    /// The cell soon retires an instance that has failed to update, so the driver might never see that one.
    pub(in crate::cell::state) fn note_stuck_stragglers(&mut self) {
        let is_stuck = |lease: &LeaseInfo| lease.served.as_ref().is_some_and(|served| served.stuck.is_some());
        let has_run = self.share.as_ref().and_then(|share| share.open.as_ref()).is_some_and(|open| open.steps_run > 0);
        let failed = (has_run && self.stragglers().any(is_stuck)).then(|| self.revision());
        if let Some(share) = self.share.as_mut().filter(|_| failed.is_some()) {
            share.half_started = failed;
        }
    }
}

impl Share {
    fn is_of(&self, signed: &Signed<Order>, order: &Order) -> bool {
        (self.operation, self.signer) == (order.id, signed.key())
            && self.open.as_ref().is_none_or(|open| open.order == hash(signed))
    }
}

fn hash(order: &Signed<Order>) -> ContentHash {
    ContentHash::of(&order.envelope().payload)
}

fn changed_meanwhile() -> Refusal {
    no(Code::Conflict, "another command has changed the app meanwhile")
}
