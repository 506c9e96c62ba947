//! Tenants whose apps have lost their majority have them recovered from what survivors hold: they look, they sign, and they
//! have it carried out, as a person does. What a survey promises is held against it: nothing is lost that was acknowledged
//! before the newest entry that the survivor holds.
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bocage_protocol::{
    cell::{Holding, Line, Recovery, RecoveryPapers},
    command::{Command, Reply},
    identity::{Endorsed, Lineage},
    notice::Notice,
    refusal::Refusal,
    survey::Findings,
    time::Timestamp,
};

use super::{Beat, Bug, Event, MILLI, SECOND, WORLD, Waiting, World, watch::DESCRIBE_EVERY};
use crate::{check::lines::Lines, clock::EPOCH_MS, report::Property};

/// A survey, or a recovery, is answered within this.
const ANSWERED_WITHIN: Duration = Duration::from_secs(15);
/// A tenant that was refused looks again after so long.
const AGAIN: u64 = 10 * SECOND;
/// A tenant tries so often.
const TRIES_MAX: u32 = 6;
/// The stamp of an entry and the moment at which its client heard of it may be so far apart: clocks of this world's nodes, an
/// election, and the way.
const STAMPS_DIFFER_MAX: u64 = 8 * SECOND;
/// Whoever is of an ended line knows it so long after everything has healed.
const KNOWN_WITHIN: u64 = 20 * SECOND;

/// One try of a tenant to have his app recovered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Rescue {
    app: u32,
    /// The fault that has him do it: it says whom he can ask, and whether he accepts a fork.
    fault: u32,
    tries: u32,
}

/// What is known of an app's recoveries.
#[derive(Debug, Default)]
pub(super) struct Recoveries {
    pub(super) lines: Lines,
    /// What was acknowledged until then outlives the recovery that would begin this line, as its survey said.
    promised: BTreeMap<Line, Timestamp>,
    /// Which nodes have given up their replicas of which lines.
    fenced: BTreeSet<(u32, u64)>,
}

impl World {
    /// All tenants look what is left of their apps. How many there are.
    pub(super) fn recover_apps(&mut self, fault: u32) -> u64 {
        let apps = u32::try_from(self.apps.len()).expect("apps are fewer than numbers");
        (0..apps).for_each(|app| self.survey(Rescue { app, fault, tries: 0 }));
        u64::from(apps)
    }

    pub(super) fn survey(&mut self, rescue: Rescue) {
        let who = &self.faults[rescue.fault as usize].due.spec.who;
        let mut askable = self.members();
        askable.retain(|node| self.population.seating.names(who, *node, self.network.place(*node)));
        let this = &self.apps[rescue.app as usize];
        let member = this.described.keys().copied().find(|node| askable.contains(node));
        let (Some(cell), Some(node)) = (this.cell, member.or(askable.first().copied())) else {
            return self.survey_later(rescue);
        };
        self.ask_in_time(node, Waiting::Left(rescue), None, Command::Survey { cell }, ANSWERED_WITHIN);
    }

    fn survey_later(&mut self, rescue: Rescue) {
        if rescue.tries + 1 < TRIES_MAX && self.healed.is_none() {
            let beat = Beat::Survey(Rescue { tries: rescue.tries + 1, ..rescue });
            self.queue.push(self.at + AGAIN, WORLD, Event::Beat(beat));
        }
    }

    /// What is left of an app was found.
    pub(super) fn surveyed(&mut self, node: u32, rescue: Rescue, result: Result<Reply, Refusal>) {
        let Ok(Reply::Surveyed(found)) = result else { return self.survey_later(rescue) };
        if found.has_majority() {
            return self.tally.count("surveys_with_a_majority");
        }
        let fork = self.faults[rescue.fault as usize].due.spec.fork;
        let Some(base) = found.best() else {
            self.tally.count("surveys_without_a_survivor");
            return self.survey_later(rescue);
        };
        let command = self.sign_recovery(rescue.app, &found, base, fork);
        self.ask_in_time(node, Waiting::Recovered(rescue), None, command, ANSWERED_WITHIN);
    }

    pub(super) fn sign_recovery(&mut self, app: u32, found: &Findings, from: &Holding, fork: bool) -> Command {
        let this = &mut self.apps[app as usize];
        // A person signs one after the other.
        let signed = this.recoveries.promised.keys().filter_map(|line| line.recovered).max();
        let made = signed.map_or(found.at, |last| found.at.max(last + Duration::from_millis(1)));
        let newest = if found.best() == Some(from) { found.loss.newest } else { from.stamp };
        this.recoveries.promised.insert(Line { number: found.line + 1, recovered: Some(made) }, newest);
        if fork {
            this.recoveries.lines.accept_fork();
        }
        let (base, until) = (from.base, made + Duration::from_hours(1));
        let recovery = Recovery { mesh: found.mesh, cell: found.cell, line: found.line, base, fork, made, until };
        let tenant = Lineage::first(this.tenant.genesis.open().expect("made by this world"));
        let statement = Endorsed::draft(&recovery).with(&this.tenant.keys);
        Command::Recover(Box::new(RecoveryPapers { statement, tenant, operators: Vec::new() }))
    }

    /// A tenant hears that his recovery was carried out, or not.
    pub(super) fn recovered(&mut self, rescue: Rescue, result: Result<Reply, Refusal>) {
        match result {
            Ok(Reply::Recovered { .. }) => {}
            Ok(other) => self.violated(Property::ExactlyOnce, None, format!("a recovery was answered by {other:?}")),
            Err(refusal) => {
                self.tally.count("recoveries_refused");
                self.tally.remark("a recovery refused", &refusal.detail);
                self.survey_later(rescue);
            }
        }
    }

    /// A line may have begun, gone on or ended on a node. Where nobody recovers there is one, and nothing to remember.
    pub(super) fn noticed_of_lines(&mut self, node: u32, notice: &Notice) {
        let (Notice::Applied { cell, .. } | Notice::Fenced { cell, .. }) = notice else { return };
        if !self.recovers {
            return;
        }
        let Some(app) = self.by_cell.get(cell).copied() else { return };
        let recoveries = &mut self.apps[app as usize].recoveries;
        match *notice {
            Notice::Applied { line, index, .. } if recoveries.lines.applied(node, line, index, self.at) => {
                self.line_began(app, line);
            }
            Notice::Fenced { line, beyond, .. } => {
                recoveries.fenced.insert((node, line));
                if beyond > 0 && self.bug != Some(Bug::ForgottenLine) {
                    recoveries.lines.kept(node);
                }
            }
            _ => {}
        }
    }

    /// A line has begun, whether its tenant still waits for the answer or not.
    fn line_began(&mut self, app: u32, line: Line) {
        let Recoveries { lines, promised, .. } = &self.apps[app as usize].recoveries;
        let Some(newest) = promised.get(&line) else {
            return self.violated(Property::Fencing, None, format!("{line:?} has begun, and no tenant asked for it"));
        };
        let promised = newest.0.saturating_sub(EPOCH_MS).saturating_mul(MILLI).saturating_sub(STAMPS_DIFFER_MAX);
        let kept_until = promised.min(lines.rivalled_since(line).unwrap_or(u64::MAX));
        self.tally.count("apps_recovered");
        self.checks.cut_contract[app as usize].recovered(kept_until);
        let (floor, excused) = self.checks.exactly_once[app as usize].recovered(kept_until);
        for _ in 0..excused {
            self.tally.count("acknowledged_writes_that_may_be_lost");
        }
        self.lower_floors(app, floor);
    }

    /// Which line has acknowledged a write that `began` then at this index, if that can be told.
    pub(super) fn line_of_write(&mut self, app: u32, index: u64, began: u64) -> Option<Line> {
        let this = &mut self.apps[app as usize];
        let line = this.recoveries.lines.acknowledged(index, began);
        if line.is_none() {
            self.tally.count("writes_of_either_line");
        }
        let ended = line.filter(|line| *line != this.recoveries.lines.standing());
        if let Some(Line { number, .. }) = ended {
            self.tally.count("writes_of_ended_lines");
            if self.healed.is_some_and(|healed| began >= healed + KNOWN_WITHIN) {
                let what =
                    format!("{}: all has long healed, and a line {number} that has ended took a write", this.name);
                self.violated(Property::Fencing, None, what);
            }
        }
        line
    }

    /// Whether a copy of this app may still take another line than the one that stands for its home.
    pub(super) fn may_follow_an_ended_line(&self, app: u32) -> bool {
        let is_known = self.healed.is_some_and(|healed| self.at >= healed + KNOWN_WITHIN);
        !is_known && self.apps[app as usize].recoveries.lines.is_forked()
    }

    /// Once all has healed, nobody goes on with a line that has ended, or with the earlier of two of one number. Where the next is lost
    /// too there may be nobody to ask: then it is enough that a node has given up its replica, or follows nobody.
    pub(super) fn check_lines(&mut self) {
        let Some(healed) = self.healed else { return };
        let late = (healed + KNOWN_WITHIN).max(self.at.saturating_sub(2 * DESCRIBE_EVERY));
        let mut behind = Vec::new();
        for app in &self.apps {
            let Recoveries { lines, fenced, .. } = &app.recoveries;
            let stands = lines.standing();
            let said = app.described.iter().filter(|(_, (at, said))| *at >= late && said.which_line() < stands);
            for (node, (_, description)) in said {
                let has_stopped = description.leader.is_none() || fenced.contains(&(*node, description.line));
                if has_stopped && self.checks.convergence.is_excused(&app.name) {
                    self.tally.count("old_lines_described_of_lost_apps");
                    continue;
                }
                let which = if description.line == stands.number { "an earlier " } else { "" };
                let (name, number, own) = (&app.name, stands.number, description.line);
                behind.push((Some(*node), format!("{name} is on line {number}, and it is on {which}line {own}")));
            }
            for (Line { number, .. }, index) in lines.unkept(|node| self.runs(node)) {
                let name = &app.name;
                let what = format!(
                    "{name}: a line {number} that has ended acknowledged index {index}, and no member has kept it"
                );
                behind.push((None, what));
            }
        }
        for (node, what) in behind {
            self.violated(Property::Fencing, node, what);
        }
    }
}
