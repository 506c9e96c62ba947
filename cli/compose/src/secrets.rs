//! `secrets` and `configs`. Only those that a deployed service mounts are read.

use std::collections::BTreeMap;

use bocage_workload::{Mount, MountSource, Service, Value};

use crate::{
    Content, Shipped,
    error::Result,
    keys::{self, Keys},
    network::{given_name, is_external},
    node::Node,
    storage, text,
    translate::{Translator, valid_name},
};

impl Translator<'_> {
    pub(crate) fn secrets(&mut self, service: &mut Service, node: &Node) -> Result {
        for (target, source) in
            self.by_target(&service.name, node.list("secrets"), "/run/secrets", &keys::SECRET_USE)?
        {
            self.attempt(|it| {
                service.mounts.push(Mount { source: MountSource::Secret(it.secret(source)?), target, read_only: true });
                Ok(())
            });
        }
        Ok(())
    }

    pub(crate) fn declare_secrets(&mut self) {
        for (key, secret) in self.root.get("secrets").and_then(|it| it.map().ok()).into_iter().flatten() {
            let external = given_name(secret).filter(|_| is_external(secret).unwrap_or(false));
            self.project.declared_secrets.push(external.and_then(Node::as_text).unwrap_or(key).into());
        }
    }

    pub(crate) fn configs(&mut self, service: &mut Service, node: &Node) -> Result {
        for (target, source) in self.by_target(&service.name, node.list("configs"), "", &keys::CONFIG_USE)? {
            let config = self.declared("configs", source.text()?, source)?;
            self.check_keys(config, &keys::CONFIG)?;
            let name = format!("config.{}", source.text()?);
            let source = self.content(config, "`file`, `environment` and `content`")?;
            if let Some(name) = self.template(name, &source) {
                service.mounts.push(Mount { source: MountSource::Secret(name), target, read_only: true });
                continue;
            }
            self.project.files.push(Shipped { service: service.name.clone(), target, read_only: true, source });
        }
        Ok(())
    }

    fn by_target<'n>(
        &mut self,
        service: &str,
        uses: &'n [Node],
        directory: &str,
        keys: &Keys,
    ) -> Result<BTreeMap<String, &'n Node>> {
        let mut sources = BTreeMap::new();
        for node in uses {
            self.check_long(node, keys)?;
            let source = node.short_or("source")?;
            let target = node.get("target").unwrap_or(source).text()?;
            let parent = if target.starts_with('/') { "" } else { directory };
            let target = storage::target(&format!("{parent}/{target}"), node)?;
            let id = |key| node.optional(key, |it| it.number::<u16>().map(u32::from));
            let access = (node.optional("mode", mode)?, id("uid")?, id("gid")?);
            if access != (None, None, None) {
                let options = self.project.mount_options(service, &target);
                (options.mode, options.uid, options.gid) = access;
            }
            sources.insert(target, source);
        }
        Ok(sources)
    }

    /// Registers a secret, and returns its name among the app's secrets.
    fn secret(&mut self, source: &Node) -> Result<String> {
        let secret = self.declared("secrets", source.text()?, source)?;
        self.check_keys(secret, &keys::SECRET)?;
        if is_external(secret)? {
            let name = given_name(secret).unwrap_or(source);
            let name = valid_name(name.text()?, name)?;
            if !self.project.external_secrets.contains(&name) {
                self.project.external_secrets.push(name.clone());
            }
            return Ok(name);
        }
        let name = valid_name(source.text()?, secret)?;
        let content = self.content(secret, "`file`, `environment` and `external: true`")?;
        if let Some(name) = self.template(format!("secret.{name}"), &content) {
            return Ok(name);
        }
        let value = match content {
            Content::Path(path) => text::read(&path, &secret.at)?,
            Content::Bytes(bytes) => bytes,
        };
        self.variables.budget.spend(value.len(), &secret.at)?;
        self.project.secrets.insert(name.clone(), value);
        Ok(name)
    }

    /// Content with placeholders is completed on the node, and mounted like a secret of this name.
    fn template(&mut self, name: String, content: &Content) -> Option<String> {
        let Content::Bytes(bytes) = content else { return None };
        let text = str::from_utf8(bytes).ok().filter(|it| it.contains(Value::PREFIX))?;
        self.project.options.templates.insert(name.clone(), text.into());
        Some(name)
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
                self.variables.get(name, &node.at).ok_or_else(unset)?.clone()
            }
            (None, None, Some(content)) => content.string()?,
            _ => return Err(node.error("this needs exactly one source", format!("Set one of {choices}."))),
        };
        self.variables.budget.spend(text.len(), &node.at)?;
        Ok(Content::Bytes(text.into()))
    }
}

/// Octal, except for the decimal forms of usual modes, which tools print.
fn mode(node: &Node) -> Result<u32> {
    let text = node.text()?.trim();
    let is_usual = |mode: &u32| {
        [0o400, 0o440, 0o444, 0o500, 0o550, 0o555, 0o600, 0o640, 0o644, 0o660, 0o700, 0o750, 0o755].contains(mode)
    };
    let decimal = text.parse().ok().filter(is_usual).filter(|_| !text.starts_with('0'));
    let mode = decimal.or_else(|| u32::from_str_radix(text.trim_start_matches("0o"), 8).ok());
    mode.filter(|it| *it <= 0o777).ok_or_else(|| node.expected("a file mode", "octal digits, such as 0440"))
}
