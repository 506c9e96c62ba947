//! Plain tar archives of one volume.
mod export;
mod import;
mod reader;
mod pax;

pub(crate) use export::{export, root};
pub(crate) use import::import;

const TAR_BLOCK_BYTES: usize = 512;

fn padding(size: u64) -> u64 {
    size.next_multiple_of(TAR_BLOCK_BYTES as u64) - size
}

fn reject<T>(reason: &str) -> std::io::Result<T> {
    Err(std::io::Error::other(reason))
}
