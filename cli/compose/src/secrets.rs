//! `secrets` and `configs`. Only those that a deployed service mounts are read.

use std::collections::BTreeMap;

use bocage_workload::{Mount, MountSource, Service};

use crate::{
    Content, Shipped,
    error::Result,
    keys::{self, Keys},
    mounts,
    network::is_external,
    node::Node,
    text,
    translate::{Translator, valid_name},
};

impl Translator<'_> {
    pub(crate) fn secrets(&mut self, service: &mut Service, node: &Node) -> Result {
        for (target, source) in self.by_target(node.list("secrets"), "/run/secrets", &keys::SECRET_USE)? {
            self.attempt(|it| {
                service.mounts.push(Mount { source: MountSource::Secret(it.secret(source)?), target, read_only: true });
                Ok(())
            });
        }
        Ok(())
    }

    pub(crate) fn declare_secrets(&mut self) {
        for (key, secret) in self.root.get("secrets").and_then(|it| it.map().ok()).into_iter().flatten() {
            let external = external_name(secret).filter(|_| is_external(secret).unwrap_or(false));
            self.project.declared_secrets.push(external.and_then(Node::as_text).unwrap_or(key).into());
        }
    }

    pub(crate) fn configs(&mut self, service: &mut Service, node: &Node) -> Result {
        for (target, source) in self.by_target(node.list("configs"), "", &keys::CONFIG_USE)? {
            let config = self.declared("configs", source.text()?, source)?;
            self.check_keys(config, &keys::CONFIG)?;
            let source = self.content(config, "`file`, `environment` and `content`")?;
            self.project.files.push(Shipped { service: service.name.clone(), target, read_only: true, source });
        }
        Ok(())
    }

    fn by_target<'n>(&mut self, uses: &'n [Node], directory: &str, keys: &Keys) -> Result<BTreeMap<String, &'n Node>> {
        let mut sources = BTreeMap::new();
        for node in uses {
            self.check_long(node, keys)?;
            let source = node.short_or("source")?;
            let target = node.get("target").unwrap_or(source).text()?;
            let parent = if target.starts_with('/') { "" } else { directory };
            sources.insert(mounts::target(&format!("{parent}/{target}"), node)?, source);
        }
        Ok(sources)
    }

    /// Registers a secret, and returns its name among the app's secrets.
    fn secret(&mut self, source: &Node) -> Result<String> {
        let secret = self.declared("secrets", source.text()?, source)?;
        self.check_keys(secret, &keys::SECRET)?;
        if is_external(secret)? {
            let name = external_name(secret).unwrap_or(source);
            let name = valid_name(name.text()?, name)?;
            if !self.project.external_secrets.contains(&name) {
                self.project.external_secrets.push(name.clone());
            }
            return Ok(name);
        }
        let name = valid_name(source.text()?, secret)?;
        let value = match self.content(secret, "`file`, `environment` and `external: true`")? {
            Content::Path(path) => text::read(&path, &secret.at)?,
            Content::Bytes(bytes) => bytes,
        };
        self.variables.budget.spend(value.len(), &secret.at)?;
        self.project.secrets.insert(name.clone(), value);
        Ok(name)
    }

    fn content(&mut self, node: &Node, choices: &str) -> Result<Content> {
        let text = match (node.get("file"), node.optional("environment", Node::text)?, node.get("content")) {
            (Some(file), None, None) => {
                let path = self.variables.path(file)?;
                let failed = |error| {
                    file.error(
                        format!("cannot read {}: {error}", path.display()),
                        "Create the file or correct its path.",
                    )
                };
                return path.canonicalize().map(Content::Path).map_err(failed);
            }
            (None, Some(name), None) => {
                let unset = || node.error(format!("variable {name} is not set"), "Set it in your shell or in .env.");
                self.variables.values.get(name).ok_or_else(unset)?.clone()
            }
            (None, None, Some(content)) => content.string()?,
            _ => return Err(node.error("this needs exactly one source", format!("Set one of {choices}."))),
        };
        self.variables.budget.spend(text.len(), &node.at)?;
        Ok(Content::Bytes(text.into()))
    }
}

fn external_name(secret: &Node) -> Option<&Node> {
    secret.get("name").or_else(|| secret.get("external")?.get("name"))
}
