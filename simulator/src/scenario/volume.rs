//! `[app.load.volume]`: the data that an app keeps in a volume, and the faults of the nodes that hold it.

use bocage_protocol::{
    cell::{Release, Workload, data::VOLUME_BYTES_MAX},
    placement,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    App, Scenario, ScenarioError, What,
    bounds::{DURATION_S_MAX, MBIT_MAX},
    source::Places,
};

/// Makes the app a container that writes to one replicated volume all the time.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Volume {
    /// The data in the volume, which a new replica has to copy.
    pub size_mib: u64,
    /// The instance's memory.
    pub memory_mib: u64,
    /// The instance's thousandths of a core.
    pub cpu_millis: u64,
    /// The mesh may refuse the app, which is then left out. A large `count` thus books the mesh.
    pub optional: bool,
    /// With `false` in any app, no node reserves room for failovers.
    pub reserves: bool,
    /// The rate that the volume's copies share.
    pub link_mbit: u64,
    /// The rate of writes, which an absent replica has to catch up on.
    pub write_kbit: u64,
    /// The wait for an unreachable voter. Left out: it follows from the size, as in the daemon.
    pub repair_delay_s: Option<u64>,
    /// How long a former member keeps a copy that has been replaced. Left out: 7 days.
    pub keep_s: Option<u64>,
    /// The mean time until a node with a replica is destroyed and replaced. Left out: never.
    pub host_lifetime_s: Option<u64>,
    /// This many sequences of faults are drawn from the seed.
    pub random_faults: u64,
    /// Faults that choose their node by its role.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub fault: Vec<VolumeFault>,
}

/// A fault of the node that has a role when the fault begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct VolumeFault {
    /// After startup.
    pub at_s: u64,
    /// Left out: a fault of the disk or runner is permanent, and any other ends with `duration_s`.
    pub for_s: Option<u64>,
    /// The kind.
    pub what: VolumeFaultKind,
    /// The role.
    pub who: Option<VolumeRole>,
}

/// What happens to the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum VolumeFaultKind {
    /// The runner's disk returns errors.
    DiskFailed,
    /// The runner's disk has no room.
    DiskFull,
    /// The runner stops, and the daemon continues.
    RunnerDown,
    /// The runner loses its directory.
    RunnerWiped,
    /// The operator asks the app to move away.
    Evict,
    /// The operator drains the node.
    Drain,
    /// The daemon dies.
    Crash,
    /// The machine loses power.
    Power,
    /// The daemon dies, and both it and the runner lose their directories.
    Wipe,
    /// The machine is destroyed, and a new one starts at its site.
    Replace,
    /// The node is cut off from all others.
    Cut,
    /// The link between the node and the cell's leader breaks. If it leads, its link to a standby does.
    BrokenLink,
    /// All links between all nodes are silent.
    Silence,
    /// The tenant runs `bocage recover`.
    Recover,
    /// The operator runs `bocage node pause`, and then switches the machine off. Without `for_s`, it never returns.
    Pause,
}

/// Of several nodes with the role, one without a fault is drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum VolumeRole {
    /// The lease holder.
    Writer,
    /// Any other voter.
    Standby,
    /// The cell's leader.
    Leader,
    /// The member that is joining.
    Learner,
    /// A node that is not a member.
    Spare,
}

impl Default for Volume {
    fn default() -> Self {
        Self {
            size_mib: 1_024,
            memory_mib: 64,
            cpu_millis: 100,
            optional: false,
            reserves: true,
            link_mbit: 100,
            write_kbit: 100,
            repair_delay_s: None,
            keep_s: None,
            host_lifetime_s: None,
            random_faults: 0,
            fault: Vec::new(),
        }
    }
}

impl Volume {
    pub(crate) const fn size_bytes(&self) -> u64 {
        self.size_mib << 20
    }

    /// Turns a component's release into that of a container with this volume.
    pub(super) fn equip(&self, release: &mut Release) {
        if let Some((root, size_bytes)) = release.workload.stored() {
            release.workload = Workload::containers(root, size_bytes);
        }
        let volume = placement::Volume { name: "data".into(), size_bytes: self.size_bytes(), snapshots: 0 };
        release.policy.set_volume(volume);
        release.policy.instance.memory_bytes = self.memory_mib << 20;
        release.policy.instance.cpu_millis = self.cpu_millis;
    }

    /// The key that is wrong, and why.
    fn problem(&self, duration_s: u64) -> Option<(String, String)> {
        let numbers = [
            ("size_mib", Some(self.size_mib), 1, VOLUME_BYTES_MAX >> 20),
            ("memory_mib", Some(self.memory_mib), 1, 1 << 20),
            ("cpu_millis", Some(self.cpu_millis), 1, 1_000_000),
            ("link_mbit", Some(self.link_mbit), 1, MBIT_MAX),
            // Four replicas may have to catch up at once.
            ("write_kbit", Some(self.write_kbit), 1, self.link_mbit.saturating_mul(200)),
            ("repair_delay_s", self.repair_delay_s, 0, 86_400),
            ("keep_s", self.keep_s, 0, DURATION_S_MAX),
            ("host_lifetime_s", self.host_lifetime_s, 10, 100 * 365 * 86_400),
            ("random_faults", Some(self.random_faults), 0, 1_000),
        ];
        let number = numbers.into_iter().find_map(|(key, value, least, most)| {
            let value = value.filter(|it| !(least..=most).contains(it))?;
            Some((key.to_owned(), format!("{key} = {value}: it must be {least} to {most}")))
        });
        number.or_else(|| {
            self.fault.iter().enumerate().find_map(|(number, fault)| {
                fault.problem(duration_s).map(|(key, what)| (format!("fault.{number}.{key}"), what.to_owned()))
            })
        })
    }
}

impl VolumeFault {
    fn problem(&self, duration_s: u64) -> Option<(&'static str, &'static str)> {
        let has_node = !matches!(self.what, VolumeFaultKind::Silence | VolumeFaultKind::Recover);
        let ends_s = self.at_s.saturating_add(self.for_s.unwrap_or(0));
        let problems = [
            ("at_s", self.at_s >= duration_s, "at_s must be less than duration_s"),
            ("for_s", self.for_s.is_some() && !self.what.lasts(), "this fault happens at once: remove for_s"),
            ("for_s", self.for_s == Some(0), "for_s = 0 has no effect: omit it or raise it"),
            ("for_s", ends_s > duration_s, "the fault must end within duration_s: lower for_s"),
            ("for_s", self.what == VolumeFaultKind::Pause && self.for_s > Some(3_000), "a pause lasts at most 3000 s"),
            ("who", has_node && self.who.is_none(), "who is missing: writer, standby, leader, learner or spare"),
            ("who", !has_node && self.who.is_some(), "this fault affects no single node: remove who"),
        ];
        problems.into_iter().find(|it| it.1).map(|(key, _, what)| (key, what))
    }
}

impl VolumeFaultKind {
    pub(crate) const fn lasts(self) -> bool {
        !matches!(self, Self::RunnerWiped | Self::Replace | Self::Recover)
    }
}

impl App {
    pub(crate) fn volume(&self) -> Option<&Volume> {
        self.load.as_ref()?.volume.as_ref()
    }
}

impl Scenario {
    pub(crate) fn has_volumes(&self) -> bool {
        self.app.iter().any(|app| app.volume().is_some())
    }

    pub(super) fn validate_volumes(&self, places: &Places<'_>) -> Result<(), ScenarioError> {
        for (number, app) in self.app.iter().enumerate() {
            let Some(volume) = app.volume() else { continue };
            let wrong = |key: &str, what: String| Err(places.wrong(&format!("app.{number}.{key}"), what, None));
            if let Some((key, what)) = volume.problem(self.duration_s) {
                return wrong(&format!("load.volume.{key}"), what);
            }
            if app.min != 1 || !app.away.is_empty() {
                let what = "an app with a volume runs one instance, in its home: remove min and away";
                return wrong(if app.min == 1 { "away" } else { "min" }, what.into());
            }
        }
        let unmodelled = [What::RecoverApps, What::Scale, What::Remove, What::BadRelease];
        let Some(number) = self.faults_of(&unmodelled).next().filter(|_| self.has_volumes()) else { return Ok(()) };
        let kind = self.fault[number].get_ref().what;
        let help = if kind == What::RecoverApps { "use the volume's own fault `recover`" } else { "remove this fault" };
        let what = format!("{} is not simulated together with volumes", kind.name());
        Err(places.wrong(&format!("fault.{number}.what"), what, Some(help)))
    }
}
