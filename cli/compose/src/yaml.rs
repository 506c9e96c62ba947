//! Builds [`Node`]s from the YAML parser's events, expanding aliases and merge keys within a budget.

use std::{collections::BTreeMap, path::Path};

use saphyr_parser::{Event, Marker, Parser, ScalarStyle, ScanError, Span};

use crate::{
    Location,
    error::Result,
    node::{Map, Node, Tag, Value},
    text,
};

/// Nested collections, variable defaults or `extends`.
pub(crate) const DEPTH_MAX: usize = 32;
/// What a project's files, aliases, variables and `extends` may expand to.
const EXPANDED_BYTES_MAX: usize = 32 << 20;
/// The text that may be parsed again after [`indent`].
const REPARSED_BYTES_MAX: usize = 8 << 20;

#[derive(Default)]
pub(crate) struct Budget(usize);

impl Budget {
    pub(crate) fn spend(&mut self, bytes: usize, at: &Location) -> Result {
        self.0 += bytes;
        if self.0 > EXPANDED_BYTES_MAX {
            let message = format!("the project expands to over {} MiB", EXPANDED_BYTES_MAX >> 20);
            return Err(at.error(message, "Nest fewer aliases and variables."));
        }
        Ok(())
    }

    /// Clones a node for use at `depth`.
    pub(crate) fn copy(&mut self, node: &Node, depth: usize) -> Result<Node> {
        self.charge(node, depth).map(|()| node.clone())
    }

    fn charge(&mut self, node: &Node, depth: usize) -> Result {
        check_depth(depth, &node.at)?;
        self.spend(size_of::<Node>(), &node.at)?;
        match &node.value {
            Value::Null => Ok(()),
            Value::Text(text) => self.spend(text.len(), &node.at),
            Value::List(items) => items.iter().try_for_each(|item| self.charge(item, depth + 1)),
            Value::Map(map) => map.iter().try_for_each(|(key, value)| {
                self.spend(size_of::<Node>() + key.len(), &value.at)?;
                self.charge(value, depth + 1)
            }),
        }
    }
}

pub(crate) fn check_depth(depth: usize, at: &Location) -> Result {
    if depth > DEPTH_MAX {
        return Err(at.error(format!("this is nested over {DEPTH_MAX} levels deep"), "Flatten it."));
    }
    Ok(())
}

/// The file's documents.
pub(crate) fn parse(mut source: String, path: &Path, budget: &mut Budget) -> Result<Vec<Node>> {
    let (start, mut parsed) = (Location::start(path), 0);
    loop {
        parsed += source.len();
        let error = match Parser::new_from_str(&source).collect::<std::result::Result<Vec<_>, _>>() {
            Ok(events) => {
                let mut builder = Builder { events: events.into_iter(), anchors: BTreeMap::new(), start, budget };
                return builder.nodes(0);
            }
            Err(error) => error,
        };
        source = indent(&source, &error).filter(|_| parsed < REPARSED_BYTES_MAX).ok_or_else(|| {
            let help = syntax_help(&source, error.marker().line());
            locate(&start, error.marker()).error(format!("invalid YAML: {}", error.info()), help)
        })?;
    }
}

/// Names the usual damage from copying and pasting, which is hard to see. The parser often stops a line after it.
fn syntax_help(source: &str, error_line: usize) -> String {
    let damage = source.lines().zip(1..=error_line).filter_map(|(line, number)| match line.trim_start_matches(' ') {
        line if line.starts_with("```") => Some(format!("Remove the Markdown fence on line {number}.")),
        line if line.starts_with('\t') => Some(format!("Indent line {number} with spaces instead of tabs.")),
        line if line.contains(":\u{a0}") => Some(format!("Replace the no-break space on line {number}.")),
        _ => None,
    });
    let usual = "Check the indentation, close quotes and brackets, and quote values that have `: ` or start with `*`.";
    damage.last().unwrap_or_else(|| usual.into())
}

/// Docker accepts lines inside brackets and quotes at any indentation, and the standard does not. Leading spaces have
/// no meaning there, so this adds some.
fn indent(source: &str, error: &ScanError) -> Option<String> {
    let line_start: usize =
        source.split_inclusive('\n').take(error.marker().line().checked_sub(1)?).map(str::len).sum();
    let range = match error.info() {
        "invalid indentation" | "invalid indentation in flow construct" => line_start.checked_sub(1)?..line_start,
        "invalid indentation in quoted scalar" => {
            let (offset, quote) = source[line_start..].char_indices().nth(error.marker().col())?;
            let start = line_start + offset + quote.len_utf8();
            let rest = &source[start..];
            start..start + if quote == '"' { text::closing(rest, quote) } else { rest.replace("''", "  ").find(quote) }?
        }
        _ => return None,
    };
    let indented = source[range.clone()].replace('\n', "\n        ");
    (indented.len() > range.len()).then(|| [&source[..range.start], &indented, &source[range.end..]].concat())
}

fn locate(file: &Location, marker: &Marker) -> Location {
    Location { line: marker.line().max(1), column: marker.col() + 1, ..file.clone() }
}

struct Builder<'a> {
    events: std::vec::IntoIter<(Event<'a>, Span)>,
    anchors: BTreeMap<usize, Node>,
    start: Location,
    budget: &'a mut Budget,
}

impl Builder<'_> {
    /// The nodes up to the end of the current collection.
    fn nodes(&mut self, depth: usize) -> Result<Vec<Node>> {
        let mut nodes = Vec::new();
        while let Some((event, span)) = self.events.next() {
            let at = locate(&self.start, &span.start);
            check_depth(depth, &at)?;
            self.budget.spend(size_of::<Node>(), &at)?;
            let (value, anchor, tag) = match event {
                Event::Scalar(text, ScalarStyle::Plain, anchor, tag)
                    if matches!(&*text, "" | "~" | "null" | "Null" | "NULL")
                        && tag.as_ref().is_none_or(|it| it.suffix != "str") =>
                {
                    (Value::Null, anchor, tag)
                }
                Event::Scalar(text, _, anchor, tag) => (Value::Text(text.into()), anchor, tag),
                Event::SequenceStart(anchor, tag) => (Value::List(self.nodes(depth + 1)?), anchor, tag),
                Event::MappingStart(anchor, tag) => (Value::Map(mapping(self.nodes(depth + 1)?)?), anchor, tag),
                Event::Alias(anchor) => {
                    let node = self
                        .anchors
                        .get(&anchor)
                        .ok_or_else(|| at.error("this alias refers to itself", "Move it out of its anchor."))?;
                    nodes.push(self.budget.copy(node, depth)?);
                    continue;
                }
                Event::SequenceEnd | Event::MappingEnd | Event::StreamEnd => break,
                Event::Nothing | Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd => continue,
            };
            let tag = match tag.as_ref().filter(|it| !it.is_yaml_core_schema()).map(|it| it.suffix.as_str()) {
                None => Tag::None,
                Some("reset") => Tag::Reset,
                Some("override") => Tag::Override,
                Some(_) => return Err(at.error("unknown YAML tag", "Quote a value that starts with `!`.")),
            };
            let node = Node { value, at, tag };
            if anchor != 0 {
                self.anchors.insert(anchor, self.budget.copy(&node, depth)?);
            }
            nodes.push(node);
        }
        Ok(nodes)
    }
}

/// Explicit keys win over merged ones, and earlier merges over later ones.
fn mapping(nodes: Vec<Node>) -> Result<Map> {
    let (mut nodes, mut map, mut merged) = (nodes.into_iter(), Map::new(), Vec::new());
    while let (Some(key), Some(value)) = (nodes.next(), nodes.next()) {
        let (name, value) = (key.text()?, Node { at: key.at.clone(), ..value });
        if name.starts_with('\u{a0}') {
            return Err(key.error("this line is indented with no-break spaces", "Replace them with plain spaces."));
        } else if name == "<<" {
            merged.push(value);
        } else if let Some(first) = map.insert(name.into(), value) {
            return Err(
                key.error(format!("`{name}` is already set on line {}", first.at.line), "Remove or combine them.")
            );
        }
    }
    for source in merged.iter().flat_map(Node::items) {
        for (key, value) in source.map()? {
            map.entry(key.clone()).or_insert_with(|| value.clone());
        }
    }
    Ok(map)
}
