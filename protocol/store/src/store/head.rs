//! Where the next frame goes, and the chain that it continues.
use bocage_base::codec;

use super::{
    frame::{self, Check, Header, Key},
    io::SegmentId,
    record::{Payload, Recent, Record, op_bytes},
    segment::{FRAMES_AT, index},
    usage::{Place, Spot},
};

/// The end of the log.
#[derive(Debug)]
pub(super) struct Head {
    pub(super) key: Key,
    /// This boot.
    pub(super) life: u64,
    /// Of the last frame laid out.
    pub(super) seq: u64,
    /// Of the last frame known durable.
    pub(super) synced: u64,
    pub(super) previous: Check,
    pub(super) recent: Recent,
    /// `None`: the next frame starts a segment.
    pub(super) at: Option<End>,
}

/// Where in a segment the next frame goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct End {
    pub(super) segment: SegmentId,
    pub(super) offset: u64,
    pub(super) size: u64,
}

/// A frame that did not fit: a segment of this size would take it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct NoRoom {
    pub(super) segment_bytes: u64,
}

impl Head {
    /// Lays a frame out behind those in `out`, which will be written as one.
    pub(super) fn lay(
        &mut self,
        records: Vec<Record>,
        out: &mut Vec<u8>,
    ) -> Result<(Place, Vec<Record>), (NoRoom, Vec<Record>)> {
        let seq = self.seq + 1;
        let payload = Payload { before: self.recent.before(), records };
        let (start, header_bytes) = (out.len(), index(frame::HEADER_BYTES));
        // Encoded in place and with room for the frames that follow, because a snapshot is too large to copy.
        let least: u64 = payload.records.iter().map(|it| if let Record::Op(op) = it { op_bytes(op) } else { 0 }).sum();
        out.reserve(index(least + least / 8) + 3 * header_bytes);
        out.resize(start + header_bytes, 0);
        codec::encode_onto(out, &payload, &mut ());
        let (records, len) = (payload.records, frame::frame_bytes(out.len() - start - header_bytes));
        let Some(end) = self.at.as_mut().filter(|end| end.offset + len <= end.size) else {
            out.truncate(start);
            out.shrink_to_fit();
            return Err((NoRoom { segment_bytes: FRAMES_AT + len }, records));
        };
        let header = Header { seq, synced: self.synced, life: self.life, previous: self.previous };
        self.previous = frame::seal_in_place(self.key, end.segment, end.offset, header, start, out);
        self.recent.note(len, &records);
        self.seq = seq;
        let place = Place { spot: Spot { segment: end.segment, offset: end.offset }, len };
        end.offset += len;
        Ok((place, records))
    }
}
