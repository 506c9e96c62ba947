//! One service: its process, environment, health check and dependencies.

use bocage_workload::{Condition, Dependency, Healthcheck, Probe, Service};

use crate::{
    command, dotenv,
    error::Result,
    interpolate::Environment,
    keys,
    node::Node,
    text,
    translate::{Translator, valid_name},
};

impl Translator<'_> {
    pub(crate) fn service(&mut self, name: &str, node: &Node) -> Result {
        self.check_keys(node, &keys::SERVICE)?;
        let mut service = Service { name: valid_name(name, node)?, ..Service::default() };
        self.project.pending.locations.insert(name.into(), node.at.clone());
        self.attempt(|it| it.image(name, node));
        self.attempt(|it| it.platform(node));
        self.attempt(|it| it.replicas(name, node));
        for port in node.list("ports") {
            self.attempt(|it| it.port(name, port));
        }
        self.attempt(|it| it.expose(name, node));
        for step in [
            Self::process,
            Self::environment,
            Self::healthcheck,
            Self::dependencies,
            Self::limits,
            Self::restart,
            Self::capabilities,
            Self::kernel,
            Self::extra_hosts,
            Self::names,
            Self::networks,
            Self::mounts,
            Self::secrets,
            Self::configs,
        ] {
            self.attempt(|it| step(it, &mut service, node));
        }
        self.project.app.services.push(service);
        Ok(())
    }

    fn process(&mut self, service: &mut Service, node: &Node) -> Result {
        let text = |key| node.optional(key, Node::string).map(|text| text.filter(|it| !it.is_empty()));
        service.entrypoint =
            node.optional("entrypoint", |it| self.words(it))?.map(|it| if it == [""] { Vec::new() } else { it });
        // Docker's engine treats an empty command as unset.
        service.command = node.optional("command", |it| self.words(it))?.filter(|it| !it.is_empty());
        service.user = text("user")?.filter(|it| it != ":");
        service.working_dir = text("working_dir")?;
        service.stop_signal = text("stop_signal")?;
        if let Some(signal) = node.get("stop_signal").filter(|_| service.stop_signal_number().is_err()) {
            return Err(signal.expected("a signal", "a name such as SIGTERM, or a number"));
        }
        service.stop_grace_ms = node.optional("stop_grace_period", Node::millis)?;
        service.read_only = node.flag("read_only")?;
        // A terminal also keeps a shell or development server from reading the end of its input.
        service.stdin_open = node.flag("stdin_open")? || node.flag("tty")?;
        Ok(())
    }

    fn environment(&mut self, service: &mut Service, node: &Node) -> Result {
        if !node.list("env_file").is_empty() {
            self.variables.of_service = self.assign(Environment::new(), node.get("environment"))?.into_iter().collect();
        }
        let from_files = self.env_files(node);
        self.variables.of_service.clear();
        let mut values = from_files?;
        self.variables.conceal(&mut values, &node.at)?;
        service.env = self.assign(values, node.get("environment"))?;
        Ok(())
    }

    fn env_files(&mut self, node: &Node) -> Result<Environment> {
        let mut values = Environment::new();
        for file in node.list("env_file") {
            self.check_long(file, &keys::ENV_FILE)?;
            let path = self.variables.path(file.short_or("path")?)?;
            if let Some(format) = file.get("format").filter(|it| it.as_text() != Some("raw")) {
                return Err(format.expected("a format", "`format: raw`, or no format"));
            }
            if path.exists() || file.optional("required", Node::boolean)? != Some(false) {
                self.variables.extend_scope(&path, &file.at);
                dotenv::read(
                    &text::read(&path, &file.at)?,
                    &path,
                    file.get("format").is_some(),
                    &mut self.variables,
                    &mut values,
                )?;
            }
        }
        Ok(values)
    }

    /// A name without a value takes the shell's, or is unset.
    pub(crate) fn assign(&mut self, mut values: Environment, node: Option<&Node>) -> Result<Vec<(String, String)>> {
        for (name, node) in node.map(Node::map).transpose()?.into_iter().flatten() {
            let value = if node.is_null() { self.variables.get(name, &node.at).cloned() } else { Some(node.string()?) };
            if name.trim() != name {
                return Err(node.error(
                    format!("the variable name {name:?} has a space"),
                    "Write NAME=value without spaces around =.",
                ));
            }
            self.variables.budget.spend(value.as_ref().map_or(0, String::len), &node.at)?;
            match value {
                Some(value) => values.insert(name.clone(), value),
                None => values.remove(name),
            };
        }
        Ok(values.into_iter().collect())
    }

    fn healthcheck(&mut self, service: &mut Service, node: &Node) -> Result {
        let Some(node) = node.get("healthcheck") else { return Ok(()) };
        self.check_keys(node, &keys::HEALTH)?;
        let millis = |key| node.optional(key, Node::millis).map(Option::unwrap_or_default);
        let written = Healthcheck {
            probe: if node.flag("disable")? {
                Probe::Disabled
            } else {
                node.get("test").map_or(Ok(Probe::Inherit), probe)?
            },
            interval_ms: millis("interval")?,
            timeout_ms: millis("timeout")?,
            start_period_ms: millis("start_period")?,
            retries: node.optional("retries", Node::number)?.unwrap_or_default(),
        };
        service.healthcheck = Some(inherit(&written, &Healthcheck::default()));
        self.project.pending.healthchecks.insert(service.name.clone(), written);
        Ok(())
    }

    fn dependencies(&mut self, service: &mut Service, node: &Node) -> Result {
        for (name, entry) in node.optional("depends_on", Node::map)?.into_iter().flatten() {
            self.check_keys(entry, &keys::DEPENDENCY)?;
            let condition =
                entry.get("condition").map_or(Ok(Condition::Started), |it| match it.text()? {
                    "service_started" => Ok(Condition::Started),
                    "service_healthy" => Ok(Condition::Healthy),
                    "service_completed_successfully" => Ok(Condition::Completed),
                    _ => Err(it
                        .expected("a condition", "service_started, service_healthy or service_completed_successfully")),
                })?;
            if self.active.contains_key(name.as_str()) || entry.optional("required", Node::boolean)? != Some(false) {
                service.depends_on.push(Dependency { service: self.enabled(name, entry)?, condition });
            }
        }
        let mut implied: Vec<_> = self.lenders(node)?.into_iter().map(|it| it.service).collect();
        for link in node.list("links") {
            implied.push(self.enabled(link.text()?.split(':').next().unwrap_or_default(), link)?);
        }
        for name in implied {
            if service.depends_on.iter().all(|it| it.service != name) {
                service.depends_on.push(Dependency { service: name, condition: Condition::Started });
            }
        }
        Ok(())
    }

    /// Checks a reference to a service.
    pub(crate) fn enabled(&self, name: &str, user: &Node) -> Result<String> {
        self.declared("services", name, user)?;
        if !self.active.contains_key(name) {
            let help = "Add its profile to COMPOSE_PROFILES, give it a replica, or remove this reference.";
            return Err(user.error(format!("service `{name}` is disabled"), help));
        }
        Ok(name.into())
    }
}

fn probe(test: &Node) -> Result<Probe> {
    if let Some(script) = test.as_text() {
        return Ok(Probe::Command(command::shell(script)));
    }
    match test.strings()?.split_first().map(|(kind, words)| (kind.as_str(), words)) {
        None => Ok(Probe::Inherit),
        Some(("NONE", _)) => Ok(Probe::Disabled),
        Some(("CMD", words @ [_, ..])) => Ok(Probe::Command(words.into())),
        Some(("CMD-SHELL", [script, rest @ ..])) => Ok(Probe::Command([&command::shell(script), rest].concat())),
        _ => Err(test
            .error("invalid health check", "Start the list with CMD or CMD-SHELL and then the command, or with NONE.")),
    }
}

/// Fills the fields that are zero from `base`.
pub(crate) fn inherit(written: &Healthcheck, base: &Healthcheck) -> Healthcheck {
    let or = |own, inherited| if own == 0 { inherited } else { own };
    Healthcheck {
        probe: if written.probe == Probe::Inherit { base.probe.clone() } else { written.probe.clone() },
        interval_ms: or(written.interval_ms, base.interval_ms),
        timeout_ms: or(written.timeout_ms, base.timeout_ms),
        start_period_ms: or(written.start_period_ms, base.start_period_ms),
        retries: if written.retries == 0 { base.retries } else { written.retries },
    }
}
