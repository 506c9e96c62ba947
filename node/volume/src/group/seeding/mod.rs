//! Copies a whole replica. The source streams an image from a view, and the receiver unpacks it as it arrives, so
//! reading, sending and writing overlap and neither side stores the image.
//!
//! The source answers a [`Request`] with a frame that holds the image's estimated length, or nothing to refuse. The
//! image follows in pieces, the last of them empty, and the receiver acknowledges each with one byte. Both sides
//! outlive the stream, so the next one continues at the first piece that did not arrive.
mod queue;
mod source;
mod receiver;
mod window;

use std::time::Duration;

use minicbor::{Decode, Encode};

pub(crate) use self::queue::Queue;
pub(super) use self::{queue::WAIT_MAX, receiver::Fetch, source::Seeds};

const PIECE_BYTES: usize = 64 << 10;
/// Half of the flow-control window that all streams between two nodes share.
const WINDOW_PIECES_MAX: usize = 64;
/// A stream that is silent for this long is replaced.
const SILENCE_MAX: Duration = Duration::from_secs(8);
/// Both sides give up a copy that makes no progress for this long.
const ABANDON_AFTER: Duration = Duration::from_mins(5);

#[derive(Clone, Copy, Encode, Decode)]
pub(crate) struct Request {
    /// Random, and the same for all streams of one copy.
    #[n(0)]
    copy: u64,
    /// The receiver's recovery epoch and Raft id. An image that lacks this member is of no use.
    #[n(1)]
    recovery: u64,
    #[n(2)]
    member: u64,
    /// The pieces that have arrived.
    #[n(3)]
    received: u64,
}
