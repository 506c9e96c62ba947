//! The block file: verified reads, repair from peers, and scrubbing.
use std::{
    collections::BTreeMap,
    io,
    os::unix::fs::{FileExt, MetadataExt},
    time::Duration,
};

use bocage_task::lock;
use rustix::fs::{FallocateFlags, fallocate};

use super::{
    Store,
    extent::{self, Pointer},
    slots::Slots,
};
use crate::{
    batch::{BLOCK, BLOCK_BYTES, FILE_BLOCKS_MAX, Key, ZEROS},
    codec::{Data, Sum, sum},
};

/// A reader waits 10 s for a repair, and asks again twice a second.
const REPAIR_POLL: Duration = Duration::from_millis(20);
const REPAIR_POLLS: u32 = 500;
const POLLS_PER_REQUEST: u32 = 25;
/// About 1 MiB of data.
const SCRUB_ROWS: usize = 8;
const TRIMS_PER_STEP: usize = 64;

impl Store {
    pub(super) fn write_blocks(
        &self,
        slots: &mut Slots,
        blocks: &BTreeMap<Key, Data>,
    ) -> io::Result<Vec<(Key, Pointer)>> {
        let mut pointers = Vec::with_capacity(blocks.len());
        // Adjacent slots are written with one call.
        let (mut run, mut start) = (Vec::new(), 0);
        for (key, Data(data)) in blocks {
            if ZEROS.starts_with(data) {
                pointers.push((*key, Pointer::ZEROS));
                continue;
            }
            let slot = slots.allocate();
            let offset = (slot - self.first_slot) * BLOCK;
            if offset != start + run.len() as u64 {
                self.blocks.write_all_at(&run, start)?;
                run.clear();
                start = offset;
            }
            run.extend_from_slice(data);
            run.extend_from_slice(&ZEROS[data.len()..]);
            pointers.push((*key, Pointer { slot, sum: sum(&run[run.len() - BLOCK_BYTES..]) }));
        }
        self.blocks.write_all_at(&run, start)?;
        Ok(pointers)
    }

    /// `None` if the block is unreadable or fails its checksum.
    fn verified(&self, pointer: Pointer) -> Option<Data> {
        if pointer == Pointer::ZEROS {
            return Some(Data::default());
        }
        let Some(slot) = pointer.slot.checked_sub(self.first_slot) else {
            return self.base.as_ref()?.store.verified(pointer);
        };
        let mut block = vec![0; BLOCK_BYTES];
        self.blocks.read_exact_at(&mut block, slot * BLOCK).ok()?;
        (sum(&block) == pointer.sum).then(|| Data(block.into()))
    }

    /// Reads blocks, and waits for the repair of damaged ones. A block of zeros comes back empty.
    pub(crate) fn load(&self, mut missing: Vec<(Key, Pointer)>) -> io::Result<BTreeMap<Key, Data>> {
        let mut blocks = BTreeMap::new();
        for poll in 0..REPAIR_POLLS {
            self.check()?;
            missing.retain(|(key, pointer)| self.verified(*pointer).map(|data| blocks.insert(*key, data)).is_none());
            if missing.is_empty() {
                return Ok(blocks);
            }
            if poll % POLLS_PER_REQUEST == 0 {
                for (key, pointer) in &missing {
                    (self.repair)(*key, pointer.sum);
                }
            }
            std::thread::sleep(REPAIR_POLL);
        }
        let Key { inode, index, .. } = missing[0].0;
        Err(io::Error::other(format!(
            "block {index} of inode {inode} is corrupt, and no replica supplied a good copy\n\
             Bring the other replicas back, or delete that file (`find -inum {inode}`)."
        )))
    }

    fn find(&self, block: Key, sum: Sum) -> io::Result<Option<Pointer>> {
        let key = extent::key_of(block);
        let Some(row) = lock(&self.state).rows.get(key)?.filter(|_| block.index < FILE_BLOCKS_MAX) else {
            return Ok(None);
        };
        Ok(extent::pointers(key, &row, block.index..block.index + 1)
            .map(|found| found.1)
            .find(|pointer| pointer.sum == sum))
    }

    /// A good copy of a block, for a peer.
    pub(crate) fn spare(&self, block: Key, sum: Sum) -> io::Result<Option<Data>> {
        Ok(self.find(block, sum)?.and_then(|pointer| self.verified(pointer)))
    }

    /// Rewrites a damaged block, if `data` matches its checksum. Only the thread that applies batches may call this.
    pub(crate) fn heal(&self, block: Key, data: &[u8]) -> io::Result<bool> {
        match self.find(block, sum(data))? {
            Some(pointer) if self.verified(pointer).is_none() => {
                self.blocks.write_all_at(data, pointer.slot * BLOCK).map(|()| true)
            }
            _ => Ok(false),
        }
    }

    /// Verifies a few rows and their blocks, and moves the cursor towards [`Key::END`]. Returns whether it asked for a
    /// repair.
    pub(crate) fn scrub(&self, cursor: &mut Key) -> io::Result<bool> {
        let page = lock(&self.state).rows.scan(*cursor..Key::END, SCRUB_ROWS)?;
        *cursor = page.range.end;
        let mut damaged = false;
        for (key, pointer) in page.rows.iter().flat_map(|(key, row)| extent::pointers(*key, row, extent::ALL)) {
            if self.verified(pointer).is_none() {
                (self.repair)(key, pointer.sum);
                damaged = true;
            }
        }
        Ok(damaged)
    }

    /// The space that file data takes on the host.
    pub(crate) fn disk_bytes(&self) -> io::Result<u64> {
        Ok(self.blocks.metadata()?.blocks() * 512)
    }

    /// Returns some free space to the host, if its file system can punch holes.
    pub(crate) fn trim(&self) {
        let mut state = lock(&self.state);
        for slots in std::iter::from_fn(|| state.slots.next_to_trim()).take(TRIMS_PER_STEP) {
            let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            let _ = fallocate(&self.blocks, flags, slots.start * BLOCK, (slots.end - slots.start) * BLOCK);
        }
    }
}
