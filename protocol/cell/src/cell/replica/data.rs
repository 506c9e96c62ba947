//! What the leader concludes from the members' data reports. Without reports, it finds nothing wrong.

use std::time::Duration;

use super::{mend::Seen, missing::UNLINKED_AFTER};
use crate::cell::{
    Member, State,
    data::{DataReport, DataState, Reported},
};

/// A member whose disk has failed or is full for this long is replaced.
const BROKEN_MAX: Duration = Duration::from_secs(15);
/// So is one whose copy makes no progress for this long, although it has a source.
const NO_PROGRESS_MAX: Duration = Duration::from_mins(10);
/// So is a learner that has had the data for this long, but still lacks the release's files.
const RELEASE_COPY_MAX: Duration = Duration::from_hours(1);
/// The longest wait for an unreachable voter that reports can ask for.
const REPAIR_DELAY_MAX: Duration = Duration::from_hours(24);

#[derive(Clone, Copy)]
pub(super) struct Copies<'a> {
    pub(super) state: &'a State,
    pub(super) seen: &'a Seen<'a>,
}

/// A volume's replica on a full disk continues in the space that it has reserved, but cannot grow.
pub(super) fn runs_while_full(report: &DataReport) -> bool {
    report.state == DataState::Full && report.position.is_some() && report.votes && report.has_leader
}

impl<'a> Copies<'a> {
    pub(super) fn is_up(self, member: &Member) -> bool {
        !self.seen.is_down(member.node)
            && !self.seen.is_unlinked(member.node)
            && !self.is_wiped(member)
            && self.seen.unlinked_for.get(&member.node).is_none_or(|time| *time < UNLINKED_AFTER)
    }

    /// While its node rejoins under a new id, the old seat keeps its vote and its last report, but has no copy.
    pub(super) fn is_wiped(self, member: &Member) -> bool {
        self.seen.is_wiped(member) || self.state.replica_of(member.node) != Some(member.replica)
    }

    /// Whether it is reachable, and nothing is known to be wrong with its copy.
    pub(super) fn is_sound(self, member: &Member) -> bool {
        self.is_up(member) && !self.state.lacks_data(member.replica)
    }

    /// The reachable voters that a new copy can be made from.
    fn sources(self) -> impl Iterator<Item = &'a Reported> {
        let voters = self.state.members().filter(move |it| it.votes && self.is_up(it));
        let reports = voters.filter_map(move |it| self.state.reported(it.replica));
        reports.filter(|it| it.report.state == DataState::Current || runs_while_full(&it.report))
    }

    /// The reachable voters whose copies are current.
    pub(super) fn current(self) -> impl Iterator<Item = (&'a Member, &'a Reported)> {
        let voters = self.state.members().filter(move |it| it.votes && self.is_sound(it));
        voters.filter_map(move |it| Some((it, self.state.reported(it.replica)?)))
    }

    /// Whether its copy will not become current where it is. Without a source to replace it from, it stays.
    pub(super) fn has_failed(self, member: &Member) -> bool {
        let source_since = self.sources().map(|it| it.changed).min();
        let (Some(own), Some(source_since)) = (self.state.reported(member.replica), source_since) else { return false };
        match own.report.state {
            DataState::Current => self.lacks_release(member) && self.seen.stamp > own.changed + RELEASE_COPY_MAX,
            state if state.is_broken() && self.seen.stamp > own.changed + BROKEN_MAX => true,
            // Its last report dates from its shutdown.
            _ if self.is_paused(member) => false,
            // A bucket's replica shows no progress while it checks the chunks that it has.
            DataState::Behind if self.state.policy().is_bucket() => false,
            _ => self.seen.stamp > own.advanced.max(source_since) + NO_PROGRESS_MAX,
        }
    }

    fn lacks_release(self, member: &Member) -> bool {
        self.state.joining().is_some_and(|(learner, _)| learner == member.replica && !self.state.holds_data(learner))
    }

    /// Cell time stands still without entries, so the leader's clock ends a pause.
    pub(super) fn is_paused(self, voter: &Member) -> bool {
        self.state.pause_of(voter.node).is_some_and(|claim| self.seen.stamp < claim.lapses())
    }

    /// Whether an unreachable voter has paused, or may still return sooner than a new copy would be made. The latter
    /// is worth the risk only while every other voter is current.
    pub(super) fn is_awaited(self, voter: &Member) -> bool {
        if self.is_paused(voter) && !self.is_wiped(voter) {
            return true;
        }
        let delays: Vec<_> = self.current().map(|(_, it)| it.report.repair_delay).collect();
        let others = self.state.members().filter(|it| it.votes).count() - 1;
        let gone_for = self.seen.unlinked_for.get(&voter.node);
        delays.len() >= others.max(2)
            && !self.state.lacks_data(voter.replica)
            && gone_for.is_some_and(|time| *time < delays.into_iter().fold(REPAIR_DELAY_MAX, Duration::min))
    }

    /// Whether a deadline is running, which needs the cell's time to advance.
    pub(super) fn is_unsettled(self) -> bool {
        self.state.members().any(|it| self.state.lacks_data(it.replica) || self.lacks_release(it))
            && self.sources().next().is_some()
    }
}
