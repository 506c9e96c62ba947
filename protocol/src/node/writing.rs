//! What goes to the disk, and who hears that it is there, or never will be.
use super::{HandOver, Node};
use crate::{
    cell, cells,
    codec::Blob,
    converge, departure,
    id::WriteId,
    io::Output,
    notice::Notice,
    store::{DiskFault, StoreOp, WriteBatch},
    writes::Writer,
};

impl Node {
    /// Keeps a value under a key, or forgets it. Nobody waits for that.
    pub(super) fn keep(&mut self, key: Blob, value: Option<Blob>) {
        let write = self.writes.number();
        self.keep_as(write, key, value);
    }

    /// The same, by a write that has its number.
    pub(super) fn keep_as(&mut self, write: WriteId, key: Blob, value: Option<Blob>) {
        let op = match value {
            Some(value) => StoreOp::Put { key, value },
            None => StoreOp::Delete { key },
        };
        self.outbox.push(Output::Persist { write, batch: WriteBatch { ops: vec![op] } });
    }

    pub(super) fn on_persisted(&mut self, write: WriteId) {
        for (writer, write) in self.writes.persisted(write) {
            self.hand(match writer {
                Writer::Replica(cell) => HandOver::Cells(cells::Input::Persisted { cell, write }),
                Writer::Stores(cell) => HandOver::Converge(converge::Input::Persisted { cell, write }),
                Writer::Order(request) => HandOver::Departure(departure::Input::Kept { request, result: Ok(()) }),
            });
        }
    }

    pub(super) fn on_persist_failed(&mut self, write: WriteId, fault: DiskFault) {
        for (writer, write) in self.writes.failed(write) {
            let fault = fault.clone();
            self.hand(match writer {
                Writer::Replica(cell) => {
                    let input = Box::new(cell::Input::PersistFailed(write, fault));
                    HandOver::Cells(cells::Input::To { cell, input })
                }
                Writer::Stores(cell) => HandOver::Converge(converge::Input::PersistFailed { cell, fault }),
                Writer::Order(request) => HandOver::Departure(departure::Input::Kept { request, result: Err(fault) }),
            });
        }
        if self.disk_failed.is_none() {
            self.disk_failed = Some(fault.clone());
            self.outbox.push(Output::Notice(Notice::DiskFailed(fault)));
        }
    }
}
