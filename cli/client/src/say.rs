//! Reports progress and warnings through the [`terminal`], and words values for people.
use std::{sync::Mutex, time::Duration};

use bocage_task::lock;
use clap::ValueEnum;
use comfy_table::{Table, presets};
use jiff::{Timestamp, tz::TimeZone};

use crate::{say, terminal};

/// How a result is written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Human-readable text.
    #[default]
    Table,
    /// One JSON document with backward-compatible fields.
    Json,
    /// Comma-separated values, for bill, earnings and settle.
    Csv,
}

/// Says things as the person wants them said.
#[derive(Clone, Copy, Debug)]
pub struct Say {
    pub format: Format,
    pub quiet: bool,
    pub verbose: u8,
}

impl Say {
    /// What happens, on stderr.
    pub fn step(self, text: impl std::fmt::Display) {
        if !self.quiet {
            terminal::write(&format!("{text}\n"));
        }
    }

    /// A step if it is new to the user, and otherwise a detail.
    pub fn news(self, is_new: bool, text: impl std::fmt::Display) {
        if is_new { self.step(text) } else { self.detail(text) }
    }

    /// What happens in detail: with `-v`.
    pub fn detail(self, text: impl std::fmt::Display) {
        if self.verbose > 0 {
            terminal::write(&format!("{}\n", dim(&text.to_string())));
        }
    }

    pub fn is_json(self) -> bool {
        self.format == Format::Json
    }
}

/// Prints a warning on stderr, even with `--quiet`.
pub fn warning(text: impl std::fmt::Display) {
    if let Some(recorded) = &mut *lock(&RECORDED) {
        if recorded.contains(&text.to_string()) {
            return;
        }
        recorded.push(text.to_string());
    }
    terminal::write(&format!("warning: {text}\n"));
}

static RECORDED: Mutex<Option<Vec<String>>> = Mutex::new(None);

/// Returns the warnings since the first call, for a result that lists them. From then on each is printed once.
pub fn recorded_warnings() -> Vec<String> {
    lock(&RECORDED).get_or_insert_default().clone()
}

/// One a line.
pub fn lines(words: &[String]) -> String {
    words.iter().flat_map(|word| [word.as_str(), "\n"]).collect()
}

/// Columns without lines, as `ls` and `ps` do it.
pub fn table<const N: usize>(headers: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(headers);
    for row in rows {
        table.add_row(row);
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    let text = table.to_string();
    text.lines().map(|line| line.trim_end().to_owned() + "\n").collect()
}

/// One labelled value on each line.
pub fn fields(fields: &[(&str, String)]) -> String {
    let width = fields.iter().map(|(label, _)| label.len()).max().unwrap_or(0);
    fields.iter().fold(String::new(), |text, (label, value)| format!("{text}{label:width$}  {}\n", printable(value)))
}

pub fn bold(text: &str) -> String {
    format!("\x1b[1m{text}\x1b[0m")
}

pub fn dim(text: &str) -> String {
    format!("\x1b[2m{text}\x1b[0m")
}

pub fn red(text: &str) -> String {
    format!("\x1b[1;31m{text}\x1b[0m")
}

pub fn green(text: &str) -> String {
    format!("\x1b[32m{text}\x1b[0m")
}

/// A time as people read it, in this machine's zone.
pub fn time(ms: u64) -> String {
    formatted(ms, "%Y-%m-%d %H:%M:%S")
}

/// For a time that was typed, and may have been meant in another zone.
pub fn time_with_zone(ms: u64) -> String {
    formatted(ms, "%Y-%m-%d %H:%M:%S %Z")
}

fn formatted(ms: u64, format: &str) -> String {
    let Some(at) = i64::try_from(ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()) else {
        return format!("{ms} ms");
    };
    at.to_zoned_datetime(TimeZone::system()).strftime(format).to_string()
}

/// `24 hours`, `90 s`.
pub fn duration(time: std::time::Duration) -> String {
    let seconds = time.as_secs();
    let in_units = |unit: u64, name| {
        let is_whole = seconds > 0 && seconds.is_multiple_of(unit);
        is_whole.then(|| counted(usize::try_from(seconds / unit).unwrap_or(usize::MAX), name))
    };
    in_units(3_600, "hour").or_else(|| in_units(60, "minute")).unwrap_or_else(|| format!("{seconds} s"))
}

/// The first eight characters of an id: for people's eyes, never for comparing.
pub fn short(id: &str) -> String {
    id.chars().take(8).collect()
}

/// `3 operators`, `1 operator`.
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Bytes in the largest unit that fits.
pub fn in_bytes(bytes: u64) -> String {
    let (unit, name) = match bytes {
        0..0x400 => return format!("{bytes} B"),
        0x400..0x10_0000 => (1 << 10, "KiB"),
        0x10_0000..0x4000_0000 => (1 << 20, "MiB"),
        0x4000_0000.. => (1 << 30, "GiB"),
    };
    let (whole, tenth) = (bytes / unit, bytes % unit * 10 / unit);
    if tenth == 0 { format!("{whole} {name}") } else { format!("{whole}.{tenth} {name}") }
}

/// An app's output without the control characters that a terminal would obey.
pub fn printable(text: &str) -> String {
    text.replace(|it: char| it.is_control() && !matches!(it, '\n' | '\t'), "")
}

pub fn period(time: Duration) -> String {
    match time.as_secs() {
        seconds @ 172_800.. if seconds.is_multiple_of(86_400) => format!("{} days", seconds / 86_400),
        _ => say::duration(time),
    }
}
