//! Guesses which published port is the app's front door, and says when the guess is doubtful.

use std::collections::BTreeSet;

use crate::{
    Project,
    ingress::Public,
    known::{self, Role},
    ports::Port,
};

/// A choice of the public port that the file does not settle.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Doubt {
    pub reason: String,
    /// Services and ports, the likeliest first.
    pub candidates: Vec<(String, u16)>,
}

/// Lower is likelier.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Class {
    PublishedAs80,
    Port80,
    Usual,
    Unusual,
}

impl Port {
    fn class(&self) -> Class {
        match (self.published.unwrap_or(0), self.target) {
            (80, _) => Class::PublishedAs80,
            (_, 80) => Class::Port80,
            (outer, inner) if self.http.is_some() || known::WEB_PORTS.iter().any(|it| [outer, inner].contains(it)) => {
                Class::Usual
            }
            _ => Class::Unusual,
        }
    }

    fn is_web(&self) -> bool {
        self.class() != Class::Unusual || known::APP_PORTS.contains(&self.target)
    }
}

impl Project {
    pub(crate) fn role(&self, service: &str) -> Role {
        self.app.service(service).map_or(Role::Backend, |it| known::role(it, self.images.get(service)))
    }

    /// Whether an entry of `routes` or `tcp` leads to this port. The manifest's parser validates them later.
    pub(crate) fn is_named_in(&self, key: &str, service: &str, port: u16) -> bool {
        let entries = self.settings.get(key).and_then(toml::Value::as_array).into_iter().flatten();
        entries.map(|it| it.get("to").unwrap_or(it)).any(|to| {
            let text = to.as_str().map_or_else(|| to.to_string(), Into::into);
            let (name, number) = text.rsplit_once(':').unwrap_or(("", &text));
            ["", service].contains(&name.trim()) && number.trim().trim_end_matches("/tcp").parse() == Ok(port)
        })
    }

    fn depends(&self, service: &str, on: &str) -> bool {
        self.app.service(service).is_some_and(|it| it.depends_on.iter().any(|it| it.service == on))
    }

    /// The ports that may speak HTTP, the likeliest first.
    pub(crate) fn ranked<'a>(&self, ports: &'a [Port]) -> Vec<&'a Port> {
        let qualifies = |port: &&Port| {
            port.tcp
                && port.http != Some(false)
// As the HTTP port it would bypass its allow-list.
&& !self.is_named_in("tcp", &port.service, port.target)
                && !known::is_private(port.target, self.images.get(&port.service))
                && port.published.is_none_or(|it| !known::DATABASE_PORTS.contains(&it))
                && self.role(&port.service) != Role::Backend
        };
        let mut ports: Vec<_> = ports.iter().filter(qualifies).collect();
        ports.sort_by_cached_key(|port| {
            let is_dependency = self.app.services.iter().any(|it| self.depends(&it.name, &port.service));
            let by_name = (!self.previous.is_legacy).then(|| (known::tier(&port.service), !port.is_web()));
            let line = self.pending.locations[&port.service].line;
            let is_routed = self.is_named_in("routes", &port.service, port.target);
            (port.restricted, is_routed, self.role(&port.service), by_name, port.class(), is_dependency, line)
        });
        ports
    }

    /// `None` once [`Self::answer`] was called, in this deploy or in an earlier one with the same candidates.
    #[must_use]
    pub fn doubt(&self) -> Option<Doubt> {
        if !matches!(self.pending.public, Public::Automatic) {
            return None;
        }
        let ports = self.ranked(&self.pending.ports);
        let best @ Port { service, target, .. } = *ports.first()?;
        let is_rival = |it: &&&Port| {
            let is_close = if known::tier(&it.service) == known::tier(&best.service) {
                it.class() <= best.class()
            } else {
                it.class() < best.class()
            };
            (&it.service, it.target) != (service, *target)
                && (it.restricted, self.role(&it.service)) == (false, self.role(service))
                && it.is_web()
                && is_close
                && !self.is_named_in("routes", &it.service, it.target)
                && !self.depends(service, &it.service)
        };
        let reason = if best.restricted {
            format!("{service}:{target} is bound to one address, as for a reverse proxy")
        } else if !best.is_web() {
            format!("{service}:{target} is not a usual web port, and other protocols need `x-bocage.tcp`")
        } else {
            let rival = ports.iter().find(is_rival)?;
            format!("both {service}:{target} and {}:{} look like the app's web port", rival.service, rival.target)
        };
        let mut seen = BTreeSet::new();
        let all = ports.into_iter().chain(self.ranked(&self.pending.exposed)).map(|it| (it.service.clone(), it.target));
        Some(Doubt { reason, candidates: all.filter(|it| seen.insert(it.clone())).collect() })
    }

    /// Makes one of the candidates public, or none. Call [`Self::finish`] afterwards.
    pub fn answer(&mut self, choice: Option<(String, u16)>) {
        self.options.port_question = Some(self.question());
        let known = choice.and_then(|(name, port)| Some((self.pending.locations.get(&name)?.clone(), name, port)));
        self.pending.public =
            known.map_or(Public::Nothing, |(at, name, port)| Public::Service { name, port: Some(port), at });
    }

    pub(crate) fn recall_answer(&mut self) {
        if matches!(self.pending.public, Public::Automatic)
            && self.previous.options.port_question == Some(self.question())
        {
            self.answer(self.previous.app.ingress.clone().map(|it| (it.service, it.port)));
        }
    }

    /// Identifies the ports that an answer chose among, without the help of the images.
    fn question(&self) -> String {
        let ports = self.pending.ports.iter().chain(&self.pending.exposed);
        let ports = ports.filter(|it| it.tcp && !known::is_private(it.target, self.images.get(&it.service)));
        let words =
            ports.map(|it| format!("{}:{}{}", it.service, it.target, if it.restricted { "/bound" } else { "" }));
        Vec::from_iter(words.collect::<BTreeSet<_>>()).join(" ")
    }
}
