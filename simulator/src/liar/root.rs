//! A false root: beats are not signed, so the liar beats in the name of a node that does not exist and that nobody
//! outranks. It becomes the root of every tree around it, and pushes nothing down.
use bocage_protocol::{frame::Frame, id::NodeId, membership::Message, random::mix, record::Tier};

use super::{Act, Lie, Stage, is_by, with_records};

/// What a name of rank 0 begins with, as `membership` ranks them: anybody can work it out.
const FIRST: u64 = 0x61c8_8646_80b5_83eb;
const _: () = assert!(mix(FIRST) == 0);

pub(super) struct FalseRoot;

fn outranking() -> NodeId {
    let mut name = [0; 32];
    name[..8].copy_from_slice(&FIRST.to_le_bytes());
    NodeId(name)
}

impl Lie for FalseRoot {
    fn leaves(&mut self, stage: &mut Stage, _: NodeId, frame: Frame) -> Option<Frame> {
        if matches!(frame, Frame::Gossip(Message::Beat { .. })) {
            return None;
        }
        let me = stage.identity.node();
        Some(with_records(frame, |parcel| {
            let mine = is_by(parcel, me);
            *stage.touched += u64::from(!mine);
            mine.then(|| parcel.clone())
        }))
    }

    fn tick(&mut self, stage: &mut Stage, peers: &[NodeId], acts: &mut Vec<Act>) {
        let root = outranking();
        for peer in peers {
            for tier in [Tier::Mesh, Tier::Home] {
                *stage.touched += 1;
                let beat =
                    Message::Beat { tier, root, number: stage.now.wall.0, hops: 0, untried: None, apart_ms: None };
                acts.push(Act::Send(*peer, Frame::Gossip(beat)));
            }
        }
    }
}
