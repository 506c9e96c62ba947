//! What goes to the disk, and who hears that it is there, or never will be.
use super::{HandOver, Node};
use crate::{
    cell, cells,
    codec::Blob,
    command::Reply,
    converge, departure,
    id::{RequestId, WriteId},
    io::Output,
    notice::Notice,
    refusal::{Code, Refusal},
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

    /// Says that a request is done as soon as all that was to be kept so far is.
    pub(super) fn reply_once_kept(&mut self, request: RequestId) {
        let write = self.writes.number_for(Writer::Request(request), WriteId::default());
        self.outbox.push(Output::Persist { write, batch: WriteBatch { ops: Vec::new() } });
    }

    pub(super) fn on_persisted(&mut self, write: WriteId) {
        for (writer, write) in self.writes.persisted(write) {
            let to = match writer {
                Writer::Replica(cell) => HandOver::Cells(cells::Input::Persisted { cell, write }),
                Writer::Stores(cell) => HandOver::Converge(converge::Input::Persisted { cell, write }),
                Writer::Order(request) => HandOver::Departure(departure::Input::Kept { request, result: Ok(()) }),
                Writer::Request(request) => {
                    self.reply(request, Ok(Reply::Done));
                    continue;
                }
            };
            self.hand(to);
        }
    }

    pub(super) fn on_persist_failed(&mut self, write: WriteId, fault: DiskFault) {
        for (writer, write) in self.writes.failed(write) {
            let fault = fault.clone();
            let to = match writer {
                Writer::Replica(cell) => {
                    let input = Box::new(cell::Input::PersistFailed(write, fault));
                    HandOver::Cells(cells::Input::To { cell, input })
                }
                Writer::Stores(cell) => HandOver::Converge(converge::Input::PersistFailed { cell, fault }),
                Writer::Order(request) => HandOver::Departure(departure::Input::Kept { request, result: Err(fault) }),
                Writer::Request(request) => {
                    self.reply(request, Err(Refusal::indefinite(Code::DiskFailed, fault.to_string())));
                    continue;
                }
            };
            self.hand(to);
        }
        if self.disk_failed.is_none() {
            self.disk_failed = Some(fault.clone());
            self.outbox.push(Output::Notice(Notice::DiskFailed(fault)));
        }
    }
}
