//! From the merged tree to a [`Project`]. Translation continues after an error, to report every problem at once.

use std::collections::{BTreeMap, BTreeSet};

use bocage_workload::{SERVICES_MAX, is_name};

use crate::{
    Error, Input, Project, document::Document, error::Result, interpolate::Variables, keys, node::Node, storage::Bind,
};

/// Problems reported at once.
const ERRORS_MAX: usize = 200;

pub(crate) struct Translator<'a> {
    pub(crate) root: &'a Node,
    /// The services to deploy.
    pub(crate) active: BTreeMap<&'a str, &'a Node>,
    pub(crate) variables: Variables,
    pub(crate) project: Project,
    /// Keys that have no effect, for a single warning.
    pub(crate) ignored: BTreeSet<String>,
    pub(crate) binds: Vec<Bind>,
    errors: BTreeSet<Error>,
}

pub(crate) fn project(Document { root, variables, warnings }: Document, input: &Input) -> Result<Project> {
    let (active, ignored, binds, errors) = Default::default();
    let project = Project { warnings, previous: input.previous.clone().unwrap_or_default(), ..Project::default() };
    let mut translator = Translator { root: &root, active, variables, project, ignored, binds, errors };
    translator.attempt(|it| it.check_keys(&root, &keys::TOP));
    translator.attempt(Translator::select);
    translator.attempt(Translator::choices);
    for (name, node) in translator.active.clone() {
        translator.attempt(|it| it.service(name, node));
    }
    translator.declare_secrets();
    translator.extension();
    if let Some(name) = &input.name {
        translator.project.name.clone_from(name);
    }
    translator.late_values();
    if input.previous.is_some() {
        translator.settle_binds();
    }
    translator.project.settle_anonymous();
    translator.conclude()
}

impl<'a> Translator<'a> {
    pub(crate) fn attempt(&mut self, step: impl FnOnce(&mut Self) -> Result) {
        if self.errors.len() < ERRORS_MAX
            && let Err(error) = step(self)
        {
            self.errors.insert(error);
        }
    }

    pub(crate) fn warn(&mut self, warning: String) {
        self.project.warn(warning);
    }

    /// The entry of a top-level section that `user` refers to.
    pub(crate) fn declared(&self, section: &str, name: &str, user: &Node) -> Result<&'a Node> {
        let entries = self.root.optional(section, Node::map)?;
        entries.and_then(|it| it.get(name)).ok_or_else(|| {
            let help = keys::suggest(name, entries.into_iter().flatten().map(|(name, _)| name.as_str()));
            let help = help.unwrap_or_else(|| format!("Add `{name}:` under the top-level `{section}`."));
            user.error(format!("`{name}` is not declared in `{section}`"), help)
        })
    }

    fn select(&mut self) -> Result {
        let services = self.root.required("services")?;
        let profiles = self.variables.values.get("COMPOSE_PROFILES").cloned().unwrap_or_default();
        let is_on =
            |profile: &Node| profiles.split(',').map(str::trim).any(|it| it == "*" || Some(it) == profile.as_text());
        for (name, node) in services.map()? {
            let replicas = crate::replicas::count(node)?;
            if replicas == 0 || !(node.list("profiles").is_empty() || node.list("profiles").iter().any(is_on)) {
                continue;
            }
            if self.active.len() == SERVICES_MAX {
                self.active.clear();
                return Err(services
                    .error(format!("there are over {SERVICES_MAX} services"), "Split the project into several apps."));
            }
            self.active.insert(name, node);
        }
        if self.active.is_empty() {
            return Err(
                services.error("no service is enabled", "Add a service, or enable a profile with COMPOSE_PROFILES.")
            );
        }
        Ok(())
    }

    fn conclude(mut self) -> Result<Project> {
        if self.errors.is_empty() {
            self.share_networks();
            self.attempt(Self::check_addresses);
            self.attempt(Self::pool_memory);
            self.attempt(|it| it.project.check_choices(false));
            self.project.warn_of_heaps();
            self.project.recall_answer();
            self.attempt(|it| it.project.choose_ingress());
            self.attempt(|it| it.project.check_without_images());
        }
        if let Some(first) = self.errors.pop_first() {
            return Err(Error { others: self.errors.into_iter().collect(), ..first });
        }
        for (names, problem) in [
            (self.variables.unset, "These variables are empty, because neither your shell nor .env sets them"),
            (self.ignored, "These keys have no effect on Bocage"),
        ] {
            if !names.is_empty() {
                self.project.warn(format!("{problem}: {}.", Vec::from_iter(names).join(", ")));
            }
        }
        Ok(self.project)
    }
}

pub(crate) fn valid_name(name: &str, node: &Node) -> Result<String> {
    let help = "Use up to 63 letters, digits, _, . and -, starting with a letter or digit.";
    if is_name(name) { Ok(name.into()) } else { Err(node.error(format!("invalid name {name:?}"), help)) }
}
