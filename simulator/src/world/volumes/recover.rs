//! The tenant runs `bocage recover` on an app with a volume.

use std::time::Duration;

use bocage_protocol::{
    app::data::{Survivor, has_lost_quorum, rank},
    cell::{Applied, Holding, Outcome, data::VolumeRecovery},
    command::{Command, Reply},
    id::NodeId,
    refusal::Refusal,
    survey::Findings,
};

use super::{Asked, Step};
use crate::{
    tenant::operation,
    world::{SECOND, Waiting, World},
};

const ANSWERED_WITHIN: Duration = Duration::from_secs(15);
/// A refusal changes nothing, so the tenant tries again.
const AGAIN: u64 = 10 * SECOND;
const TRIES_MAX: u32 = 6;

#[derive(Clone, Copy, Debug)]
pub(in crate::world) struct Attempt {
    app: u32,
    tries: u32,
}

impl Attempt {
    pub(super) const fn first(app: u32) -> Self {
        Self { app, tries: 1 }
    }
}

impl World {
    pub(super) fn survey_volume(&mut self, attempt: Attempt) {
        let mut nodes = self.members();
        self.streams.faults.shuffle(&mut nodes);
        let node = nodes.into_iter().min_by_key(|node| self.network.is_cut_off(*node));
        let (Some(node), Some(cell)) = (node, self.apps[attempt.app as usize].cell) else { return };
        self.ask_in_time(
            node,
            Waiting::Volume(Asked::Survey(attempt)),
            None,
            Command::Survey { cell },
            ANSWERED_WITHIN,
        );
    }

    pub(super) fn recover_volume(&mut self, node: u32, attempt: Attempt, result: Result<Reply, Refusal>) {
        let Ok(Reply::Surveyed(found)) = result else { return self.refused_recovery(attempt, "the survey failed") };
        let app = attempt.app;
        let survivor = |(id, holding): &(NodeId, Holding)| {
            Survivor::new(*id, holding.votes, self.data_testimony(app, node, self.numbers[id]).as_ref())
        };
        let held = found.held.iter().filter(|(_, it)| it.line == found.line && it.stopped.is_none());
        let mut survivors: Vec<_> = held.map(survivor).collect();
        rank(&mut survivors);
        if found.has_majority() && !has_lost_quorum(&survivors) {
            return self.tally.count("surveys_with_a_majority");
        }
        let Some(base) = survivors.first().filter(|it| it.objection().is_none()).map(|it| it.node) else {
            return self.refused_recovery(attempt, "no survivor has a usable copy");
        };
        let Some(command) = self.recovery_command(app, node, &found, base) else {
            return self.refused_recovery(attempt, "the survivor does not answer");
        };
        self.watch_recovery(app, node, self.numbers[&base]);
        self.ask_in_time(node, Waiting::Volume(Asked::Recovery(attempt)), None, command, ANSWERED_WITHIN);
    }

    fn recovery_command(&mut self, app: u32, node: u32, found: &Findings, base: NodeId) -> Option<Command> {
        if !found.has_majority() {
            let (_, holding) = found.held.iter().find(|(id, _)| *id == base)?;
            return Some(self.sign_recovery(app, found, holding, false));
        }
        let epoch = self.data_testimony(app, node, self.numbers[&base])?.epoch;
        let op = operation(&format!("recover {app} {}", self.at));
        Some(self.apps[app as usize].tenant.tells(
            found.cell,
            op,
            self.wall(),
            VolumeRecovery::new(epoch, base).action(),
        ))
    }

    pub(super) fn volume_recovered(&mut self, attempt: Attempt, result: Result<Reply, Refusal>) {
        if let Err(refusal) | Ok(Reply::Applied(Applied { outcome: Outcome::Refused(refusal), .. })) = result {
            self.refused_recovery(attempt, &refusal.detail);
        }
    }

    fn refused_recovery(&mut self, attempt: Attempt, why: &str) {
        self.tally.count("recoveries_refused");
        self.tally.remark("a recovery refused", why);
        if attempt.tries < TRIES_MAX {
            self.volumes_later(AGAIN, Step::Recover(Attempt { tries: attempt.tries + 1, ..attempt }));
        }
    }
}
