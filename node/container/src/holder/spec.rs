//! The OCI runtime configuration. Tenants choose only what applies inside the container: every host path is ours.

use std::collections::BTreeMap;
use std::path::Path;

use bocage_workload::{MountSource, Service};
use serde_json::{Value, json};

use super::{Plan, filesystem, network, seccomp, staged, sysctls, ulimits, user, user_namespace};
use crate::host::cgroup::cpu_shares;
use crate::host::privilege::Mode;
use crate::net::topology::hostname;
use crate::{Error, Exec, Result};

/// Docker's defaults. They apply within the pod's user namespace only.
const CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE NET_RAW SETFCAP \
    SETGID SETPCAP SETUID SYS_CHROOT";
const MASKED: &str = "/proc/acpi /proc/asound /proc/interrupts /proc/kcore /proc/keys /proc/latency_stats \
    /proc/sched_debug /proc/scsi /proc/timer_list /proc/timer_stats /sys/devices/virtual/block \
    /sys/devices/virtual/powercap /sys/firmware";
const READ_ONLY: [&str; 5] = ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// `/dev` is writable for the runtime even where the image is not.
const INIT: &str = "/dev/init";
/// The runtime's own threads count while it starts a container.
const PIDS_MIN: u32 = 16;
/// Process ids are shared by the whole machine, and placement does not reserve them.
const PIDS_MAX: u32 = 16_384;
const CPU_PERIOD_MICROS: u64 = 100_000;

pub(super) fn container(plan: &Plan, container: usize, process: &Value) -> Value {
    let service = plan.service_of(container);
    let line = |[inside, outside, size]: [u32; 3]| json!({ "containerID": inside, "hostID": outside, "size": size });
    let ids: Value = plan.mode.id_map(plan.id_base).into_iter().map(line).collect();
    let mut linux = json!({
        "namespaces": [
            { "type": "user", "path": user_namespace() },
            { "type": "network", "path": network::namespace(plan.link_of(container)) },
            { "type": "pid" }, { "type": "mount" }, { "type": "ipc" }, { "type": "uts" }, { "type": "cgroup" },
        ],
        "uidMappings": ids,
        "gidMappings": ids,
        "maskedPaths": MASKED.split(' ').collect::<Value>(),
        "readonlyPaths": READ_ONLY,
        "sysctl": sysctls::for_runtime(plan, container),
        "seccomp": seccomp::profile(plan.mode),
    });
    if plan.mode == Mode::Root {
        linux["cgroupsPath"] = json!(plan.cgroups.path(&plan.cgroup(container)));
        linux["resources"] = resources(plan, container);
    }
    json!({
        "ociVersion": "1.0.2",
        "hostname": hostname(service),
        "root": { "path": filesystem::root(plan, container), "readonly": service.read_only },
        "process": process,
        "mounts": system_mounts(plan, service).into_iter().chain(app_mounts(plan, container)).collect::<Value>(),
        "linux": linux,
    })
}

pub(super) fn process(plan: &Plan, container: usize, exec: Option<&Exec>) -> Result<Value> {
    let service = plan.service_of(container);
    let arguments = exec.map_or(&plan.containers[container].arguments, |exec| &exec.command);
    let is_path = |program: &String| (1..libc::PATH_MAX as usize).contains(&program.len());
    if !arguments.first().is_some_and(is_path) || arguments.iter().any(|argument| argument.contains('\0')) {
        return Err(Error::app("the command names no valid program, or contains NUL\nCorrect the command."));
    }
    let user = user::of(plan, container, exec.and_then(|exec| exec.user.as_deref()))?;
    let directory = service.working_dir.as_deref().or(service.image.config.working_dir.as_deref());
    let bounding = capabilities(service);
    let held = if user.uid == 0 { &bounding[..] } else { &[] };
    let init = if exec.is_none() && has_init(plan, container) { &[INIT, "--"][..] } else { &[] };
    let arguments: Vec<_> = init.iter().copied().chain(arguments.iter().map(String::as_str)).collect();
    let tty = exec.and_then(|exec| exec.tty);
    let mut process = json!({
        "args": arguments,
        "env": environment(plan, service, tty.is_some()),
        "cwd": Path::new("/").join(directory.unwrap_or_default()),
        "user": { "uid": user.uid, "gid": user.gid },
        "capabilities": { "bounding": bounding, "effective": held, "permitted": held },
        "noNewPrivileges": true,
        "rlimits": ulimits::of(plan.options_of(container), exec.is_some()),
        // If the machine runs out of memory, containers go before the node.
        "oomScoreAdj": 500,
        "terminal": tty.is_some(),
    });
    if !user.groups.is_empty() {
        process["user"]["additionalGids"] = json!(user.groups);
    }
    if let Some((columns, rows)) = tty {
        process["consoleSize"] = json!({ "width": columns, "height": rows });
    }
    Ok(process)
}

fn has_init(plan: &Plan, container: usize) -> bool {
    plan.options_of(container).init && staged("init").exists()
}

/// The runtime adds `HOME`.
fn environment(plan: &Plan, service: &Service, terminal: bool) -> Vec<String> {
    let launch = &plan.launch;
    let port = launch.app.ingress.as_ref().filter(|it| it.service == service.name).map(|it| it.port.to_string());
    let mut variables = BTreeMap::from([("PATH", DEFAULT_PATH), ("HOSTNAME", hostname(service))]);
    variables.extend(port.as_deref().filter(|_| !plan.options.omit_port).map(|port| ("PORT", port)));
    variables.extend(terminal.then_some(("TERM", "xterm")));
    let defined = service.image.config.env.iter().chain(&service.env).chain(&launch.env);
    variables.extend(defined.map(|(name, value)| (name.as_str(), value.as_str())));
    variables.iter().map(|(name, value)| format!("{name}={value}")).collect()
}

fn capabilities(service: &Service) -> Vec<String> {
    let lists = |list: &[String], name| {
        list.iter().any(|it| ["ALL", name].contains(&it.to_ascii_uppercase().trim_start_matches("CAP_")))
    };
    let kept =
        CAPABILITIES.split(' ').filter(|&name| !lists(&service.cap_drop, name) || lists(&service.cap_keep, name));
    kept.map(|name| format!("CAP_{name}")).collect()
}

fn resources(plan: &Plan, container: usize) -> Value {
    let (limits, memory) = (&plan.service_of(container).limits, plan.memory_bytes(container));
    let mut resources = json!({
        "devices": [{ "allow": false, "access": "rwm" }],
        "memory": { "limit": memory },
        "cpu": { "shares": cpu_shares(limits.cpu_millis) },
        "pids": { "limit": limits.pids.clamp(PIDS_MIN, PIDS_MAX) },
    });
    if plan.cgroups.can_limit_swap() {
        // This limits the sum of memory and swap.
        resources["memory"]["swap"] = json!(memory);
    }
    if plan.cgroups.is_v1() {
        resources["memory"]["swappiness"] = json!(0);
    }
    if let Some(millis) = limits.cpu_millis_max {
        resources["cpu"]["period"] = json!(CPU_PERIOD_MICROS);
        resources["cpu"]["quota"] = json!(millis.clamp(10, 1 << 24) * CPU_PERIOD_MICROS / 1_000);
    }
    resources
}

fn mount(kind: &str, source: impl AsRef<Path>, target: &str, options: &str) -> Value {
    let options: Value = options.split(',').chain(["nosuid"]).collect();
    json!({ "type": kind, "source": source.as_ref(), "destination": target, "options": options })
}

fn system_mounts(plan: &Plan, service: &Service) -> Vec<Value> {
    let mut mounts = vec![
        mount("proc", "proc", "/proc", "nodev,noexec"),
        mount("tmpfs", "tmpfs", "/dev", "mode=755,size=65536k"),
        mount("devpts", "devpts", "/dev/pts", "noexec,newinstance,ptmxmode=0666,mode=0620,max=128"),
        mount("tmpfs", "shm", "/dev/shm", &format!("nodev,noexec,mode=1777,size={}", service.limits.shm_bytes.max(1))),
        mount("mqueue", "mqueue", "/dev/mqueue", "nodev,noexec"),
        mount("sysfs", "sysfs", "/sys", "nodev,noexec,ro"),
    ];
    if plan.mode == Mode::Root {
        // The JVM, Node.js and Go size themselves by the limits that they read here.
        mounts.push(mount("cgroup", "cgroup", "/sys/fs/cgroup", "nodev,noexec,ro"));
    }
    mounts
}

/// Outer targets come first, so that no mount hides another.
fn app_mounts(plan: &Plan, container: usize) -> Vec<Value> {
    let service = plan.service_of(container);
    let access = |read_only| if read_only { "nodev,ro" } else { "nodev,rw" };
    let bind = |source, target: &str, read_only| mount("bind", source, target, &format!("bind,{}", access(read_only)));
    let generated =
        |name| bind(filesystem::writable(plan, container).join(name), &format!("/etc/{name}"), service.read_only);
    let mut mounts = filesystem::ETC_FILES.map(generated).to_vec();
    mounts.extend(has_init(plan, container).then(|| bind(staged("init"), INIT, true)));
    mounts.extend(service.mounts.iter().enumerate().map(|(index, it)| match it.source {
        MountSource::Tmpfs => {
            let owner = filesystem::owner_of_run(plan, container).filter(|_| Path::new(&it.target) == "/run");
            let mode = owner.map_or("mode=1777".into(), |it| format!("mode=755,uid={},gid={}", it.uid, it.gid));
            let options = format!("{},{mode},size={}", access(it.read_only), plan.memory_bytes(container));
            mount("tmpfs", "tmpfs", &it.target, &options)
        }
        MountSource::Secret(_) => bind(filesystem::source(plan, container, index), &it.target, true),
        MountSource::Files(_) | MountSource::Volume(_) | MountSource::Scratch => {
            bind(filesystem::source(plan, container, index), &it.target, it.read_only)
        }
    }));
    mounts.sort_by_key(|mount| mount["destination"].as_str().map(|it| Path::new(it).components().count()));
    mounts
}
