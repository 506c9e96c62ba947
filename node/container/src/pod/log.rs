//! A pod's output: a bounded backlog in memory, which readers follow at their own pace.

use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant, SystemTime};

use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::net::UnixStream;
use tokio::sync::watch;

use crate::{Line, wire};

/// Longer lines are split.
const LINE_BYTES_MAX: usize = 16 << 10;
/// What a line counts for in the limits below, besides its text.
const LINE_OVERHEAD_BYTES: usize = 128;
const BACKLOG_BYTES_MAX: usize = 1 << 20;
/// Per service and second. Further lines are dropped.
const KEPT_BYTES_MAX: usize = 512 << 10;
/// Per pipe and millisecond. A faster writer blocks, which bounds the runner's CPU.
const READ_BYTES_MAX: usize = 16 << 10;
/// What an error shows of a service's output.
const TAIL_LINES: usize = 20;
const TAIL_LINE_BYTES_MAX: usize = 500;
const BATCH_LINES_MAX: usize = 256;

pub(crate) struct Log(watch::Sender<Backlog>);

#[derive(Default)]
struct Backlog {
    lines: VecDeque<Line>,
    /// The number of lines that have left `lines`.
    evicted: usize,
    bytes: usize,
    sources: Vec<Source>,
    closed: bool,
}

struct Source {
    name: String,
    /// Includes dropped lines.
    tail: VecDeque<String>,
    second: Instant,
    bytes_this_second: usize,
}

impl Log {
    pub(super) fn new(services: Vec<String>) -> Self {
        let source = |name| Source { name, tail: VecDeque::new(), second: Instant::now(), bytes_this_second: 0 };
        Self(watch::Sender::new(Backlog { sources: services.into_iter().map(source).collect(), ..Backlog::default() }))
    }

    /// The runner's own lines, which are never dropped.
    pub(super) fn note(&self, service: usize, text: &str) {
        for line in text.lines() {
            self.0.send_modify(|backlog| backlog.push(service, true, format!("bocage: {line}")));
        }
    }

    pub(crate) fn output(&self, service: usize, stderr: bool, text: String) {
        self.0.send_if_modified(|backlog| {
            let source = &mut backlog.sources[service];
            source.tail.truncate(TAIL_LINES - 1);
            source.tail.push_front(text[..text.floor_char_boundary(TAIL_LINE_BYTES_MAX)].into());
            if source.second.elapsed() >= Duration::from_secs(1) {
                (source.second, source.bytes_this_second) = (Instant::now(), 0);
            }
            if source.bytes_this_second > KEPT_BYTES_MAX {
                return false;
            }
            source.bytes_this_second += text.len() + LINE_OVERHEAD_BYTES;
            let exceeded = source.bytes_this_second > KEPT_BYTES_MAX;
            backlog.push(service, stderr, text);
            if exceeded {
                backlog.push(service, true, "bocage: too much output; dropping lines for up to a second".into());
            }
            true
        });
    }

    pub(super) fn tail(&self, service: usize) -> Vec<String> {
        self.0.borrow().sources[service].tail.iter().rev().cloned().collect()
    }

    pub(crate) fn close(&self) {
        self.0.send_modify(|backlog| backlog.closed = true);
    }

    /// Splits a pipe's bytes into lines.
    pub(super) async fn capture(pipe: impl AsyncRead + Unpin, output: impl Fn(String)) {
        let (mut pipe, mut line, mut read) = (BufReader::new(pipe), Vec::new(), 0);
        loop {
            let room = (LINE_BYTES_MAX - line.len()) as u64;
            if (&mut pipe).take(room).read_until(b'\n', &mut line).await.is_err() || line.is_empty() {
                return;
            }
            // A character that the split cuts moves to the next line.
            let cut = if line.len() == LINE_BYTES_MAX { line.utf8_chunks().last() } else { None };
            let end = line.len() - cut.map_or(0, |chunk| chunk.invalid().len());
            output(String::from_utf8_lossy(&line[..end]).trim_end_matches(['\n', '\r']).into());
            line.drain(..end);
            read += end + LINE_OVERHEAD_BYTES;
            if read >= READ_BYTES_MAX {
                read = 0;
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
    }

    /// Sends batches of lines until the log is closed. A reader that falls behind the backlog skips ahead.
    pub(crate) async fn follow(&self, reader: &UnixStream) -> io::Result<()> {
        let (mut changes, mut next) = (self.0.subscribe(), 0);
        loop {
            let batch: Vec<_> = {
                let backlog = changes.wait_for(|it| it.closed || it.evicted + it.lines.len() > next).await;
                let backlog = backlog.map_err(io::Error::other)?;
                next = next.max(backlog.evicted);
                backlog.lines.range(next - backlog.evicted..).take(BATCH_LINES_MAX).cloned().collect()
            };
            if batch.is_empty() {
                return Ok(());
            }
            next += batch.len();
            wire::send(reader, &batch, &[]).await?;
        }
    }
}

impl Backlog {
    fn push(&mut self, service: usize, stderr: bool, text: String) {
        let at_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis().try_into().unwrap_or(u64::MAX);
        self.bytes += text.len() + LINE_OVERHEAD_BYTES;
        self.lines.push_back(Line { at_ms, service: self.sources[service].name.clone(), stderr, text });
        while self.bytes > BACKLOG_BYTES_MAX
            && let Some(oldest) = self.lines.pop_front()
        {
            self.bytes -= oldest.text.len() + LINE_OVERHEAD_BYTES;
            self.evicted += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn long_lines_are_split_between_characters() {
        let (log, long) = (Log::new(vec!["web".into()]), "€".repeat(LINE_BYTES_MAX / 2));
        Log::capture(format!("{long}\r\nunfinished").as_bytes(), |line| log.output(0, false, line)).await;
        let lines: Vec<_> = log.0.borrow().lines.iter().map(|line| line.text.clone()).collect();
        assert_eq!(lines[..2].concat(), long);
        assert_eq!(lines[2..], ["unfinished"]);
    }

    #[test]
    fn a_flood_is_dropped_but_its_end_is_kept_for_errors() {
        let log = Log::new(vec!["loud".into(), "quiet".into()]);
        (0..1_000).for_each(|_| log.output(0, false, "x".repeat(LINE_BYTES_MAX)));
        log.output(0, false, "the end".into());
        log.output(1, false, "still heard".into());
        assert_eq!(log.tail(0)[TAIL_LINES - 1], "the end");
        assert!(log.0.borrow().lines.iter().any(|line| line.text.contains("dropping lines")));
        assert_eq!(log.0.borrow().lines.back().unwrap().text, "still heard");
        (0..1_000).for_each(|_| log.note(0, &"x".repeat(LINE_BYTES_MAX)));
        assert!(log.0.borrow().lines.len() <= BACKLOG_BYTES_MAX / LINE_BYTES_MAX);
    }
}
