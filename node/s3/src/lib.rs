//! S3 buckets over a replicated key-value index and replicated chunks. See `docs/design/buckets.md`.
//!
//! ```text
//!   HTTP ─► Endpoint ──Call──► Gateway ─┬─► Cell: the index's newest rows, and the root of its pages
//!                                       └──Message──► a Replica on each voter: the chunks and pages
//!                                                       └──ShardMessage──► a ShardStore on six holders: cold chunks
//! ```
//!
//! The daemon supplies consensus and transport through [`Cell`] and [`Backend`].
#![forbid(unsafe_code)]

mod api;
mod client;
mod gateway;
mod replica;
mod index;
pub mod shards;
mod cell;
mod wire;
mod model;
mod checksum;
mod cipher;
mod lifecycle;
mod action;
mod policy;
mod status;
mod planted;
pub mod archive;
pub mod error;
#[doc(hidden)]
pub mod internal;
#[cfg(test)]
mod tests;

pub use api::{Body, Credential, Endpoint, REGION, access_key_id, error_response, peek_form};
pub use bocage_formats::rights::{Right, Rights};
pub use cell::{Cell, Members, Node, Row, Value};
pub use error::{Error, Result};
pub use gateway::{Filling, Gateway, INDEX_BYTES_MAX, Limits};
pub use model::FORMAT as INDEX_FORMAT;
pub use replica::{Health, Replica, Snapshot};
pub use s3s::path::check_bucket_name as is_bucket_name;
pub use status::{Summary, summarise};
pub use wire::{Backend, Call, Data, MESSAGE_BYTES_MAX, Message, Reply};

/// Runs this crate's own parsers on untrusted bytes, and returns whether any accepts them.
#[doc(hidden)]
#[must_use]
pub fn fuzz(bytes: &[u8]) -> bool {
    [
        wire::decode::<Call>(bytes).is_ok(),
        wire::decode::<Message>(bytes).is_ok(),
        wire::decode::<Reply>(bytes).is_ok(),
        policy::fuzz(bytes),
        cipher::Coding::of(Some(&String::from_utf8_lossy(bytes)), None).is_ok(),
        api::fuzz(bytes),
        archive::is_record(bytes),
        bocage_formats::missing::Scanner::default().feed(bytes).is_some(),
        replica::is_history(bytes),
        wire::decode::<shards::ShardMessage>(bytes).is_ok(),
        shards::Segment::decode(bytes).is_some_and(|it| it.piece(it.chunks().len() - 1).is_some()),
        index::Page::decode(&bytes.to_vec().into()).is_some(),
    ]
    .contains(&true)
}
