//! Progress of a transfer: a bar on a terminal, and a line now and then in a log.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Instant,
};

use crate::{
    say::{self, Say},
    terminal::{self, Bar},
};

const LINE_EVERY_SECONDS: u64 = 5;

pub struct Progress {
    what: String,
    bar: Option<Box<dyn Bar>>,
    say: Say,
    began: Instant,
    lines: AtomicU64,
}

impl Progress {
    /// Shows nothing until the first [`Self::set`].
    pub fn new(say: Say, what: impl Into<String>) -> Self {
        let what = what.into();
        let bar = if say.quiet { None } else { terminal::bar(&what) };
        Self { what, bar, say, began: Instant::now(), lines: AtomicU64::new(0) }
    }

    pub fn set(&self, done_bytes: u64, total_bytes: u64) {
        if let Some(bar) = &self.bar {
            return bar.set(done_bytes.min(total_bytes), total_bytes);
        }
        let due = self.began.elapsed().as_secs() / LINE_EVERY_SECONDS;
        if self.lines.fetch_max(due, Ordering::Relaxed) < due {
            self.say.step(format!("{}: {} of {}", self.what, say::in_bytes(done_bytes), say::in_bytes(total_bytes)));
        }
    }
}
