//! Names the damage that a TOML file takes when it is copied from a web page or a chat. An editor hardly shows it.

use std::ops::Range;

/// What is wrong, where, and what to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// In bytes.
    pub span: Range<usize>,
    /// What was found.
    pub message: &'static str,
    /// How to repair it.
    pub help: &'static str,
}

/// The damage that explains a syntax error at the byte `error_at`, if its line has any.
#[must_use]
pub fn damage(text: &str, error_at: usize) -> Option<Damage> {
    let start = text.get(..error_at)?.rfind('\n').map_or(0, |newline| newline + 1);
    let line = text[start..].lines().next()?;
    let content = line.trim_start_matches(|character: char| character.is_whitespace() || character == '\u{feff}');
    if content.starts_with("```") || content.starts_with("~~~") {
        let (message, help) = ("this line is a Markdown fence", "remove the fences around the file's content");
        return Some(Damage { span: start..start + line.len(), message, help });
    }
    // The character is valid in a string or a comment, so it is the cause only if the line fails because of it.
    let (offset, space) = line.match_indices(is_no_break_space).next()?;
    let position = start + offset;
    let repaired = text.replace(is_no_break_space, " ");
    let still_fails = toml::de::DeTable::parse(&repaired).err().and_then(|error| error.span());
    let line_of = |text: &str, at: usize| text.bytes().take(at).filter(|byte| *byte == b'\n').count();
    let has_other_cause = still_fails.is_some_and(|span| line_of(&repaired, span.start) == line_of(text, position));
    let is_syntax_error = toml::de::DeTable::parse(text).is_err();
    let (message, help) = ("this line has a no-break space", "replace each one with a plain space");
    (is_syntax_error && !has_other_cause).then_some(Damage { span: position..position + space.len(), message, help })
}

const fn is_no_break_space(character: char) -> bool {
    matches!(character, '\u{a0}' | '\u{2007}' | '\u{202f}')
}
