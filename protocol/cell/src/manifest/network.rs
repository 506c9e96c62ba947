//! `routes`, `tcp`, `allow_from` and `near`.

use std::{collections::BTreeSet, fmt, marker::PhantomData, net::IpAddr, ops::Range};

use ipnet::IpNet;
use serde::{
    Deserialize, Deserializer,
    de::{self, MapAccess, Visitor, value::MapAccessDeserializer},
};
use toml::Spanned;

use super::{
    Check, DOMAINS_MAX, ENV_BYTES_MAX, Manifest, ManifestError, document::Document, is_host, is_label,
    quantity::EnvValue,
};
use crate::network::{ALLOWED_MAX, Caller, Endpoint, Network, ROUTES_MAX, Route, TCP_PORTS_MAX, TcpPort, Tls};

const POSTGRES_PORT: u16 = 5_432;

pub(super) type List<T> = Option<Vec<Spanned<T>>>;
type Scalar = Spanned<EnvValue>;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RouteSection {
    host: Option<Spanned<String>>,
    path: Option<Spanned<String>>,
    to: Scalar,
    #[serde(default)]
    strip_prefix: bool,
    #[serde(default)]
    http2: bool,
    #[serde(default)]
    sticky: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TcpSection {
    to: Scalar,
    tls: Option<Scalar>,
    allow: Option<Spanned<Vec<Spanned<String>>>>,
    proxy_protocol: Option<Scalar>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CallerSection {
    app: Scalar,
    to: Option<Scalar>,
}

/// A table, or only the value of its first key.
#[derive(Debug)]
pub(super) enum Entry<T> {
    Short(String),
    Long(T),
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Entry<T> {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        d.deserialize_any(EntryVisitor(PhantomData))
    }
}

struct EntryVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for EntryVisitor<T> {
    type Value = Entry<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string or a table")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Entry<T>, E> {
        Ok(Entry::Short(text.trim().to_owned()))
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<Entry<T>, E> {
        Ok(Entry::Short(number.to_string()))
    }

    fn visit_map<M: MapAccess<'de>>(self, map: M) -> Result<Entry<T>, M::Error> {
        T::deserialize(MapAccessDeserializer::new(map)).map(Entry::Long)
    }
}

impl Check<'_> {
    /// Adds the settings to the environment, and the routes' custom domains to the domains.
    pub(super) fn network(&self, document: &Document, manifest: &mut Manifest) -> Result<(), ManifestError> {
        let mut network = Network::default();
        for written in self.ports(document, document.routes.as_deref(), "routes", ROUTES_MAX)? {
            let route = self.route(written.get_ref())?;
            let is_new = !network.routes.iter().any(|it| (&it.host, &it.path) == (&route.host, &route.path));
            self.ensure(is_new, written.span(), || "two routes have the same host and path".into(), "remove one")?;
            let domain = route.host.clone().filter(|it| it.contains('.') && !manifest.domains.contains(it));
            manifest.domains.extend(domain);
            network.routes.push(route);
            let hosts = network.routes.iter().filter_map(|it| it.host.as_ref()).chain(&manifest.domains);
            let are_few = hosts.collect::<BTreeSet<_>>().len() <= DOMAINS_MAX;
            let help = format!("routes and domains may name {DOMAINS_MAX} together");
            self.ensure(are_few, written.span(), || "too many hostnames".into(), &help)?;
        }
        for written in self.ports(document, document.tcp.as_deref(), "tcp", TCP_PORTS_MAX)? {
            let port = self.tcp(written)?;
            let is_new = !network.tcp.iter().any(|it| it.to == port.to && it.tls == port.tls);
            self.ensure(is_new, written.span(), || format!("{} is listed twice", port.to), "remove the duplicate")?;
            network.tcp.push(port);
        }
        for written in self.at_most(document.allow_from.as_deref().unwrap_or_default(), "allow_from", ALLOWED_MAX)? {
            network.allow_from.push(self.caller(written)?);
        }
        for written in document.near.iter().chain(document.place.iter().filter_map(|it| it.near.as_ref())) {
            let (app, span) = (self.app_name(written.get_ref().trim(), written.span())?, written.span());
            self.ensure(app != manifest.app, span.clone(), || "near names this app".into(), "name another app")?;
            self.ensure(network.near.replace(app).is_none(), span, || "near is set twice".into(), "remove one")?;
        }
        if network != Network::default() {
            network.store(&mut manifest.env);
            if manifest.env.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() > ENV_BYTES_MAX {
                let help = format!("together they are limited to {ENV_BYTES_MAX} bytes");
                return Err(ManifestError::missing("the environment and network settings are too large", help));
            }
        }
        Ok(())
    }

    /// A list whose entries lead to ports, which only containers have.
    fn ports<'a, T>(
        &self,
        document: &Document,
        list: Option<&'a [Spanned<T>]>,
        key: &str,
        max: usize,
    ) -> Result<&'a [Spanned<T>], ManifestError> {
        let list = list.unwrap_or_default();
        match list.first().filter(|_| document.container.is_none()) {
            Some(first) => Err(self.wrong(first.span(), format!("only containers can have {key}"), "remove the key")),
            None => self.at_most(list, key, max),
        }
    }

    fn at_most<'a, T>(&self, list: &'a [Spanned<T>], key: &str, max: usize) -> Result<&'a [Spanned<T>], ManifestError> {
        let Some(extra) = list.get(max) else { return Ok(list) };
        Err(self.wrong(extra.span(), format!("{key} has {} entries", list.len()), &format!("use at most {max}")))
    }

    fn route(&self, written: &RouteSection) -> Result<Route, ManifestError> {
        let to = self.endpoint(self.typed(&written.to), written.to.span())?;
        let RouteSection { strip_prefix, http2, sticky, .. } = *written;
        let mut route = Route { to, strip_prefix, http2, sticky, ..Route::default() };
        if let Some(host) = &written.host {
            let name = host.get_ref().trim().trim_end_matches('.').to_ascii_lowercase();
            let help = "use a domain such as \"admin.example.org\", or \"admin\" for a name below the app's own";
            self.ensure(is_host(&name) || is_label(&name), host.span(), || format!("invalid host {name:?}"), help)?;
            route.host = Some(name);
        }
        if let Some(path) = &written.path {
            let text = path.get_ref().trim();
            for segment in text.strip_suffix("/*").unwrap_or(text).split('/').filter(|it| !it.is_empty()) {
                let is_plain = segment.bytes().all(|it| it.is_ascii_alphanumeric() || b"-._~@+=,".contains(&it));
                let message = || format!("invalid path {text:?}");
                let help = "use a prefix such as \"/api\", of letters, digits and -._~@+=, without patterns";
                self.ensure(is_plain && !matches!(segment, "." | ".."), path.span(), message, help)?;
                route.path.extend(["/", segment]);
            }
        }
        Ok(route)
    }

    fn tcp(&self, written: &Spanned<Entry<TcpSection>>) -> Result<TcpPort, ManifestError> {
        let (to, section) = match written.get_ref() {
            Entry::Short(to) => (self.endpoint(to, written.span())?, None),
            Entry::Long(it) => (self.endpoint(self.typed(&it.to), it.to.span())?, Some(it)),
        };
        let is_postgres = to.port == POSTGRES_PORT;
        let mut port = TcpPort { to, tls: if is_postgres { Tls::Postgres } else { Tls::None }, ..TcpPort::default() };
        let Some(section) = section else { return Ok(port) };
        if let Some(tls) = &section.tls {
            port.tls = match &self.typed(tls).to_ascii_lowercase()[..] {
                "false" | "none" => Tls::None,
                "postgres" | "postgresql" => Tls::Postgres,
                "true" if is_postgres => Tls::Postgres,
                "true" | "terminate" => Tls::Terminate,
                other => {
                    return Err(self.wrong(
                        tls.span(),
                        format!("invalid tls {other:?}"),
                        "use true, false or \"postgres\"",
                    ));
                }
            };
        }
        if let Some(version) = &section.proxy_protocol {
            port.proxy_protocol = match &self.typed(version).to_ascii_lowercase()[..] {
                "false" => None,
                "1" | "v1" => Some(1),
                "2" | "v2" | "true" => Some(2),
                other => {
                    return Err(self.wrong(
                        version.span(),
                        format!("invalid proxy_protocol {other:?}"),
                        "use \"v1\" or \"v2\"",
                    ));
                }
            };
        }
        if let Some(allow) = &section.allow {
            let help = "list the clients' addresses, or remove the key to allow all";
            self.ensure(!allow.get_ref().is_empty(), allow.span(), || "allow is empty".into(), help)?;
            for written in self.at_most(allow.get_ref(), "allow", ALLOWED_MAX)? {
                let text = written.get_ref().trim();
                let network = text.parse::<IpNet>().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from));
                let help = "use an address, or a network such as \"203.0.113.0/24\"";
                let invalid = || self.wrong(written.span(), format!("invalid address {text:?}"), help);
                port.allow.push(network.ok_or_else(invalid)?.trunc());
            }
        }
        Ok(port)
    }

    fn caller(&self, written: &Spanned<Entry<CallerSection>>) -> Result<Caller, ManifestError> {
        let (app, to) = match written.get_ref() {
            Entry::Short(app) => (self.app_name(app, written.span())?, None),
            Entry::Long(it) => (self.app_name(self.typed(&it.app), it.app.span())?, it.to.as_ref()),
        };
        let Some(to) = to else { return Ok(Caller::new(app, None, None)) };
        let text = self.typed(to);
        if is_service(text) {
            return Ok(Caller::new(app, Some(text.into()), None));
        }
        self.endpoint(text, to.span()).map(|to| Caller::new(app, to.service, Some(to.port)))
    }

    fn app_name(&self, text: &str, span: Range<usize>) -> Result<String, ManifestError> {
        let name = text.strip_suffix(".internal").unwrap_or(text).to_ascii_lowercase();
        let help = "name one of your apps, as `bocage ls` shows it";
        self.ensure(is_label(&name), span, || format!("invalid app name {text:?}"), help).map(|()| name)
    }

    fn endpoint(&self, text: &str, span: Range<usize>) -> Result<Endpoint, ManifestError> {
        let (service, port) = text.strip_suffix("/tcp").unwrap_or(text).rsplit_once(':').unwrap_or(("", text));
        let service = Some(service.trim()).filter(|it| !it.is_empty());
        match port.trim().trim_end_matches("/tcp").parse() {
            Ok(port @ 1..) if service.is_none_or(is_service) => Ok(Endpoint::new(service.map(Into::into), port)),
            _ => {
                let help = "write \"SERVICE:PORT\", such as \"api:9000\", or only the port for a single container";
                Err(self.wrong(span, format!("{text:?} is not a service's TCP port"), help))
            }
        }
    }

    fn typed<'a>(&'a self, value: &'a Scalar) -> &'a str {
        EnvValue::as_typed(value, self.text).trim()
    }
}

/// A number is not one: it is probably the host's side of a compose port mapping.
fn is_service(text: &str) -> bool {
    text.len() <= 63
        && text.bytes().all(|it| it.is_ascii_alphanumeric() || b"_.-".contains(&it))
        && text.bytes().any(|it| it.is_ascii_alphabetic())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(keys: &str) -> Result<Manifest, ManifestError> {
        Manifest::parse(&format!("app = 'a'\ncontainer.image = 'a'\n{keys}"))
    }

    #[test]
    fn the_keys_have_one_stored_form() {
        for (keys, stored) in [
            (
                "routes = [{ path = 'api/*', to = 'b:9' }]",
                r#"{"routes":[{"path":"/api","to":{"service":"b","port":9}}]}"#,
            ),
            ("[[routes]]\nhost = 'Admin'\npath = '/'\nto = 80", r#"{"routes":[{"host":"admin","to":{"port":80}}]}"#),
            ("tcp = [22, 'b:23/tcp']", r#"{"tcp":[{"to":{"port":22}},{"to":{"service":"b","port":23}}]}"#),
            ("tcp = ['5432']", r#"{"tcp":[{"to":{"port":5432},"tls":"postgres"}]}"#),
            (
                "[[tcp]]\nto = 1\ntls = true\nallow = ['192.0.2.7/24', '::1']\nproxy_protocol = true",
                r#"{"tcp":[{"to":{"port":1},"tls":"terminate","allow":["192.0.2.0/24","::1/128"],"proxy_protocol":2}]}"#,
            ),
            (
                "allow_from = ['B', { app = 'c', to = 'd' }]",
                r#"{"allow_from":[{"app":"b"},{"app":"c","service":"d"}]}"#,
            ),
            ("place.near = 'db.internal'", r#"{"near":"db"}"#),
        ] {
            assert_eq!(parse(keys).unwrap().env[0].1, stored);
        }
        assert_eq!(parse("routes = []").unwrap().env, []);
        assert_eq!(parse("routes = [{ host = 'b.example.org', to = 1 }]").unwrap().domains, ["b.example.org"]);
    }

    #[test]
    fn mistakes_are_located() {
        for (keys, message) in [
            ("tcp = ['2222:22']", "not a service's TCP port"),
            ("tcp = ['a:53/udp']", "not a service's TCP port"),
            ("tcp = [0]", "not a service's TCP port"),
            ("tcp = [1, 1]", "listed twice"),
            ("tcp = [1, 2, 3, 4, 5, 6, 7, 8, 9]", "9 entries"),
            ("tcp = [{ to = 1, allow = [] }]", "allow is empty"),
            ("tcp = [{ to = 1, alow = ['::1'] }]", "unknown key"),
            ("routes = [{ path = '/a/../b', to = 1 }]", "invalid path"),
            ("routes = [{ path = '/a', to = 1 }, { path = '/a/', to = 2 }]", "same host and path"),
            ("allow_from = ['*']", "invalid app name"),
            ("near = 'a'", "names this app"),
        ] {
            let error = parse(keys).unwrap_err();
            assert!(error.message.contains(message) && error.line == 3, "{keys}: {error}");
        }
    }

    #[test]
    fn a_caller_reaches_only_what_its_entries_name() {
        let network = Network::of(&parse("allow_from = ['all', { app = 'web', to = 'db:5432' }]").unwrap().env);
        for (caller, service, port, reached) in [
            ("all", None, 1, "port 1"),
            ("all", Some("cache"), 1, "cache:1"),
            ("web", None, 5_432, "db:5432"),
            ("web", Some("db"), 5_433, ""),
            ("web", Some("cache"), 5_432, ""),
            ("other", None, 5_432, ""),
        ] {
            let found = network.admits(caller, &Endpoint::new(service.map(Into::into), port));
            assert_eq!(found.iter().map(ToString::to_string).collect::<String>(), reached);
        }
    }
}
