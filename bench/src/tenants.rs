//! How much another tenant that writes flat out slows down a database's commits, as ratios within each run.
use std::{fs, process::Command, thread, time::Instant};

use anyhow::{Context as _, ensure};

use crate::{
    demo::{Bocage, Demo, typed},
    images::image,
    machines::until,
    process::output,
    table::{Figure, count},
};

const SLOWDOWN_MAX: f64 = 5.0;
/// Of each measurement.
const SECONDS: u32 = 5;
const COMMITS_PER_SECOND: u32 = 40;
const NOISE_MIB: usize = 32;
const TARGETS: [Target; 2] = [
    Target { name: "its volume", source: "/tmp/noise", directory: "/data", file_mib: NOISE_MIB },
    Target { name: "its scratch space", source: "/dev/zero", directory: "/tmp", file_mib: 512 },
];

/// Where the neighbour writes.
struct Target {
    name: &'static str,
    /// A volume stores no blocks of zeros.
    source: &'static str,
    directory: &'static str,
    /// About a second's worth.
    file_mib: usize,
}

pub(crate) fn measure(bocage: &Bocage, runs: usize) -> anyhow::Result<Vec<Figure>> {
    // With three nodes, the two apps share every disk and link.
    let demo = bocage.demo_of(&["--bare", "--operators", "3"])?;
    let database = App::deploy(&demo, "database", "postgres")?;
    let neighbour = App::deploy(&demo, "neighbour", "busybox")?;
    until("the database starts", || database.shell("psql -c 'create table if not exists t (n int)'").map(|_| true))?;
    neighbour.shell(&format!("head -c {NOISE_MIB}m /dev/urandom >/tmp/noise"))?;

    let mut quiet = Vec::new();
    let (mut ratios, mut rates) = (TARGETS.map(|_| Vec::new()), TARGETS.map(|_| Vec::new()));
    for _ in 0..runs {
        let alone = database.p95_commit_ms()?;
        quiet.push(alone);
        for (index, target) in TARGETS.iter().enumerate() {
            let (beside, rate) = thread::scope(|scope| {
                let writing = scope.spawn(|| neighbour.write_flat_out(target));
                (database.p95_commit_ms(), writing.join().expect("the writer does not panic"))
            });
            ratios[index].push(beside? / alone);
            rates[index].push(rate?);
        }
    }
    let mut figures = vec![Figure::told("PostgreSQL: p95 commit", "ms", quiet)];
    for ((target, ratios), rates) in TARGETS.iter().zip(ratios).zip(rates) {
        let place = target.name;
        let name = format!("the same while another tenant writes to {place}");
        figures.push(Figure::median(&name, "times", SLOWDOWN_MAX, ratios));
        figures.push(Figure::told(&format!("that tenant's writes to {place}"), "MiB/s", rates));
    }
    Ok(figures)
}

/// A container with a volume, and a tenant of its own.
struct App<'a> {
    demo: &'a Demo,
    name: &'static str,
}

impl<'a> App<'a> {
    fn deploy(demo: &'a Demo, name: &'static str, image_name: &str) -> anyhow::Result<Self> {
        let (app, image) = (Self { demo, name }, image(demo.home(), image_name)?);
        let manifest = format!("{}/{name}.toml", demo.home().display());
        let lines = [
            &format!("app = '{name}'"),
            &format!("container = {{ image = '{image}', public = false }}"),
            "resources = { cpu = 1, memory = '1 GiB', disk = '1 GiB' }",
            "volumes.data = { path = '/data', size = '256 MiB' }",
        ];
        fs::write(&manifest, lines.join("\n"))?;
        app.run(&["deploy", &manifest], &[])?;
        Ok(app)
    }

    /// The CLI creates a tenant in each new home directory.
    fn run(&self, verb: &[&str], rest: &[&str]) -> anyhow::Result<String> {
        let mut command = typed(Command::new(self.demo.binary()), &self.demo.home().join(self.name), verb);
        output(command.args(["--node", &self.demo.said.nodes[0].control]).args(rest))
    }

    fn shell(&self, script: &str) -> anyhow::Result<String> {
        self.run(&["exec", self.name], &["--", "sh", "-ec", script])
    }

    fn p95_commit_ms(&self) -> anyhow::Result<f64> {
        // The pause lets the neighbour get up to speed.
        let log = self.shell(&format!(
            "cd /tmp; rm -f pgbench_log.*; echo 'insert into t values (1)' >insert; sleep 1
             pgbench -n -f insert -R {COMMITS_PER_SECOND} -T {SECONDS} -l >/dev/null; cat pgbench_log.*"
        ))?;
        let mut times = log.lines().map(commit_ms).collect::<Option<Vec<_>>>().context("cannot read pgbench's log")?;
        ensure!(!times.is_empty(), "the database committed nothing");
        times.sort_by(f64::total_cmp);
        Ok(times[times.len() * 95 / 100])
    }

    /// Rewrites and syncs one file for a little longer than a measurement. Returns MiB per second.
    fn write_flat_out(&self, target: &Target) -> anyhow::Result<f64> {
        let (began, Target { source, directory, file_mib, .. }) = (Instant::now(), target);
        let passes = self.shell(&format!(
            "sleep {} & while kill -0 $! 2>/dev/null; do
                 dd if={source} of={directory}/file bs=1M count={file_mib} conv=fsync 2>/dev/null; echo pass
             done",
            SECONDS + 2
        ))?;
        Ok(count(passes.lines().count() * file_mib) / began.elapsed().as_secs_f64())
    }
}

/// A line of pgbench's log has the time since the transaction was due, and last how late it began, in microseconds.
fn commit_ms(line: &str) -> Option<f64> {
    let fields: Vec<f64> = line.split(' ').map(|field| field.parse().ok()).collect::<Option<_>>()?;
    Some((fields.get(2)? - fields.get(6)?) / 1e3)
}
