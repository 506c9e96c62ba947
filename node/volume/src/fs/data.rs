//! File contents. Bytes beyond a file's size are always zero, so growing a file changes no block.
use std::{collections::BTreeSet, ops::Range};

use rustix::io::{Errno, Result};

use super::Fs;
use crate::{
    batch::{BLOCK, FILE_BYTES_MAX, Inode, Kind},
    codec::{Data, small},
    overlay::Block,
};

/// `fallocate` reserves this many blocks per batch.
const RESERVE_BLOCKS: u64 = 2048;

impl Fs {
    pub(crate) fn read(&self, number: u64, offset: u64, length: u64) -> Result<Vec<u8>> {
        let size = self.inode(number)?.size;
        self.contents(number, offset.min(size)..offset.saturating_add(length).min(size))
    }

    /// `SEEK_DATA`. Reserved blocks count as data.
    pub(crate) fn next_data(&self, number: u64, offset: u64) -> Result<u64> {
        let (size, mut found) = (self.inode(number)?.size, None);
        self.overlay.blocks_while(self.block_key(number, offset / BLOCK), size.div_ceil(BLOCK), |key, _| {
            found = Some(offset.max(key.index * BLOCK));
            false
        })?;
        found.filter(|_| offset < size).ok_or(Errno::NXIO)
    }

    /// `SEEK_HOLE`. The end of the file counts as a hole.
    pub(crate) fn next_hole(&self, number: u64, offset: u64) -> Result<u64> {
        let (size, mut next) = (self.inode(number)?.size, offset / BLOCK);
        if offset >= size {
            return Err(Errno::NXIO);
        }
        self.overlay.blocks_while(self.block_key(number, next), size.div_ceil(BLOCK), |key, _| {
            let is_adjacent = key.index == next;
            next += u64::from(is_adjacent);
            is_adjacent
        })?;
        Ok((next * BLOCK).clamp(offset, size))
    }

    pub(super) fn contents(&self, number: u64, range: Range<u64>) -> Result<Vec<u8>> {
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let (mut pending, mut stored) = (Vec::new(), Vec::new());
        self.overlay.blocks(self.block_key(number, range.start / BLOCK), range.end.div_ceil(BLOCK), |key, block| {
            match block {
                Block::Pending(data) => pending.push((key, data)),
                Block::Stored(pointer) => stored.push((key, pointer)),
            }
        })?;
        let mut bytes = vec![0; small(range.end - range.start)];
        for (key, data) in self.overlay.store.load(stored).or(Err(Errno::IO))?.into_iter().chain(pending) {
            copy_overlap(&mut bytes, range.start, &data.0, key.index * BLOCK);
        }
        Ok(bytes)
    }

    pub(crate) fn write(&mut self, number: u64, offset: u64, data: &[u8]) -> Result<()> {
        self.write_as(number, offset, data, true)
    }

    /// A write by an unprivileged user clears the file's set-id bits.
    pub(crate) fn write_as(&mut self, number: u64, offset: u64, data: &[u8], is_privileged: bool) -> Result<()> {
        let end = span(offset, data.len() as u64)?.end;
        if data.is_empty() {
            return Ok(());
        }
        self.change_file(number, |fs, inode| {
            let blocks = offset / BLOCK..end.div_ceil(BLOCK);
            fs.charge(inode, blocks.end - blocks.start - fs.allocated(number, inode, &blocks)?)?;
            for block in blocks {
                let (start, stop) = (block * BLOCK, ((block + 1) * BLOCK).min(inode.size.max(end)));
                let keeps_old_bytes = start < inode.size && (start < offset || end < stop);
                let mut bytes =
                    if keeps_old_bytes { fs.contents(number, start..stop)? } else { vec![0; small(stop - start)] };
                copy_overlap(&mut bytes, start, data, offset);
                fs.draft.blocks.insert(fs.block_key(number, block), Data(bytes.into()));
            }
            inode.size = inode.size.max(end);
            if !is_privileged {
                inode.mode = inode.unprivileged_mode();
            }
            Ok(())
        })
    }

    pub(super) fn truncate(&mut self, number: u64, inode: &mut Inode, size: u64) -> Result<()> {
        span(0, size)?;
        if inode.kind != Kind::File {
            return Err(Errno::INVAL);
        }
        if size <= inode.size {
            self.clear(number, inode, size..FILE_BYTES_MAX)?;
        }
        inode.size = size;
        inode.touch();
        Ok(())
    }

    pub(crate) fn punch(&mut self, number: u64, offset: u64, length: u64) -> Result<()> {
        self.change_file(number, |fs, inode| fs.clear(number, inode, span(offset, length)?))
    }

    /// Charges the range to the volume now, so that writing to it later cannot give `ENOSPC`.
    pub(crate) fn reserve(&mut self, number: u64, offset: u64, length: u64, keep_size: bool) -> Result<()> {
        let end = span(offset, length)?.end;
        let blocks = offset / BLOCK..end.div_ceil(BLOCK);
        if blocks.end - blocks.start - self.allocated(number, &self.inode(number)?, &blocks)? > self.space().free_blocks
        {
            return Err(Errno::NOSPC);
        }
        for first in blocks.clone().step_by(small(RESERVE_BLOCKS)) {
            let stop = blocks.end.min(first + RESERVE_BLOCKS);
            self.change_file(number, |fs, inode| {
                let key = fs.block_key(number, first);
                let mut holes: BTreeSet<u64> = (first..stop).collect();
                fs.overlay.blocks(key, stop, |key, _| {
                    holes.remove(&key.index);
                })?;
                fs.charge(inode, holes.len() as u64)?;
                fs.draft.blocks.extend(holes.into_iter().map(|block| (key.at(block), Data::default())));
                if !keep_size {
                    inode.size = inode.size.max(end.min(stop * BLOCK));
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    fn change_file(&mut self, number: u64, change: impl FnOnce(&mut Self, &mut Inode) -> Result<()>) -> Result<()> {
        self.transact(|fs| {
            fs.update(number, |fs, inode| {
                inode.touch();
                if inode.kind == Kind::File { change(fs, inode) } else { Err(Errno::INVAL) }
            })
        })
        .map(drop)
    }

    /// Frees the whole blocks in the range, and zeroes the parts at its ends.
    fn clear(&mut self, number: u64, inode: &mut Inode, range: Range<u64>) -> Result<()> {
        for edge in [range.start, range.end].into_iter().filter(|edge| edge % BLOCK != 0) {
            let (block, start) = (edge / BLOCK, edge - edge % BLOCK);
            if self.allocated(number, inode, &(block..block + 1))? > 0 {
                let mut bytes = self.contents(number, start..start + BLOCK)?;
                bytes[small(range.start.saturating_sub(start))..small(BLOCK.min(range.end - start))].fill(0);
                self.draft.blocks.insert(self.block_key(number, block), Data(bytes.into()));
            }
        }
        let blocks = range.start.div_ceil(BLOCK)..range.end / BLOCK;
        let freed = if range == (0..FILE_BYTES_MAX) { inode.blocks } else { self.allocated(number, inode, &blocks)? };
        if freed > 0 {
            self.draft.holes.push((self.block_key(number, blocks.start), blocks.end));
            inode.blocks = inode.blocks.saturating_sub(freed);
            self.header.blocks = self.header.blocks.saturating_sub(freed);
        }
        Ok(())
    }

    fn allocated(&self, number: u64, inode: &Inode, blocks: &Range<u64>) -> Result<u64> {
        let mut count = 0;
        if inode.blocks > 0 {
            self.overlay.blocks(self.block_key(number, blocks.start), blocks.end, |_, _| count += 1)?;
        }
        Ok(count)
    }

    fn charge(&mut self, inode: &mut Inode, blocks: u64) -> Result<()> {
        if blocks > self.space().free_blocks {
            return Err(Errno::NOSPC);
        }
        inode.blocks += blocks;
        self.header.blocks += blocks;
        Ok(())
    }
}

fn span(offset: u64, length: u64) -> Result<Range<u64>> {
    Ok(offset..offset.checked_add(length).filter(|end| *end <= FILE_BYTES_MAX).ok_or(Errno::FBIG)?)
}

/// Copies the bytes that two buffers, at these offsets in a file, have in common.
fn copy_overlap(to: &mut [u8], to_offset: u64, from: &[u8], from_offset: u64) {
    let start = to_offset.max(from_offset);
    let end = (to_offset + to.len() as u64).min(from_offset + from.len() as u64);
    if start < end {
        to[small(start - to_offset)..small(end - to_offset)]
            .copy_from_slice(&from[small(start - from_offset)..small(end - from_offset)]);
    }
}
