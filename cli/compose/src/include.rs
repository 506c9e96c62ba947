//! The top-level `include`. Each included project has its own directory and `.env`.

use std::{collections::btree_map::Entry, path::PathBuf};

use crate::{
    document::Loader,
    error::Result,
    interpolate::Scope,
    node::{Map, Node, Value},
};

const SECTIONS: [&str; 5] = ["services", "volumes", "networks", "secrets", "configs"];
/// Files that include one another, in a chain.
const INCLUDE_DEPTH_MAX: usize = 16;

impl Loader {
    /// The definitions of all the projects that `file` includes.
    pub(crate) fn included(&mut self, file: &Node, depth: usize) -> Result<Node> {
        let mut all = Map::new();
        for entry in file.list("include") {
            if depth == INCLUDE_DEPTH_MAX {
                return Err(entry.error("`include` forms a cycle or too long a chain", "Remove one `include`."));
            }
            let project = self.include(entry, depth)?;
            for (key, section) in project.map()?.iter().filter(|(key, _)| !matches!(&key[..], "name" | "include")) {
                if key == "x-bocage" {
                    return Err(section.error("an included file has `x-bocage`", "Move it to the main file."));
                }
                let known = all.entry(key.clone()).or_insert_with(|| section.with(Value::Map(Map::new())));
                if SECTIONS.contains(&&key[..]) {
                    add(known.map_mut().expect("it was inserted as a mapping"), section)?;
                }
            }
        }
        Ok(file.with(Value::Map(all)))
    }

    fn include(&mut self, entry: &Node, depth: usize) -> Result<Node> {
        let is_known = |key: &str| matches!(key, "path" | "project_directory" | "env_file") || key.starts_with("x-");
        if let Some((key, node)) = entry.map().into_iter().flatten().find(|(key, _)| !is_known(key)) {
            return Err(
                node.error(format!("unsupported key `include.{key}`"), "Use path, project_directory or env_file.")
            );
        }
        let local = |node: &Node| {
            if node.text()?.contains("://") || node.text()?.starts_with("git@") {
                return Err(node.error("a remote `include` is unsupported", "Download the file, and give its path."));
            }
            self.variables.path(node)
        };
        let paths = entry.short_or("path")?.items().iter().map(local).collect::<Result<Vec<PathBuf>>>()?;
        let first = paths.first().ok_or_else(|| entry.expected("a path", "one such as db/compose.yaml"))?;
        let directory = entry.optional("project_directory", local)?.unwrap_or_else(|| first.with_file_name(""));
        let mut env_files = entry.list("env_file").iter().map(local).collect::<Result<Vec<_>>>()?;
        if env_files.is_empty() {
            env_files.extend(Some(directory.join(".env")).filter(|it| it.is_file()));
        }
        let mut values = self.variables.read_files(&env_files, &entry.at)?;
        values.extend(self.variables.scopes.get(&*entry.at.file).into_iter().flat_map(|it| (*it.values).clone()));
        self.variables.conceal(&mut values, &entry.at)?;
        let scope = Scope { directory: Some(directory.canonicalize().unwrap_or(directory)), values: values.into() };
        self.variables.scopes.extend(paths.iter().map(|path| (path.clone(), scope.clone())));
        let files = paths.iter().map(|path| self.open(path, &entry.at)).collect::<Result<_>>()?;
        self.combine(files, depth + 1)
    }
}

/// Two projects may define one name only in the same way, as when both include a third.
fn add(known: &mut Map, section: &Node) -> Result {
    for (name, node) in section.map()? {
        match known.entry(name.clone()) {
            Entry::Vacant(entry) => drop(entry.insert(node.clone())),
            Entry::Occupied(entry) if is_same(entry.get(), node) => {}
            Entry::Occupied(entry) => {
                let message = format!("`{name}` is also defined in {}", entry.get().at.file.display());
                return Err(node.error(message, "Rename one, or list both files under one `include.path`."));
            }
        }
    }
    Ok(())
}

fn is_same(one: &Node, other: &Node) -> bool {
    match (&one.value, &other.value) {
        (Value::Text(a), Value::Text(b)) => a == b,
        (Value::List(a), Value::List(b)) => a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_same(a, b)),
        _ => matches!((one.map(), other.map()), (Ok(a), Ok(b))
            if a.keys().eq(b.keys()) && a.values().zip(b.values()).all(|(a, b)| is_same(a, b))),
    }
}
