//! What a leader does to keep its cell's votes whole: the part of `mend` that is about voters.
//!
//! A voter that has lost its disk rejoins by itself. A lost one is replaced by a learner first. The learner is promoted once it has
//! caught up *and* all who stay know it, for a voter does not listen to a stranger; who is lost as well need not know it, and is told
//! when he is back (`farewell`). A learner that does not catch up in time is replaced, and one whose voter is back before it is ready is
//! sent away; so is one that has lost its disk where the app has no place for it any more, and one that is away though nobody calls it down.
use bocage_base::id::ReplicaId;

use super::{
    data::Copies,
    mend::{CAUGHT_UP_WITHIN, Known, Seen, Step},
};
use crate::cell::{Evidence, Member, Need, State, data::DataBug, state::RULES_OF_DISMISSAL};

/// The members that vote or are to, with what the leader sees of them.
pub(super) struct Votes<'a> {
    pub(super) state: &'a State,
    pub(super) seen: &'a Seen<'a>,
}

impl Votes<'_> {
    /// The one thing to do for them now, if there is any.
    pub(super) fn mend(&self) -> Option<Step> {
        if let Some((learner, replaces)) = self.state.joining() {
            return self.bring_in(learner, replaces);
        }
        let voters = || self.state.members().filter(|member| member.votes);
        // Neither of two voters can be swapped, so a recovered cell gains its third first.
        if self.state.wants_another_voter() && voters().count() == 2 && !self.state.policy().allow_degraded {
            return Some(search(None));
        }
        let gone = voters().find(|voter| self.is_lost(voter) && !self.is_awaited(voter));
        let gone = gone.or_else(|| voters().find(|voter| self.copies().has_failed(voter)));
        if let (None, Some(again)) = (gone, voters().find_map(|voter| self.rejoins(voter))) {
            return Some(again);
        }
        let gone = gone.or_else(|| voters().find(|voter| self.needs_new_copy(voter) && !self.is_awaited(voter)));
        let gone = gone.or_else(|| voters().find(|voter| self.drains(voter)));
        gone.map(|voter| search(Some(voter.replica))).or_else(|| self.state.wants_another_voter().then(|| search(None)))
    }

    /// Once they are whole: a successor for one that stands where the policy does not want it. First for one that is of no use where
    /// it is, last for who leads: he can hand over by then. While a voter that stays is not there the others stay too: it would know nobody when it is back.
    pub(super) fn bring_home(&self) -> Option<Step> {
        let voters = self.state.members().filter(|member| member.votes);
        let (astray, staying): (Vec<_>, Vec<_>) = voters.partition(|voter| self.state.should_bring_home(voter));
        if staying.iter().any(|voter| self.seen.is_unlinked(voter.node) || self.seen.is_down(voter.node)) {
            return None;
        }
        let is_of_use = |voter: &Member| self.known(voter).answers && !self.seen.is_wiped(voter);
        let first = astray.into_iter().min_by_key(|voter| (is_of_use(voter), Some(voter.node) == self.seen.leader));
        first.map(|voter| search(Some(voter.replica)))
    }

    /// Seeks a voter that the policy asks for and the mesh could not provide before.
    pub(super) fn grow(&self) -> Option<Step> {
        self.state.is_short_of_voters().then(|| search(None))
    }

    /// Somebody joins, to take over a vote.
    fn bring_in(&self, replica: ReplicaId, replaces: Option<ReplicaId>) -> Option<Step> {
        let learner = self.member(replica)?;
        let goes = self.is_lost(learner)
            || self.drains(learner)
            || self.state.evicts_member(learner)
            || self.copies().has_failed(learner);
        let needier = self.needier_than(learner, replaces);
        if let Some(voter) = needier.iter().find(|it| self.needs_new_copy(it)) {
            if self.state.may_redirect(voter.replica).is_ok() {
                return Some(Step::Redirect { to: voter.replica });
            }
            if !self.is_awaited(voter) {
                return Some(Step::EndCopy { replica, evidence: Evidence::Policy });
            }
        }
        let caught_up = self.known(learner).matched >= self.seen.joined_by && self.has_caught_up(learner);
        let is_there = !goes && !self.seen.is_wiped(learner) && self.known(learner).answers;
        if is_there
            && caught_up
            && self.state.holds_data(replica)
            && !self.state.awaits_anchor(replica)
            && needier.is_empty()
            && self.is_introduced(replaces)
            && self.understands(replica)
        {
            return Some(Step::Promote { learner: replica, leaves: replaces });
        }
        // Who joins for no vote cannot be sent away.
        let voter = replaces.and_then(|it| self.member(it)).filter(|_| self.state.rules() >= RULES_OF_DISMISSAL);
        if voter.is_some_and(|voter| self.is_of_no_use(learner, voter)) {
            return Some(Step::EndCopy { replica, evidence: Evidence::Policy });
        }
        if goes || (!caught_up && self.state.is_joining_for_long()) {
            return Some(search(Some(replica)));
        }
        self.rejoins(learner)
    }

    /// The voters without a reachable, current copy, if the learner came to replace one that has such a copy.
    fn needier_than(&self, learner: &Member, replaces: Option<ReplicaId>) -> Vec<&Member> {
        let leaver = replaces.and_then(|it| self.member(it)).filter(|it| it.node != learner.node);
        let is_move = self.state.keeps_data() && leaver.is_some_and(|it| self.has_copy(it));
        if !is_move || DataBug::HeedlessMove.is_planted() {
            return Vec::new();
        }
        let stay = self.state.members().filter(|it| it.votes && Some(it.replica) != replaces);
        stay.filter(|it| !self.has_copy(it) || !self.copies().is_up(it)).collect()
    }

    /// Whether nothing worse than a brief loss of contact is known of its copy.
    fn has_copy(&self, voter: &Member) -> bool {
        !self.state.lacks_data(voter.replica) && !self.is_lost(voter) && !self.seen.is_wiped(voter)
    }

    /// Whether it has no current copy, and will not get one by waiting.
    fn needs_new_copy(&self, voter: &Member) -> bool {
        self.state.keeps_data() && !self.has_copy(voter) && (self.must_go(voter) || self.seen.is_wiped(voter))
    }

    fn is_awaited(&self, voter: &Member) -> bool {
        self.copies().is_awaited(voter)
            && !self.drains(voter)
            && self.seen.revoked(self.state, voter.operator, voter.node).is_none()
    }

    const fn copies(&self) -> Copies<'_> {
        Copies { state: self.state, seen: self.seen }
    }

    /// Whether the cell is better off without the learner that came for this voter.
    fn is_of_no_use(&self, learner: &Member, voter: &Member) -> bool {
        let is_back = voter.node != learner.node && self.stays(voter);
        let cannot_rejoin = self.seen.is_wiped(learner) && !self.has_a_place(learner);
        // To replace it takes evidence, or minutes. Sending it away takes none, but what spoke against the voter must still do so.
        let is_away = self.seen.away.contains(&learner.replica) && !self.is_lost(learner) && self.must_go(voter);
        is_back || cannot_rejoin || is_away
    }

    /// Whether all who stay, and are there, know who joins.
    fn is_introduced(&self, leaves: Option<ReplicaId>) -> bool {
        let is_away = |voter: &Member| self.seen.away.contains(&voter.replica);
        let is_there = |voter: &Member| !self.is_lost(voter) && !self.seen.is_wiped(voter) && !is_away(voter);
        let mut stay = self.state.members().filter(|it| it.votes && Some(it.replica) != leaves && is_there(it));
        stay.all(|voter| self.known(voter).committed >= self.seen.joined_by)
    }

    fn understands(&self, learner: ReplicaId) -> bool {
        self.state.supports(learner).is_some_and(|rules| rules >= self.state.rules())
    }

    /// Whether nothing speaks against a voter any more: it is there, and up to date.
    fn stays(&self, voter: &Member) -> bool {
        !self.must_go(voter)
            && !self.seen.is_wiped(voter)
            && self.known(voter).answers
            && self.has_caught_up(voter)
            && !self.state.lacks_data(voter.replica)
    }

    /// Whether a successor is sought for it, unless somebody joins.
    fn must_go(&self, voter: &Member) -> bool {
        self.is_lost(voter)
            || self.drains(voter)
            || self.state.should_bring_home(voter)
            || self.copies().has_failed(voter)
    }

    fn member(&self, replica: ReplicaId) -> Option<&Member> {
        self.state.members().find(|member| member.replica == replica)
    }

    fn known(&self, member: &Member) -> Known {
        self.seen.logs.get(&member.replica).copied().unwrap_or_default()
    }

    /// Whether it is known, since this leader leads, to hold nearly all that is agreed.
    fn has_caught_up(&self, member: &Member) -> bool {
        let matched = self.known(member).matched;
        matched > 0 && matched + CAUGHT_UP_WITHIN >= self.seen.committed
    }

    fn is_lost(&self, member: &Member) -> bool {
        self.seen.missed.contains(&member.replica)
            || self.seen.is_down_for_long(member.node)
            || self.seen.revoked(self.state, member.operator, member.node).is_some()
    }

    fn drains(&self, member: &Member) -> bool {
        self.seen.drains(self.state, member.node).is_some()
    }

    /// Whether a vote could be placed on its node anew: a release may have come since.
    fn has_a_place(&self, member: &Member) -> bool {
        self.state.policy().is_home(member.jurisdiction)
            && (self.state.is_named(member) || !self.state.should_bring_home(member))
    }

    /// A member that has lost its disk comes back on its own node, unless that drains or is no place for a vote any more.
    fn rejoins(&self, member: &Member) -> Option<Step> {
        let again = self.seen.is_wiped(member) && !self.drains(member) && self.has_a_place(member);
        again.then(|| Step::Seek(Need::rejoin(member.replica, member.node)))
    }
}

const fn search(replaces: Option<ReplicaId>) -> Step {
    Step::Seek(Need::vote(replaces))
}
