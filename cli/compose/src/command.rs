//! Splits a command string as Compose does. Unlike in a shell, `#` is literal and backslashes work in double quotes.

use crate::{error::Result, node::Node, translate::Translator};

pub(crate) const OPERATORS: [char; 5] = [';', '&', '|', '<', '>'];

pub(crate) fn shell(script: &str) -> Vec<String> {
    ["/bin/sh", "-c", script].map(Into::into).into()
}

impl Translator<'_> {
    pub(crate) fn words(&mut self, node: &Node) -> Result<Vec<String>> {
        let Some(text) = node.as_text() else { return node.strings() };
        let unfinished =
            || node.error("the command ends inside a quote or escape", "Close it, or write the command as a list.");
        let (mut words, mut word, mut quote, mut characters) = (Vec::new(), None::<String>, None, text.chars());
        while let Some(character) = characters.next() {
            match (character, quote) {
                ('\\', None | Some('"')) => {
                    word.get_or_insert_default().push(match characters.next().ok_or_else(unfinished)? {
                        'n' => '\n',
                        't' => '\t',
                        other => other,
                    });
                }
                ('"' | '\'', None) => {
                    quote = Some(character);
                    word.get_or_insert_default();
                }
                (_, Some(open)) if open == character => quote = None,
                (' ' | '\t' | '\r' | '\n', None) => words.extend(word.take()),
                (_, None) if OPERATORS.contains(&character) => {
                    word.take_if(|descriptor| character == '>' && descriptor.parse::<u8>().is_ok());
                    let line = node.at.line;
                    self.warn(format!(
                        "The command on line {line} ends at `{character}`, as in Docker. \
                         To run the rest, use sh -c '...'."
                    ));
                    break;
                }
                _ => word.get_or_insert_default().push(character),
            }
        }
        words.extend(word);
        if quote.is_some() { Err(unfinished()) } else { Ok(words) }
    }
}
