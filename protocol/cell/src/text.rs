//! Decoding of hand-edited files, which Windows editors and shells may save with a byte order mark or as UTF-16.
use std::io;

/// Decodes UTF-8 or UTF-16 and drops a byte order mark. Line endings are preserved.
///
/// # Errors
/// `InvalidData`, naming the first line that cannot be decoded.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    // TOML starts with an ASCII character and contains no NUL, which identifies UTF-16 without a mark.
    let text = match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, ..] => return Err(invalid("")),
        [0xff, 0xfe, ..] | [_, 0, ..] => utf16(bytes, u16::from_le_bytes)?,
        [0xfe, 0xff, ..] | [0, _, ..] => utf16(bytes, u16::from_be_bytes)?,
        _ => std::str::from_utf8(bytes)
            .map_err(|error| invalid(&String::from_utf8_lossy(&bytes[..error.valid_up_to()])))?
            .to_owned(),
    };
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> io::Result<String> {
    let (pairs, rest) = bytes.as_chunks();
    let mut text = String::new();
    for decoded in char::decode_utf16(pairs.iter().copied().map(unit)) {
        let character = decoded.map_err(|_| invalid(&text))?;
        text.push(character);
    }
    if rest.is_empty() { Ok(text) } else { Err(invalid(&text)) }
}

fn invalid(before: &str) -> io::Error {
    let line = before.matches('\n').count() + 1;
    io::Error::new(io::ErrorKind::InvalidData, format!("line {line} is not UTF-8 or UTF-16; save the file as UTF-8"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_encoding_gives_the_same_text() {
        let plain = "a = \"€🌳\"\r\n";
        for text in [plain.to_owned(), format!("\u{feff}{plain}")] {
            let little = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [text.into_bytes(), little, big] {
                assert_eq!(decode(&bytes).unwrap(), plain);
            }
        }
    }

    #[test]
    fn an_error_names_the_line() {
        for bytes in [&b"a\n\x80"[..], b"a\0\n\0b", b"a\0\n\0\0\xd8"] {
            assert!(decode(bytes).unwrap_err().to_string().starts_with("line 2 "));
        }
    }
}
