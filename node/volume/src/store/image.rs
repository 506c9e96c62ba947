//! An image is a whole replica as one byte stream. It seeds a new replica, and stored as a blob it is a snapshot.
//!
//! Each row and each extent is a frame of its own, so that unchanged data gives unchanged bytes and deduplicates.
use std::{
    collections::BTreeMap,
    io::{self, Read, Write},
    path::Path,
};

use bocage_task::lock;

use super::{Store, View};
use crate::{
    batch::{BLOCK, Batch},
    codec::{self, corrupt, decode, encode, read_frame, write_frame},
    replica::{control::Control, version},
};

/// Typical encoded sizes.
const BLOCK_KEY_BYTES: u64 = 14;
const ROW_BYTES: u64 = 64;

pub(crate) fn write(view: &View, output: &mut impl Write) -> io::Result<()> {
    write_frame(output, &encode(&view.control.version()))?;
    write_frame(output, &encode(&view.control))?;
    for tree in view.control.trees().into_keys() {
        view.each_batch(tree, |batch| write_frame(output, &encode(&batch)))?;
    }
    write_frame(output, &[])
}

/// About the length of the view's image. Blocks of zeros count as used, but take no space.
pub(crate) fn estimate(view: &View) -> io::Result<u64> {
    estimate_trees(&view.store, view.control.trees().into_keys())
}

pub(crate) fn estimate_trees(store: &Store, trees: impl Iterator<Item = u64>) -> io::Result<u64> {
    let (mut blocks, mut rows) = (0, 0);
    for tree in trees {
        let usage = lock(&store.state).usage(tree)?;
        (blocks, rows) = (blocks + usage.blocks, rows + usage.rows);
    }
    Ok(store.disk_bytes()?.min(blocks * BLOCK) + blocks * BLOCK_KEY_BYTES + rows * ROW_BYTES)
}

pub(crate) struct Image<R> {
    input: R,
    pub control: Control,
    sizes: BTreeMap<u64, u64>,
}

impl<R: Read> Image<R> {
    pub(crate) fn open(mut input: R) -> io::Result<Self> {
        codec::check_version("the snapshot", decode(&read_frame(&mut input)?)?, version::LATEST)?;
        let control: Control = decode(&read_frame(&mut input)?)?;
        if !control.is_valid() {
            return Err(corrupt("the snapshot describes an impossible group"));
        }
        Ok(Self { input, sizes: control.trees(), control })
    }

    pub(crate) fn map_input<T>(self, wrap: impl FnOnce(R) -> T) -> Image<T> {
        Image { input: wrap(self.input), control: self.control, sizes: self.sizes }
    }

    /// The next batch, and the one tree that it belongs to.
    pub(crate) fn next_batch(&mut self) -> io::Result<Option<(u64, Batch)>> {
        let frame = read_frame(&mut self.input)?;
        if frame.is_empty() {
            return Ok(None);
        }
        let batch: Batch = decode(&frame)?;
        let tree = batch.keys().next().map_or(0, |key| key.tree);
        if !self.sizes.contains_key(&tree) || !batch.is_valid(|other| other == tree) {
            return Err(corrupt("the snapshot holds a malformed batch"));
        }
        Ok(Some((tree, batch)))
    }

    /// Builds a durable store from all trees, or from `only` one.
    pub(crate) fn unpack(mut self, directory: &Path, only: Option<u64>) -> io::Result<View> {
        let store = Store::create(directory)?;
        while let Some((tree, batch)) = self.next_batch()? {
            if only.is_none_or(|only| only == tree) && !store.apply(batch, &self.sizes)? {
                return Err(corrupt("the snapshot holds more data than its volume's size"));
            }
            if store.backlog() > Some(0) {
                store.checkpoint(&Control::default())()?;
            }
        }
        store.checkpoint(&self.control)()?;
        Ok(store.view(self.control))
    }
}
