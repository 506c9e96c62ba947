//! A tenant whose apps are one group. It keeps staging deploys and secrets, many of which break one part, and never waits.

use std::time::Duration;

use bocage_protocol::{
    app::internal::Errand,
    cell::{
        self, Answer, Barrier, Description, Outcome, Query, TenantAction,
        rollout::{Intent, Revision},
    },
    codec,
    command::{Command, Reply},
    id::ContentHash,
    identity::Signed,
    internal::group_operation::{GroupOperation, Kind, Order, Participant, Request, Staging},
    refusal::{Code, Refusal},
};

use super::{ASK_MAX, Ended, Handle, Step, Waiting, World};
use crate::{
    Property,
    check::{
        groups,
        rollouts::{self, label},
    },
    seals,
    world::WORLD,
};

/// The pause between two changes is at least the time for staging. Many come while an operation runs, and are refused.
const PAUSE_MS: (u64, u64) = (2_500, 9_000);
const RELEASE_AFTER: Duration = Duration::from_millis(500);
const ORDER_AFTER: Duration = Duration::from_secs(2);
const CANCEL_MS_MAX: u64 = 4_000;

impl World {
    /// Before the apps are deployed. The first is the main app.
    pub(crate) fn add_groups(&mut self) {
        for app in 0..self.apps.len() {
            self.apps[app].tenant = self.population.tenant("group");
        }
        let control = self.control();
        (control.has_rollouts, control.has_groups) = (true, true);
        self.control_later(WORLD, Duration::from_secs(1), Step::Regroup);
    }

    pub(super) fn change_group(&mut self) {
        if self.healed.is_some() {
            return;
        }
        let parts = self.parts_of_group();
        let has_started = |part: &Description| part.rollout().is_some_and(|rollout| !rollout.is_first);
        if parts.len() == self.apps.len() && parts.iter().all(has_started) {
            self.note(Property::Always, None, groups::is_whole(&parts));
            self.stage_group_change(&parts);
        }
        let pause = Duration::from_millis(PAUSE_MS.0 + self.control().rng.below(PAUSE_MS.1 - PAUSE_MS.0));
        self.control_later(WORLD, pause, Step::Regroup);
    }

    pub(super) fn parts_of_group(&self) -> Vec<Description> {
        self.apps.iter().filter_map(|app| app.newest()).map(|(_, newest)| Description::clone(newest)).collect()
    }

    fn stage_group_change(&mut self, parts: &[Description]) {
        let ended = GroupOperation::of(&parts[0]).filter(|earlier| earlier.next().is_none());
        if let Some(ended) = &ended {
            self.tally.count(if ended.failure.is_some() { "group_changes_undone" } else { "group_changes_done" });
        }
        let staging =
            Staging { operation: ContentHash::of(&codec::encode(&self.at)), replaces: ended.map(|ended| ended.id) };
        let rng = &mut self.control().rng;
        let kind = if rng.below(2) == 0 { Kind::Deploy } else { Kind::Secrets };
        let (broken, is_interrupted, cancels) = (rng.index(2 * parts.len()), rng.below(8) == 0, rng.below(6) == 0);
        let cancel_after = ORDER_AFTER + Duration::from_millis(rng.below(CANCEL_MS_MAX));
        for (app, part) in parts.iter().enumerate() {
            self.stage_in_part(app, part, kind, staging, broken == Some(app));
        }
        let participant = |part: &Description| Participant {
            cell: part.cell,
            name: part.app.clone(),
            revision: Revision::new(part.current, part.secrets.key_generation),
            is_new: false,
            is_surplus: false,
        };
        let order = Order {
            id: staging.operation,
            kind,
            issued: self.wall(),
            parts: parts.iter().map(participant).collect(),
            steps: (0..).take(parts.len()).collect(),
            drivers: parts[0].members.iter().map(|member| member.node).collect(),
            can_undo: true,
            replaces: staging.replaces,
        };
        let begin = Request::Begin(Signed::seal(&self.apps[0].tenant.keys, &order));
        for (is_sent, after, request) in
            [(!is_interrupted, ORDER_AFTER, begin), (cancels, cancel_after, Request::Cancel(order.id))]
        {
            if is_sent {
                self.control_later(WORLD, after, Step::Release(0, Box::new((Intent::default(), request.action()))));
            }
        }
    }

    fn stage_in_part(&mut self, app: usize, part: &Description, kind: Kind, staging: Staging, is_broken: bool) {
        let (this, value) = (&self.apps[app], self.at.to_string());
        let pair = if kind == Kind::Deploy { &value } else { rollouts::pair(&part.env) };
        let (generation, name) = (part.secrets.key_generation + 1, label(pair, is_broken));
        let secrets = seals::set(generation, this.tenant.keys.public(), part.holders(), (&name, &value));
        let (mut staged, mut of_secrets) = (Intent::default(), Intent::default());
        staged.staging = Some(staging);
        if kind == Kind::Secrets {
            return self.send_change(app, staged, TenantAction::Secrets(secrets));
        }
        let mut release = this.release(this.residence());
        release.env = vec![(label(pair, false), String::new())];
        (of_secrets.stages, staged.secrets) = (true, Some(ContentHash::of(&codec::encode(&secrets))));
        self.send_change(app, of_secrets, TenantAction::Secrets(secrets));
        let step = Step::Release(app, Box::new((staged, TenantAction::Release(Box::new(release)))));
        self.control_later(WORLD, RELEASE_AFTER, step);
    }

    pub(super) fn run_errand(&mut self, handle: Handle, errand: Errand) {
        let node = handle.key.0;
        let command = match errand {
            Errand::Look(cell) => Command::Read { cell, barrier: Barrier::Linear, queries: vec![Query::Describe] },
            Errand::Send(report) => {
                let command = Box::new(cell::Command::Report(self.hosts[node as usize].identity.seal(&report)));
                Command::Submit { cell: report.cell, command }
            }
        };
        self.ask(node, Waiting::Errand(handle), None, command, ASK_MAX);
    }

    pub(in crate::world) fn end_errand(&mut self, handle: Handle, result: Result<Reply, Refusal>) {
        let unexpected = || Refusal::indefinite(Code::Unsupported, "an unexpected reply");
        let result = result.and_then(|reply| match reply {
            Reply::Applied(cell::Applied { outcome: Outcome::Refused(refusal), .. }) => Err(refusal),
            Reply::Applied(_) => Ok(None),
            Reply::Answered(mut answered) => match answered.answers.pop() {
                Some(Answer::Description(part)) => Ok(Some(*part)),
                _ => Err(unexpected()),
            },
            _ => Err(unexpected()),
        });
        self.control_later(handle.key.0, Duration::ZERO, Step::Ended(handle, Ended::Errand(Box::new(result))));
    }
}
