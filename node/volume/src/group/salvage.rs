//! Reads this replica's own copy without a quorum, and without writing to its disk.
use std::{io, path::Path, sync::Arc};

use crate::{
    GroupId,
    batch::Batch,
    replica::{
        control::Control,
        disk::{self, Contents},
    },
    store::{Store, View, wal::Wal},
};

/// The copy in a generation that is not open.
pub(super) fn open(group: GroupId, directory: &Path) -> io::Result<View> {
    with_whole_log(group, Store::open_read_only(directory)?, &Wal::open_read_only(directory)?)
}

/// What a recovery from this copy would hold: a lost quorum may have acknowledged entries that look uncommitted here.
pub(super) fn with_whole_log(group: GroupId, base: View, wal: &Wal) -> io::Result<View> {
    let mut control = base.control.clone();
    let mut fork = Fork(Store::fork(base)?, group);
    for index in control.applied + 1..=*wal.range().end() {
        disk::apply(&mut fork, &mut control, &wal.entry(index)?)?;
    }
    Ok(fork.0.view(control))
}

struct Fork(Arc<Store>, GroupId);

impl Contents for Fork {
    fn group(&self) -> GroupId {
        self.1
    }

    fn write(&mut self, batch: Batch, control: &Control) -> io::Result<bool> {
        self.0.apply(batch, &control.trees())
    }

    fn changed(&mut self, _: &Control) {}
}
