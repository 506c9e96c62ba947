//! Commands that apply only with the signatures of several operators.
use bocage_base::id::ContentHash;
use bocage_membership::{
    attestation::Deputy,
    identity::{Signed, Statement},
};
use minicbor::{Decode, Encode};

use super::command::{Action, Command};
use crate::{
    Deed, GroupId, Guard, Node, Order,
    codec::{Data, encode},
};

#[derive(Clone, Debug, Encode, Decode)]
pub(crate) struct Motion {
    /// The node that asks for it.
    #[n(0)]
    pub by: Node,
    #[n(1)]
    pub command: Data,
    #[n(2)]
    pub order: Option<Order>,
}

impl Motion {
    /// What a seal signs. It is valid in no other group or epoch.
    pub(super) fn subject(&self, group: GroupId, recovery: u64) -> ContentHash {
        ContentHash::of(&encode(&(group, recovery, self)))
    }
}

#[derive(Clone, Debug, Encode, Decode)]
struct Approval(#[n(0)] ContentHash);

impl Statement for Approval {
    const DOMAIN: &'static str = "bocage/v1/volume-approval";
}

/// One node's approval of a motion.
#[derive(Clone, Debug, Encode, Decode)]
pub(crate) struct Seal {
    #[n(0)]
    approval: Signed<Approval>,
    #[n(1)]
    deputy: Signed<Deputy>,
}

impl Seal {
    pub(super) fn new(guard: &Guard, subject: ContentHash) -> Option<Self> {
        guard.keys().map(|(key, deputy)| Self { approval: Signed::seal(&key, &Approval(subject)), deputy })
    }

    pub(super) fn signer(&self, subject: ContentHash) -> Option<Node> {
        let is_valid = self.approval.verify().ok()?.into_inner().0 == subject
            && self.deputy.verify().ok()?.key == self.approval.key();
        is_valid.then(|| Node(self.deputy.key().0))
    }
}

impl Command {
    pub(super) fn needs_seals(&self) -> bool {
        match self {
            Self::Write { .. } | Self::Lease { .. } | Self::Close { .. } | Self::Sealed(..) => false,
            Self::Attach { .. } | Self::Configure(_) | Self::Raise(_) => true,
            Self::Request { action, .. } => action.needs_seals(),
        }
    }

    /// The member on whose behalf a sealed command acts.
    pub(super) fn actor(&self) -> Option<u64> {
        match self {
            Self::Attach { member, .. }
            | Self::Request { action: Action::Stage { member, .. } | Action::AddCut { member, .. }, .. } => {
                Some(*member)
            }
            _ => None,
        }
    }
}

impl Action {
    pub(super) fn needs_seals(&self) -> bool {
        match self {
            Self::Barrier
            | Self::Swap { .. }
            | Self::Hold { .. }
            | Self::StopWriter { .. }
            | Self::Decline { .. }
            | Self::Cut { .. } => false,
            Self::DeleteVolume(_)
            | Self::Stage { .. }
            | Self::AddSnapshot { .. }
            | Self::DeleteSnapshot(_)
            | Self::TrashVolume(..)
            | Self::PurgeVolume(_)
            | Self::DiscardTree(_)
            | Self::AddCut { .. } => true,
        }
    }
}

impl Deed {
    pub(super) fn covers(&self, action: &Action) -> bool {
        match (self, action) {
            (Self::Replace(None), Action::Stage { .. }) => true,
            (Self::Replace(Some(name)) | Self::Undelete(_, name), Action::Stage { volumes, .. }) => {
                volumes.keys().eq([name])
            }
            (Self::DeleteSnapshot(id), Action::DeleteSnapshot(other)) => id == other,
            (Self::DeleteVolume(name), Action::TrashVolume(other, _))
            | (Self::PurgeVolume(name), Action::PurgeVolume(other)) => name == other,
            _ => false,
        }
    }
}
