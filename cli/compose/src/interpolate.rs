//! `$VAR`, `${VAR}`, `$$`, and the `-`, `?` and `+` forms with and without a colon.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    rc::Rc,
    sync::Arc,
};

use crate::{
    Location,
    error::Result,
    node::{Node, Value},
    yaml::{Budget, check_depth},
};

pub(crate) type Environment = BTreeMap<String, String>;

#[derive(Default)]
pub(crate) struct Variables {
    /// The shell's variables over those of `.env`.
    pub(crate) values: Environment,
    /// A service's `environment`, while its `env_file` is read. `values` take precedence.
    pub(crate) of_service: Environment,
    /// Those that were used without a value or default.
    pub(crate) unset: BTreeSet<String>,
    pub(crate) budget: Budget,
    /// The names under `x-bocage.secrets`, with the values that were given.
    pub(crate) secrets: BTreeMap<String, Option<String>>,
    /// By file.
    pub(crate) scopes: BTreeMap<PathBuf, Scope>,
    /// Where `$HOME` or `$PWD` was expanded.
    pub(crate) path_uses: BTreeMap<(Arc<Path>, usize, usize), String>,
}

/// What a file takes from the project that it is part of.
#[derive(Clone, Default)]
pub(crate) struct Scope {
    /// Where its relative paths start, if not beside it.
    pub(crate) directory: Option<PathBuf>,
    /// From the `.env` of an included project.
    pub(crate) values: Rc<Environment>,
}

impl Variables {
    /// Expands values, never keys.
    pub(crate) fn apply(&mut self, node: &mut Node) -> Result {
        match &mut node.value {
            Value::Null => Ok(()),
            Value::Text(text) => self.expand(text, &Environment::new(), &node.at, 0).map(|it| *text = it),
            Value::List(items) => items.iter_mut().try_for_each(|item| self.apply(item)),
            Value::Map(map) => map.values_mut().try_for_each(|value| self.apply(value)),
        }
    }

    pub(crate) fn get(&self, name: &str, at: &Location) -> Option<&String> {
        let included = || self.scopes.get(&*at.file)?.values.get(name);
        self.values.get(name).or_else(included).or_else(|| self.of_service.get(name))
    }

    /// Gives `path` the variables of the file that names it.
    pub(crate) fn extend_scope(&mut self, path: &Path, named_at: &Location) {
        if let Some(values) = self.scopes.get(&*named_at.file).map(|it| it.values.clone()) {
            self.scopes.entry(path.into()).or_insert(Scope { directory: None, values });
        }
    }

    pub(crate) fn directory(&self, node: &Node) -> PathBuf {
        self.scopes.get(&*node.at.file).and_then(|it| it.directory.clone()).unwrap_or_else(|| node.at.directory())
    }

    pub(crate) fn path_variable(&self, Node { at, .. }: &Node) -> Option<&str> {
        self.path_uses.get(&(at.file.clone(), at.line, at.column)).map(String::as_str)
    }

    /// A local path, which may start with `~/`. Backslashes are separators, as on Windows.
    pub(crate) fn path(&self, node: &Node) -> Result<PathBuf> {
        Ok(match (node.text()?.strip_prefix("~/"), self.values.get("HOME")) {
            (Some(rest), Some(home)) => PathBuf::from(home).join(rest),
            _ => self.directory(node).join(node.text()?.replace('\\', "/")).components().collect(),
        })
    }

    /// `earlier` holds the preceding lines of an environment file.
    pub(crate) fn expand(
        &mut self,
        mut text: &str,
        earlier: &Environment,
        at: &Location,
        depth: usize,
    ) -> Result<String> {
        check_depth(depth, at)?;
        let mut result = String::new();
        while let Some((before, after)) = text.split_once('$') {
            result += before;
            let expression;
            (expression, text) = match after.strip_prefix('{') {
                Some(inner) => braced(inner).ok_or_else(|| malformed(at))?,
                None => split_name(after),
            };
            if text.len() == after.len() {
                result.push('$');
                text = after.strip_prefix('$').unwrap_or(after);
            } else {
                let value = self.evaluate(expression, earlier, at, depth)?;
                self.budget.spend(value.len(), at)?;
                result += &value;
            }
        }
        Ok(result + text)
    }

    fn evaluate(&mut self, expression: &str, earlier: &Environment, at: &Location, depth: usize) -> Result<String> {
        let (name, rest) = split_name(expression);
        if matches!(name, "HOME" | "PWD") {
            self.path_uses.insert((at.file.clone(), at.line, at.column), name.into());
        }
        let value =
            self.get(name, at).or_else(|| earlier.get(name)).filter(|it| !(it.is_empty() && rest.starts_with(':')));
        let mut argument = rest.strip_prefix(':').unwrap_or(rest).chars();
        match (argument.next(), value) {
            _ if name.is_empty() || rest == ":" => Err(malformed(at)),
            (None | Some('-' | '?'), Some(value)) => Ok(value.clone()),
            (Some('-'), None) | (Some('+'), Some(_)) => self.expand(argument.as_str(), earlier, at, depth + 1),
            (Some('+'), None) => Ok(String::new()),
            (None, None) => {
                self.unset.insert(name.into());
                Ok(String::new())
            }
            (Some('?'), None) => {
                let reason = self.expand(argument.as_str(), earlier, at, depth + 1)?;
                let message = format!("required variable {name} has no value: {reason}");
                Err(at.error(message.trim_end_matches(": "), format!("Set {name} in your shell or in .env.")))
            }
            _ => Err(malformed(at)),
        }
    }
}

fn split_name(text: &str) -> (&str, &str) {
    if text.starts_with(|it: char| it.is_ascii_digit()) {
        return ("", text);
    }
    text.split_at(text.find(|it: char| !it.is_ascii_alphanumeric() && it != '_').unwrap_or(text.len()))
}

/// Splits at the matching closing brace.
fn braced(text: &str) -> Option<(&str, &str)> {
    let mut open = 1;
    text.split_once(|it| {
        open += i32::from(it == '{') - i32::from(it == '}');
        open == 0
    })
    .or_else(|| text.rsplit_once('}'))
}

fn malformed(at: &Location) -> crate::Error {
    at.error("invalid ${...} expression", "Write ${NAME}, ${NAME:-default} or ${NAME:?message}, or $$ for a literal $.")
}
