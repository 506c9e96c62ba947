//! A history as one stream, for a replica that has joined later.
//!
//! Each segment is a frame with its start, a frame for each record, and an empty frame. Another empty frame ends the
//! segments. The origin follows as one batch per frame, and a last empty frame.
use std::{
    fs,
    io::{self, Read, Write},
    path::Path,
    sync::Arc,
};

use super::{
    DIRECTORY, ORIGIN, Recorder,
    journal::Part,
    origin,
    segment::{self, Segment, Start},
};
use crate::{
    batch::Batch,
    codec::{corrupt, decode, encode, read_frame, write_frame},
    host::sync_directory,
    replica::{
        control::Control,
        timeline::{Mark, Timeline},
    },
    store::{Store, View},
};

/// The oldest part of a history. It keeps the origin and its segments.
pub(crate) struct Excerpt {
    origin: Arc<View>,
    parts: Vec<Part>,
    _reader: Arc<()>,
}

impl Recorder {
    /// `None` if it can restore no time before `before_ms`.
    pub(crate) fn before(&self, before_ms: u64) -> Option<Excerpt> {
        let mut parts: Vec<Part> = self.journal.as_ref()?.parts.range(self.origin_index()?..).cloned().collect();
        parts.truncate(parts.iter().rposition(|part| part.start().mark.time_ms < before_ms)? + 1);
        Some(Excerpt { origin: self.origin.as_ref()?.view.clone(), parts, _reader: self.readers.clone() })
    }
}

impl Excerpt {
    pub(crate) fn write(&self, output: &mut impl Write) -> io::Result<()> {
        for part in &self.parts {
            write_frame(output, &encode(part.start()))?;
            part.segment.read(part.end, |mark, batch| write_frame(output, &[&encode(&mark), batch].concat()))?;
            write_frame(output, &[])?;
        }
        write_frame(output, &[])?;
        for tree in &self.parts[0].start().layout.trees {
            self.origin.each_batch(*tree, |batch| write_frame(output, &encode(&batch)))?;
        }
        write_frame(output, &[])?;
        output.flush()
    }
}

/// Stores the stream durably below `parent`. Returns the state with which to open it.
pub(crate) fn receive(parent: &Path, input: &mut impl Read) -> io::Result<Control> {
    let directory = parent.join(DIRECTORY);
    fs::create_dir_all(&directory)?;
    let (mut first, mut end, mut applied) = (None, None, 0);
    for number in 1.. {
        let Some(frame) = next_frame(input)? else { break };
        let start: Start = decode(&frame)?;
        if end.is_some_and(|end| end != start.previous) {
            return Err(corrupt("the history has a gap"));
        }
        applied = applied.max(start.applied);
        let (segment, last) = receive_segment(&directory, number, start, input)?;
        (first, end) = (first.or(Some(segment)), Some(last));
    }
    let (Some(first), Some(mark)) = (first, end) else { return Err(corrupt("the history is empty")) };
    let store = Store::create(&directory.join(ORIGIN))?;
    while let Some(frame) = next_frame(input)? {
        store.fill(checked(&frame)?)?;
    }
    origin::save(&store, &first)?;
    store.close();
    sync_directory(parent)?;
    let (mut control, mut timeline) = (Control::default(), Timeline::default());
    timeline.mark = mark;
    (control.applied, control.timeline) = (applied, Some(timeline));
    Ok(control)
}

/// Also returns its last mark.
fn receive_segment(directory: &Path, number: u64, start: Start, input: &mut impl Read) -> io::Result<(Segment, Mark)> {
    let mut mark = start.mark;
    let (segment, mut file) = Segment::create(directory, number, start)?;
    while let Some(record) = next_frame(input)? {
        let mut decoder = minicbor::Decoder::new(&record);
        mark = decoder.decode().map_err(|error| corrupt(error.to_string()))?;
        checked(&record[decoder.position()..])?;
        segment::append(&mut file, &record)?;
    }
    segment.sync()?;
    Ok((segment, mark))
}

fn next_frame(input: &mut impl Read) -> io::Result<Option<Vec<u8>>> {
    Ok(Some(read_frame(input)?).filter(|frame| !frame.is_empty()))
}

fn checked(batch: &[u8]) -> io::Result<Batch> {
    let batch: Batch = decode(batch)?;
    if batch.is_valid(|_| true) { Ok(batch) } else { Err(corrupt("the history holds a malformed batch")) }
}
