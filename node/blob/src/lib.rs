//! Content-addressed storage and transfer of images, sites and snapshots.
//!
//! A [`Tree`] is an immutable manifest of files and their chunks, named by its hash (the *root*). A client makes one
//! with a [`Builder`] and uploads it to a [`Store`]. Nodes copy trees between stores with [`serve`] and [`pull`].
//! `docs/design/blobs.md` describes the formats.

#![forbid(unsafe_code)]

mod hash;
mod tree;
mod chunker;
mod batch;
mod local;
mod store;
mod transfer;
mod error;

pub use batch::{BATCH_BYTES_MAX, verify_batch};
pub use error::{Error, Result};
pub use hash::{Hash, Owner};
pub use local::{Builder, Local};
pub use store::{ChunkSet, Collection, Quota, Reader, Store, Writer};
pub use transfer::{Progress, STALL_MAX, pull, pull_for, serve};
pub use tree::{CHUNK_BYTES_MAX, Chunk, FILES_MAX, File, PATH_BYTES_MAX, TREE_BYTES_MAX, Tree};
