//! From files to one tree: `.env`, interpolation, `extends` and the override file, in Compose's order.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    rc::Rc,
};

use crate::{
    FILE_NAMES, Location, dotenv,
    error::Result,
    interpolate::{Environment, Variables},
    merge,
    node::{Node, Tag, Value},
    text, yaml,
};

pub(crate) struct Document {
    pub(crate) root: Node,
    pub(crate) variables: Variables,
    pub(crate) override_file: Option<PathBuf>,
}

struct Loader {
    variables: Variables,
    /// The files that `extends` names.
    extended: BTreeMap<PathBuf, Rc<Node>>,
}

pub(crate) const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";

impl Document {
    pub(crate) fn read(bytes: &[u8], path: &Path, environment: &Environment) -> Result<Self> {
        let mut variables = Variables { values: environment.clone(), ..Variables::default() };
        let (env_file, mut values) = (path.with_file_name(".env"), Environment::new());
        if env_file.is_file() {
            dotenv::read(
                &text::read(&env_file, &Location::start(&env_file))?,
                &env_file,
                false,
                &mut variables,
                &mut values,
            )?;
        }
        values.append(&mut variables.values);
        variables.values = values;

        let mut loader = Loader { variables, extended: BTreeMap::new() };
        let mut files = vec![loader.parse(bytes, path)?];
        let override_file = override_file(path);
        if let Some(path) = &override_file {
            files.push(loader.parse(&text::read(path, &Location::start(path))?, path)?);
        }
        loader.name_project(&files)?;
        let mut root = files[0].with(Value::Map(BTreeMap::new()));
        for file in files {
            let file = loader.prepare(file)?;
            let mut extended = file.clone();
            for service in merge::services(&mut extended) {
                *service = loader.extend(service, &file, 0)?;
            }
            merge::merge(&mut root, extended, false);
        }
        merge::remove_resets(&mut root);
        Ok(Self { root, variables: loader.variables, override_file })
    }
}

fn override_file(path: &Path) -> Option<PathBuf> {
    FILE_NAMES.iter().find(|name| path.ends_with(name))?;
    FILE_NAMES.iter().map(|name| path.with_file_name(name.replace('.', ".override."))).find(|it| it.is_file())
}

impl Loader {
    /// A list of the file's documents.
    fn parse(&mut self, bytes: &[u8], path: &Path) -> Result<Node> {
        let at = Location::start(path);
        self.variables.budget.spend(bytes.len(), &at)?;
        let documents = yaml::parse(text::decode(bytes, path)?, path, &mut self.variables.budget)?;
        Ok(Node { value: Value::List(documents), at, tag: Tag::None })
    }

    /// The name comes first, because other values may use it as a variable.
    fn name_project(&mut self, files: &[Node]) -> Result {
        if self.variables.values.get(PROJECT_NAME).is_some_and(|name| !name.is_empty()) {
            return Ok(());
        }
        let mut name = String::new();
        if let Some(node) = files.iter().flat_map(Node::items).rev().find_map(|document| document.get("name")) {
            name = self.variables.expand(node.text()?, &Environment::new(), &node.at, 0)?;
        }
        if name.is_empty() {
            name = files[0].at.directory().file_name().unwrap_or_default().to_string_lossy().to_lowercase();
            name =
                name.replace(|it: char| !it.is_ascii_alphanumeric() && it != '_', "-").trim_matches(['-', '_']).into();
        }
        self.variables.values.insert(PROJECT_NAME.into(), name);
        Ok(())
    }

    fn prepare(&mut self, mut file: Node) -> Result<Node> {
        self.variables.apply(&mut file)?;
        let mut root = file.with(Value::Map(BTreeMap::new()));
        for mut document in file.items().iter().cloned() {
            document.map()?;
            merge::services(&mut document).try_for_each(merge::normalize)?;
            merge::merge(&mut root, document, false);
        }
        Ok(root)
    }

    fn extend(&mut self, service: &Node, root: &Node, depth: usize) -> Result<Node> {
        let own = self.variables.budget.copy(service, 0)?;
        let Some(extends) = service.get("extends") else { return Ok(own) };
        if depth == yaml::DEPTH_MAX {
            return Err(extends.error("`extends` forms a cycle or too long a chain", "Remove one `extends`."));
        }
        let name = extends.short_or("service")?.text()?;
        let other = extends.optional("file", |file| self.extended_file(file))?;
        let root = other.as_deref().unwrap_or(root);
        let base = root.get("services").and_then(|services| services.entry(name)).ok_or_else(|| {
            extends.error(
                format!("{} has no service `{name}` to extend", root.at.file.display()),
                "Correct `service` or `file`.",
            )
        })?;
        let mut base = self.extend(base, root, depth + 1)?;
        merge::merge(&mut base, own, false);
        Ok(Node { value: base.value, at: service.at.clone(), tag: service.tag })
    }

    fn extended_file(&mut self, file: &Node) -> Result<Rc<Node>> {
        let path = self.variables.path(file)?;
        if !self.extended.contains_key(&path) {
            let documents = self.parse(&text::read(&path, &file.at)?, &path)?;
            let root = self.prepare(documents)?;
            self.extended.insert(path.clone(), root.into());
        }
        Ok(self.extended[&path].clone())
    }
}
