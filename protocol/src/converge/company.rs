//! Who shares an app's converging stores with this node: who are members now, and who were and may still bring what they wrote.
//!
//! All members may change while one is away. So those who come are told who has left before them, and who has left asks his way
//! from one that he knew to the next ([`heirs`](super::heirs)).
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::wire::FORMER_MAX;
use crate::{id::NodeId, time::Timestamp};

/// Who was a member may bring what it wrote for so long, by wall clocks. What nobody has taken by then it deletes.
pub const FORMER_KEPT: Duration = Duration::from_hours(7 * 24);

/// Who has left goes by others' word to no more nodes while its process lives: each is dialled.
const FOLLOWED_MAX: usize = 64;

/// See the module.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Company {
    /// Without this node.
    pub(super) members: BTreeSet<NodeId>,
    /// With when each left.
    pub(super) former: BTreeMap<NodeId, Timestamp>,
    /// When this node itself has left.
    pub(super) left: Option<Timestamp>,
    followed: usize,
}

impl Company {
    pub(super) const fn new(
        members: BTreeSet<NodeId>,
        former: BTreeMap<NodeId, Timestamp>,
        left: Option<Timestamp>,
    ) -> Self {
        Self { members, former, left, followed: 0 }
    }

    /// Whether it may speak about this app.
    pub(super) fn admits(&self, node: NodeId) -> bool {
        self.members.contains(&node) || self.former.contains_key(&node)
    }

    /// The cell says that these are the members.
    pub(super) fn become_of(&mut self, members: BTreeSet<NodeId>, now: Timestamp) {
        self.former.extend(self.members.difference(&members).map(|gone| (*gone, now)));
        self.former.retain(|node, since| !members.contains(node) && now.since(*since) < FORMER_KEPT);
        while self.former.len() > FORMER_MAX {
            let first = self.former.iter().min_by_key(|(node, since)| (**since, **node)).map(|(node, _)| *node);
            let Some(first) = first else { break };
            self.former.remove(&first);
        }
        self.members = members;
    }

    /// One who is admitted says that `node` was a member until `since`; whether that is news. Nobody is heard for longer by that than
    /// he is himself, and half of the room stays for those whom this node sees leave.
    pub(super) fn hear_of(&mut self, from: NodeId, node: NodeId, since: Timestamp, now: Timestamp) -> bool {
        let since = since.min(self.former.get(&from).copied().unwrap_or(now));
        let is_news = !self.admits(node) && self.former.len() < FORMER_MAX / 2 && now.since(since) < FORMER_KEPT;
        if is_news {
            self.former.insert(node, since);
        }
        is_news
    }

    /// One who was a member when this node left says that `heir` took over; whether that is news.
    pub(super) fn follow(&mut self, from: NodeId, heir: NodeId) -> bool {
        let may = self.left.is_some() && self.members.contains(&from) && self.followed < FOLLOWED_MAX;
        let is_news = may && self.members.insert(heir);
        if is_news {
            self.former.remove(&heir);
            self.followed += 1;
        }
        is_news
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_hours(24);
    const START: Timestamp = Timestamp(1_000_000);

    fn node(number: u8) -> NodeId {
        NodeId([number; 32])
    }

    /// Node 1 is a member, node 2 has left at the start.
    fn company() -> Company {
        Company::new([node(1)].into(), [(node(2), START)].into(), None)
    }

    #[test]
    fn who_has_left_gets_nobody_in_for_longer_than_himself() {
        let (mut company, now) = (company(), START + DAY * 6);
        assert!(company.hear_of(node(2), node(3), now + DAY, now));
        assert!(company.hear_of(node(1), node(4), now + DAY, now));
        assert_eq!((company.former[&node(3)], company.former[&node(4)]), (START, now));
        assert!(!company.hear_of(node(1), node(2), now, now), "nor is anybody's time made longer");
        assert!(!company.hear_of(node(1), node(5), START, now + DAY));
    }

    #[test]
    fn only_who_has_left_follows_and_only_a_members_word_and_not_for_ever() {
        let mut company = company();
        assert!(!company.follow(node(1), node(3)));
        company.left = Some(START);
        assert!(!company.follow(node(2), node(3)));
        assert_eq!((3..=255).filter(|heir| company.follow(node(1), node(*heir))).count(), FOLLOWED_MAX);
    }
}
