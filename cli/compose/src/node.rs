//! A YAML value with its position. Scalars stay text until a key asks for a type, so `010` and `NO` survive.

use std::{collections::BTreeMap, str::FromStr};

use crate::{Error, Location, error::Result};

pub(crate) type Map = BTreeMap<String, Node>;

#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) value: Value,
    /// For a mapping's value, the position of its key.
    pub(crate) at: Location,
    pub(crate) tag: Tag,
}

#[derive(Clone, Debug)]
pub(crate) enum Value {
    Null,
    Text(String),
    List(Vec<Node>),
    Map(Map),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tag {
    None,
    /// `!reset` removes the inherited value.
    Reset,
    /// `!override` replaces it instead of merging.
    Override,
}

impl Node {
    /// Another value at the same position.
    pub(crate) fn with(&self, value: Value) -> Self {
        Self { value, at: self.at.clone(), tag: Tag::None }
    }

    pub(crate) fn error(&self, message: impl Into<String>, help: impl Into<String>) -> Error {
        self.at.error(message, help)
    }

    pub(crate) fn expected(&self, what: &str, example: &str) -> Error {
        let found = match &self.value {
            Value::Null => "nothing".into(),
            Value::Text(text) => format!("{:?}", text.chars().take(80).collect::<String>()),
            Value::List(_) => "a list".into(),
            Value::Map(_) => "a mapping".into(),
        };
        self.error(format!("expected {what}, found {found}"), format!("Write {example}."))
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(self.value, Value::Null)
    }

    pub(crate) fn is_map(&self) -> bool {
        matches!(self.value, Value::Map(_))
    }

    pub(crate) fn as_text(&self) -> Option<&str> {
        if let Value::Text(text) = &self.value { Some(text) } else { None }
    }

    /// A key's value, even if it is null.
    pub(crate) fn entry(&self, key: &str) -> Option<&Self> {
        if let Value::Map(map) = &self.value { map.get(key) } else { None }
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Self> {
        self.entry(key).filter(|node| !node.is_null())
    }

    pub(crate) fn optional<'a, T>(&'a self, key: &str, read: impl FnOnce(&'a Self) -> Result<T>) -> Result<Option<T>> {
        self.get(key).map(read).transpose()
    }

    pub(crate) fn required(&self, key: &str) -> Result<&Self> {
        self.get(key)
            .ok_or_else(|| self.error(format!("`{key}` is missing"), format!("Add `{key}`, or check its indentation.")))
    }

    /// The value itself in short syntax, or its `key` in long syntax.
    pub(crate) fn short_or(&self, key: &str) -> Result<&Self> {
        if self.is_map() { self.required(key) } else { Ok(self) }
    }

    pub(crate) fn flag(&self, key: &str) -> Result<bool> {
        self.get(key).map_or(Ok(false), Self::boolean)
    }

    pub(crate) fn map(&self) -> Result<&Map> {
        static EMPTY: Map = Map::new();
        match &self.value {
            Value::Map(map) => Ok(map),
            Value::Null => Ok(&EMPTY),
            _ => Err(self.expected("a mapping", "indented `key: value` lines, with a space after each colon")),
        }
    }

    pub(crate) fn map_mut(&mut self) -> Option<&mut Map> {
        if let Value::Map(map) = &mut self.value { Some(map) } else { None }
    }

    /// A single value counts as a list of one.
    pub(crate) fn items(&self) -> &[Self] {
        match &self.value {
            Value::List(items) => items,
            Value::Null => &[],
            _ => std::slice::from_ref(self),
        }
    }

    pub(crate) fn list(&self, key: &str) -> &[Self] {
        self.get(key).map_or(&[], Self::items)
    }

    pub(crate) fn text(&self) -> Result<&str> {
        self.as_text()
            .ok_or_else(|| self.expected("text", "one value, in quotes if it has `: ` or starts with a bracket"))
    }

    pub(crate) fn string(&self) -> Result<String> {
        self.text().map(Into::into)
    }

    pub(crate) fn strings(&self) -> Result<Vec<String>> {
        self.items().iter().map(Self::string).collect()
    }

    pub(crate) fn boolean(&self) -> Result<bool> {
        match self.as_text().map(str::to_lowercase).as_deref() {
            Some("true" | "yes" | "y" | "on") => Ok(true),
            Some("false" | "no" | "n" | "off") => Ok(false),
            _ => Err(self.expected("a boolean", "true or false")),
        }
    }

    pub(crate) fn number<T: FromStr>(&self) -> Result<T> {
        self.text()?.trim().parse().map_err(|_| self.expected("a whole number in range", "digits, such as 3"))
    }

    pub(crate) fn millis(&self) -> Result<u64> {
        let millis =
            duration_nanos(&self.text()?.to_lowercase()).and_then(|it| u32::try_from(it.div_ceil(1_000_000)).ok());
        millis
            .map(u64::from)
            .ok_or_else(|| self.expected("a duration of up to 49 days", "a number and unit, such as 30s or 1m30s"))
    }

    pub(crate) fn bytes(&self) -> Result<u64> {
        size(self.text()?).ok_or_else(|| self.expected("a size", "a number and unit, such as 512m or 1.5g"))
    }

    pub(crate) fn cpu_millis(&self) -> Result<u64> {
        scaled(self.text()?, 1_000).ok_or_else(|| self.expected("a number of cores", "a number such as 0.5"))
    }
}

/// All units are binary, as in Docker.
pub(crate) fn size(text: &str) -> Option<u64> {
    let text = text.trim().to_lowercase();
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let power =
        ["", "k", "m", "g", "t"].iter().position(|it| *it == unit.trim_end_matches('b').trim_end_matches('i'))?;
    scaled(number, 1 << (10 * power))
}

/// A decimal number times `unit`, rounded up.
fn scaled(number: &str, unit: u128) -> Option<u64> {
    let (whole, fraction) = number.trim().split_once('.').unwrap_or((number.trim(), ""));
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    digits.checked_mul(unit)?.div_ceil(10_u128.checked_pow(fraction.len().try_into().ok()?)?).try_into().ok()
}

/// Go's syntax, such as `1m30.5s`, and the unit names of manifests.
fn duration_nanos(text: &str) -> Option<u64> {
    const SECOND: u128 = 1_000_000_000;
    let (mut rest, mut total) = (text.trim(), 0_u64);
    while !matches!(rest, "" | "0") {
        let (number, after) = rest.split_at(rest.find(char::is_alphabetic)?);
        rest = after.trim_start_matches(char::is_alphabetic);
        let unit = match &after[..after.len() - rest.len()] {
            "ns" => 1,
            "us" | "µs" => 1_000,
            "ms" => 1_000_000,
            "s" | "sec" | "second" | "seconds" => SECOND,
            "m" | "min" | "minute" | "minutes" => 60 * SECOND,
            "h" | "hour" | "hours" => 3_600 * SECOND,
            "d" | "day" | "days" => 86_400 * SECOND,
            _ => return None,
        };
        total = total.checked_add(scaled(number, unit)?)?;
    }
    (!text.trim().is_empty()).then_some(total)
}
