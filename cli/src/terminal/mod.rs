//! The terminal: where the client library reports and asks, and its modes on each system.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::io::{self, BufRead as _, IsTerminal as _};

use bocage_client::terminal::{Bar, Terminal};
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};

#[cfg(unix)]
pub(crate) use self::unix::{Raw, Resizes, Unseen, size, standard_input};
#[cfg(windows)]
pub(crate) use self::windows::{Raw, Resizes, Unseen, size, standard_input};
use crate::say;

/// Standard error and standard input.
pub(crate) struct Console;

struct Drawn(ProgressBar);

impl Terminal for Console {
    fn write(&self, text: &str) {
        say::to_stderr(text);
    }

    fn ask(&self, question: &str) -> io::Result<Option<String>> {
        if !io::stdin().is_terminal() {
            return Ok(None);
        }
        say::to_stderr(question);
        let mut answer = String::new();
        io::stdin().lock().read_line(&mut answer)?;
        Ok(Some(answer))
    }

    fn bar(&self, what: &str) -> Option<Box<dyn Bar>> {
        let bar = Some(ProgressBar::no_length()).filter(|bar| !bar.is_hidden())?;
        let style = ProgressStyle::with_template("{msg} {wide_bar} {bytes}/{total_bytes} {bytes_per_sec} {eta}");
        let bar = bar.with_style(style.expect("the template is valid")).with_message(what.to_owned());
        Some(Box::new(Drawn(bar.with_finish(ProgressFinish::AndClear))))
    }
}

impl Bar for Drawn {
    fn set(&self, done_bytes: u64, total_bytes: u64) {
        self.0.set_length(total_bytes);
        self.0.set_position(done_bytes);
    }
}
