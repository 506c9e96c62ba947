//! Signatures that were checked and records that were seen, shared by the whole world: each distinct envelope is verified
//! once, however many nodes receive it, and few of those that an honest node of this world signed.
use bocage_protocol::{
    codec,
    frame::Frame,
    identity::{BadSignature, Envelope, Envelopes, PublicKey, Statement, Verified},
    record::{Kind, Order, RecordBody, Scope},
};
use rustc_hash::FxHashMap;

use crate::trace::Mixer;

/// What is known of an envelope with a valid signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Seen {
    /// A record, by its number here.
    Record(u32),
    /// Anything else.
    Other,
}

/// A record that somebody sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordSeen {
    pub(crate) kind: Kind,
    pub(crate) signer: PublicKey,
    pub(crate) scope: Scope,
    /// Of signer, kind, scope and subject: two records of one slot and order contradict each other.
    pub(crate) slot: u128,
    pub(crate) order: Order,
    /// It came to some node. It is read before that, when a node takes its turn early.
    pub(crate) arrived: bool,
}

/// The world's memo.
#[derive(Debug, Default)]
pub(crate) struct Memo {
    checked: FxHashMap<u128, Seen>,
    pub(crate) records: Vec<RecordSeen>,
}

/// Of what honest nodes sign, one in so many is checked all the same: enough to show in any run that their code signs well.
const CHECKED_ONE_IN: u128 = 32;

/// Records that a frame carried, as numbered in the memo.
pub(crate) type Carried = Vec<u32>;

impl Memo {
    /// Checks every signature of a frame, each distinct one once in this world. Records are listed in `carried` if the
    /// frame is gossip.
    pub(crate) fn check(&mut self, frame: Frame, carried: &mut Carried) -> Result<Verified<Frame>, BadSignature> {
        carried.clear();
        let gossip = matches!(frame, Frame::Gossip(_));
        frame.check(|envelope| {
            let seen = self.look(envelope);
            if let (Some(Seen::Record(number)), true) = (seen, gossip) {
                carried.push(number);
            }
            seen.is_some()
        })
    }

    /// As [`Self::check`] where all nodes are honest: few signatures are looked at.
    pub(crate) fn spot_check(&mut self, frame: Frame) -> Result<Verified<Frame>, BadSignature> {
        let is_drawn = |envelope: &Envelope| u128::from(envelope.signature.0[0]).is_multiple_of(CHECKED_ONE_IN);
        frame.check(|envelope| !is_drawn(envelope) || self.look(envelope).is_some())
    }

    /// A frame leaves an honest node: what it carries under that node's key was signed here, by the code that ships. So its
    /// records have their numbers before they arrive, in whichever order frames are checked then.
    pub(crate) fn vouch(&mut self, signer: PublicKey, frame: &Frame) {
        let mut see = |envelope: &Envelope| {
            if envelope.key == signer {
                let digest = digest(envelope);
                if !self.checked.contains_key(&digest)
                    && (!digest.is_multiple_of(CHECKED_ONE_IN) || envelope.check().is_ok())
                {
                    self.see(digest, envelope);
                }
            }
            true
        };
        if let Frame::Cell { message, .. } = frame {
            // One that cannot be read is found out on arrival.
            let _all_seen = message.check(&mut see);
            return;
        }
        let mut envelopes = Vec::new();
        frame.envelopes(&mut envelopes);
        for envelope in envelopes {
            see(envelope);
        }
    }

    /// What is known of an envelope, checked now if it never was; `None` if its signature is not valid.
    fn look(&mut self, envelope: &Envelope) -> Option<Seen> {
        let digest = digest(envelope);
        if let Some(seen) = self.checked.get(&digest) {
            return Some(*seen);
        }
        envelope.check().ok()?;
        Some(self.see(digest, envelope))
    }

    fn see(&mut self, digest: u128, envelope: &Envelope) -> Seen {
        let seen = self.read(envelope).unwrap_or(Seen::Other);
        self.checked.insert(digest, seen);
        seen
    }

    fn read(&mut self, envelope: &Envelope) -> Option<Seen> {
        if envelope.domain != RecordBody::DOMAIN {
            return None;
        }
        let body: RecordBody = codec::decode(RecordBody::DOMAIN, &envelope.payload).ok()?;
        let number = u32::try_from(self.records.len()).expect("no run sees four thousand million records");
        let mut slot = Mixer::default();
        slot.bytes(&envelope.key.0);
        slot.bytes(&body.subject.0);
        slot.value(&body.scope);
        slot.words([u64::from(body.kind.0)]);
        let RecordBody { kind, scope, order, .. } = body;
        self.records.push(RecordSeen { kind, signer: envelope.key, scope, slot: slot.finish(), order, arrived: false });
        Some(Seen::Record(number))
    }
}

fn digest(envelope: &Envelope) -> u128 {
    let mut mixer = Mixer::default();
    mixer.bytes(envelope.domain.as_bytes());
    mixer.blob(&envelope.payload);
    mixer.bytes(&envelope.key.0);
    mixer.bytes(&envelope.signature.0);
    mixer.finish()
}

/// A set of small numbers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Bits(Vec<u64>);

impl Bits {
    /// Adds a number; false if it was there.
    pub(crate) fn insert(&mut self, number: u32) -> bool {
        let (word, bit) = (number as usize / 64, 1 << (number % 64));
        if self.0.len() <= word {
            self.0.resize(word + 1, 0);
        }
        let new = self.0[word] & bit == 0;
        self.0[word] |= bit;
        new
    }
}
