//! Progress of a transfer: a bar on a terminal, and a line now and then in a log.

use std::sync::atomic::{AtomicU64, Ordering};

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};

use crate::say::{self, Say};

const LINE_EVERY_SECONDS: u64 = 5;

pub(crate) struct Progress {
    bar: ProgressBar,
    say: Say,
    lines: AtomicU64,
}

impl Progress {
    /// Shows nothing until the first [`Self::set`].
    pub(crate) fn new(say: Say, what: impl Into<String>) -> Self {
        let style = ProgressStyle::with_template("{msg} {wide_bar} {bytes}/{total_bytes} {bytes_per_sec} {eta}");
        let bar = if say.quiet { ProgressBar::hidden() } else { ProgressBar::no_length() };
        let bar = bar.with_style(style.expect("the template is valid")).with_message(what.into());
        Self { bar: bar.with_finish(ProgressFinish::AndClear), say, lines: AtomicU64::new(0) }
    }

    pub(crate) fn set(&self, done_bytes: u64, total_bytes: u64) {
        self.bar.set_length(total_bytes);
        self.bar.set_position(done_bytes.min(total_bytes));
        let due = self.bar.elapsed().as_secs() / LINE_EVERY_SECONDS;
        if self.bar.is_hidden() && self.lines.fetch_max(due, Ordering::Relaxed) < due {
            self.say.step(format!(
                "{}: {} of {}",
                self.bar.message(),
                say::in_bytes(done_bytes),
                say::in_bytes(total_bytes)
            ));
        }
    }
}
