//! A voter deletes its state only when two operators confirm its removal. Otherwise it stays if another voter denies
//! the removal, and sets its state aside if none answers.

use std::{collections::BTreeSet, time::Duration};

use bocage_base::{
    id::{ContentHash, NodeId, OperatorId, ReplicaId},
    time::Instant,
};
use bocage_membership::identity::{NodeCertificate, Signed};

use super::{Note, Replica, letter::MEMBERS_MAX};
use crate::cell::{State, data::DataBug};

/// How long a voter waits for its removal to be confirmed.
const CONFIRMATION_WAIT: Duration = Duration::from_secs(10);
const ASK_EVERY: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct Leaving {
    since: Instant,
    next_ask: Instant,
    confirmed_by: BTreeSet<OperatorId>,
    is_denied: bool,
    /// The state in which it was shown to be removed. It is not verified, and only names the voters to ask.
    shown: Option<Box<State>>,
}

impl Replica {
    /// Its own log says that it was removed, or the node `by` does.
    pub(in crate::cell::replica) fn leave_if_confirmed(&mut self, by: Option<NodeId>, shown: Option<State>) {
        let (since, operator) = (self.now.instant, by.and_then(|node| self.operator_of_member(node)));
        let leaving = self.audit.leaving.get_or_insert_with(|| Leaving { since, ..Leaving::default() });
        leaving.confirmed_by.extend(operator);
        leaving.shown = shown.map(Box::new).or(leaving.shown.take());
        self.wake();
        self.tick_leaving();
    }

    pub(super) fn tick_leaving(&mut self) {
        let Some(mut leaving) = self.audit.leaving.take() else { return };
        let now = self.now.instant;
        let is_cautious = self.is_guarded() && self.audit.has_voted && !DataBug::UnconfirmedRemoval.is_planted();
        if is_cautious && leaving.confirmed_by.len() < 2 {
            if now.since(leaving.since) < CONFIRMATION_WAIT {
                if now >= leaving.next_ask {
                    leaving.next_ask = now + ASK_EVERY;
                    self.ask_on_removal(leaving.shown.as_deref());
                }
                self.audit.leaving = Some(leaving);
                return;
            }
            if leaving.is_denied && !self.has_applied_own_removal() {
                return;
            }
            self.set_aside();
        }
        if let Some(shown) = leaving.shown {
            self.state = Some(*shown);
        }
        self.end();
    }

    fn ask_on_removal(&mut self, shown: Option<&State>) {
        let shown = shown.into_iter().flat_map(State::heirs).take(MEMBERS_MAX);
        let known = self.who_may_know().into_iter().map(|(id, node)| (ReplicaId(id), node));
        for voter in known.chain(shown).filter(|(_, node)| *node != self.me).collect::<BTreeSet<_>>() {
            self.note(voter, &Note::AmIRemoved);
        }
    }

    pub(super) fn answer_on_removal(&mut self, asker: (ReplicaId, NodeId)) {
        let Some(state) = &self.state else { return };
        let is_removed = state.members().all(|it| it.replica != asker.0);
        let certificate = self.identity.signed_certificate().clone();
        self.note(asker, &Note::Removal { is_removed, anchor: state.anchor(), certificate });
    }

    pub(super) fn hear_on_removal(
        &mut self,
        from: NodeId,
        is_removed: bool,
        anchor: Option<ContentHash>,
        certificate: &Signed<NodeCertificate>,
    ) {
        if self.audit.leaving.is_none() || anchor != self.state.as_ref().and_then(State::anchor) {
            return;
        }
        let (operator, is_member) = (self.operator_of(from, certificate), self.operator_of_member(from).is_some());
        if let Some(leaving) = &mut self.audit.leaving {
            leaving.confirmed_by.extend(operator.filter(|_| is_removed));
            leaving.is_denied |= is_member && !is_removed;
        }
        self.tick_leaving();
    }
}
