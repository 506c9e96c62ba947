//! What the data reports of reachable members add to an app's health.

use std::collections::BTreeSet;

use bocage_protocol::{
    cell::{
        Member,
        data::{DataReport, DataState, FULL_PERCENT},
        shards::{SHARDS_NEEDED, SLOTS},
    },
    id::NodeId,
    placement::Grade,
};

use super::View;
use crate::{
    copies::{RUNNER_SILENT, refuses_uploads},
    incidents::holder_fault,
    wording::{clause, place},
};

impl View<'_> {
    pub fn report(&self, member: &Member) -> Option<&DataReport> {
        // A wiped node keeps its old seat, with an outdated report, until its new one has the data.
        let newest = self.app.members.iter().rfind(|it| it.node == member.node)?;
        self.data.of(newest.replica).filter(|_| self.reaches(member.node))
    }

    fn reports(&self) -> impl Iterator<Item = (&Member, &DataReport)> {
        self.app.members.iter().filter_map(|member| Some((member, self.report(member)?)))
    }

    pub(super) fn current_copies(&self) -> usize {
        self.reachable_voters() - self.reports().filter(|(by, it)| by.votes && it.state != DataState::Current).count()
    }

    /// What the placement survives, unless the data has no copy to spare.
    pub fn grade(&self) -> Grade {
        let has_spare = self.data.members.is_empty() || self.current_copies() > self.app.voters().count() / 2 + 1;
        if has_spare { self.app.grade.min(self.shard_grade().unwrap_or(Grade::Jurisdiction)) } else { Grade::Nothing }
    }

    fn shard_grade(&self) -> Option<Grade> {
        let shards = self.app.shards()?;
        let fewest = shards.fewest(&self.app.voters().collect::<Vec<_>>())?;
        Some(shard_grade(fewest, &shards.holders.iter().map(|it| (it.at.jurisdiction, it.slot)).collect()))
    }

    /// Why an instance on this node cannot use its volumes.
    pub(super) fn volume_fault(&self, node: NodeId) -> Option<String> {
        let (member, report) = self.reports().filter(|(by, _)| by.node == node).last()?;
        let is_unusable = is_silent(report) || (report.state.is_broken() && !report.writer_leads);
        (self.app.policy.has_volumes() && is_unusable).then(|| fault(member, report))
    }

    /// A clause about a voter whose runner or volume service is silent, which makes a writer there move.
    pub(super) fn silent_runner(&self) -> Option<String> {
        self.reports().find(|(by, report)| by.votes && is_silent(report)).map(|(by, report)| fault(by, report))
    }

    /// A sentence, with the way out.
    pub(super) fn lost_volume_quorum(&self) -> Option<String> {
        let (app, voters) = (&self.app.app, || self.reports().filter(|(by, _)| by.votes));
        let is_new = self.app.rollout().is_some_and(|it| it.is_first) && !voters().any(|(_, it)| it.state.is_broken());
        let is_named = |operator| self.app.integrity().avoids(operator);
        let leaderless = voters().filter(|(_, it)| !it.has_leader).count() > self.app.voters().count() / 2;
        // A voter that needs an image follows its leader, but acknowledges nothing.
        let copying = voters().filter(|(_, it)| it.votes && it.state == DataState::Copying).count();
        let is_stalled = copying > 0 && voters().count() - copying <= self.app.voters().count() / 2;
        if !self.app.policy.has_volumes()
            || is_new
            || voters().count() < self.reachable_voters()
            || self.reports().any(|(by, it)| {
                let is_led = it.has_leader && !(leaderless && is_named(by.operator));
                (is_led && !is_stalled) || self.data.base == Some(by.node)
            })
        {
            return None;
        }
        let faults = voters().filter(|(_, it)| !matches!(it.state, DataState::Current | DataState::Behind));
        let faults = faults.map(|(by, it)| fault(by, it));
        let lost = self.app.members.iter().filter(|it| it.votes && !self.reaches(it.node));
        let faults: Vec<_> = faults.chain(lost.map(|it| format!("{} is not responding", place(&it.into())))).collect();
        let why = if faults.is_empty() { "their replicas have no leader".into() } else { faults.join("; ") };
        Some(format!("The volumes have no quorum: {why}. If that lasts, run `bocage recover {app}`."))
    }

    /// A clause about the worst that is wrong with the copies of an app that serves.
    pub(super) fn data_problem(&self) -> Option<String> {
        let voters = || self.reports().filter(|(by, _)| by.votes);
        let is_planned = |by: &Member, report: &DataReport| self.is_paused(by.node) && !report.state.is_broken();
        if let Some((by, report)) = voters().find(|(by, it)| it.state != DataState::Current && !is_planned(by, it)) {
            let (current, all) = (self.current_copies(), self.app.voters().count());
            return Some(format!("{}; {current} of {all} copies are current", fault(by, report)));
        }
        if let Some(problem) = self.lost_chunks().or_else(|| self.shard_problem()) {
            return Some(problem);
        }
        let full: Vec<_> = self.without_room().map(|(by, report)| fault(by, report)).collect();
        if !full.is_empty() {
            return Some(full.join("; "));
        }
        if self.fullest().is_some_and(|(_, percent)| percent >= FULL_PERCENT) {
            return Some("it cannot write more data".into());
        }
        let (by, problem) = voters().find_map(|(by, it)| Some((by, it.snapshot_problem.as_ref()?)))?;
        Some(format!("snapshots fail at {}: {}", place(&by.into()), clause(problem)))
    }

    /// The voters of a bucket whose disks refuse uploads.
    fn without_room(&self) -> impl Iterator<Item = (&Member, &DataReport)> {
        self.reports().filter(|(by, report)| by.votes && self.app.policy.is_bucket() && refuses_uploads(report))
    }

    /// A sentence, if too few of a bucket's voters have room for a quorum.
    fn refused_uploads(&self) -> Option<String> {
        let voters = self.app.voters().count();
        let note = " Uploads fail until there is room: delete objects and snapshots, or ask the hosters.";
        (voters > 0 && self.without_room().count() >= voters.div_ceil(2)).then(|| note.into())
    }

    fn lost_chunks(&self) -> Option<String> {
        let missing = self.reports().filter(|(by, _)| by.votes).map(|(_, it)| it.missing_chunks).min()?;
        (missing > 0).then(|| format!("some objects are unreadable, because no copy has {missing} of their chunks"))
    }

    fn shard_problem(&self) -> Option<String> {
        let (shards, voters) = (self.app.shards()?, self.app.voters().collect::<Vec<_>>());
        let fewest = shards.fewest(&voters).filter(|fewest| *fewest < SLOTS)?;
        let faults =
            shards.holders.iter().filter_map(|it| Some((shards.fault(it, &voters, &self.app.policy)?, &it.at)));
        let why =
            faults.max().map(|(fault, at)| format!("{} {}; ", place(at), holder_fault(fault))).unwrap_or_default();
        Some(if fewest < SHARDS_NEEDED {
            format!("{why}some cold objects are unreadable, with {fewest} of the {SHARDS_NEEDED} shards that they need")
        } else {
            format!("{why}some cold objects have only {fewest} of their {SLOTS} shards")
        })
    }

    /// A sentence about the broken copies, lost chunks and missing shards that `summary` leaves out.
    pub(super) fn unmentioned_faults(&self, summary: &str) -> Option<String> {
        let broken = self.reports().filter(|(by, it)| by.votes && (it.state.is_broken() || refuses_uploads(it)));
        let faults = broken.map(|(by, it)| fault(by, it)).chain(self.lost_chunks()).chain(self.shard_problem());
        let faults: Vec<_> = faults.filter(|it| !summary.contains(it)).collect();
        (!faults.is_empty() && self.app.removed.is_none()).then(|| format!(" Also, {}.", faults.join("; ")))
    }

    /// Sentences that follow any summary.
    pub(super) fn data_notes(&self) -> impl Iterator<Item = String> {
        let app = &self.app.app;
        let filling = self.fullest().map(|(volume, percent)| {
            let how = if percent >= FULL_PERCENT { "full" } else { "nearly full" };
            format!(" Volume {volume} is {how}: delete files, or run `bocage volumes extend {app} {volume} SIZE`.")
        });
        let progress = self.reports().find(|(by, _)| !by.votes).and_then(|(by, it)| match it.state {
            DataState::Copying => {
                Some(format!(" A new copy at {} is {}% done.", place(&by.into()), it.copied_permille / 10))
            }
            state => state.is_broken().then(|| format!(" The new copy needs another node: {}.", fault(by, it))),
        });
        filling.into_iter().chain(self.refused_uploads()).chain(progress).filter(|_| self.app.removed.is_none())
    }

    fn fullest(&self) -> Option<(&String, u8)> {
        self.reports().flat_map(|(_, it)| &it.used_percent).map(|(name, used)| (name, *used)).max_by_key(|it| it.1)
    }
}

/// Holders differ in operator and site, but several slots can be in one jurisdiction.
fn shard_grade<J: Ord>(fewest: u8, slots: &BTreeSet<(J, u8)>) -> Grade {
    let within = |jurisdiction: &J| slots.iter().filter(|it| it.0 == *jurisdiction).count();
    match usize::from(fewest.saturating_sub(SHARDS_NEEDED)) {
        0 => Grade::Nothing,
        spare if slots.iter().any(|it| within(&it.0) > spare) => Grade::Site,
        _ => Grade::Jurisdiction,
    }
}

/// Whether its daemon has given up on the runner or the volume service, and not only on one query.
fn is_silent(report: &DataReport) -> bool {
    report.state == DataState::Unavailable && report.problem.is_some()
}

fn fault(by: &Member, report: &DataReport) -> String {
    let at = place(&by.into());
    match (report.state, &report.problem) {
        (DataState::Failed, Some(problem)) => format!("the copy at {at} has failed ({})", clause(problem)),
        (DataState::Failed, None) => format!("the copy at {at} has failed"),
        (DataState::Full, _) => format!("the disk at {at} is full"),
        _ if refuses_uploads(report) => format!("the disk at {at} is full"),
        (DataState::Unavailable, Some(problem)) if problem == RUNNER_SILENT => {
            format!("the runner is not responding at {at}")
        }
        (DataState::Unavailable, _) => format!("the volume service at {at} does not answer"),
        (DataState::Copying, _) if report.copied_permille > 0 => {
            format!("the copy at {at} is {}% rebuilt", report.copied_permille / 10)
        }
        (DataState::Copying, _) if report.position.is_none() => format!("{at} has no copy"),
        _ => format!("the copy at {at} is behind"),
    }
}

#[cfg(test)]
mod tests {
    use bocage_protocol::{
        app::Record as _,
        capacity::Capabilities,
        cell::{
            Description, InstanceState, State,
            data::Data,
            fixture,
            shards::Shards,
            state::{RULES_OF_DATA, RULES_OF_INDEX_2},
        },
        placement::Volume,
    };

    use super::{
        DataState::{Behind, Copying, Current, Failed, Full, Unavailable},
        *,
    };

    fn reporting(states: [DataState; 3], used: Option<u8>) -> Description {
        let mut app = State::found(&fixture::genesis(&fixture::hosts(3))).unwrap().description();
        (app.rules, app.leases[0].state) = (RULES_OF_DATA, InstanceState::Running);
        app.policy.set_volume(Volume { name: "data".into(), size_bytes: 1 << 20, snapshots: 0 });
        let mut data = Data::default();
        for (member, state) in app.members.iter().zip(states) {
            let report = &mut data.members.entry(member.replica).or_default().report;
            (report.state, report.has_leader, report.votes) = (state, state == Current, true);
            report.used_percent.extend(used.map(|percent| ("data".into(), percent)));
        }
        data.replacing(&app).apply(&mut app, NodeId::default(), 1);
        app
    }

    #[test]
    fn each_broken_copy_is_named_once_whatever_the_instance_does() {
        for instance in [None, Some(InstanceState::Starting), Some(InstanceState::Running)] {
            for states in [[Current, Failed, Full], [Failed, Current, Full]] {
                let mut app = reporting(states, None);
                match instance.clone() {
                    Some(state) => app.leases[0].state = state,
                    None => app.leases.clear(),
                }
                let summary = View::of_voter(&app, |_| true).health().summary;
                assert_eq!([") has failed", ") is full"].map(|it| summary.matches(it).count()), [1, 1], "{summary}");
            }
        }
    }

    #[test]
    fn a_silent_runner_is_named_before_during_and_after_the_move() {
        for (silent, instance, expected) in [
            (0, InstanceState::Running, "down"),
            (1, InstanceState::Starting, "down"),
            (1, InstanceState::Running, "degraded"),
        ] {
            let mut app = reporting([Current; 3], None);
            let mut data = Data::read(&app).unwrap();
            let report = &mut data.members.get_mut(&app.members[silent].replica).unwrap().report;
            (report.state, report.problem) = (Unavailable, Some(RUNNER_SILENT.into()));
            data.replacing(&app).apply(&mut app, NodeId::default(), 2);
            app.leases[0].state = instance;
            let health = View::of_voter(&app, |_| true).health();
            let fault = format!("the runner is not responding at {}", place(&(&app.members[silent]).into()));
            assert!(health.state == expected && health.summary.contains(&fault), "{health:?}");
        }
    }

    #[test]
    fn unreadable_objects_are_named_once_whatever_else_is_wrong() {
        let mut app = reporting([Current; 3], None);
        app.rules = RULES_OF_INDEX_2;
        app.policy.needs = Some(Capabilities::BLOBS | Capabilities::BUCKET);
        let (mut data, mut shards) = (Data::read(&app).unwrap(), Shards::default());
        data.members.values_mut().for_each(|it| it.report.missing_chunks = 2);
        for member in &app.members {
            shards.reports.entry(member.node).or_default().fewest = Some(3);
        }
        data.replacing(&app).apply(&mut app, NodeId::default(), 2);
        shards.replacing(&app).apply(&mut app, NodeId::default(), 3);
        for silent in [None, Some(app.members[2].node)] {
            let summary = View::of_voter(&app, |node| Some(node) != silent).health().summary;
            let counts = ["no copy has 2", "3 of the 4 shards"].map(|it| summary.matches(it).count());
            assert_eq!((counts, summary.contains("not responding")), ([1, 1], silent.is_some()), "{summary}");
        }
    }

    #[test]
    fn a_bucket_is_degraded_while_a_disk_refuses_uploads_and_names_each_once() {
        for (states, full, expected, do_uploads_fail) in [
            ([Current; 3], 3, "degraded", true),
            ([Current, Full, Behind], 3, "degraded", true),
            ([Current; 3], 2, "degraded", true),
            ([Current; 3], 1, "degraded", false),
            ([Current; 3], 0, "healthy", false),
        ] {
            let mut app = reporting(states, None);
            app.policy.volumes.clear();
            app.policy.needs = Some(Capabilities::BLOBS | Capabilities::BUCKET);
            let mut data = Data::read(&app).unwrap();
            for member in data.members.values_mut().take(full) {
                member.report.problem = Some("its disk is full".into());
            }
            data.replacing(&app).apply(&mut app, NodeId::default(), 2);
            let health = View::of_voter(&app, |_| true).health();
            let named = |member: &Member| health.summary.matches(&format!("{} is full", place(&member.into()))).count();
            assert!(app.members.iter().map(named).eq((0..3).map(|index| usize::from(index < full))), "{health:?}");
            assert!(health.state == expected, "{health:?}");
            assert_eq!(health.summary.contains("Uploads fail"), do_uploads_fail, "{health:?}");
        }
    }

    #[test]
    fn cold_data_survives_only_the_loss_of_its_spare_shards() {
        for (fewest, jurisdictions, grade) in [
            (6, "aabbcc", Grade::Jurisdiction),
            (6, "aaabbc", Grade::Site),
            (5, "aabbcc", Grade::Site),
            (5, "abcdef", Grade::Jurisdiction),
            (4, "abcdef", Grade::Nothing),
            (3, "abcdef", Grade::Nothing),
        ] {
            assert_eq!(shard_grade(fewest, &jurisdictions.chars().zip(0..).collect()), grade, "{jurisdictions}");
        }
    }

    #[test]
    fn health_follows_the_copies_and_not_the_voters() {
        for (states, used, expected) in [
            ([Current, Current, Current], None, ("healthy", "with three copies")),
            ([Current, Current, Current], Some(80), ("healthy", "data is nearly full")),
            ([Current, Current, Current], Some(100), ("degraded", "data is full")),
            ([Current, Full, Current], None, ("degraded", "is full; 2 of 3 copies")),
            ([Failed, Current, Current], None, ("down", "has failed")),
            ([Behind, Copying, Copying], None, ("down", "bocage recover")),
            ([Current, Copying, Current], None, ("degraded", "2 of 3 copies")),
            ([Current, Copying, Copying], None, ("down", "have no quorum")),
        ] {
            let app = reporting(states, used);
            let view = View::of_voter(&app, |_| true);
            assert_eq!(view.grade() == Grade::Nothing, states != [Current; 3], "{states:?}");
            let health = view.health();
            assert!(health.state == expected.0 && health.summary.contains(expected.1), "{states:?}: {health:?}");
        }
    }
}
