//! What this node remembers of cells that its replicas have left: who had left before them, and who stayed. Somebody who was away for longer may
//! know nobody else whom he could ask; without an answer his replica would wait for ever, his node would send its clients there, and
//! his cell would count on a vote that it never gets.
//! Where the app has ended, all have left.
use std::collections::BTreeMap;

use minicbor::{Decode, Encode};

use crate::{
    cell::{self, Message, RaftMessage, State},
    codec::{self, Blob},
    id::{CellId, NodeId, ReplicaId},
    kept::{self, key_of},
    time::Timestamp,
};

const PREFIX: &[u8] = b"former/";
/// Cells remembered, each some hundred bytes. Of one more, the one that was left first is forgotten.
const CELLS_MAX: usize = 4_096;

/// The cells that this node has left.
#[derive(Debug, Default)]
pub(super) struct Former {
    cells: BTreeMap<CellId, Remembered>,
}

#[derive(Clone, Debug, Encode, Decode)]
struct Remembered {
    #[n(0)]
    line: u64,
    /// The replica that was here is the last of them.
    #[n(1)]
    left: Vec<(ReplicaId, NodeId)>,
    #[n(2)]
    at: Timestamp,
    /// The voters that it left behind.
    #[n(3)]
    heirs: Option<Vec<(ReplicaId, NodeId)>>,
    /// Index and term of the last entry that it knew to be agreed.
    #[n(4)]
    agreed: Option<(u64, u64)>,
}

impl Former {
    /// As it was kept.
    pub(super) fn open(keyed: &BTreeMap<Blob, Blob>) -> Self {
        Self { cells: kept::by_cell(keyed, PREFIX) }
    }

    /// A replica here has left; `state` is the last that it knew. What to keep, and what to forget.
    pub(super) fn leave(
        &mut self,
        state: &State,
        own: (ReplicaId, NodeId),
        agreed: Option<(u64, u64)>,
        at: Timestamp,
    ) -> Vec<(Blob, Option<Blob>)> {
        let members = state.members().filter(|_| state.removed().is_some()).map(|member| (member.replica, member.node));
        let mut left: Vec<_> = state.left().chain(members).filter(|it| *it != own).collect();
        left.push(own);
        let heirs = state.removed().is_none().then(|| state.heirs());
        let remembered = Remembered { line: state.line(), left, at, heirs, agreed };
        let kept = (key_of(PREFIX, state.cell()), Some(codec::encode(&remembered)));
        self.cells.insert(state.cell(), remembered);
        let surplus = self.cells.len() > CELLS_MAX;
        let oldest = self.cells.iter().filter(|_| surplus).min_by_key(|(_, it)| it.at).map(|(cell, _)| *cell);
        let forgotten = oldest.map(|cell| {
            self.cells.remove(&cell);
            (key_of(PREFIX, cell), None)
        });
        std::iter::once(kept).chain(forgotten).collect()
    }

    /// For a node that starts with a replica of that line: that it has left, if it has. It would ask only after seconds without a leader,
    /// and hold its clients' requests so long.
    pub(super) fn greet(&self, cell: CellId, line: u64, node: NodeId) -> Option<Message> {
        let asker = self.cells.get(&cell)?.left.iter().filter(|(_, of)| *of == node).max()?;
        self.answer(cell, line, *asker)
    }

    /// For a replica of that line that asks who leads: that it has left, as far as this node knew when it left itself; else whom to ask.
    pub(super) fn answer(&self, cell: CellId, line: u64, asker: (ReplicaId, NodeId)) -> Option<Message> {
        let remembered = self.cells.get(&cell).filter(|it| it.line == line)?;
        if remembered.left.contains(&asker) {
            return Some(Message::Left { line, replica: asker.0, heirs: None });
        }
        // With the asker's own id it would say that he has left.
        let (own, _) = remembered.left.last().filter(|(own, _)| *own != asker.0)?;
        Some(Message::Left { line, replica: *own, heirs: Some(remembered.heirs.clone()?) })
    }

    /// For a replica of that line that asks the one that was here for its vote: what was agreed. Without it he may wait for that vote for ever.
    pub(super) fn decline(&self, cell: CellId, line: u64, asked: &RaftMessage) -> Option<Message> {
        let was_here = |it: &&Remembered| it.line == line && it.left.last().is_some_and(|(own, _)| own.0 == asked.to);
        let agreed = self.cells.get(&cell).filter(was_here)?.agreed?;
        Some(Message::Raft { line, message: cell::declined(asked, agreed)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        cell::{
            CellConfig, Command, Evidence, Outcome, Repair, Role,
            fixture::{self, Host},
        },
        cells::{Cells, Output},
        machine::Machine as _,
        membership::Liveness,
        random::Seed,
        store::{CellBoot, CellSnapshot, SnapshotMeta},
        time::Now,
    };

    /// What the third of three hosts has on disk once another has taken its place, while these replicas vote.
    fn replaced(hosts: &[Host], voters: &[u64]) -> (CellId, CellBoot) {
        let mut state = State::found(&fixture::genesis(hosts)).expect("three hosts found it");
        let newcomer = Host::new("nina", "new site", "NL");
        let verdicts = hosts[..2].iter().map(|host| host.verdict(hosts[2].node(), Liveness::Down));
        let join = Repair::AddLearner {
            replaces: Some(ReplicaId(3)),
            evidence: Evidence::Down(verdicts.collect()),
            candidate: newcomer.candidate(),
            grant: newcomer.grant_to(&state, Role::Learn),
        };
        let promote = Repair::Promote { learner: ReplicaId(4), leaves: Some(ReplicaId(3)) };
        for repair in [join, promote] {
            let entry = fixture::entry(&state, Command::Repair(Box::new(repair)));
            assert_eq!(state.apply(state.applied() + 1, &entry).outcome, Outcome::Done);
        }
        let meta = SnapshotMeta { index: state.applied(), term: 1, voters: voters.to_vec(), ..SnapshotMeta::default() };
        let snapshot = Some(CellSnapshot { meta, state: state.encode() });
        (state.cell(), CellBoot { snapshot, ..CellBoot::default() })
    }

    #[test]
    fn who_stopped_between_leaving_a_cell_and_forgetting_it_forgets_it_when_he_starts() {
        let hosts = fixture::hosts(3);
        let starts = |voters: &[u64]| {
            let (cell, boot) = replaced(&hosts, voters);
            let (found, keyed) = (BTreeMap::from([(cell, boot)]), BTreeMap::new());
            let (config, seed) = (CellConfig::default(), Seed([1; 32]));
            let mut cells = Cells::open(config, seed, hosts[2].identity(), found, &keyed, Now::default());
            let said: Vec<Output> = std::iter::from_fn(|| cells.poll_output()).collect();
            (cells.len(), said)
        };
        let (replicas, said) = starts(&[1, 2, 4]);
        assert_eq!(replicas, 0);
        let [Output::Keep { value: Some(kept), .. }, Output::Closed(_)] = &said[..] else { panic!("{said:?}") };
        let remembered: Remembered = codec::decode("what is remembered", kept).expect("it was just encoded");
        assert!(remembered.agreed.is_some(), "those who stayed may ask it for its vote");
        let (replicas, said) = starts(&[1, 2, 3]);
        assert_eq!(replicas, 1, "the others may need its vote to go on without it: {said:?}");
    }

    #[test]
    fn who_left_is_remembered_over_a_restart_and_nobody_else_is_said_to_have() {
        let hosts = fixture::hosts(3);
        let state = State::found(&fixture::genesis(&hosts)).unwrap();
        let [own, other] = [(ReplicaId(1), hosts[0].node()), (ReplicaId(2), hosts[1].node())];
        let kept = Former::default().leave(&state, own, None, Timestamp(1));
        let disk = kept.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
        let former = Former::open(&disk);
        let (line, answer) = (state.line(), |line, asker| former.answer(state.cell(), line, asker));
        assert_eq!(answer(line, own), Some(Message::Left { line, replica: own.0, heirs: None }));
        let heirs = Some(state.members().map(|member| (member.replica, member.node)).collect());
        assert_eq!(answer(line, other), Some(Message::Left { line, replica: own.0, heirs }));
        assert_eq!(answer(line, (own.0, other.1)), None, "that replica was another node's");
        assert_eq!(answer(line + 1, own), None);
        assert_eq!(former.greet(state.cell(), line, own.1), answer(line, own));
        assert_eq!(former.greet(state.cell(), line, other.1), None);
    }

    #[test]
    fn a_candidate_is_told_what_is_agreed_of_the_entries_that_he_holds() {
        let hosts = fixture::hosts(3);
        let state = State::found(&fixture::genesis(&hosts)).expect("three hosts found it");
        let kept = Former::default().leave(&state, (ReplicaId(3), hosts[2].node()), Some((30, 2)), Timestamp(1));
        let former = Former::open(&kept.into_iter().filter_map(|(key, value)| Some((key, value?))).collect());
        let told = |to, (index, log_term), commit| {
            let asked = RaftMessage { kind: 17, to, from: 4, term: 4, index, log_term, commit, ..Default::default() };
            let Message::Raft { message, .. } = former.decline(state.cell(), state.line(), &asked)? else { panic!() };
            assert_eq!((message.to, message.from, message.term, message.reject), (4, 3, 3, true));
            Some((message.commit, message.commit_term))
        };
        assert_eq!([told(3, (30, 2), 29), told(3, (31, 3), 29)], [Some((30, 2)); 2]);
        assert_eq!(told(3, (29, 2), 28), Some((29, 2)));
        assert_eq!(told(3, (30, 2), 30), None, "he knows");
        assert_eq!(told(3, (30, 1), 29), None, "his are other entries");
        assert_eq!(told(5, (30, 2), 29), None, "a later replica on this node is meant");
    }

    /// Who was away from before the end until after the grace would keep his copy for ever.
    #[test]
    fn of_an_ended_app_every_member_has_left() {
        let hosts = fixture::hosts(3);
        let founding = fixture::Founding::of(&hosts);
        let mut state = State::found(&founding.genesis()).expect("three hosts found it");
        let remove = founding.tenant.command(&state, fixture::op("t", 1), crate::cell::TenantAction::Remove);
        state.apply(state.applied() + 1, &fixture::entry(&state, remove));
        let mut former = Former::default();
        former.leave(&state, (ReplicaId(1), hosts[0].node()), None, Timestamp(1));
        let (line, replica) = (state.line(), ReplicaId(3));
        let answer = former.answer(state.cell(), line, (replica, hosts[2].node()));
        assert_eq!(answer, Some(Message::Left { line, replica, heirs: None }));
    }

    #[test]
    fn of_too_many_the_one_that_was_left_first_is_forgotten() {
        let hosts = fixture::hosts(3);
        let state = State::found(&fixture::genesis(&hosts)).unwrap();
        let own = (ReplicaId(1), hosts[0].node());
        let remembered = |at| Remembered { line: 1, left: vec![own], at: Timestamp(at), heirs: None, agreed: None };
        let cells = (0..CELLS_MAX as u64).map(|n| (CellId::of(&n.to_be_bytes()), remembered(n + 5)));
        let mut former = Former { cells: cells.collect() };
        let kept = former.leave(&state, own, None, Timestamp(9_999));
        assert_eq!(kept[1], (key_of(PREFIX, CellId::of(&0_u64.to_be_bytes())), None));
        assert_eq!((kept.len(), former.cells.len()), (2, CELLS_MAX));
    }
}
