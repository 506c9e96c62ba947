//! Limits, restart policies and capabilities. Where a setting has two spellings, `deploy` wins.

use bocage_workload::{Restart, Service};

use crate::{
    error::Result,
    keys::{self, Keys},
    memory::default_for,
    node::Node,
    translate::Translator,
};

/// Docker's default set.
const DEFAULT_CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE NET_RAW \
     SETFCAP SETGID SETPCAP SETUID SYS_CHROOT";
/// Requested for tuning or debugging. Programs usually run without them.
const OPTIONAL_CAPABILITIES: &str = "IPC_LOCK SYS_NICE SYS_PTRACE SYS_RESOURCE";
const CPU_PERIOD_MICROS: u64 = 100_000;

impl Translator<'_> {
    fn section<'n>(&mut self, parent: Option<&'n Node>, key: &str, keys: &Keys) -> Result<Option<&'n Node>> {
        parent.and_then(|it| it.get(key)).map(|node| self.check_keys(node, keys).map(|()| node)).transpose()
    }

    pub(crate) fn limits(&mut self, service: &mut Service, node: &Node) -> Result {
        let deploy = self.section(Some(node), "deploy", &keys::DEPLOY)?;
        let resources = self.section(deploy, "resources", &keys::RESOURCES)?;
        let most = self.section(resources, "limits", &keys::LIMITS)?;
        let least = self.section(resources, "reservations", &keys::RESERVATIONS)?;
        let (own, limits) = (Some(node), &mut service.limits);

        let reserved = amount(least, "memory", Node::bytes)?.or(amount(own, "mem_reservation", Node::bytes)?);
        let memory = amount(most, "memory", Node::bytes)?.or(amount(own, "mem_limit", Node::bytes)?);
        limits.memory_bytes = memory.unwrap_or(limits.memory_bytes.max(reserved.unwrap_or(0)));
        self.project.options_of(&service.name).pools_memory = memory.is_none();
        limits.shm_bytes = amount(own, "shm_size", Node::bytes)?.unwrap_or(limits.shm_bytes);
        limits.pids =
            amount(most, "pids", Node::number)?.or(amount(own, "pids_limit", Node::number)?).unwrap_or(limits.pids);

        let period = amount(own, "cpu_period", Node::number)?.unwrap_or(CPU_PERIOD_MICROS);
        let quota = amount(own, "cpu_quota", Node::number::<u64>)?.map(|it| it.saturating_mul(1_000).div_ceil(period));
        limits.cpu_millis_max =
            amount(most, "cpus", Node::cpu_millis)?.or(amount(own, "cpus", Node::cpu_millis)?).or(quota);
        let count = if self.project.previous.is_legacy { 1 } else { self.active.len() as u64 };
        let reserved =
            amount(least, "cpus", Node::cpu_millis)?.unwrap_or(default_for(count, limits.cpu_millis) / count);
        limits.cpu_millis = reserved.min(limits.cpu_millis_max.unwrap_or(reserved));
        Ok(())
    }

    pub(crate) fn restart(&mut self, service: &mut Service, node: &Node) -> Result {
        if let Some(policy) = self.section(node.get("deploy"), "restart_policy", &keys::RESTART)? {
            service.restart = match policy.get("condition").map_or(Ok(Restart::Always), restart)? {
                Restart::OnFailure(_) => Restart::OnFailure(amount(Some(policy), "max_attempts", Node::number)?),
                other => other,
            };
        } else if let Some(policy) = node.get("restart").filter(|it| it.as_text() != Some("")) {
            service.restart = restart(policy)?;
        } else {
            self.project.pending.default_restart.insert(service.name.clone());
        }
        Ok(())
    }

    pub(crate) fn capabilities(&mut self, service: &mut Service, node: &Node) -> Result {
        let name = |item: &Node| item.text().map(|it| it.to_uppercase().trim_start_matches("CAP_").to_owned());
        service.cap_drop = node.list("cap_drop").iter().map(name).collect::<Result<_>>()?;
        for item in node.list("cap_add") {
            let name = name(item)?;
            if DEFAULT_CAPABILITIES.split(' ').any(|it| it == name) {
                service.cap_keep.push(name);
            } else if OPTIONAL_CAPABILITIES.split(' ').any(|it| it == name) {
                self.ignored.insert(format!("cap_add {name}"));
            } else {
                self.attempt(|_| Err(keys::host_access(&format!("`cap_add: {name}`"), item)));
            }
        }
        Ok(())
    }
}

/// To Docker 0 and -1 mean unlimited, which here leaves the default.
fn amount<T: Default + PartialEq>(parent: Option<&Node>, key: &str, read: fn(&Node) -> Result<T>) -> Result<Option<T>> {
    let node = parent.and_then(|it| it.get(key)).filter(|it| it.as_text() != Some("-1"));
    Ok(node.map(read).transpose()?.filter(|it| *it != T::default()))
}

fn restart(node: &Node) -> Result<Restart> {
    match node.text()?.to_lowercase().as_str() {
        "always" | "unless-stopped" | "any" => Ok(Restart::Always),
        "no" | "none" | "false" => Ok(Restart::Never),
        "on-failure" | "on-failure:0" => Ok(Restart::OnFailure(None)),
        other => other
            .strip_prefix("on-failure:")
            .and_then(|attempts| Some(Restart::OnFailure(Some(attempts.parse().ok()?))))
            .ok_or_else(|| node.expected("a restart policy", "no, always, unless-stopped, on-failure or on-failure:3")),
    }
}
