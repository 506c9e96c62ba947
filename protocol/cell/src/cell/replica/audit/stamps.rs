//! Cell time ends locks and erases deleted apps. A follower takes any timestamp on an entry that is said to be
//! committed, so one that is far ahead needs the word of two operators, unless a voter does not answer.

use std::{collections::BTreeMap, time::Duration};

use bocage_base::{
    id::{NodeId, OperatorId, ReplicaId},
    time::{Instant, Timestamp},
};
use bocage_store::store::LogEntry;

use super::{Note, ROUND, Replica, letter};
use crate::cell::{RaftMessage, data::DataBug};

/// How far one operator can move cell time ahead of a follower's clock.
const LEAP_MAX: Duration = Duration::from_mins(5);
/// A voter that ignores this many probes, at least a second apart, is not waited for. Its node may have lost the replica.
const UNANSWERED_MAX: u32 = 8;
/// After this long without a probe, a silent voter may be back.
const SILENCE_LASTS: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct Leaps {
    /// The latest timestamp that each voter's operator has sent as committed, if it was too far ahead.
    claims: BTreeMap<OperatorId, Timestamp>,
    /// The probes since each voter's last audit message.
    unanswered: BTreeMap<ReplicaId, u32>,
    probed: Instant,
}

impl Leaps {
    pub(super) fn heard(&mut self, voter: ReplicaId) {
        self.unanswered.remove(&voter);
    }

    fn is_silent(&self, voter: ReplicaId) -> bool {
        self.unanswered.get(&voter).is_some_and(|probes| *probes > UNANSWERED_MAX)
    }
}

impl Replica {
    /// Cuts an append short before the first unconfirmed leap. Returns whether anything is left of it.
    pub(in crate::cell::replica) fn hold_back_leaps(&mut self, from: NodeId, message: &mut RaftMessage) -> bool {
        let stamp = |entry: &LogEntry| if entry.kind == 0 { letter::stamp(&entry.data) } else { Timestamp(0) };
        let limit = self.steady_wall() + LEAP_MAX;
        if !self.is_guarded() || message.entries.iter().all(|it| stamp(it) <= limit) {
            return true;
        }
        let others = self.other_voters();
        self.probe(&others);
        let answers = |id, node| self.missing.is_linked(node) && !self.audit.leaps.is_silent(id);
        let can_ask = others.len() > 1 && others.iter().all(|(id, node)| *node == from || answers(*id, *node));
        if !can_ask || DataBug::UnconfirmedLeap.is_planted() {
            return true;
        }
        let sender = self.voters().find(|it| it.node == from).map(|it| it.operator);
        let committed = message.entries.iter().filter(|it| it.index <= message.commit).map(stamp).max();
        self.audit.leaps.claims.extend(sender.zip(committed));
        let mut claims: Vec<_> = self.audit.leaps.claims.values().copied().collect();
        claims.sort_unstable();
        let limit = claims.iter().nth_back(1).map_or(limit, |second| limit.max(*second));
        let Some(first) = message.entries.iter().position(|it| stamp(it) > limit) else { return true };
        message.entries.truncate(first);
        if self.now.instant.since(self.asked_who_leads) >= ROUND {
            // The other followers answer with their committed entries.
            self.ask_who_leads();
        }
        first > 0
    }

    /// Sends the one question that every working replica answers, whatever its log holds.
    fn probe(&mut self, voters: &[(ReplicaId, NodeId)]) {
        let leaps = &mut self.audit.leaps;
        let pause = self.now.instant.since(leaps.probed);
        if pause < ROUND {
            return;
        }
        leaps.probed = self.now.instant;
        leaps.unanswered.retain(|id, _| pause < SILENCE_LASTS && voters.iter().any(|(voter, _)| voter == id));
        for voter in voters {
            let probes = self.audit.leaps.unanswered.entry(voter.0).or_default();
            *probes = probes.saturating_add(1);
            self.note(*voter, &Note::AmIRemoved);
        }
    }
}
