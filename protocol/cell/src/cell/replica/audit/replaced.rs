//! A snapshot can replace a voter's copy before anybody has noticed that the copy was forked or rolled back. The voter
//! therefore keeps it in memory for a few rounds, and has the others compare it with their history.

use bocage_base::id::{NodeId, ReplicaId};
use bocage_membership::attestation::{Attestation, Attested};

use super::{Note, Replica};
use crate::cell::{State, data::DataBug};

/// The rounds in which a replaced copy is shown to the other voters.
const ROUNDS_MAX: u32 = 5;

#[derive(Debug)]
pub(in crate::cell::replica) struct Replaced {
    /// Of its last entry.
    pub(super) point: Attestation,
    /// Where its log ended when it was loaded.
    pub(super) opened_at: u64,
    state: Box<State>,
    rounds: u32,
}

impl Replica {
    /// Puts a snapshot's state in place. Of several in quick succession, the first replaces the copy that matters.
    pub(in crate::cell::replica) fn replace_state(&mut self, new: State) {
        if !self.conflicts().is_empty() {
            self.give_up_side();
        } else if self.audit.replaced.is_none()
            && !DataBug::ForgottenCopy.is_planted()
            && let Some((point, state)) = self.attestation(self.audited_index()).zip(self.state.take())
        {
            self.audit.replaced =
                Some(Replaced { point, opened_at: self.audit.opened_at, state: Box::new(state), rounds: 0 });
        }
        self.state = Some(new);
    }

    pub(super) fn show_replaced(&mut self) {
        self.audit.replaced.take_if(|it| it.rounds == ROUNDS_MAX);
        let Some(replaced) = &mut self.audit.replaced else { return };
        replaced.rounds += 1;
        let point = replaced.point;
        let note = Note::Backing(self.sign(&point));
        for voter in self.other_voters() {
            self.note(voter, &note);
        }
    }

    /// Answers only if the sender's former copy has left this replica's history.
    pub(super) fn compare_replaced(&mut self, from: (ReplicaId, NodeId), signed: &Attested) {
        let Some((_, heard)) = self.open_attested(signed.clone()).filter(|(node, _)| *node == from.1) else { return };
        if self.attestation(heard.says.index).is_some_and(|own| contradict(&own, &heard.says)) {
            self.send_attestation(&[from], heard.says.index, false);
        }
    }

    pub(super) fn keep_replaced_if_forked(&mut self, theirs: &Attestation) {
        let is_erased = self.state.as_ref().is_some_and(State::is_erased);
        if let Some(Replaced { point, state, .. }) =
            self.audit.replaced.take_if(|it| !is_erased && contradict(&it.point, theirs))
        {
            self.audit.aside = self.aside(&state);
            self.tell_of_aside(point.index);
        }
    }
}

fn contradict(a: &Attestation, b: &Attestation) -> bool {
    (a.epoch, a.index) == (b.epoch, b.index) && a.history != b.history
}
