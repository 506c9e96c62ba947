//! Reads past states and change streams. The group's thread selects the segments, and another thread reads them.
use std::{
    io::{self, Write},
    sync::{Arc, atomic::Ordering},
};

use super::{Recorder, journal::Part};
use crate::{
    Error, Position, Result, Span,
    batch::Batch,
    codec::{corrupt, decode},
    host::show_time,
    replay::writer::Writer,
    replica::control::Volumes,
    store::View,
};

const CHANGES_BYTES_MAX: u64 = 256 << 20;

impl Recorder {
    /// The earliest time that can be restored. Marks after `until_ms` come from a wrong clock.
    pub(crate) fn earliest_ms(&self, until_ms: u64) -> Option<u64> {
        let parts = self.journal.as_ref()?.parts.range(self.origin_index()?..);
        parts.map(|part| part.start().mark.time_ms).find(|time| *time <= until_ms)
    }

    /// The highest mark, if any time can be restored.
    pub(crate) fn latest_ms(&self) -> Option<u64> {
        self.journal.as_ref()?.parts.range(self.origin_index()?..).map(|part| part.end.time_ms).max()
    }

    /// Returns the blocking work that finds the state. The history is complete up to `until_ms`.
    pub(crate) fn past(&self, at_ms: u64, until_ms: u64) -> Result<impl FnOnce() -> Result<Past> + use<>> {
        let (Some(journal), Some(origin), Some(first), Some(from_ms)) =
            (&self.journal, &self.origin, self.origin_index(), self.earliest_ms(until_ms))
        else {
            return Err(Error::NotFound(
                "this replica has no history of the volumes\nUse another replica, a snapshot or a backup.".into(),
            ));
        };
        if !(from_ms..=until_ms).contains(&at_ms) {
            let [at, from, until] = [at_ms, from_ms, until_ms].map(show_time);
            return Err(Error::NotFound(format!(
                "{at} is outside this replica's history of the volumes\nChoose a time from {from} to {until}."
            )));
        }
        let mut parts: Vec<Part> = journal.parts.range(first..).cloned().collect();
        // A leader that sets the marks back cannot hide a time that had passed by this replica's own clock.
        let hides = |part: &Part| {
            part.start().mark.time_ms < part.start().previous.time_ms && part.start().wall_ms > Some(at_ms)
        };
        let known = parts.iter().position(|part| part.start().mark.time_ms == from_ms).unwrap_or(0) + 1;
        parts.truncate(known + parts[known..].iter().take_while(|part| !hides(part)).count());
        let (origin, reader) = (origin.view.clone(), self.readers.clone());
        Ok(move || {
            let last = cut(&mut parts, from_ms, at_ms)?;
            let (span, volumes) = (last.end.span(last.end, at_ms), last.start().layout.listed.clone());
            Ok(Past { span, volumes, origin, parts, _reader: reader })
        })
    }

    /// Returns the blocking work that finds the changes between `after` and the `current` state.
    pub(crate) fn changes(&self, after: Position, current: Span) -> Result<impl FnOnce() -> Result<Changes> + use<>> {
        let all = self.journal.iter().flat_map(|journal| &journal.parts);
        let (mut parts, mut bytes, mut until_ms) = (Vec::new(), 0, current.until_ms);
        for part in all.skip_while(|part| !part.start().mark.span(part.end, 0).continues(after)) {
            let start = part.start().mark;
            if start.position.chain != after.chain {
                until_ms = start.time_ms.saturating_sub(1);
                break;
            }
            if bytes >= CHANGES_BYTES_MAX {
                until_ms = start.time_ms;
                break;
            }
            if part.end.position != start.position {
                bytes += part.bytes;
                parts.push(part.clone());
            }
        }
        let is_damaged = parts.iter().any(|part| part.segment.is_damaged.load(Ordering::Relaxed));
        if is_damaged || (parts.is_empty() && after != current.to) {
            return Err(Error::NotFound(
                "this replica's history does not continue the last backup\nTake a new backup.".into(),
            ));
        }
        Ok(move || {
            let (Some(first), Some(last)) = (parts.first(), parts.last()) else {
                return Ok(Changes { span: current, parts });
            };
            let mut from = first.start().mark;
            first.segment.read(first.end, |mark, _| {
                from = if mark.position == after { mark } else { from };
                Ok(())
            })?;
            Ok(Changes { span: from.span(last.end, until_ms), parts })
        })
    }
}

/// Ends the parts at the last mark from `from_ms` to `at_ms`, and returns its part. An earlier mark comes from a wrong
/// clock. Where a clock was set back, a time occurs twice, and the second occurrence counts.
fn cut(parts: &mut Vec<Part>, from_ms: u64, at_ms: u64) -> io::Result<Part> {
    while let Some(part) = parts.last_mut() {
        let mut found = part.start().mark;
        if found.time_ms <= at_ms && part.end.time_ms >= from_ms {
            part.segment.read(part.end, |mark, _| {
                found = if mark.time_ms <= at_ms { mark } else { found };
                Ok(())
            })?;
            if found.time_ms >= from_ms {
                part.end = found;
                return Ok(part.clone());
            }
        }
        parts.pop();
    }
    Err(corrupt("the history lacks its first mark"))
}

/// The volumes at one time. It keeps the origin and the segments that lead there.
pub(crate) struct Past {
    pub span: Span,
    pub volumes: Volumes,
    origin: Arc<View>,
    parts: Vec<Part>,
    _reader: Arc<()>,
}

impl Past {
    pub(crate) fn keep_only(&mut self, name: &str) -> Result<()> {
        self.volumes.retain(|other, _| other == name);
        if self.volumes.is_empty() {
            let time = show_time(self.span.until_ms);
            return Err(Error::NotFound(format!("the app had no volume named {name:?} at {time}")));
        }
        Ok(())
    }

    /// Visits the batches that build the volumes from nothing.
    pub(crate) fn read(&self, mut visit: impl FnMut(&str, Batch) -> io::Result<()>) -> io::Result<()> {
        for (name, volume) in &self.volumes {
            self.origin.each_batch(volume.tree, |batch| visit(name, batch))?;
        }
        for part in &self.parts {
            part.segment.read(part.end, |_, batch| split(batch, &self.volumes, &mut visit))?;
        }
        Ok(())
    }
}

pub(crate) struct Changes {
    pub span: Span,
    parts: Vec<Part>,
}

impl Changes {
    pub(crate) fn write(self, output: impl Write) -> io::Result<()> {
        let (mut writer, mut count) = (Writer::changes(output, self.span)?, self.span.from.count);
        for part in self.parts {
            part.segment.read(part.end, |mark, batch| {
                if mark.position.count <= count {
                    return Ok(());
                }
                count = mark.position.count;
                writer.begin_change(mark.time_ms)?;
                split(batch, &part.start().layout.listed, |name, batch| writer.batch(name, batch))
            })?;
        }
        writer.finish()
    }
}

/// Visits each volume's share of an encoded batch.
fn split(batch: &[u8], volumes: &Volumes, mut visit: impl FnMut(&str, Batch) -> io::Result<()>) -> io::Result<()> {
    let mut batch: Batch = decode(batch)?;
    for (name, volume) in volumes {
        let share = batch.take_tree(volume.tree);
        if share.keys().next().is_some() {
            visit(name, share)?;
        }
    }
    Ok(())
}
