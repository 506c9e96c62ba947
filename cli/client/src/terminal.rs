//! The library's only way to a person. It prints nothing itself, and is silent until a program attaches a terminal.

use std::{io, sync::OnceLock};

static TERMINAL: OnceLock<&dyn Terminal> = OnceLock::new();

pub trait Terminal: Sync {
    /// Shows progress or a warning.
    fn write(&self, text: &str);

    /// Returns the line that answers the question, or `None` if nobody can be asked.
    fn ask(&self, question: &str) -> io::Result<Option<String>>;

    /// `None` where a bar cannot be drawn, as in a log.
    fn bar(&self, what: &str) -> Option<Box<dyn Bar>>;
}

/// The progress of a transfer. It disappears when it is dropped.
pub trait Bar: Send + Sync {
    fn set(&self, done_bytes: u64, total_bytes: u64);
}

/// Only the first call counts.
pub fn attach(terminal: &'static dyn Terminal) {
    TERMINAL.get_or_init(|| terminal);
}

pub(crate) fn write(text: &str) {
    if let Some(terminal) = TERMINAL.get() {
        terminal.write(text);
    }
}

pub(crate) fn ask(question: &str) -> io::Result<Option<String>> {
    TERMINAL.get().map_or(Ok(None), |terminal| terminal.ask(question))
}

pub(crate) fn bar(what: &str) -> Option<Box<dyn Bar>> {
    TERMINAL.get()?.bar(what)
}
