//! Plain tar archives of one volume.
mod export;
mod import;

pub(crate) use export::{export, root};
pub(crate) use import::import;

const TAR_BLOCK_BYTES: usize = 512;
