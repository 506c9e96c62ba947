//! Compares two releases, setting by setting.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::{self, Debug},
};

use bocage_api::rollout::Contents;
use bocage_protocol::{
    cell::Release,
    internal::{cache::Settings as CacheSettings, is_setting},
    network::{Network, Route},
    placement::Policy,
};
use bocage_workload::{MountSource, Service, internal::written_command};
use serde::Serialize;

use crate::say;

#[derive(Debug, Serialize)]
pub struct Difference {
    pub setting: String,
    /// `added`, `removed` or `changed`.
    change: &'static str,
    /// Null if it is unset, or could contain a password.
    from: Option<String>,
    to: Option<String>,
}

/// Each value, and whether it may be shown.
#[derive(Default)]
struct Settings(BTreeMap<String, (String, bool)>);

pub fn of_releases(old: &Release, new: &Release) -> Vec<Difference> {
    Settings::of_release(old).compare(&Settings::of_release(new))
}

pub fn of_contents(old: &Contents, new: &Contents) -> Vec<Difference> {
    Settings::of_contents(old).compare(&Settings::of_contents(new))
}

/// The tiers of a group by name, in what they do not share with its main app.
pub fn of_tiers(old: Vec<(String, Policy)>, new: Vec<(String, Policy)>) -> Vec<Difference> {
    let [old, new] = [old, new].map(|tiers| {
        let mut all = Settings::default();
        for (app, policy) in tiers {
            all.show(&format!("instances of {app}"), format!("{}-{}", policy.scale.min, policy.scale.max));
            all.hide(&format!("autoscaling of {app}"), &(policy.scale.target_concurrency, policy.cooldown_ms));
            policy.cron.iter().for_each(|it| all.hide(&format!("cron.{} in {app}", it.name), it));
        }
        all
    });
    old.compare(&new)
}

/// The countries in which a release with the environment `new` starts to cache. It completes "this deploy".
pub fn new_caches(old: &[(String, String)], new: &[(String, String)]) -> Option<String> {
    let [old, new] = [old, new].map(|env| CacheSettings::of(env).map(|settings| settings.at).unwrap_or_default());
    let added = list(new.iter().filter(|country| !old.contains(country)));
    (!added.is_empty()).then(|| format!("lets a cache in {added} decrypt nearby visitors' traffic, passwords too"))
}

/// How `new` lets data go where `old` did not. Each completes "this deploy".
pub fn widenings(old: &Policy, new: &Policy) -> Vec<String> {
    let mut found = Vec::new();
    let added = list(new.home.iter().chain(&new.away).filter(|it| !old.allows(**it)));
    let places = if new.home.is_empty() && !old.home.is_empty() { "any country" } else { &added };
    if !places.is_empty() {
        found.push(format!("lets data go to {places} (until now only {})", list(old.home.iter().chain(&old.away))));
    }
    let Some(old) = old.requires.as_deref() else { return found };
    let new = new.requires.clone().unwrap_or_default();
    let has_claims = !old.certifications.is_empty() || !old.owner_jurisdictions.is_empty();
    let trusts_more = has_more(&new.attestors, &old.attestors) || (old.without_charter && !new.without_charter);
    let relaxed = [
        ("certifications", has_more(&old.certifications, &new.certifications)),
        ("owner_jurisdictions", allows_more(&new.owner_jurisdictions, &old.owner_jurisdictions)),
        ("operators", allows_more(&new.operators, &old.operators)),
        ("exclude_operators", has_more(&old.exclude_operators, &new.exclude_operators)),
        ("attestors", has_claims && trusts_more),
    ];
    found.extend(relaxed.iter().filter(|it| it.1).map(|(key, _)| format!("relaxes require.{key}")));
    found
}

/// The paths at which a service will no longer find its data. Each completes "this deploy".
pub fn remounts(old: &Contents, new: &Contents) -> Vec<String> {
    let [old, new] = [old, new].map(|contents| {
        let mut volumes = BTreeMap::new();
        for service in contents.containers.iter().flat_map(|it| &it.services) {
            for mount in &service.mounts {
                if let MountSource::Volume(name) = &mount.source {
                    volumes.insert(format!("{}:{}", service.name, mount.target), name);
                }
            }
        }
        volumes
    });
    let changed = old.iter().filter_map(|(path, old)| Some((path, old, new.get(path).filter(|new| *new != old)?)));
    changed.map(|(path, old, new)| format!("mounts the volume {new} at {path}, without the data of {old}")).collect()
}

fn has_more<T: PartialEq>(this: &[T], other: &[T]) -> bool {
    this.iter().any(|it| !other.contains(it))
}

/// An empty list allows everything.
fn allows_more<T: PartialEq>(this: &[T], other: &[T]) -> bool {
    !other.is_empty() && (this.is_empty() || has_more(this, other))
}

fn list(items: impl IntoIterator<Item = impl ToString>) -> String {
    Vec::from_iter(items.into_iter().map(|it| it.to_string()).collect::<BTreeSet<_>>()).join(", ")
}

impl Settings {
    fn of_release(Release { workload, env, policy, domains, .. }: &Release) -> Self {
        let mut all = Self::default();
        all.hide("content", workload);
        for (key, value) in [
            ("domains", list(domains)),
            ("place.home", list(&policy.home)),
            ("place.away", list(&policy.away)),
            ("place.voters", policy.voters.to_string()),
            ("place.max_price", list(policy.max_price)),
            ("place.allow_degraded", policy.allow_degraded.to_string()),
            ("scale.min", policy.scale.min.to_string()),
            ("scale.max", policy.scale.max.to_string()),
            ("scale.target_concurrency", policy.scale.target_concurrency.to_string()),
            ("scale.cooldown", say::duration(policy.cooldown())),
            ("resources.cpu", format!("{}m", policy.instance.cpu_millis)),
            ("resources.memory", say::in_bytes(policy.instance.memory_bytes)),
            ("allowed_outbound_hosts", list(&policy.outbound)),
            ("CRDT stores", list(&policy.converging)),
        ] {
            all.show(key, value);
        }
        all.hide("cut", &(&policy.cut, policy.max_staleness));
        policy.http.iter().for_each(|it| all.hide("http", it));
        policy.requires.iter().for_each(|it| all.hide("require", it));
        policy.webhook.iter().for_each(|it| all.hide("events.webhook", it));
        policy.cron.iter().for_each(|it| all.hide(&format!("cron.{}", it.name), it));
        for volume in &policy.volumes {
            let value = format!("{} with {} snapshots", say::in_bytes(volume.size_bytes), volume.snapshots);
            all.show(&format!("volumes.{}", volume.name), value);
        }
        let network = Network::of(env);
        let route = |it: &Route| format!("{}{}/ to {}", it.host.as_deref().unwrap_or_default(), it.path, it.to);
        all.show("allow_from", list(&network.allow_from));
        all.show("near", list(&network.near));
        network.routes.iter().for_each(|it| all.hide(&format!("route {}", route(it)), it));
        network.tcp.iter().for_each(|it| all.hide(&format!("public TCP to {}", it.to), it));
        if let Some(cache) = CacheSettings::of(env) {
            let period = |seconds| say::period(std::time::Duration::from_secs(seconds));
            all.show("cache.size", say::in_bytes(cache.size_bytes));
            all.show("cache.stale", period(cache.stale_seconds));
            all.show("cache.at", list(&cache.at));
            all.show("cache.exclude", list(cache.exclude.iter().map(|path| format!("{path}/"))));
            all.hide("cache.ignore_cookies", &cache.ignored_cookies);
            all.hide("cache.ignore_parameters", &cache.ignored_parameters);
            cache.paths.iter().for_each(|(path, seconds)| all.show(&format!("cache of {path}/"), period(*seconds)));
        }
        for (name, value) in env.iter().filter(|(name, _)| !is_setting(name)) {
            all.hide(&format!("env.{name}"), value);
        }
        all
    }

    fn of_contents(contents: &Contents) -> Self {
        let mut all = Self::default();
        all.show("site.spa", contents.spa.to_string());
        let Some(app) = &contents.containers else { return all };
        all.show("public port", list(app.ingress.iter().map(|it| format!("{}:{}", it.service, it.port))));
        all.show("scratch space", say::in_bytes(app.scratch_bytes));
        all.show("start_timeout", format!("{} s", app.start_timeout_ms / 1_000));
        app.outbound.iter().for_each(|it| all.hide("outbound access", it));
        if let Some(release) = &app.release_command {
            all.hide("release_command", &(&release.service, written_command(&release.command)));
        }
        app.services.iter().for_each(|it| all.add_service(it));
        for (name, service) in contents.options.iter().flat_map(|it| &it.services) {
            all.add_fields(name, "options.", service);
        }
        for (name, text) in contents.options.iter().flat_map(|it| &it.templates) {
            all.hide(name, text);
        }
        all
    }

    fn add_fields<T: Default + Serialize>(&mut self, service: &str, prefix: &str, settings: &T) {
        let [fields, defaults] = [settings, &T::default()].map(|it| serde_json::json!(it));
        for (field, value) in fields.as_object().into_iter().flatten() {
            if *value != defaults[field] && !["name", "env", "image"].contains(&&field[..]) {
                self.hide(&format!("services.{service}.{prefix}{field}"), value);
            }
        }
    }

    fn add_service(&mut self, service: &Service) {
        let key = |part: &str| format!("services.{}.{part}", service.name);
        self.add_fields(&service.name, "", service);
        self.show(&key("image"), format!("{} ({:.19})", service.image.reference, service.image.digest));
        for (name, value) in &service.env {
            self.hide(&key(&format!("env.{name}")), value);
        }
    }

    fn show(&mut self, key: &str, value: String) {
        self.0.extend((!value.is_empty()).then(|| (key.into(), (value, true))));
    }

    fn hide(&mut self, key: &str, value: &impl Debug) {
        self.0.insert(key.into(), (format!("{value:?}"), false));
    }

    fn compare(&self, new: &Self) -> Vec<Difference> {
        let keys: BTreeSet<_> = self.0.keys().chain(new.0.keys()).collect();
        let difference = |key: &String| {
            let values = [self, new].map(|it| it.0.get(key));
            let change = match values {
                [old, new] if old == new => return None,
                [None, _] => "added",
                [_, None] => "removed",
                _ => "changed",
            };
            let [from, to] = values.map(|it| it.filter(|it| it.1).map(|it| it.0.clone()));
            Some(Difference { setting: key.clone(), change, from, to })
        };
        keys.into_iter().filter_map(difference).collect()
    }
}

impl Difference {
    pub fn hidden(setting: String, is_new: bool) -> Self {
        Self { setting, change: if is_new { "added" } else { "changed" }, from: None, to: None }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let values = match (&self.from, &self.to) {
            (Some(from), Some(to)) => format!(" from {from} to {to}"),
            (Some(from), None) => format!(" (was {from})"),
            (None, Some(to)) => format!(" ({to})"),
            (None, None) => String::new(),
        };
        f.write_str(&say::printable(&format!("{}: {}{values}", self.setting, self.change)))
    }
}

#[cfg(test)]
mod tests {
    use bocage_protocol::{cell::fixture, manifest::Manifest};

    use super::*;

    fn release(keys: &str) -> Release {
        let Manifest { env, policy, .. } =
            Manifest::parse(&format!("app = 'a'\ncomponent.path = 'a'\n{keys}")).unwrap();
        Release { env, ..fixture::release("a", b"a", policy) }
    }

    #[test]
    fn only_a_wider_placement_counts() {
        for (old, new, expected) in [
            ("place.home = ['FR', 'DE']", "place.home = ['DE']", ""),
            ("", "place.home = ['US']", ""),
            ("place.home = ['FR']", "", "lets data go to any country (until now only FR)"),
            (
                "place.home = ['FR']",
                "place = { home = ['FR'], away = ['CN'] }",
                "lets data go to CN (until now only FR)",
            ),
            ("require.certifications = ['hds']", "", "relaxes require.certifications"),
            ("require.owner_jurisdictions = ['FR', 'DE']", "require.owner_jurisdictions = ['FR']", ""),
            ("require.owner_jurisdictions = ['FR']", "", "relaxes require.owner_jurisdictions"),
        ] {
            assert_eq!(widenings(&release(old).policy, &release(new).policy).concat(), expected, "{old} to {new}");
        }
    }

    #[test]
    fn only_a_further_country_for_a_cache_counts() {
        let added = |old, new| new_caches(&release(old).env, &release(new).env);
        assert!(added("cache.at = ['CN']", "cache.at = ['CN', 'US']").unwrap().starts_with("lets a cache in US "));
        assert_eq!((added("cache.at = ['CN']", "[cache]"), added("", "[cache]")), (None, None));
    }

    #[test]
    fn the_values_of_variables_are_not_shown() {
        let found = of_releases(&release("env.KEY = 'one'"), &release("env.KEY = 'two'\nscale.max = 3"));
        assert_eq!(list(found), "env.KEY: changed, scale.max: changed from 20 to 3");
    }
}
