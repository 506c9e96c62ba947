//! Compose's dialect of `.env` files. Errors never quote a line, which may hold a secret.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use crate::{
    Error, Location,
    interpolate::{Environment, Variables},
    text,
};

/// The variables that an environment file sets. `path` is for errors, and `environment` for `${VAR}`.
pub fn parse_env(
    bytes: &[u8],
    path: &Path,
    environment: &BTreeMap<String, String>,
) -> Result<BTreeMap<String, String>, Error> {
    let mut values = Environment::new();
    read(bytes, path, false, &mut Variables { values: environment.clone(), ..Variables::default() }, &mut values)?;
    Ok(values)
}

impl Variables {
    /// Later files override earlier ones.
    pub(crate) fn read_files(&mut self, paths: &[PathBuf], named_at: &Location) -> Result<Environment, Error> {
        let mut values = Environment::new();
        for path in paths {
            read(&text::read(path, named_at)?, path, false, self, &mut values)?;
        }
        Ok(values)
    }
}

/// Adds to `values`. With `raw`, quotes, comments and `$` in values are literal.
pub(crate) fn read(
    bytes: &[u8],
    path: &Path,
    raw: bool,
    variables: &mut Variables,
    values: &mut Environment,
) -> Result<(), Error> {
    let (source, mut at) = (text::decode(bytes, path)?, Location::start(path));
    variables.budget.spend(source.len(), &at)?;
    let (mut rest, mut counted) = (source.trim_start(), 0);
    while !rest.is_empty() {
        let offset = source.len() - rest.len();
        at.line += source[counted..offset].matches('\n').count();
        counted = offset;
        if rest.starts_with('#') {
            rest = split_line(rest).1.trim_start();
            continue;
        }
        let name;
        (name, rest) = rest.split_at(rest.find(['=', ':', '\n']).unwrap_or(rest.len()));
        let name = name.trim_end();
        let name = name.strip_prefix("export").filter(|it| it.starts_with(is_blank)).unwrap_or(name).trim_start();
        if name.is_empty() || !name.chars().all(|it| it.is_alphanumeric() || "_.-[]".contains(it)) {
            return Err(at.error(
                "invalid variable name",
                "Write NAME=value, quote the whole value, and start comments with #.",
            ));
        }
        if let Some(after) = rest.strip_prefix(['=', ':']) {
            let value;
            (value, rest) = template(after, raw)
                .ok_or_else(|| at.error(format!("the value of {name} has no closing quote"), "Close the quote."))?;
            let value = variables.expand(&value, values, &at, 0)?;
            values.insert(name.into(), value);
        } else if let Some(inherited) = variables.get(name, &at).cloned() {
            variables.budget.spend(inherited.len(), &at)?;
            values.insert(name.into(), inherited);
        }
        rest = rest.trim_start();
    }
    Ok(())
}

/// A value, with each literal `$` doubled, and the text after it.
fn template(text: &str, raw: bool) -> Option<(String, &str)> {
    if raw {
        let (line, rest) = split_line(text);
        return Some((line.replace('$', "$$"), rest));
    }
    let text = text.trim_start_matches(is_blank);
    let Some(quote @ ('"' | '\'')) = text.chars().next() else {
        let (line, rest) = split_line(text);
        return Some((line.split(" #").next()?.trim_end().into(), rest));
    };
    let (inner, rest) = text[1..].split_at(text::closing(&text[1..], quote)?);
    Some((if quote == '"' { unescape(inner) } else { inner.replace("\\'", "'").replace('$', "$$") }, &rest[1..]))
}

fn unescape(text: &str) -> String {
    let (mut result, mut characters) = (String::new(), text.chars());
    while let Some(character) = characters.next() {
        match (character == '\\').then(|| characters.next()).flatten() {
            None => result.push(character),
            Some('$') => result += "$$",
            Some(escaped) => match "abfnrtv\"\\".find(escaped) {
                Some(index) => result.push(b"\x07\x08\x0c\n\r\t\x0b\"\\"[index].into()),
                None => result.extend(['\\', escaped]),
            },
        }
    }
    result
}

fn split_line(text: &str) -> (&str, &str) {
    text.split_once('\n').unwrap_or((text, ""))
}

fn is_blank(character: char) -> bool {
    character.is_whitespace() && character != '\n'
}
