//! An elector's place in one version of the charter, and the key by which he votes there.
//!
//! Ballots are counted by the charter alone, never by what a node has heard of successions: else nodes would count differently, and a
//! change of key would undo old certificates. So a vote follows its operator to a new key by an amendment, and whether a seat is
//! really his is for the electors to see before they say yes. Their nodes see it for them: [`RollShown::objection`].
use std::collections::BTreeSet;

use bocage_base::id::OperatorId;
use minicbor::{Decode, Encode};

use super::{Charter, Member, RollShown};
use crate::identity::{Genesis, PublicKey};

/// An operator's genesis, with the key by which he votes in place of his first.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub struct Seat(#[n(0)] Genesis);

/// Why nobody should say yes to a version of the charter. Each names an elector.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Objection {
    /// Whatever his name is.
    #[error("it lists {0} as an elector, but that operator is not a member")]
    NoMember(String),
    /// The mover's own, or a dead one; or this node has not heard of it yet.
    #[error("it assigns the vote of {0} to a key that is not theirs")]
    OtherKey(String),
    /// By two of his keys.
    #[error("it gives {0} two votes")]
    Twice(String),
}

impl Seat {
    /// That of an operator who votes by this key.
    #[must_use]
    pub fn new(operator: &Genesis, key: PublicKey) -> Self {
        Self(Genesis { key, ..operator.clone() })
    }

    /// What ballots name as their elector: the operator's own id as long as he votes by his first key.
    #[must_use]
    pub fn id(&self) -> OperatorId {
        self.0.operator()
    }

    /// What people call the elector.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// The one key that signs his motions, ballots and invites.
    #[must_use]
    pub const fn key(&self) -> PublicKey {
        self.0.key
    }

    /// Whether it is made out to this operator, by whatever key. Anybody can make out such a one.
    #[must_use]
    pub fn names(&self, operator: &Genesis) -> bool {
        *self == Self::new(operator, self.key())
    }
}

impl From<Genesis> for Seat {
    /// By the operator's first key.
    fn from(operator: Genesis) -> Self {
        Self(operator)
    }
}

impl RollShown {
    /// The seat that a new version gives a member: by his current key, as far as this node has heard.
    #[must_use]
    pub fn seat_of(&self, member: &Member) -> Seat {
        let first = &member.operator;
        Seat::new(first, self.new_keys.get(&first.operator()).copied().unwrap_or(first.key))
    }

    /// The member, or former member, to whom a seat is made out. Of namesakes, he whose key it has.
    #[must_use]
    pub fn holder(&self, seat: &Seat) -> Option<&Member> {
        let named = self.members.iter().filter(|member| seat.names(&member.operator));
        named.max_by_key(|member| (self.seat_of(member) == *seat, member.operator.key == seat.key()))
    }

    /// What speaks against a version that was moved, if anything does: each seat that the version before did not have must be a
    /// member's only one, by his current key. Nothing that is counted depends on it.
    #[must_use]
    pub fn objection(&self, moved: &Charter) -> Option<Objection> {
        let before = self.versions.iter().find(|version| version.hash == moved.previous);
        let mut seated = BTreeSet::new();
        moved.electorate.iter().find_map(|seat| {
            let is_new = before.is_none_or(|before| !before.charter.electorate.contains(seat));
            let objection = match self.holder(seat) {
                Some(holder) if !seated.insert(holder.operator.operator()) => Objection::Twice,
                _ if !is_new => return None,
                None | Some(Member { excluded: Some(_), .. }) => Objection::NoMember,
                Some(holder) if self.seat_of(holder) != *seat => Objection::OtherKey,
                Some(_) => return None,
            };
            Some(objection(seat.name().to_owned()))
        })
    }
}
