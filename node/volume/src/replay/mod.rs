//! The portable streams that backups are made of. A *replay* is one base followed by any number of change streams.
//!
//! They name no tree, log index or member, so unchanged data gives unchanged bytes in any group.
mod span;
pub(crate) mod writer;
pub(crate) mod reader;
mod offline;
pub(crate) mod sample;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use minicbor::{Decode, Encode};

pub use self::{
    offline::Replay,
    span::{History, Position, Source, Span},
};
use crate::batch::Batch;

pub use bocage_formats::history::REPLAY_END;

/// Starts each stream, followed by the version.
const MAGIC: &[u8; 8] = b"BOCVOLS\n";
const VERSION: u64 = 1;

#[derive(Encode, Decode)]
enum Frame {
    /// The first frame of a base, with the volumes' sizes.
    #[n(0)]
    Base(#[n(0)] Span, #[n(1)] BTreeMap<String, u64>),
    /// The first frame of a change stream.
    #[n(1)]
    Changes(#[n(0)] Span),
    /// Starts the next change, which was made at this time.
    #[n(2)]
    Change(#[n(0)] u64),
    /// Names the volume of the batches that follow.
    #[n(3)]
    Volume(#[n(0)] String),
    /// Its keys have tree 0.
    #[n(4)]
    Batch(#[n(0)] Batch),
    #[n(5)]
    End,
}
