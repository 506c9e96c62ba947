//! Writes results to stdout and everything else to stderr, in colour only where that is seen.

use std::io::Write as _;

use bocage_client::failure::Failure;
pub(crate) use bocage_client::say::*;
use clap::ValueEnum;
use serde::Serialize;

use crate::report;

/// Prints a command's result in the format that was asked for.
pub(crate) trait Results {
    /// The result, one of two ways.
    fn result<T: Serialize>(self, value: &T, shown: impl FnOnce(&T) -> String);

    /// A result that has nothing to say in words but what happened.
    fn done<T: Serialize>(self, value: &T, happened: impl std::fmt::Display);
}

impl Results for Say {
    fn result<T: Serialize>(self, value: &T, shown: impl FnOnce(&T) -> String) {
        match self.format {
            Format::Json => json(value),
            Format::Table | Format::Csv => to_stdout(&shown(value)),
        }
    }

    fn done<T: Serialize>(self, value: &T, happened: impl std::fmt::Display) {
        match self.format {
            Format::Json => json(value),
            Format::Table | Format::Csv => self.step(happened),
        }
    }
}

/// When to use colour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Color {
    /// On a terminal, unless `NO_COLOR` is set.
    #[default]
    Auto,
    Always,
    Never,
}

impl Color {
    pub(crate) fn apply(self) {
        match self {
            // As the environment says: NO_COLOR, CLICOLOR_FORCE, TERM=dumb.
            Self::Auto => {}
            Self::Always => anstream::ColorChoice::Always.write_global(),
            Self::Never => anstream::ColorChoice::Never.write_global(),
        }
    }
}

/// One document on stdout.
pub(crate) fn json<T: Serialize>(value: &T) {
    let text =
        serde_json::to_string_pretty(value).expect("results are plain JSON: no maps with keys that are not text");
    to_stdout(&(text + "\n"));
}

/// Text on stdout.
pub(crate) fn to_stdout(text: &str) {
    let mut stdout = anstream::stdout().lock();
    leave_unless_written(&stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()));
}

/// The very bytes on stdout.
pub(crate) fn bytes_to_stdout(bytes: &[u8]) {
    let mut stdout = std::io::stdout().lock();
    leave_unless_written(&stdout.write_all(bytes).and_then(|()| stdout.flush()));
}

/// `bocage … | head` has read enough: that is no error. A full disk is one.
fn leave_unless_written(written: &std::io::Result<()>) {
    match written {
        Ok(()) => {}
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => std::process::exit(0),
        Err(error) => report::abort(Failure::io("cannot write the output", error)),
    }
}

/// Text on stderr. When nobody reads it, nobody misses it.
pub(crate) fn to_stderr(text: &str) {
    let _ = anstream::stderr().lock().write_all(text.as_bytes());
}
