//! Chooses the default HTTP port, and what follows from it. This runs again once the images are known.

use std::collections::BTreeSet;

use bocage_workload::{Condition, Ingress, ReleaseCommand, Restart};

use crate::{
    Doubt, Location, Project,
    error::Result,
    known::{self, Role},
    ports::Port,
};

/// `x-bocage.public`.
#[derive(Clone, Debug, Default)]
pub(crate) enum Public {
    #[default]
    Automatic,
    Nothing,
    Service {
        name: String,
        port: Option<u16>,
        at: Location,
    },
}

impl Project {
    pub(crate) fn choose_ingress(&mut self) -> Result {
        let (service, port) = match &self.pending.public {
            Public::Automatic => self.best_port(None).map(|port| (port.service.clone(), port.target)).unzip(),
            Public::Nothing => (None, None),
            Public::Service { name, port, at } => (Some(name.clone()), self.requested_port(name, *port, at)?),
        };
        self.app.ingress =
            service.clone().zip(port).map(|(service, port)| Ingress { service, port, http2: self.pending.http2 });
        let awaited = self.app.services.iter().flat_map(|it| &it.depends_on);
        let jobs: Vec<_> =
            awaited.filter(|it| it.condition == Condition::Completed).map(|it| it.service.clone()).collect();
        for other in self.app.services.iter_mut().filter(|it| self.pending.default_restart.contains(&it.name)) {
            other.restart = match &other.name {
                name if jobs.contains(name) => Restart::Never,
                name if service.as_ref() == Some(name) => Restart::Always,
                _ => Restart::OnFailure(None),
            };
        }
        if let Some((command, at)) = self.pending.release_command.clone() {
            let only = self.app.services.first().filter(|_| self.app.services.len() == 1).map(|it| it.name.clone());
            let help = "Write `release_command: {service: NAME, command: ...}`.";
            let service =
                service.or(only).ok_or_else(|| at.error("no public service can run the release command", help))?;
            self.app.release_command = Some(ReleaseCommand { service, command });
        }
        self.warnings.retain(|warning| !self.pending.port_warnings.contains(warning));
        self.pending.port_warnings = self.port_warnings();
        self.warnings.extend_from_slice(&self.pending.port_warnings);
        Ok(())
    }

    fn best_port(&self, service: Option<&str>) -> Option<&Port> {
        self.ranked(&self.pending.ports)
            .into_iter()
            .find(|it| service.map_or(!it.restricted, |name| name == it.service))
    }

    /// `None` if only the image can tell.
    fn requested_port(&self, service: &str, port: Option<u16>, at: &Location) -> Result<Option<u16>> {
        let listed =
            || self.pending.ports.iter().chain(&self.pending.exposed).filter(|it| it.service == service && it.tcp);
        let mut ports: BTreeSet<u16> = listed().map(|it| it.target).collect();
        if let Some(mapped) =
            port.filter(|it| !ports.contains(it)).and_then(|port| listed().find(|it| it.published == Some(port)))
        {
            return Err(at.error(
                "`public` takes the container's port, not the published one",
                format!("Write \"{service}:{}\".", mapped.target),
            ));
        }
        if ports.is_empty() {
            ports.extend(self.app.service(service).into_iter().flat_map(|it| &it.image.config.exposed_ports));
        }
        let only = ports.first().copied().filter(|_| ports.len() == 1);
        let port = port.or_else(|| Some(self.best_port(Some(service))?.target)).or(only);
        if let Some(port) = port.filter(|it| known::DATABASE_PORTS.contains(it)) {
            let help =
                format!("Reach it privately with `bocage proxy {} {port}:{service}:{port}`, or see `tcp`.", self.name);
            return Err(at.error(format!("{port} is a database port, which is never public over HTTP"), help));
        }
        Ok(port)
    }

    fn port_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        let has_more = ["routes", "tcp"].iter().any(|key| self.settings.contains_key(*key));
        if let Some(Doubt { reason, candidates }) = self.doubt() {
            let (best, ingress) = (format!("{}:{}", candidates[0].0, candidates[0].1), &self.app.ingress);
            let line = format!("`x-bocage: {{public: \"{best}\"}}`");
            warnings.push(if ingress.is_some() {
                format!("{best} is public, but {reason}. To confirm or change that, set {line}.")
            } else if has_more {
                format!("The app has no default HTTP port, because {reason}. To give it one, set {line}.")
            } else {
                format!("Nothing is public, because {reason}. To publish it, set {line}.")
            });
        }
        if matches!(self.pending.public, Public::Automatic) {
            let choose = "To choose, set x-bocage.public to \"SERVICE:PORT\" or false.";
            let is_app = |port: &&Port| self.role(&port.service) == Role::App;
            match &self.app.ingress {
                None if warnings.is_empty() && !has_more => {
                    warnings.push(format!("Nothing is public, because `ports` lists no web port. {choose}"));
                }
                Some(Ingress { service, .. }) if self.role(service) == Role::AdminUi => {
                    warnings.push(format!(
                        "The admin UI {service} is public, so make sure that it requires a login. {choose}"
                    ));
                }
                Some(Ingress { service, port, .. })
                    if warnings.is_empty() && !has_more && self.pending.ports.iter().filter(is_app).count() > 1 =>
                {
                    warnings.push(format!("Only {service}:{port} is public. {choose}"));
                }
                _ => {}
            }
        }
        if let Some(Ingress { service, port, .. }) = &self.app.ingress
            && self.pending.ports.iter().any(|it| it.service == *service && it.target == 443)
        {
            warnings.push(format!(
                "Bocage handles HTTPS, so {service} must serve plain HTTP on port {port}, and not redirect it or order \
                 certificates."
            ));
        }
        for Port { service, target, last, published, tcp, .. } in &self.pending.ports {
            let is_public =
                *tcp && self.app.ingress.as_ref().is_some_and(|it| it.service == *service && it.port == *target);
            let is_named = |port| *tcp && ["routes", "tcp"].iter().any(|key| self.is_named_in(key, service, port));
            let Some(first) = (*target..=*last).skip(is_public.into()).find(|it| !is_named(*it)) else { continue };
            let range = if first == *last { first.to_string() } else { format!("{first}-{last}") };
            let local = published
                .filter(|it| *it >= 1_024)
                .unwrap_or_else(|| if first < 1_024 { first + 8_000 } else { first });
            let warning = if *tcp {
                format!(
                    "Port {service}:{range} stays private. Reach it with `bocage proxy {} {local}:{service}:{first}`. \
                     To publish it, list it in `x-bocage.tcp`, or for HTTP in `x-bocage.routes`.",
                    self.name
                )
            } else {
                format!("Port {service}:{range} is not TCP, so it cannot be reached from outside the app.")
            };
            if !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
        warnings
    }
}
