//! Files as editors save them.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

use crate::{Location, error::Result};

/// A compose, environment or secret file.
const FILE_BYTES_MAX: usize = 1 << 20;

/// Errors point at `named_at`.
pub(crate) fn read(path: &Path, named_at: &Location) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let result = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes));
    let failed = |error: io::Error| {
        named_at.error(format!("cannot read {}: {error}", path.display()), "Create the file or correct its path.")
    };
    if result.map_err(failed)? > FILE_BYTES_MAX {
        let message = format!("{} exceeds {} MiB", path.display(), FILE_BYTES_MAX >> 20);
        return Err(named_at.error(message, "Move large content to a bind mount."));
    }
    Ok(bytes)
}

/// Decodes UTF-8 or UTF-16, without the byte order mark and with `\n` line endings.
pub(crate) fn decode(bytes: &[u8], path: &Path) -> Result<String> {
    let invalid = |line| {
        Location { line, ..Location::start(path) }
            .error("the text is neither UTF-8 nor UTF-16", "Save the file as UTF-8.")
    };
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let (pairs, rest) = bytes.as_chunks();
        let text: Option<String> =
            char::decode_utf16(pairs.iter().copied().map(unit)).map(std::result::Result::ok).collect();
        text.filter(|_| rest.is_empty()).ok_or_else(|| invalid(1))
    };
    let text = match bytes {
        [0xff, 0xfe, ..] | [1..=0xff, 0, ..] => utf16(u16::from_le_bytes)?,
        [0xfe, 0xff, ..] | [0, 1..=0xff, ..] => utf16(u16::from_be_bytes)?,
        _ => str::from_utf8(bytes)
            .map_err(|error| invalid(bytes[..error.valid_up_to()].split(|it| *it == b'\n').count()))?
            .into(),
    };
    // The YAML parser would take a NUL for the end of the file.
    if let Some((before, _)) = text.split_once('\0') {
        return Err(invalid(before.split('\n').count()));
    }
    Ok(text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n"))
}

/// The offset of the first `quote` that no backslash escapes.
pub(crate) fn closing(text: &str, quote: char) -> Option<usize> {
    let mut escaped = false;
    text.find(|it| {
        let found = it == quote && !escaped;
        escaped = it == '\\' && !escaped;
        found
    })
}
