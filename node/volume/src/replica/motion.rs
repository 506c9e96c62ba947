//! Commands that apply only with the signatures of several operators.
use bocage_base::id::ContentHash;
use bocage_membership::{
    attestation::Deputy,
    identity::{Keypair, Signed, Statement},
};
use minicbor::{Decode, Encode};

use super::command::{Action, Command};
use crate::{
    Deed, GroupId, Guard, Node, Order,
    codec::{Data, decode, encode},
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

/// Reads `bytes` as a seal, which may count only for the subject that it signs.
pub(super) fn fuzz(bytes: &[u8]) {
    let Ok(seal) = decode::<Seal>(bytes) else { return };
    let Ok(Approval(subject)) = seal.approval.open() else { return };
    assert_eq!(decode::<Seal>(&encode(&seal)).ok().map(|it| it.signer(subject)), Some(seal.signer(subject)));
    assert_eq!(seal.signer(ContentHash::of(&subject.0)), None);
}

pub(super) fn fuzz_seed() -> Option<Vec<u8>> {
    Some(encode(&Seal::new(&Guard::new(&Keypair::from_secret(&[1; 32])), ContentHash([2; 32]))?).into())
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

#[cfg(test)]
mod vectors {
    use std::fmt::Write as _;

    use serde_json::{Value, json};

    use super::*;

    const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/generated/vectors/volume-seals.json");

    #[derive(Encode, Decode)]
    struct OtherKind(#[n(0)] ContentHash);

    impl Statement for OtherKind {
        const DOMAIN: &'static str = "bocage/v1/other";
    }

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().fold(String::new(), |mut text, byte| {
            let _ = write!(text, "{byte:02x}");
            text
        })
    }

    /// Also checks each verdict.
    fn made() -> Value {
        let keys = [1, 2].map(|byte| Keypair::from_secret(&[byte; 32]));
        let (node, [own, other]) = (Node(keys[0].public().0), keys.each_ref().map(Guard::new));
        let motion = Motion { by: node, command: Data::of(&Command::Raise(4)), order: None };
        let subject = motion.subject(GroupId([3; 32]), 0);
        let seal =
            |motion: &Motion, group, epoch| Seal::new(&own, motion.subject(GroupId([group; 32]), epoch)).unwrap();
        let (valid, (key, deputy)) = (seal(&motion, 3, 0), own.keys().unwrap());
        let flipped = |at: usize| {
            let mut bytes = encode(&valid).to_vec();
            bytes[at] ^= 1;
            bytes.into()
        };
        let cases = [
            ("as it was signed", encode(&valid), true),
            ("for another group", encode(&seal(&motion, 4, 0)), false),
            ("for another recovery epoch", encode(&seal(&motion, 3, 1)), false),
            ("for another proposer", encode(&seal(&Motion { by: Node([9; 32]), ..motion.clone() }, 3, 0)), false),
            ("with another node's deputy", encode(&(&valid.approval, other.keys().unwrap().1)), false),
            ("another kind, well signed", encode(&(Signed::seal(&key, &OtherKind(subject)), deputy)), false),
            ("a bit of the approval's signature changed", flipped(encode(&valid.approval).len() - 40), false),
            ("a bit of the deputy's signature changed", flipped(encode(&valid).len() - 40), false),
            ("cut short", encode(&valid).slice(..200), false),
        ];
        let seals = cases.map(|(what, bytes, is_valid)| {
            assert_eq!(
                decode::<Seal>(&bytes).ok().and_then(|it| it.signer(subject)),
                is_valid.then_some(node),
                "{what}"
            );
            fuzz(&bytes);
            json!({ "what": what, "bytes": hex(&bytes), "verdict": if is_valid { "valid" } else { "invalid" } })
        });
        json!({
            "about": "A seal is a bocage/v1/volume-approval and the bocage/v1/deputy that names its key. A valid one \
                      shows that `node` approves `subject`: the hash of `group`, recovery epoch 0 and `motion`.",
            "group": hex(&[3; 32]),
            "motion": hex(&encode(&motion)),
            "node": hex(&node.0),
            "subject": hex(&subject.0),
            "seals": seals,
        })
    }

    #[test]
    fn seals_match_the_published_vectors() {
        if std::env::var_os("WRITE_VECTORS").is_some() {
            std::fs::write(FILE, format!("{:#}\n", made())).unwrap();
        }
        assert_eq!(made(), serde_json::from_slice::<Value>(&std::fs::read(FILE).unwrap()).unwrap());
    }
}
