//! Applies voters' objections.

use bocage_base::{id::NodeId, refusal::Code};

use super::{Effects, Refusal, State, leases, no};
use crate::cell::{OBJECTIONS_MAX, Objection, Objections, Outcome, Placement, objection::placements};

impl State {
    pub(super) fn object(&mut self, by: NodeId, mut objections: Objections) -> Result<Effects, Refusal> {
        let voters: Vec<_> = self.members.voters().map(|voter| voter.node).collect();
        if !voters.contains(&by) {
            return Err(no(Code::Unauthorised, "only a voter can object to a placement"));
        }
        if objections.against.len() > OBJECTIONS_MAX {
            return Err(no(Code::Invalid, format!("a voter has at most {OBJECTIONS_MAX} objections")));
        }
        let all = &mut self.hosting.get_or_insert_default().objections;
        if all.get(&by).is_some_and(|before| before.made >= objections.made) {
            return Err(no(Code::Conflict, "this voter has made later objections"));
        }
        for objection in &mut objections.against {
            objection.reason = leases::cut(std::mem::take(&mut objection.reason));
        }
        all.retain(|node, _| voters.contains(node));
        all.insert(by, objections);
        Ok(Effects::head(Outcome::Done))
    }

    pub(super) fn upheld(&self, placement: Placement, host: NodeId) -> Option<&Objection> {
        self.hosting.as_ref()?.upheld(placement, host, self.members())
    }

    /// The placements that must move, each with its node.
    pub fn moves(&self) -> impl Iterator<Item = (&Objection, NodeId)> {
        placements(self.members(), self.leases()).filter_map(|(it, node)| Some((self.upheld(it, node)?, node)))
    }
}
