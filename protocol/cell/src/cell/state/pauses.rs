//! Applies the requests of nodes that [pause](crate::cell::pause), and lets their claims lapse.

use bocage_base::{id::NodeId, refusal::Code};
use bocage_scheduling::internal::needs_successor;

use super::{Refusal, State, no};
use crate::cell::{
    LeaseInfo, Member,
    data::DataBug,
    history::{Incident, Location},
    pause::{CLAIM_MAX, COOL_DOWN, Claim, PAUSE_MAX, PAUSING_VOTERS_MIN, Pauses, Request, Stage, TURN_MAX},
};

impl State {
    pub(super) fn take_pause_request(&mut self, by: NodeId, request: Request) -> Result<(), Refusal> {
        self.not_removed()?;
        let mut pauses = self.pauses.as_deref().cloned().unwrap_or_default();
        if request.serial != pauses.serial.saturating_add(1) {
            return Err(no(Code::Conflict, "another request came first"));
        }
        pauses.serial = request.serial;
        let voter = self.members.voters().find(|voter| voter.node == by).cloned();
        match (request.stage, voter) {
            (None, _) => {
                pauses.claims.retain(|claim| claim.node != by);
                pauses.vacating.remove(&by);
            }
            (Some(stage), Some(voter)) => {
                let is_leaving = stage == Stage::Absent && pauses.stage_of(by) != Some(Stage::Absent);
                let until = self.advance_claim(&mut pauses, &voter, stage, &request)?.until;
                if is_leaving {
                    self.record_incident(&Incident::Paused { at: Location::from(&voter), until });
                }
            }
            (Some(Stage::Vacating), None) if self.leases.on(by).is_some() => {
                pauses.vacating.insert(by, self.time + CLAIM_MAX);
            }
            (Some(_), None) => return Err(no(Code::Unauthorised, "only a voter takes a turn to pause")),
        }
        self.pauses = Some(Box::new(pauses));
        Ok(())
    }

    /// Returns the claim as it has become.
    fn advance_claim(
        &self,
        pauses: &mut Pauses,
        voter: &Member,
        stage: Stage,
        request: &Request,
    ) -> Result<Claim, Refusal> {
        let Some(place) = pauses.claims.iter().position(|claim| claim.node == voter.node) else {
            return self.enqueue(pauses, voter, stage);
        };
        let claim = &mut pauses.claims[place];
        if stage != Stage::Waiting && place > 0 && !DataBug::IgnoredTurn.is_planted() {
            return Err(no(Code::Conflict, "another voter holds the turn to pause"));
        }
        if stage != claim.stage && matches!(stage, Stage::Vacating | Stage::Absent) {
            self.can_spare(voter)?;
        }
        let until = self.time + if stage == Stage::Absent { request.absence } else { CLAIM_MAX };
        let is_past_turn = claim.turn_began.is_some_and(|began| until > began + TURN_MAX);
        if stage == Stage::Absent && (request.absence > PAUSE_MAX || is_past_turn) {
            return Err(no(Code::Invalid, "the pause is too long"));
        }
        let is_single = self.policy.has_volumes() || needs_successor(&self.policy);
        claim.is_home |= stage == Stage::Vacating && is_single && self.runs_only_on(voter.node);
        (claim.stage, claim.until, claim.serial) = (stage, until, request.serial);
        Ok(*claim)
    }

    fn enqueue(&self, pauses: &mut Pauses, voter: &Member, stage: Stage) -> Result<Claim, Refusal> {
        if stage != Stage::Waiting {
            return Err(no(Code::Conflict, "this node's claim to pause has lapsed"));
        }
        if pauses.cooling.contains_key(&voter.operator) {
            return Err(no(Code::Conflict, "this operator has held the turn to pause for too long, and must wait"));
        }
        let until = self.time + CLAIM_MAX;
        let claim = Claim { node: voter.node, stage, until, serial: pauses.serial, turn_began: None, is_home: false };
        pauses.claims.push(claim);
        Ok(claim)
    }

    /// As far as the state shows. The node itself also checks that it can reach the others.
    fn can_spare(&self, absent: &Member) -> Result<(), Refusal> {
        let mut others = self.members.voters().filter(|voter| voter.node != absent.node);
        if self.members.voters().count() < PAUSING_VOTERS_MIN || others.any(|voter| self.lacks_data(voter.replica)) {
            return Err(no(Code::Conflict, "the app has no copy to spare"));
        }
        Ok(())
    }

    fn runs_only_on(&self, node: NodeId) -> bool {
        let at_home = self.leases().filter(|lease| !self.policy.is_away(lease.jurisdiction));
        at_home.map(|lease| lease.node).eq([node])
    }

    /// Runs before and after each entry. Returns whether the record has changed.
    pub(super) fn follow_pauses(&mut self) -> bool {
        let Some(pauses) = self.pauses.as_deref_mut() else { return false };
        let (now, members, is_live) = (self.time, &self.members, self.removed.is_none());
        let before = pauses.clone();
        pauses.cooling.retain(|_, until| now < *until && *until <= now + COOL_DOWN);
        // After a clock rollback, a deadline can be further away than any that apply sets.
        pauses.vacating.retain(|node, until| self.leases.on(*node).is_some() && now < *until);
        pauses.vacating.retain(|_, until| *until <= now + CLAIM_MAX);
        pauses.claims.retain_mut(|claim| {
            let Some(voter) = members.voters().find(|voter| voter.node == claim.node) else { return false };
            claim.until = claim.until.min(now + if claim.stage == Stage::Absent { PAUSE_MAX } else { CLAIM_MAX });
            if now >= claim.lapses() || !is_live {
                return false;
            }
            let is_capped = claim.stage != Stage::Absent && claim.turn_began.is_some_and(|it| now > it + TURN_MAX);
            if is_capped {
                pauses.cooling.insert(voter.operator, now + COOL_DOWN);
            }
            !is_capped
        });
        if let Some(turn) = pauses.claims.first_mut() {
            turn.turn_began = Some(turn.turn_began.map_or(now, |began| began.min(now)));
        }
        *pauses != before
    }

    /// The pause that a voter has begun.
    pub(in crate::cell) fn pause_of(&self, node: NodeId) -> Option<&Claim> {
        self.pauses.as_ref()?.under_way().filter(|claim| claim.node == node)
    }

    pub(in crate::cell) fn is_pausing(&self, node: NodeId) -> bool {
        self.pauses.as_ref().is_some_and(|pauses| pauses.is_away(node))
    }

    /// The voter that is ready to take its instance back.
    pub(in crate::cell) fn returns_to(&self) -> Option<&Member> {
        let home = self.pauses.as_ref()?.returns_to()?;
        self.members.voters().find(|voter| voter.node == home)
    }

    pub(super) fn moves_for_pause(&self, lease: &LeaseInfo) -> bool {
        self.pauses.as_ref().is_some_and(|pauses| pauses.moves(lease, &self.policy, self.leases()))
    }
}
