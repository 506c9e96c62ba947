//! Parses `.env` files. The format has no standard, so this accepts the common syntax. [`parse`] rejects variable
//! references, which some tools expand and others do not.
//!
//! Errors contain no text from the file, because any of it may be a secret. `bench/fuzz` includes this file by path, so
//! it depends only on the standard library.
use std::collections::BTreeMap;

#[derive(Debug, PartialEq, Eq)]
pub struct Error {
    /// Counted from 1. For a multi-line value, the line on which it starts.
    pub line: usize,
    pub cause: Cause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Encoding,
    Nul,
    Fence,
    NoAssignment,
    Name,
    Unclosed,
    AfterQuote,
    CurlyQuote,
    Reference,
    Duplicate,
}

impl Cause {
    /// The problem and its fix.
    pub fn explain(self) -> (&'static str, &'static str) {
        match self {
            Self::Encoding => ("the text is not valid Unicode", "save the file as UTF-8"),
            Self::Nul => ("found a NUL character", "save the file as UTF-8, and encode binary values with base64"),
            Self::Fence => ("this line is a Markdown fence", "remove the fences around the file's content"),
            Self::NoAssignment => ("expected NAME=value", "start comments with #, and quote multi-line values"),
            Self::Name => {
                ("invalid name", "use ASCII letters, digits, `_`, `.` and `-`, starting with a letter or `_`")
            }
            Self::Unclosed => ("the quote is never closed", "add the closing quote"),
            Self::AfterQuote => {
                ("unexpected text after the closing quote", "put the whole value in one pair of quotes")
            }
            Self::CurlyQuote => ("the value starts with a typographic quote", "use straight quotes"),
            Self::Reference => (
                "the value contains a `$` reference, which is not expanded",
                "write the value out in full, or put it in single quotes to keep the `$`",
            ),
            Self::Duplicate => ("an earlier line gives this name a different value", "remove one of the two lines"),
        }
    }
}

pub(crate) struct Assignment {
    pub(crate) line: usize,
    pub(crate) name: String,
    pub(crate) value: String,
    /// The offsets in `value` of each `$` that starts a reference.
    pub(crate) references: Vec<usize>,
}

pub fn parse(bytes: &[u8]) -> Result<BTreeMap<String, String>, Error> {
    let mut values = BTreeMap::new();
    for Assignment { line, name, value, references } in assignments(bytes)? {
        if !references.is_empty() {
            return Err(Error { line, cause: Cause::Reference });
        }
        if values.get(&name).is_some_and(|earlier| *earlier != value) {
            return Err(Error { line, cause: Cause::Duplicate });
        }
        values.insert(name, value);
    }
    Ok(values)
}

/// In the file's order.
pub(crate) fn assignments(bytes: &[u8]) -> Result<Vec<Assignment>, Error> {
    let text = decode(bytes)?;
    let mut assignments = Vec::new();
    let mut rest = text.as_str();
    let (mut line, mut counted) = (1, 0);
    loop {
        // Concatenated files have byte order marks in the middle too.
        rest = rest.trim_start_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
        if rest.is_empty() {
            return Ok(assignments);
        }
        if rest.starts_with('#') {
            rest = split_line(rest).1;
            continue;
        }
        let offset = text.len() - rest.len();
        line += text[counted..offset].matches('\n').count();
        counted = offset;
        let (name, Value { text: value, references }, after) =
            assignment(rest).map_err(|cause| Error { line, cause })?;
        assignments.push(Assignment { line, name: name.to_owned(), value, references });
        rest = after;
    }
}

/// Accepts UTF-8, and the UTF-16 with a byte order mark that Windows PowerShell writes.
pub fn decode(bytes: &[u8]) -> Result<String, Error> {
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        _ => str::from_utf8(bytes)
            .map_err(|error| error_after(&String::from_utf8_lossy(&bytes[..error.valid_up_to()]), Cause::Encoding))?
            .to_owned(),
    };
    match text.split_once('\0') {
        Some((before, _)) => Err(error_after(before, Cause::Nul)),
        None => Ok(unix_newlines(&text)),
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, Error> {
    let (pairs, odd) = bytes.as_chunks();
    let mut text = String::new();
    for decoded in char::decode_utf16(pairs.iter().copied().map(unit)) {
        text.push(decoded.map_err(|_| error_after(&text, Cause::Encoding))?);
    }
    if odd.is_empty() { Ok(text) } else { Err(error_after(&text, Cause::Encoding)) }
}

struct Value {
    text: String,
    references: Vec<usize>,
}

/// Returns the name, the value and the remaining lines.
fn assignment(text: &str) -> Result<(&str, Value, &str), Cause> {
    let (line, rest) = split_line(text);
    if line.starts_with("```") || line.starts_with("~~~") {
        return Err(Cause::Fence);
    }
    let (left, right) = line.split_once('=').ok_or(Cause::NoAssignment)?;
    let name = match left.trim().split_once(char::is_whitespace) {
        Some(("export", name)) => name.trim(),
        _ => left.trim(),
    };
    if !name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        || !name.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
    {
        return Err(Cause::Name);
    }
    let start = right.trim_start();
    let (value, rest) = match start.chars().next() {
        Some(quote @ ('"' | '\'' | '`')) => quoted(&text[line.len() - start.len() + 1..], quote)?,
        Some('“' | '”' | '„' | '‘' | '’') => return Err(Cause::CurlyQuote),
        // Probably the padding of a base64 value that was wrapped without quotes.
        Some('=') => return Err(Cause::NoAssignment),
        _ => (unquoted(right), rest),
    };
    Ok((name, value, rest))
}

fn unquoted(text: &str) -> Value {
    let uncommented = text.match_indices('#').map(|(at, _)| &text[..at]).find(|it| it.ends_with(char::is_whitespace));
    let value = uncommented.unwrap_or(text).trim();
    let references = value.match_indices('$').map(|(at, _)| at).filter(|at| is_reference(&value[at + 1..]));
    Value { text: value.to_owned(), references: references.collect() }
}

/// `text` starts after the opening quote. Returns the value and the remaining lines.
fn quoted(text: &str, quote: char) -> Result<(Value, &str), Cause> {
    let mut chars = text.chars();
    let (mut value, mut references) = (String::new(), Vec::new());
    loop {
        match chars.next().ok_or(Cause::Unclosed)? {
            c if c == quote => break,
            '$' if quote == '"' && is_reference(chars.as_str()) => {
                references.push(value.len());
                value.push('$');
            }
            '\\' if quote == '"' => match chars.next().ok_or(Cause::Unclosed)? {
                'n' => value.push('\n'),
                'r' => value.push('\r'),
                't' => value.push('\t'),
                c @ ('"' | '\\' | '$') => value.push(c),
                c => value.extend(['\\', c]),
            },
            c => value.push(c),
        }
    }
    let (trailing, rest) = split_line(chars.as_str());
    match trailing.trim_start().chars().next() {
        None | Some('#') => Ok((Value { text: value, references }, rest)),
        Some(_) => Err(Cause::AfterQuote),
    }
}

fn is_reference(after_dollar: &str) -> bool {
    after_dollar.starts_with(|c: char| c.is_ascii_alphabetic() || "_{(".contains(c))
}

fn split_line(text: &str) -> (&str, &str) {
    text.split_once('\n').unwrap_or((text, ""))
}

fn unix_newlines(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

fn error_after(before: &str, cause: Cause) -> Error {
    Error { line: unix_newlines(before).split('\n').count(), cause }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_forms_give_the_intended_value_in_every_encoding() {
        for (text, value) in [
            ("A=b", "b"),
            ("# it's a comment\n\n  export\tA = b c  # $WHY\n", "b c"),
            ("A\u{a0}=\u{a0}é", "é"),
            ("A=#fff#0", "#fff#0"),
            ("A= # empty", ""),
            ("A=YQ==", "YQ=="),
            ("A=$5", "$5"),
            (r"A=C:\new", r"C:\new"),
            (r#"A={"b": "c"}"#, r#"{"b": "c"}"#),
            (r"A=' ${B}\n # ' # comment", r" ${B}\n # "),
            (r#"A="\n\r\t\"\\\$B\d""#, "\n\r\t\"\\$B\\d"),
            ("A=\"one\n# two\nB=3\"\n", "one\n# two\nB=3"),
            ("A=`'\"`", "'\""),
            ("A=b\nA='b'", "b"),
        ] {
            let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
            let files: [Vec<u8>; 5] = [
                text.into(),
                text.replace('\n', "\r").into(),
                windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
                windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
                windows.into(),
            ];
            for file in files {
                assert_eq!(parse(&file), Ok([("A".to_owned(), value.to_owned())].into()), "{text:?}");
            }
        }
    }

    #[test]
    fn errors_give_the_line_and_the_cause() {
        for (line, cause) in [
            (&b"B=\xe9"[..], Cause::Encoding),
            (b"B=\0", Cause::Nul),
            (b"```env", Cause::Fence),
            (b"B\nC=d", Cause::NoAssignment),
            (b"YQ==", Cause::NoAssignment),
            (b"=c", Cause::Name),
            (b"B C=d", Cause::Name),
            (b"B='c\nD=e", Cause::Unclosed),
            (b"B='it's'", Cause::AfterQuote),
            ("B=“c”".as_bytes(), Cause::CurlyQuote),
            (b"B=$A", Cause::Reference),
            (b"B=\"x${A}\"", Cause::Reference),
            (b"A=3", Cause::Duplicate),
        ] {
            assert_eq!(parse(&[b"A='1\r\n2'\n", line].concat()), Err(Error { line: 3, cause }));
        }
        assert_eq!(parse(b"\xff\xfe\n\0A"), Err(Error { line: 2, cause: Cause::Encoding }));
    }
}
