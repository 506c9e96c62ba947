//! Reads a replay from an untrusted source, and yields the batches that lead to the state at one time.
use std::{
    collections::BTreeMap,
    io::{self, BufReader, Read},
};

use super::{Frame, MAGIC, REPLAY_END, Span, VERSION};
use crate::{
    Error, Result,
    batch::{Batch, Entry, Header, Inode, Key, table},
    codec::{Data, check_version, decode, read_frame},
    host::show_time,
    replica::command::check_volumes,
};

/// More than a writer seals, and little enough to fit in a log entry together with an open batch.
const BATCH_WEIGHT_MAX: usize = 3 << 20;
/// Keeps counters far from overflowing, and inode numbers apart from those of shadows.
const COUNT_MAX: u64 = 1 << 62;

pub(crate) struct Reader<R> {
    input: BufReader<R>,
    /// Sizes by name.
    pub volumes: BTreeMap<String, u64>,
    wanted_ms: Option<u64>,
    /// From the base to the last change that was taken.
    reached: Span,
}

impl<R: Read> Reader<R> {
    pub(crate) fn open(input: R, wanted_ms: Option<u64>) -> Result<Self> {
        let mut input = BufReader::new(input);
        let Frame::Base(reached, volumes) = first_frame(&magic(&mut input)?, &mut input)? else {
            return Err(malformed("it does not start with a base"));
        };
        if check_volumes(&volumes).is_err() || reached.from != reached.to {
            return Err(malformed("its base has an impossible header"));
        }
        if let Some(wanted) = wanted_ms.filter(|wanted| *wanted < reached.from_ms) {
            let (first, wanted) = (show_time(reached.from_ms), show_time(wanted));
            return Err(Error::Invalid(format!(
                "the backup starts at {first}, after {wanted}\nUse an earlier backup."
            )));
        }
        Ok(Self { input, volumes, wanted_ms, reached })
    }

    /// Reads all input. The batches are a whole state only if this succeeds. `needs_end` requires [`REPLAY_END`].
    pub(crate) fn run(mut self, needs_end: bool, mut take: impl FnMut(&str, Batch) -> Result<()>) -> Result<()> {
        self.stream(self.reached, true, &mut take)?;
        loop {
            let next = magic(&mut self.input)?;
            if next == REPLAY_END || (next.is_empty() && !needs_end) {
                break;
            }
            match first_frame(&next, &mut self.input)? {
                Frame::Changes(span) if span.from.chain == span.to.chain => self.stream(span, false, &mut take)?,
                _ => return Err(malformed("only change streams can follow its base")),
            }
        }
        if !magic(&mut self.input)?.is_empty() {
            return Err(malformed("data follows its end"));
        }
        if self.wanted_ms.is_some() && !self.is_complete() { Err(self.gap()) } else { Ok(()) }
    }

    fn stream(&mut self, span: Span, is_base: bool, take: &mut impl FnMut(&str, Batch) -> Result<()>) -> Result<()> {
        let is_needed = span.from.chain == self.reached.to.chain && !self.is_complete();
        if is_needed && span.from.count > self.reached.to.count {
            return Err(self.gap());
        }
        let (mut count, mut last_ms, mut volume, mut applies) = (span.from.count, span.from_ms, String::new(), is_base);
        loop {
            match frame(&mut self.input)? {
                Frame::Change(time_ms) if count < span.to.count && time_ms >= last_ms => {
                    applies = is_needed
                        && count == self.reached.to.count
                        && self.wanted_ms.is_none_or(|wanted| time_ms <= wanted);
                    self.reached.to.count += u64::from(applies);
                    (count, last_ms) = (count + 1, time_ms);
                }
                Frame::Volume(name) => volume = name,
                Frame::Batch(batch) if applies => {
                    if !self.volumes.contains_key(&volume) || !is_sound(&batch) {
                        return Err(malformed("it holds an impossible batch"));
                    }
                    take(&volume, batch)?;
                }
                Frame::Batch(_) if count > span.from.count => {}
                Frame::End if count == span.to.count => break,
                _ => return Err(malformed("a frame is missing or out of order")),
            }
        }
        if is_needed {
            self.reached.until_ms = self.reached.until_ms.max(span.until_ms);
        }
        Ok(())
    }

    fn is_complete(&self) -> bool {
        self.wanted_ms.is_some_and(|wanted| wanted <= self.reached.until_ms)
    }

    fn gap(&self) -> Error {
        Error::Invalid(format!(
            "the backup lacks changes after {}\nChoose a time from {} until then, or use a later backup.",
            show_time(self.reached.until_ms),
            show_time(self.reached.from_ms)
        ))
    }
}

/// Checks each row by itself. Rows that contradict each other give errors when the files are read.
fn is_sound(batch: &Batch) -> bool {
    let is_row = |key: Key, row: &Data| match key.table {
        table::HEADER => {
            key == Key::header(0)
                && decode(&row.0).is_ok_and(|it: Header| it.last_inode.max(it.blocks).max(it.files) < COUNT_MAX)
        }
        table::INODE => key.index == 0 && Inode::parse(row).is_some(),
        table::ENTRY => {
            Entry::parse(row).is_some_and(|it| it.inode < COUNT_MAX && key == Key::entry(0, key.inode, &it.name.0))
        }
        _ => key.inode == 0 && row.0.is_empty(),
    };
    batch.is_valid(|tree| tree == 0)
        && batch.weight() <= BATCH_WEIGHT_MAX
        && batch.rows.iter().all(|(key, row)| row.as_ref().is_none_or(|row| is_row(*key, row)))
}

/// Shorter at the end of the input.
fn magic(input: &mut impl Read) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(MAGIC.len() as u64).read_to_end(&mut bytes).map_err(explain)?;
    Ok(bytes)
}

fn first_frame(magic: &[u8], input: &mut impl Read) -> Result<Frame> {
    let mut version = [0; 8];
    input.read_exact(&mut version).map_err(explain)?;
    if magic != MAGIC {
        return Err(malformed("a stream has no header"));
    }
    check_version("the backup", u64::from_le_bytes(version), VERSION).map_err(explain)?;
    frame(input)
}

fn frame(input: &mut impl Read) -> Result<Frame> {
    read_frame(input).and_then(|frame| decode(&frame)).map_err(explain)
}

fn explain(error: io::Error) -> Error {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => malformed("it is truncated"),
        io::ErrorKind::InvalidData => malformed(&error.to_string()),
        io::ErrorKind::Unsupported => Error::Invalid(error.to_string()),
        _ => error.into(),
    }
}

fn malformed(reason: &str) -> Error {
    Error::Invalid(format!("cannot read the backup of the volumes: {reason}\nVerify the backup, or use another."))
}
