//! Writes bases and change streams.
use std::io::{self, Write};

use super::{Frame, MAGIC, Span, VERSION};
use crate::{
    batch::{Batch, ZEROS},
    codec::write_frame,
    store::View,
};

/// A block's trailing zeros are left out in steps of this size.
const TRIM_BYTES: usize = 64;

pub(crate) fn base(view: &View, span: Span, output: impl Write) -> io::Result<()> {
    let volumes = &view.control.listed();
    let sizes = volumes.iter().map(|(name, volume)| (name.clone(), view.control.limit(name, *volume)));
    let mut writer = Writer::start(output, &Frame::Base(span, sizes.collect()))?;
    for (name, volume) in volumes {
        view.each_batch(volume.tree, |batch| writer.batch(name, batch))?;
    }
    writer.finish()
}

pub(crate) struct Writer<W> {
    output: W,
    volume: String,
    buffer: Vec<u8>,
}

impl<W: Write> Writer<W> {
    pub(crate) fn changes(output: W, span: Span) -> io::Result<Self> {
        Self::start(output, &Frame::Changes(span))
    }

    pub(super) fn start(mut output: W, first: &Frame) -> io::Result<Self> {
        output.write_all(MAGIC)?;
        output.write_all(&VERSION.to_le_bytes())?;
        let mut writer = Self { output, volume: String::new(), buffer: Vec::new() };
        writer.frame(first).map(|()| writer)
    }

    pub(crate) fn begin_change(&mut self, time_ms: u64) -> io::Result<()> {
        self.frame(&Frame::Change(time_ms))
    }

    pub(crate) fn batch(&mut self, volume: &str, mut batch: Batch) -> io::Result<()> {
        if self.volume != volume {
            self.volume = volume.into();
            self.frame(&Frame::Volume(volume.into()))?;
        }
        for block in batch.blocks.values_mut() {
            let last = block.0.chunks(TRIM_BYTES).rposition(|piece| !ZEROS.starts_with(piece));
            block.0.truncate(last.map_or(0, |last| (last + 1) * TRIM_BYTES));
        }
        self.frame(&Frame::Batch(batch.moved_to(0)))
    }

    pub(crate) fn finish(mut self) -> io::Result<()> {
        self.frame(&Frame::End)?;
        self.output.flush()
    }

    fn frame(&mut self, frame: &Frame) -> io::Result<()> {
        self.buffer.clear();
        minicbor::encode(frame, &mut self.buffer).expect("encoding to memory cannot fail");
        write_frame(&mut self.output, &self.buffer)
    }
}
