//! Three nodes with runners. `bocage-links` delays their packets, and a token bucket limits each uplink.
use std::{
    fs::{self, File},
    process::{Child, Command, Stdio},
    time::Duration,
};

use anyhow::Context as _;
use bocage_links::Link;
use bocage_node::settings::FILE;
use bocage_processes::Mesh;

use super::Options;
use crate::{
    demo::Bocage,
    images::image,
    machines::{Machines, until},
    process::output,
};

pub(super) const NODES: usize = 3;
const OPERATORS: [(&str, &str); NODES] = [("a", "FR"), ("b", "FR"), ("c", "FR")];

pub(super) struct Network<'a> {
    /// First, so that they unmount their volumes while the daemons still replicate.
    _runners: Vec<Process>,
    pub(super) machines: Machines<'a>,
}

/// Stopped gracefully when dropped.
pub(super) struct Process(Child);

impl<'a> Network<'a> {
    pub(super) fn start(bocage: &'a Bocage, options: &Options) -> anyhow::Result<Self> {
        let link = Link::taking(Duration::from_millis(options.rtt_ms.into()) / 2);
        let mut runners = Ok(Vec::new());
        let machines = Machines::start(bocage, &OPERATORS, (1, link), |mesh| {
            runners = (0..NODES).map(|node| prepare(bocage, &mesh, node, options.mbit)).collect();
            mesh
        })?;
        Ok(Self { _runners: runners?, machines })
    }

    /// Deploys a private container, with these further lines in its manifest.
    pub(super) fn deploy(&self, app: &str, image_name: &str, lines: &str) -> anyhow::Result<()> {
        let home = self.machines.home();
        let (manifest, image) = (format!("{}/{app}.toml", home.display()), image(home, image_name)?);
        let container = format!("container.image = '{image}'\ncontainer.public = false\nresources.cpu = 1");
        fs::write(&manifest, format!("app = '{app}'\n{container}\n{lines}"))?;
        until("the offers have spread", || self.machines.ask(0, &["plan", &manifest, "--no-pull"]).map(|_| true))?;
        self.machines.ask(0, &["deploy", &manifest]).map(drop)
    }

    pub(super) fn await_replicas(&self, app: &str) -> anyhow::Result<()> {
        until("the volume has three current replicas", || {
            let volumes = self.machines.ask(0, &["volumes", "list", app])?;
            Ok((0..NODES).all(|node| volumes["replicas"][node]["current"] == true))
        })
    }

    pub(super) fn node_of(&self, app: &str) -> anyhow::Result<usize> {
        let operator = &self.machines.ask(0, &["status", app])?["instances"][0]["operator"];
        OPERATORS.iter().position(|(name, _)| operator == name).with_context(|| format!("{app} has no instance"))
    }

    /// A program on a node's machine, outside Bocage.
    pub(super) fn command(&self, node: usize, program: &str) -> Command {
        self.machines.mesh.host(node).namespace.command(program)
    }

    pub(super) fn address(&self, node: usize) -> String {
        self.machines.mesh.host(node).address.to_string()
    }
}

/// Limits a node's uplink, and starts its runner.
fn prepare(bocage: &Bocage, mesh: &Mesh, node: usize, mbit: u32) -> anyhow::Result<Process> {
    let (namespace, directory) = (&mesh.host(node).namespace, mesh.folder(node));
    let limit = format!("qdisc replace dev links0 root tbf rate {mbit}mbit burst 64k latency 50ms");
    output(namespace.command("tc").args(limit.split(' ')))?;
    // The device must not drop packets while the thread that delays them waits for a core.
    bocage_links::ip(&["-n", namespace.name(), "link", "set", "links0", "txqueuelen", "20000"])?;
    let settings = directory.join(FILE);
    fs::write(&settings, fs::read_to_string(&settings)? + "\n[runner]\nsocket = 'runner.sock'\n")?;
    let mut runner = Command::new(bocage.path());
    runner.args(["runner", "--dir"]).arg(directory.join("runner")).arg("--socket").arg(directory.join("runner.sock"));
    runner.stderr(File::options().create(true).append(true).open(directory.join("log"))?);
    // `ip netns exec` would hide the cgroups from the runner.
    namespace.within(|| Process::start(&mut runner))?
}

impl Process {
    pub(super) fn start(command: &mut Command) -> anyhow::Result<Self> {
        Ok(Self(command.stdin(Stdio::null()).stdout(Stdio::null()).spawn()?))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = Command::new("kill").arg(self.0.id().to_string()).status().and_then(|_| self.0.wait());
    }
}
