//! From files to one tree: `.env`, interpolation, `include`, `extends` and overrides, in Compose's order.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    rc::Rc,
};

use bocage_workload::Value as Late;

use crate::{
    FILE_NAMES, Input, Location,
    error::Result,
    interpolate::{Environment, Scope, Variables},
    merge,
    node::{Node, Tag, Value},
    text, values, yaml,
};

pub(crate) struct Document {
    pub(crate) root: Node,
    pub(crate) variables: Variables,
    pub(crate) warnings: Vec<String>,
}

pub(crate) struct Loader {
    pub(crate) variables: Variables,
    /// The files that `extends` names.
    extended: BTreeMap<PathBuf, Rc<Node>>,
}

pub(crate) const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";

impl Document {
    /// `bytes` stands for the content of the first file.
    pub(crate) fn read(input: &Input, bytes: Option<&[u8]>) -> Result<Self> {
        let mut loader = Loader { variables: Variables::default(), extended: BTreeMap::new() };
        read_variables(input, &mut loader.variables)?;
        let (paths, warnings) = choose_files(&input.path, &loader.variables.values)?;
        let scope = Scope { directory: Some(Location::start(&paths[0]).directory()), ..Scope::default() };
        let mut files = Vec::from_iter(bytes.map(|it| loader.parse(it, &paths[0])).transpose()?);
        for path in &paths[files.len()..] {
            files.push(loader.open(path, &Location::start(path))?);
            loader.variables.scopes.insert(path.clone(), scope.clone());
        }
        // `.env` may use the secrets in other values, so it is read again once they are known.
        loader.variables.secrets = values::declared(&files)?.into_iter().map(|name| (name, None)).collect();
        read_variables(input, &mut loader.variables)?;
        loader.name_project(&files)?;
        Ok(Self { root: loader.combine(files, 0)?, variables: loader.variables, warnings })
    }

    pub(crate) fn is_named_by_variable(input: &Input) -> bool {
        let mut variables = Variables::default();
        read_variables(input, &mut variables).is_ok() && !list(&variables.values, "COMPOSE_FILE", ",").is_empty()
    }
}

fn list<'a>(values: &'a Environment, name: &str, separator: &str) -> Vec<&'a str> {
    values.get(name).into_iter().flat_map(|it| it.split(separator)).map(str::trim).filter(|it| !it.is_empty()).collect()
}

/// The shell's variables over those of `.env`, or of the files that `COMPOSE_ENV_FILES` lists.
fn read_variables(Input { path, environment, .. }: &Input, variables: &mut Variables) -> Result {
    let (directory, at) = (if path.is_dir() { path.clone() } else { path.with_file_name("") }, Location::start(path));
    let mut files: Vec<_> = list(environment, "COMPOSE_ENV_FILES", ",").iter().map(|it| directory.join(it)).collect();
    if files.is_empty() {
        files.extend(Some(directory.join(".env")).filter(|it| it.is_file()));
    }
    let secrets: Environment =
        variables.secrets.keys().map(|it| (it.clone(), Late::Secret(it.clone()).placeholder())).collect();
    let built_in = Environment::from(values::BUILT_IN.map(|(name, it)| (name.into(), it.placeholder())));
    variables.unset.clear();
    variables.values = [&built_in, environment, &secrets].into_iter().flat_map(Clone::clone).collect();
    let mut values = variables.read_files(&files, &at)?;
    values.extend(environment.clone());
    variables.conceal(&mut values, &at)?;
    variables.values = built_in.into_iter().chain(values).chain(secrets).collect();
    Ok(())
}

/// The files to merge, and a warning about the choice. A file that is named, as with Docker's `-f`, wins.
fn choose_files(path: &Path, values: &Environment) -> Result<(Vec<PathBuf>, Vec<String>)> {
    let separator = values.get("COMPOSE_PATH_SEPARATOR").filter(|it| !it.is_empty()).map_or(":", String::as_str);
    let (listed, mut warnings) = (list(values, "COMPOSE_FILE", separator), Vec::new());
    if path.is_dir() && !listed.is_empty() {
        // Windows separates them with semicolons.
        return Ok((listed.iter().flat_map(|it| it.split(';')).map(|it| path.join(it.trim())).collect(), warnings));
    }
    if !listed.is_empty() {
        warnings.push("COMPOSE_FILE is ignored, because a file was named. To apply it, give the directory.".into());
    }
    let first = if path.is_dir() { crate::find(path) } else { Some(path.into()) };
    let first = first.ok_or_else(|| Location::start(path).error("there is no compose file", "Create compose.yaml."))?;
    let over = override_file(&first);
    warnings.extend(
        over.iter().map(|it| format!("{} is applied too. Rename it if it is only for development.", it.display())),
    );
    Ok(([first].into_iter().chain(over).collect(), warnings))
}

fn override_file(path: &Path) -> Option<PathBuf> {
    FILE_NAMES.iter().find(|name| path.ends_with(name))?;
    FILE_NAMES.iter().map(|name| path.with_file_name(name.replace('.', ".override."))).find(|it| it.is_file())
}

impl Loader {
    pub(crate) fn open(&mut self, path: &Path, named_at: &Location) -> Result<Node> {
        self.parse(&text::read(path, named_at)?, path)
    }

    /// Merges the files of one project, each over what it includes.
    pub(crate) fn combine(&mut self, files: Vec<Node>, depth: usize) -> Result<Node> {
        let mut root = files[0].with(Value::Map(BTreeMap::new()));
        for file in files {
            let own = self.prepare(file)?;
            let mut file = self.included(&own, depth)?;
            merge::merge(&mut file, own, false);
            let mut extended = file.clone();
            for service in merge::services(&mut extended) {
                *service = self.extend(service, &file, 0)?;
                service.map_mut().map(|it| it.remove("extends"));
            }
            merge::merge(&mut root, extended, false);
        }
        merge::remove_resets(&mut root);
        Ok(root)
    }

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
            self.variables.extend_scope(&path, &file.at);
            let documents = self.open(&path, &file.at)?;
            let root = self.prepare(documents)?;
            self.extended.insert(path.clone(), root.into());
        }
        Ok(self.extended[&path].clone())
    }
}
