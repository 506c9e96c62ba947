//! Cell time ends locks and erases deleted apps. A follower takes any timestamp on an entry that is said to be
//! committed, so one that is far ahead needs the word of two operators, unless a voter is unreachable.

use std::{collections::BTreeMap, time::Duration};

use bocage_base::{
    id::{NodeId, OperatorId},
    time::Timestamp,
};
use bocage_store::store::LogEntry;

use super::{ROUND, Replica, letter};
use crate::cell::{RaftMessage, data::DataBug};

/// How far one operator can move cell time ahead of a follower's clock.
const LEAP_MAX: Duration = Duration::from_mins(5);

/// The latest timestamp that each voter's operator has sent as committed, if it was too far ahead.
pub(super) type Leaps = BTreeMap<OperatorId, Timestamp>;

impl Replica {
    /// Cuts an append short before the first unconfirmed leap. Returns whether anything is left of it.
    pub(in crate::cell::replica) fn hold_back_leaps(&mut self, from: NodeId, message: &mut RaftMessage) -> bool {
        let stamp = |entry: &LogEntry| if entry.kind == 0 { letter::stamp(&entry.data) } else { Timestamp(0) };
        let limit = self.now.wall + LEAP_MAX;
        if !self.is_guarded() || message.entries.iter().all(|it| stamp(it) <= limit) {
            return true;
        }
        let others = self.other_voters();
        let can_ask = others.len() > 1 && others.iter().all(|(_, node)| *node == from || self.missing.is_linked(*node));
        if !can_ask || DataBug::UnconfirmedLeap.is_planted() {
            return true;
        }
        let sender = self.voters().find(|it| it.node == from).map(|it| it.operator);
        let committed = message.entries.iter().filter(|it| it.index <= message.commit).map(stamp).max();
        self.audit.leaps.extend(sender.zip(committed));
        let mut claims: Vec<_> = self.audit.leaps.values().copied().collect();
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
}
