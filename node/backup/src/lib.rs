//! An encrypted, deduplicating repository of named byte streams on any S3 service. See `docs/design/backups.md`.
//!
//! ```text
//!   Target ─► Repository ─┬─ init, open ─► Reader: list, read, verify
//!                         │                  │ WriterKey
//!                         └─ writer ─────► Writer: prune, begin ─► Upload: add, commit
//! ```
//!
//! Every future is `Send`, and dropping one cancels its work.
#![forbid(unsafe_code)]

mod repository;
mod target;
mod address;
mod hazard;
mod entry;
mod write;
mod read;
mod prune;
mod retention;
mod archive;
mod pin;
mod manifest;
mod pack;
mod name;
mod keys;
mod store;
mod task;
mod error;
#[doc(hidden)]
pub mod internal;
#[cfg(test)]
mod tests;

pub use entry::{Damage, Entry, EntryId, Kind, Listing, Stream};
pub use error::{Error, Result};
pub use keys::WriterKey;
pub use manifest::LABEL_BYTES_MAX;
pub use prune::Pruned;
pub use read::{Reader, StreamReader};
pub use repository::Repository;
pub use retention::Retention;
pub use target::Target;
pub use write::{Upload, Writer};

/// Runs this crate's own parsers on untrusted bytes, and returns whether any accepts them.
#[doc(hidden)]
#[must_use]
pub fn fuzz(bytes: &[u8]) -> bool {
    use name::Name;
    let text = String::from_utf8_lossy(bytes);
    let endpoint = |name: &str| Some(if name.contains("ENDPOINT") { text.to_string() } else { "a".into() });
    [
        Target::from_env(&text, |_| Some("a".into())).is_ok(),
        Target::from_env("s3://vault", endpoint).is_ok(),
        minicbor::decode::<Target>(bytes).is_ok_and(|target| target.check().is_ok()),
        name::EntryName::parse(&text).is_some(),
        name::PackName::parse(&text).is_some(),
        name::PinName::parse(&text).is_some(),
        name::KeyName::parse(&text).is_some(),
        store::element(&text, "Code").is_some(),
        store::is_document(bytes),
        repository::KeyFile::parse("", bytes).is_ok(),
        minicbor::decode::<read::plan::ReadPlan>(bytes).is_ok_and(|plan| plan.is_valid()),
        manifest::header_range("", bytes).is_ok(),
        minicbor::decode::<manifest::Header>(bytes).is_ok(),
        minicbor::decode(bytes).is_ok_and(|(packs, streams)| manifest::Contents::new(packs, streams).is_some()),
    ]
    .contains(&true)
}
