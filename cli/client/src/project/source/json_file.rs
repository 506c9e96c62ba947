//! Reads a `package.json` or `composer.json`. It rejects what the package manager would, before any build starts.

use std::{fs, path::Path};

use bocage_protocol::text;
use serde_json::Value;

use crate::failure::{Exit, Failure};

pub(super) fn read(path: &Path) -> Result<Value, Failure> {
    let invalid = |what: &str| Failure::new(Exit::Usage, "source", format!("{}: {what}", path.display()));
    let bytes = fs::read(path).map_err(|error| Failure::io(format!("cannot read {}", path.display()), &error))?;
    if bytes.contains(&0) {
        return Err(invalid("it is UTF-16 or UTF-32, which package managers cannot read").next("save it as UTF-8"));
    }
    let text = text::decode(&bytes).map_err(|error| invalid(&error.to_string()))?;
    match serde_json::from_str(&text) {
        Ok(object @ Value::Object(_)) => Ok(object),
        Ok(_) => Err(invalid("it is not a JSON object").next("put its settings between { and }")),
        Err(error) => Err(invalid(&error.to_string()).next(advice(&text, &error))),
    }
}

/// The parser's message does not name the characters that an editor hardly shows.
fn advice(text: &str, error: &serde_json::Error) -> &'static str {
    let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
    // The column counts bytes from 1.
    let rest = &line[line.floor_char_boundary(error.column().saturating_sub(1))..];
    match rest.chars().next() {
        Some('`' | '~') if line.trim_start().starts_with(['`', '~']) => "remove the Markdown fences around its content",
        Some('\u{a0}' | '\u{2007}' | '\u{202f}') => "replace each no-break space with a plain space",
        Some('“' | '”' | '„' | '‘' | '’' | '\'') => "use straight double quotes",
        Some('/' | '#') => "remove the comment, which JSON does not allow",
        _ => "correct its JSON",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(bytes: &[u8]) -> Result<Value, Failure> {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, bytes).unwrap();
        read(file.path())
    }

    #[test]
    fn a_file_is_read_as_npm_reads_it_or_the_error_names_the_cause() {
        assert_eq!(parse("\u{feff}{\r\n\t\"name\": \"é\"\r\n}".as_bytes()).unwrap()["name"], "é");
        for (bytes, cause) in [
            (&b"\xff\xfe{\0}\0"[..], "UTF-16"),
            (b"{\n\"name\": \"\xe9\"}", "line 2 is not UTF-8"),
            (b"```json\n{}\n```", "Markdown fences"),
            (b"{}\n```", "Markdown fences"),
            ("{\n\"é\":\u{a0}1}".as_bytes(), "no-break space"),
            ("{“name”: 1}".as_bytes(), "straight double quotes"),
            (b"{\n  // why\n}", "remove the comment"),
            (b"{\"a\": 1,}", "trailing comma"),
            (b"[]", "not a JSON object"),
        ] {
            let Failure { what, next, .. } = parse(bytes).unwrap_err();
            assert!(format!("{what} {next:?}").contains(cause), "{what} {next:?}");
        }
    }
}
