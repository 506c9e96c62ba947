//! Which keys are translated, which have no effect, and what to do about the rest.

use crate::{
    Error,
    error::Result,
    node::{Node, Value},
    translate::Translator,
};

/// The keys of one kind of mapping, separated by spaces.
pub(crate) struct Keys {
    prefix: &'static str,
    translated: &'static str,
    harmless: &'static str,
}

const fn keys(prefix: &'static str, translated: &'static str, harmless: &'static str) -> Keys {
    Keys { prefix, translated, harmless }
}

pub(crate) const TOP: Keys = keys("", "version name include services networks volumes secrets configs x-bocage", "");
pub(crate) const SERVICE: Keys = keys(
    "",
    "image build platform command entrypoint environment env_file ports expose depends_on links healthcheck secrets \
     configs volumes volumes_from tmpfs restart user working_dir hostname container_name networks network_mode \
     stop_signal stop_grace_period read_only stdin_open cap_add cap_drop deploy scale mem_limit mem_reservation cpus \
     cpu_quota cpu_period pids_limit shm_size profiles extends init ulimits sysctls extra_hosts x-bocage",
    "labels label_file annotations logging tty attach develop pull_policy pull_refresh_after dns dns_opt \
     dns_search domainname mac_address security_opt group_add cpu_shares cpuset cpu_count cpu_percent \
     memswap_limit mem_swappiness oom_kill_disable oom_score_adj blkio_config storage_opt isolation",
);
pub(crate) const BUILD: Keys = keys(
    "build.",
    "context dockerfile target args",
    "cache_from cache_to no_cache pull labels tags network platforms shm_size ulimits provenance sbom isolation",
);
pub(crate) const ENV_FILE: Keys = keys("env_file.", "path required format", "");
pub(crate) const DEPENDENCY: Keys = keys("depends_on.", "condition required", "restart");
pub(crate) const HEALTH: Keys =
    keys("healthcheck.", "test disable interval timeout retries start_period", "start_interval");
pub(crate) const DEPLOY: Keys = keys(
    "deploy.",
    "resources replicas restart_policy",
    "mode labels update_config rollback_config endpoint_mode placement",
);
pub(crate) const RESOURCES: Keys = keys("deploy.resources.", "limits reservations", "");
pub(crate) const LIMITS: Keys = keys("deploy.resources.limits.", "cpus memory pids", "");
pub(crate) const RESERVATIONS: Keys = keys("deploy.resources.reservations.", "cpus memory", "");
pub(crate) const RESTART: Keys = keys("deploy.restart_policy.", "condition max_attempts", "delay window");
pub(crate) const PORT: Keys = keys("ports.", "target published host_ip protocol app_protocol name mode", "");
pub(crate) const ATTACHMENT: Keys = keys(
    "networks.",
    "aliases ipv4_address ipv6_address",
    "priority gw_priority mac_address interface_name driver_opts",
);
pub(crate) const NETWORK: Keys =
    keys("networks.", "internal external name driver", "driver_opts ipam attachable enable_ipv4 enable_ipv6 labels");
pub(crate) const MOUNT: Keys = keys("volumes.", "type source target read_only volume bind", "tmpfs consistency");
pub(crate) const MOUNT_VOLUME: Keys = keys("volumes.volume.", "subpath", "nocopy labels");
pub(crate) const VOLUME: Keys = keys("volumes.", "name external driver x-bocage", "labels");
pub(crate) const VOLUME_EXTENSION: Keys = keys("volumes.x-bocage.", "size", "");
pub(crate) const SECRET_USE: Keys = keys("secrets.", "source target uid gid mode", "");
pub(crate) const CONFIG_USE: Keys = keys("configs.", "source target uid gid mode", "");
pub(crate) const SECRET: Keys = keys("secrets.", "file environment external name", "labels");
pub(crate) const CONFIG: Keys = keys("configs.", "file environment content name", "labels");
pub(crate) const ULIMIT: Keys = keys("ulimits.", "soft hard", "");
pub(crate) const GENERATOR: Keys = keys("x-bocage.secrets.", "generate length", "");
pub(crate) const SCALE: Keys = keys("x-bocage.scale.", "min max target_concurrency cooldown", "");
pub(crate) const RELEASE: Keys = keys("x-bocage.release_command.", "service command", "");

impl Translator<'_> {
    /// Records an error for each unsupported key, and fails only if the node is not a mapping.
    pub(crate) fn check_keys(&mut self, node: &Node, keys: &Keys) -> Result {
        for (key, value) in node.map()? {
            let is_in = |list: &str| list.split(' ').any(|it| it == key);
            // A misplaced or misspelt `x-bocage` would silently lose the placement policy.
            let is_foreign = key.starts_with("x-") && suggest(key, ["x-bocage"].into_iter()).is_none();
            if is_in(keys.harmless) {
                self.ignored.insert(format!("{}{key}", keys.prefix));
            } else if !is_in(keys.translated) && !is_foreign && !is_default(key, value) {
                self.attempt(|_| Err(unsupported(key, value, keys)));
            }
        }
        Ok(())
    }

    /// As `check_keys`, for a value that also has a short syntax.
    pub(crate) fn check_long(&mut self, node: &Node, keys: &Keys) -> Result {
        if node.is_map() { self.check_keys(node, keys) } else { Ok(()) }
    }
}

fn is_default(key: &str, node: &Node) -> bool {
    match key {
        "privileged" | "use_api_socket" | "external" => node.boolean() == Ok(false),
        "ipc" | "cgroup" => matches!(node.as_text(), Some("private" | "shareable")),
        "runtime" => node.as_text() == Some("runc"),
        _ => matches!(&node.value, Value::List(items) if items.is_empty()),
    }
}

fn unsupported(key: &str, node: &Node, keys: &Keys) -> Error {
    let path = format!("`{}{key}`", keys.prefix);
    let help = match key {
        "privileged" | "devices" | "device_cgroup_rules" | "gpus" | "cgroup_parent" | "use_api_socket" => {
            return host_access(&path, node);
        }
        "pid" | "ipc" | "uts" | "cgroup" | "userns_mode" if node.as_text() == Some("host") => {
            return host_access(&path, node);
        }
        "runtime" => "Remove it and use a Linux image. Deploy WebAssembly as a component instead.",
        "external_links" => "Remove it, and connect to a service name, network alias or public hostname.",
        "post_start" | "pre_stop" => "Move the command to the entrypoint or to x-bocage.release_command.",
        "dockerfile_inline" => "Save the text in a file, and set `dockerfile`.",
        "ssh" | "secrets" | "additional_contexts" if keys.prefix == BUILD.prefix => {
            "Build the image yourself, and set `image: docker-daemon:NAME`."
        }
        "driver_opts" => {
            "Remove it. Bocage stores the volume itself, so copy existing data in with `bocage volumes import`."
        }
        "x-bocage" if keys.prefix == DEPLOY.prefix => "Move it up to the service.",
        "x-bocage" => "Move it to the top level of the file.",
        _ => &suggest(key, keys.translated.split(' ').chain(keys.harmless.split(' ')))
            .unwrap_or_else(|| "Remove it, or check its indentation.".into()),
    };
    node.error(format!("unsupported key {path}"), help)
}

pub(crate) fn host_access(what: &str, node: &Node) -> Error {
    let help = "Remove it, or give the service a profile to leave it out. Apps run isolated on other operators' nodes.";
    node.error(format!("{what} is unsupported, because it needs access to the host"), help)
}

pub(crate) fn suggest<'a>(typed: &str, known: impl Iterator<Item = &'a str>) -> Option<String> {
    let similar = known.filter(|it| (3..64).contains(&it.len()) && it.len().abs_diff(typed.len()) <= 2);
    let (distance, nearest) = similar.map(|it| (strsim::osa_distance(&typed.to_lowercase(), it), it)).min()?;
    (distance <= if nearest == "x-bocage" { 1 } else { 2 }).then(|| format!("Did you mean `{nearest}`?"))
}
