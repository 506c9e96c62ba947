//! Eviction: no honest node that lives and is linked is called down by a quorum, as any honest node counts it, and none
//! loses its vote in a cell. Verdicts that came while a node was down, stalled or cut off may stand for a while after:
//! the world says who is well. A vote may move to the side of home that is to keep the quorum (`home_cut`), while that lacks it.
//! It may also move away from an operator that exceeds the dominance cap.
use std::collections::{BTreeMap, BTreeSet};

use bocage_protocol::{
    cell::{Description, Line, Member},
    id::{CellId, NodeId, ReplicaId},
};

/// The checker's memory.
#[derive(Debug, Default)]
pub(crate) struct Eviction {
    /// About whom, by whom. Nearly all are about the dead, and need not be looked at.
    in_force: BTreeMap<u32, BTreeSet<u32>>,
    /// Of each cell, as of which line and index, who votes.
    voters: BTreeMap<CellId, (Line, u64, BTreeMap<NodeId, Vote>)>,
    /// Votes that were lost with a disk: their cell is right to take them, however late it can.
    forfeit: BTreeSet<(CellId, ReplicaId)>,
    verdicts: u64,
}

#[derive(Clone, Copy, Debug)]
struct Vote {
    replica: ReplicaId,
    /// Whether it stands on the side of home that is to keep the quorum.
    keeps_quorum: bool,
}

impl Eviction {
    /// An honest node counts another as down, or as alive again. `well`: it may not.
    pub(crate) fn counted(&mut self, by: u32, about: u32, down: bool, well: bool) -> Result<(), String> {
        let accusers = self.in_force.entry(about).or_default();
        if !down {
            accusers.remove(&by);
            return Ok(());
        }
        self.verdicts += 1;
        if accusers.insert(by) && well {
            return Err(format!("it counts node {about} as down, which is honest and lives"));
        }
        Ok(())
    }

    /// A process ended, and what it had counted with it.
    pub(crate) fn ended(&mut self, node: u32) {
        self.in_force.retain(|_, accusers| {
            accusers.remove(&node);
            !accusers.is_empty()
        });
    }

    /// A node lost its disk, and the votes on it.
    pub(crate) fn wiped(&mut self, node: NodeId) {
        let votes = self.voters.iter().filter_map(|(cell, (_, _, voters))| Some((*cell, voters.get(&node)?.replica)));
        self.forfeit.extend(votes);
    }

    /// Whether a member of a cell has lost its disk.
    pub(crate) fn is_forfeit(&self, cell: CellId, replica: ReplicaId) -> bool {
        self.forfeit.contains(&(cell, replica))
    }

    /// Verdicts that are still in force against nodes that are well, at nodes that are well: who stands still hears nothing.
    pub(crate) fn look(&mut self, well: impl Fn(u32) -> bool) -> Vec<(u32, String)> {
        let mut wrong = Vec::new();
        for (about, accusers) in self.in_force.iter_mut().filter(|(about, _)| well(**about)) {
            let what = || format!("it still counts node {about} as down, which is honest and has lived for long");
            wrong.extend(accusers.extract_if(.., |by| well(*by)).map(|by| (by, what())));
        }
        wrong
    }

    /// A replica described its cell. `steady`: honest, and well for long.
    pub(crate) fn described(&mut self, of: &Description, steady: impl Fn(NodeId) -> bool) -> Result<(), String> {
        let side = of.policy.cut.home_cut;
        let vote = |it: &Member| (it.node, Vote { replica: it.replica, keeps_quorum: Some(it.jurisdiction) == side });
        let now = of.members.iter().filter(|member| member.votes).map(vote).collect();
        let (line, applied, before) = self.voters.entry(of.cell).or_insert((Line::FIRST, 0, BTreeMap::new()));
        if of.position() <= (*line, *applied) {
            return Ok(());
        }
        let is_recovered = of.which_line() > *line;
        (*line, *applied) = of.position();
        let before = std::mem::replace(before, now);
        // A line begins with one voter, whoever else has survived.
        if is_recovered {
            // A rival line gives out the same ids.
            self.forfeit.retain(|(cell, _)| *cell != of.cell);
            return Ok(());
        }
        let now = &self.voters[&of.cell].2;
        let on_side = |votes: &BTreeMap<NodeId, Vote>| votes.values().filter(|vote| vote.keeps_quorum).count();
        let comes_home = on_side(&before) <= before.len() / 2 && on_side(now) > on_side(&before);
        let may_go = |vote: &Vote| self.is_forfeit(of.cell, vote.replica) || (comes_home && !vote.keeps_quorum);
        let held = before.iter().filter(|(_, vote)| !may_go(vote));
        match held.map(|(node, _)| node).find(|node| !now.contains_key(node) && steady(**node)) {
            Some(node) => Err(format!("cell {:?} took the vote of node {node:?}, which is honest and lives", of.cell)),
            None => Ok(()),
        }
    }

    /// Verdicts of honest quorums that were looked at.
    pub(crate) const fn looked_at(&self) -> u64 {
        self.verdicts
    }
}

#[cfg(test)]
mod tests {
    use bocage_protocol::cell::{State, fixture};

    use super::*;

    #[test]
    fn a_verdict_against_a_node_that_is_well_is_found_at_once_and_one_that_stays_later() {
        let mut checker = Eviction::default();
        checker.counted(1, 7, true, false).unwrap();
        assert!(checker.look(|node| node != 7).is_empty(), "node 7 was down just now");
        assert!(checker.look(|node| node != 1).is_empty(), "node 1 stands still");
        assert!(checker.counted(2, 7, true, true).unwrap_err().contains("node 7"));
        checker.counted(2, 7, false, true).unwrap();
        assert_eq!(checker.look(|_| true).len(), 1, "node 1 holds on to it");
        assert!(checker.look(|_| true).is_empty(), "and is told of once");
    }

    #[test]
    fn a_vote_may_be_taken_from_a_steady_node_only_if_that_one_lost_its_disk() {
        let before = State::found(&fixture::genesis(&fixture::hosts(3))).unwrap().description();
        let mut after = Description { applied: before.applied + 1, ..before.clone() };
        let taken = after.members.pop().unwrap().node;
        let judged = |wiped: NodeId| {
            let mut checker = Eviction::default();
            checker.described(&before, |_| true).unwrap();
            checker.wiped(wiped);
            checker.described(&after, |_| true)
        };
        assert_eq!(judged(taken), Ok(()));
        assert!(judged(after.members[0].node).unwrap_err().contains("took the vote"));
    }

    #[test]
    fn a_vote_may_move_to_the_side_that_is_to_keep_the_quorum_until_that_has_it() {
        let founded = State::found(&fixture::genesis(&fixture::hosts(3))).unwrap().description();
        let (side, beyond) = ("FR".parse().unwrap(), "DE".parse().unwrap());
        let last_moves_home = |on_side: usize| {
            let mut before = founded.clone();
            before.policy.cut.home_cut = Some(side);
            for (number, member) in before.members.iter_mut().enumerate() {
                member.jurisdiction = if number < on_side { side } else { beyond };
            }
            let mut after = Description { applied: before.applied + 1, ..before.clone() };
            (after.members[2].node, after.members[2].jurisdiction) = (NodeId::default(), side);
            let mut checker = Eviction::default();
            checker.described(&before, |_| true).unwrap();
            checker.described(&after, |_| true)
        };
        assert_eq!(last_moves_home(1), Ok(()));
        assert!(last_moves_home(2).is_err());
    }

    #[test]
    fn what_a_dead_process_counted_is_forgotten() {
        let mut checker = Eviction::default();
        checker.counted(1, 7, true, false).unwrap();
        checker.ended(1);
        assert!(checker.look(|_| true).is_empty());
        assert_eq!(checker.looked_at(), 1);
    }
}
