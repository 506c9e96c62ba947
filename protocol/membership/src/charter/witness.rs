//! The one thing about members that needs one place: the node that an invite names counts its uses, so that one use is one use.
use std::collections::{BTreeMap, BTreeSet};

use bocage_base::{
    codec::{self, Blob},
    id::{NodeId, OperatorId},
    time::Timestamp,
};
use minicbor::{Decode, Encode};

use super::{Case, Counted, Invite, InviteId, MOTION_LIFE, Register, Stamp};

/// Keys in the store begin so, and go on with an invite's id.
const PREFIX: &[u8] = b"charter/uses/";

/// Who used an invite.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
struct Uses {
    #[n(0)]
    operators: Vec<OperatorId>,
    /// Uses are remembered so long.
    #[n(1)]
    until: Timestamp,
}

/// What a node has counted.
#[derive(Debug)]
pub(super) struct Witness {
    me: NodeId,
    uses: BTreeMap<InviteId, Uses>,
}

/// A stamp to sign, and what must be on the disk with it.
pub(super) struct Count {
    pub(super) stamp: Stamp,
    pub(super) key: Blob,
    pub(super) value: Blob,
}

impl Witness {
    /// As the disk has it.
    pub(super) fn recall(me: NodeId, keyed: &BTreeMap<Blob, Blob>) -> Self {
        let read = |(key, value): (&Blob, &Blob)| {
            let id = InviteId(key.strip_prefix(PREFIX)?.try_into().ok()?);
            Some((id, codec::decode("uses of an invite", value).ok()?))
        };
        Self { me, uses: keyed.iter().filter_map(read).collect() }
    }

    /// The invite that a case claims, if this node is to count it and has not.
    pub(super) fn awaited<'a>(&self, case: &'a Case) -> Option<&'a Invite> {
        case.invites().find(|invite| invite.witness == self.me).filter(|_| case.is_claimed() && case.stamp().is_none())
    }

    /// Counts the use of an invite for a motion that claims it, once.
    pub(super) fn count(&mut self, register: &Register, case: &Case, wall: Timestamp) -> Option<Count> {
        // Only then is it known that those who signed the invite are electors.
        let version = register.version(&case.motion.charter)?;
        let is_over = version.until.is_some_and(|until| until <= wall);
        let (invite, newcomer) = (self.awaited(case)?, case.newcomer()?.operator());
        // A use admits once: by a second motion an operator would come back after its exclusion.
        let stamped = stamped_users(register, invite);
        let is_again = stamped.contains(&newcomer);
        if is_again && !register.admitted().excluded(&newcomer) {
            // Another node of that operator joins: the first motion holds for it.
            return None;
        }
        let uses = self.uses.entry(invite.id).or_default();
        uses.until = uses.until.max(invite.expires);
        let forgotten: Vec<OperatorId> = stamped.into_iter().filter(|user| !uses.operators.contains(user)).collect();
        uses.operators.extend(forgotten);
        let number = uses.operators.iter().position(|user| *user == newcomer);
        let counted = match number {
            _ if is_again => Counted::Used,
            Some(number) => Counted::Use(u32::try_from(number).unwrap_or(u32::MAX)),
            None if is_over || invite.expires <= wall => Counted::Expired,
            None if uses.operators.len() >= usize::try_from(invite.uses).unwrap_or(usize::MAX) => Counted::Used,
            None => {
                uses.operators.push(newcomer);
                Counted::Use(u32::try_from(uses.operators.len() - 1).unwrap_or(u32::MAX))
            }
        };
        let stamp = Stamp { motion: case.id, invite: invite.id, counted, at: wall };
        Some(Count { stamp, key: key_of(invite.id), value: codec::encode(uses) })
    }

    /// Forgets invites that no motion can claim any more. Their keys in the store.
    pub(super) fn sweep(&mut self, wall: Timestamp) -> Vec<Blob> {
        self.uses.extract_if(.., |_, uses| uses.until + MOTION_LIFE <= wall).map(|(id, _)| key_of(id)).collect()
    }
}

/// For whom cases show an invite to have been counted. A witness that has lost its disk learns it so.
fn stamped_users(register: &Register, invite: &Invite) -> BTreeSet<OperatorId> {
    // Not by its id, which anybody can give to an invite of his own.
    let is_ours = |case: &&Case| case.invites().any(|it| it == invite);
    let used = register.cases().filter(is_ours).filter(|case| matches!(case.stamp(), Some(Counted::Use(_))));
    used.filter_map(|case| Some(case.newcomer()?.operator())).collect()
}

fn key_of(id: InviteId) -> Blob {
    [PREFIX, &id.0].concat().into()
}
