//! The frames and receipts of a message stream. A large message can travel in pieces, so that others can pass it.
//!
//! A frame is its length, a group and a packet. In a piece, a marker and the message's number come before a part of the
//! packet. Only a peer whose receipts show that it joins pieces gets any.
use std::{collections::BTreeMap, io};

use bytes::{Bytes, BytesMut};

use crate::{
    GroupId,
    codec::{FRAME_BYTES_MAX, corrupt},
};

pub(crate) const PIECE_BYTES: usize = 32 << 10;
/// No CBOR item starts with these.
const MORE: u8 = 0xfe;
const LAST: u8 = 0xff;
/// Of the messages that have arrived in part. The sender's queue for them is smaller, so more ends the stream.
const UNJOINED_BYTES_MAX: usize = 64 << 20;

/// The bytes that the receiver returns. An older sender takes each as a sign of life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Receipt {
    /// The only one that release 0.3.0 sends.
    Plain = 0,
    Alive = 1,
    /// Another [`PIECE_BYTES`] of the stream have arrived.
    Piece = 2,
}

impl From<u8> for Receipt {
    fn from(byte: u8) -> Self {
        match byte {
            0 => Self::Plain,
            2 => Self::Piece,
            _ => Self::Alive,
        }
    }
}

pub(crate) fn head_of_whole(group: GroupId, bytes: usize) -> Vec<u8> {
    head(&group.0, bytes)
}

pub(crate) fn head_of_piece(group: GroupId, message: u64, bytes: usize, is_last: bool) -> Vec<u8> {
    head(&[&group.0[..], &[if is_last { LAST } else { MORE }], &message.to_le_bytes()].concat(), bytes)
}

fn head(fields: &[u8], bytes: usize) -> Vec<u8> {
    let length = u32::try_from(fields.len() + bytes).expect("a message fits in its queue");
    [&length.to_le_bytes(), fields].concat()
}

#[derive(Default)]
pub(crate) struct Joiner {
    /// By message number.
    partial: BTreeMap<u64, BytesMut>,
    bytes: usize,
}

impl Joiner {
    /// Takes a frame without its length, and returns the message that it completes.
    pub(crate) fn take(&mut self, frame: &[u8]) -> io::Result<Option<(GroupId, Bytes)>> {
        let (group, rest) = frame.split_first_chunk().ok_or_else(|| corrupt("a message names no group"))?;
        let [marker @ (MORE | LAST), rest @ ..] = rest else {
            return Ok(Some((GroupId(*group), Bytes::copy_from_slice(rest))));
        };
        let (number, piece) = rest.split_first_chunk().ok_or_else(|| corrupt("a piece names no message"))?;
        let number = u64::from_le_bytes(*number);
        let mut packet = self.partial.remove(&number).unwrap_or_default();
        self.bytes -= packet.len();
        packet.extend_from_slice(piece);
        if packet.len() > FRAME_BYTES_MAX || self.bytes + packet.len() > UNJOINED_BYTES_MAX {
            return Err(corrupt("the pieces of messages exceed their limit"));
        }
        if *marker == LAST {
            return Ok(Some((GroupId(*group), packet.freeze())));
        }
        if piece.len() != PIECE_BYTES {
            return Err(corrupt("a piece has the wrong length"));
        }
        self.bytes += packet.len();
        self.partial.insert(number, packet);
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn piece(message: u64, bytes: usize) -> Vec<u8> {
        [&head_of_piece(GroupId([1; 32]), message, bytes, false)[4..], &vec![0; bytes]].concat()
    }

    #[test]
    fn a_peer_cannot_fill_the_memory_with_pieces() {
        let accepted = |number: fn(u64) -> u64, bytes| {
            let mut joiner = Joiner::default();
            (0..10_000).take_while(|count| joiner.take(&piece(number(*count), bytes)).is_ok()).count() * bytes
        };
        assert_eq!(accepted(|_| 1, PIECE_BYTES), FRAME_BYTES_MAX);
        assert_eq!(accepted(|count| count, PIECE_BYTES), UNJOINED_BYTES_MAX);
        assert_eq!(accepted(|count| count, 1), 0);
    }
}
