//! Predicts which services a deploy restarts. The node decides by the same rules, with what it observes.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bocage_api::rollout::Contents;
use bocage_protocol::{internal::is_setting, network::Network};
use bocage_workload::{
    App, Condition, Options, Service,
    internal::{Change, Changes, Facts, Observed, Version},
};
use serde::Serialize;

use super::used_secrets;

/// One release of one app.
#[derive(Clone, Copy)]
pub struct Side<'a> {
    pub contents: &'a Contents,
    pub env: &'a [(String, String)],
}

/// What a deploy does besides the release.
#[derive(Clone, Copy)]
pub struct Circumstances<'a> {
    pub changed_secrets: &'a [String],
    /// The secrets that are never set as variables.
    pub file_secrets: &'a [String],
    pub has_volumes: bool,
    /// What the app's node can lend, if it is known.
    pub spare_memory_bytes: Option<u64>,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub struct Restarts {
    pub keep_running: Vec<String>,
    /// The old one serves until the new one is ready.
    pub start_beside: Vec<String>,
    pub stop_first: Vec<String>,
    pub requests_wait: bool,
    /// The free memory that the node lacks to start services beside their old selves.
    pub lacking_memory_bytes: u64,
}

/// `None` unless both releases run containers.
pub fn predict(old: Side<'_>, new: Side<'_>, given: &Circumstances<'_>) -> Option<Restarts> {
    let (before, after) = (Resolved::of(old, given, b"old")?, Resolved::of(new, given, b"new")?);
    let routes = [old, new].into_iter().flat_map(|side| Network::of(side.env).routes);
    let mut facts = Facts {
        running: before.running(),
        routed: routes.filter_map(|route| route.to.service).collect(),
        runs_release_command: after.app.release_command.is_some(),
        has_room: true,
    };
    let compare = |facts: &Facts| Changes::between(before.version(), after.version(), facts);
    let wanted = compare(&facts).map_or(0, |changes| changes.extra_memory_total_bytes());
    let lacking_memory_bytes = given.spare_memory_bytes.map_or(0, |spare| wanted.saturating_sub(spare));
    facts.has_room = lacking_memory_bytes == 0;
    let mut restarts = Restarts { lacking_memory_bytes, ..Restarts::default() };
    let Some(changes) = compare(&facts) else {
        let all = facts.running.into_keys().collect();
        *(if given.has_volumes { &mut restarts.stop_first } else { &mut restarts.start_beside }) = all;
        return Some(Restarts { requests_wait: given.has_volumes, lacking_memory_bytes: 0, ..restarts });
    };
    for (name, change) in changes.services {
        match change {
            Change::Keep => restarts.keep_running.push(name),
            Change::Overlap => restarts.start_beside.push(name),
            Change::Restart | Change::Remove => restarts.stop_first.push(name),
            Change::Start | Change::RemoveLast => {}
        }
    }
    Some(Restarts { requests_wait: changes.interrupts, ..restarts })
}

/// A release as the runner gets it, with stand-ins for the secrets' values.
struct Resolved {
    app: App,
    options: Options,
    env: Vec<(String, String)>,
    secrets: Vec<(String, Vec<u8>)>,
}

impl Resolved {
    fn of(Side { contents, env }: Side<'_>, given: &Circumstances<'_>, changed_value: &[u8]) -> Option<Self> {
        let (mut app, options) = (contents.containers.clone()?, contents.options.clone().unwrap_or_default());
        let used = used_secrets(contents);
        let value =
            |name: &String| if given.changed_secrets.contains(name) { changed_value.to_vec() } else { Vec::new() };
        let mut secrets = used.iter().map(|name| (name.clone(), value(name))).collect();
        options.resolve(&mut app, &mut secrets, "", Duration::ZERO).ok()?;
        let mut env: Vec<_> = env.iter().filter(|(name, _)| !is_setting(name)).cloned().collect();
        let is_variable = |name: &&String| !used.contains(name) && !given.file_secrets.contains(name);
        let variables = given.changed_secrets.iter().filter(is_variable);
        env.extend(variables.map(|name| (name.clone(), String::from_utf8_lossy(changed_value).into_owned())));
        Some(Self { app, options, env, secrets })
    }

    fn version(&self) -> Version<'_> {
        Version { app: &self.app, options: &self.options, env: &self.env, secrets: &self.secrets }
    }

    /// Jobs have ended. A worker's image often exposes the web service's port, so that alone is no sign of a listener.
    fn running(&self) -> BTreeMap<String, Observed> {
        let dependencies = || self.app.services.iter().flat_map(|service| &service.depends_on);
        let jobs: BTreeSet<_> =
            dependencies().filter(|it| it.condition == Condition::Completed).map(|it| &it.service).collect();
        let observe = |service: &Service| {
            let is_needed = dependencies().any(|dependency| dependency.service == service.name);
            let is_declared = service.mounts_volume() && !service.image.config.exposed_ports.is_empty();
            let listens = is_needed || is_declared || !self.options.service(&service.name).ports.is_empty();
            (service.name.clone(), Observed { listens, memory_bytes: 0 })
        };
        self.app.services.iter().filter(|service| !jobs.contains(&service.name)).map(observe).collect()
    }
}

impl Restarts {
    /// Adds those of another part of the group.
    #[must_use]
    pub fn and(mut self, other: Self) -> Self {
        self.keep_running.extend(other.keep_running);
        self.start_beside.extend(other.start_beside);
        self.stop_first.extend(other.stop_first);
        self.requests_wait |= other.requests_wait;
        self.lacking_memory_bytes = self.lacking_memory_bytes.max(other.lacking_memory_bytes);
        self
    }

    pub fn text(&self) -> String {
        let lists = [
            ("keeps running", &self.keep_running),
            ("starts beside its old self", &self.start_beside),
            ("stops first", &self.stop_first),
        ];
        let mut lines: Vec<_> = lists
            .iter()
            .filter(|(_, services)| !services.is_empty())
            .map(|(what, services)| format!("{what}: {}\n", services.join(", ")))
            .collect();
        if self.lacking_memory_bytes > 0 {
            let lacking = crate::say::in_bytes(self.lacking_memory_bytes);
            lines.push(format!("Its node lacks {lacking} of free memory to run old and new containers at once.\n"));
        }
        lines.extend(self.requests_wait.then(|| "Requests wait until the new release is ready.\n".to_owned()));
        lines.concat()
    }
}
