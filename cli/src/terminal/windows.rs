//! Console modes on Windows. The items are documented in `unix.rs`.

use std::{fs::File, io, os::windows::io::AsHandle as _, time::Duration};

use crossterm_winapi::{ConsoleMode, Handle, ScreenBuffer};

// The flags of `SetConsoleMode`.
const PROCESSED_INPUT: u32 = 0x1;
const LINE_INPUT: u32 = 0x2;
const ECHO_INPUT: u32 = 0x4;
const ESCAPES_AS_INPUT: u32 = 0x200;
const ESCAPES_IN_OUTPUT: u32 = 0x4;
/// A console reports a new size only among its input records, which reading bytes discards.
const MEASURE_EVERY: Duration = Duration::from_millis(250);

pub(crate) fn standard_input() -> io::Result<File> {
    io::stdin().as_handle().try_clone_to_owned().map(File::from)
}

pub(crate) fn size() -> Option<(u16, u16)> {
    let last = ScreenBuffer::current().ok()?.info().ok()?.terminal_size();
    Some((u16::try_from(last.width + 1).ok()?, u16::try_from(last.height + 1).ok()?))
}

pub(crate) struct Resizes(Option<(u16, u16)>);

impl Resizes {
    #[expect(clippy::unnecessary_wraps, reason = "it can fail on Unix")]
    pub(crate) fn listen() -> io::Result<Self> {
        Ok(Self(size()))
    }

    pub(crate) async fn next(&mut self) -> Option<(u16, u16)> {
        while size() == self.0 {
            tokio::time::sleep(MEASURE_EVERY).await;
        }
        self.0 = size();
        self.0
    }
}

/// Restores a mode when it is dropped.
struct Changed {
    console: ConsoleMode,
    before: u32,
}

impl Changed {
    fn new(handle: io::Result<Handle>, without: u32, with: u32) -> Option<Self> {
        let console = ConsoleMode::from(handle.ok()?);
        let before = console.mode().ok()?;
        console.set_mode(before & !without | with).ok().map(|()| Self { console, before })
    }
}

impl Drop for Changed {
    fn drop(&mut self) {
        let _ = self.console.set_mode(self.before);
    }
}

pub(crate) struct Raw {
    _input: Changed,
    _output: Option<Changed>,
}

impl Raw {
    pub(crate) fn enter() -> Option<Self> {
        let cooked = PROCESSED_INPUT | LINE_INPUT | ECHO_INPUT;
        Some(Self {
            _input: Changed::new(Handle::current_in_handle(), cooked, ESCAPES_AS_INPUT)?,
            _output: Changed::new(Handle::current_out_handle(), 0, ESCAPES_IN_OUTPUT),
        })
    }
}

pub(crate) struct Unseen {
    _input: Option<Changed>,
}

impl Unseen {
    pub(crate) fn new() -> Self {
        Self { _input: Changed::new(Handle::current_in_handle(), ECHO_INPUT, 0) }
    }
}
