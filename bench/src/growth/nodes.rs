//! What a node costs in a mesh of five countries with five apps for each node, and through the loss of a site.
use std::{
    collections::BTreeSet,
    fs,
    path::Path,
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use bocage_links::Link;
use bocage_processes::{EDGE, Seat, internal::CONTROL};
use bocage_protocol::resources::Site;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::{
    Cost,
    subject::{pids, read},
};
use crate::{
    client::Client,
    demo::Bocage,
    fire::is_whole,
    machines::{Machines, until},
    process::{anonymous_kib, metric_at, process_cpu_s},
    table::count,
};

const SIZES: [usize; 2] = [10, 40];
/// A node's cost may not grow faster than the mesh.
const RATIO_MAX: f64 = 4.0;
const COUNTRIES: [&str; 5] = ["FR", "DE", "BE", "NL", "ES"];
const SITES_PER_COUNTRY: usize = 2;
const APPS_PER_NODE: usize = 5;
const VOTERS: usize = 3;
const ONE_WAY_DELAY: Duration = Duration::from_millis(10);
/// Until cells are quiescent, and then the length of the idle measurement.
const REST: Duration = Duration::from_mins(1);
const WRITE_PATIENCE: Duration = Duration::from_mins(2);
/// All nodes and their emulated links share one machine. Waking every app at once delays its packets for seconds.
const WRITES_AT_ONCE: usize = 4;

struct App {
    name: String,
    hostname: String,
}

struct Trial<'a> {
    machines: Machines<'a>,
    /// Of the daemons, by node.
    pids: Vec<u32>,
    apps: Vec<App>,
}

/// What all daemons have used together in a span of time.
#[derive(Debug, PartialEq)]
struct Usage {
    seconds: f64,
    cpu_s: f64,
    frames: f64,
}

pub(super) fn measure(bocage: &Bocage) -> anyhow::Result<[Vec<Cost>; 2]> {
    let [small, large] = SIZES;
    Ok([measure_at(bocage, small)?, measure_at(bocage, large)?])
}

fn measure_at(bocage: &Bocage, nodes: usize) -> anyhow::Result<Vec<Cost>> {
    let machines = Machines::start_at(bocage, seats(nodes)?, (1, Link::taking(ONE_WAY_DELAY)), |mesh| mesh)?;
    let pids = (0..nodes).map(|node| daemon_in(&machines.mesh.folder(node))).collect::<anyhow::Result<_>>()?;
    let mut trial = Trial { machines, pids, apps: Vec::new() };
    let costs = trial.run().inspect_err(|error| trial.machines.show_logs(error))?;
    Ok(costs.into_iter().map(|(name, value)| (name, RATIO_MAX, value)).collect())
}

/// Each node has an operator of its own. Countries take turns, and within one its sites do.
fn seats(nodes: usize) -> anyhow::Result<Vec<Seat>> {
    let seat = |node: usize| {
        let country = COUNTRIES[node % COUNTRIES.len()];
        let hall = node / COUNTRIES.len() % SITES_PER_COUNTRY;
        let name = format!("node-{node}");
        let site = Site(format!("{}-{hall}", country.to_lowercase()));
        Ok(Seat { operator: name.clone(), name, jurisdiction: country.parse()?, site })
    };
    (0..nodes).map(seat).collect()
}

fn daemon_in(folder: &Path) -> anyhow::Result<u32> {
    let runs_there = |pid: &u32| read(*pid, "cmdline").split('\0').any(|argument| Path::new(argument) == folder);
    pids().find(runs_there).with_context(|| format!("no daemon runs in {}", folder.display()))
}

impl Usage {
    /// Two seconds, one at the rate of each.
    fn mean_rate(&self, other: &Self) -> Self {
        let cpu_s = self.cpu_s / self.seconds + other.cpu_s / other.seconds;
        let frames = self.frames / self.seconds + other.frames / other.seconds;
        Self { seconds: 2.0, cpu_s, frames }
    }

    /// Less what the daemons would have used in that time at the rate of `idle`.
    fn beyond(&self, idle: &Self) -> Self {
        let spans = self.seconds / idle.seconds;
        Self { cpu_s: self.cpu_s - idle.cpu_s * spans, frames: self.frames - idle.frames * spans, ..*self }
    }
}

impl App {
    /// Returns how long the app took to acknowledge.
    async fn write(&self, text: &str) -> anyhow::Result<Duration> {
        let (mut client, began) = (Client::new(EDGE, &self.hostname), Instant::now());
        let written = tokio::time::timeout(WRITE_PATIENCE, client.sign(text)).await;
        written.map(|_| began.elapsed()).with_context(|| format!("{} takes no write {text:?}", self.name))
    }
}

impl Trial<'_> {
    fn run(&mut self) -> anyhow::Result<Vec<(&'static str, f64)>> {
        let empty = self.at_rest(REST / 2)?;
        let deploys = self.used_by(Self::deploy_all)?;
        let writes = self.used_by(|trial| trial.write_all("before").map(drop))?;
        let full = self.at_rest(REST)?;

        // The idle cost rises with the apps, and has its own rows.
        let deploys = deploys.beyond(&empty.mean_rate(&full));
        let writes = writes.beyond(&full);
        let (apps, node_seconds) = (count(self.apps.len()), count(self.pids.len()) * full.seconds);
        let mut costs = vec![
            ("A deploy, ms of CPU at all nodes", deploys.cpu_s / apps * 1e3),
            ("A deploy, frames at all nodes", deploys.frames / apps),
            ("An app's first write, ms of CPU at all nodes", writes.cpu_s / apps * 1e3),
            ("An idle node, % of a core", full.cpu_s / node_seconds * 100.0),
            ("An idle node, frames a second", full.frames / node_seconds),
        ];
        costs.extend(self.footprint()?);
        eprintln!("{} nodes, before the loss of a site: {costs:.2?}", self.pids.len());
        costs.extend(self.lose_site()?);
        Ok(costs)
    }

    /// Lets the mesh settle for `span`, and then measures it for as long.
    fn at_rest(&mut self, span: Duration) -> anyhow::Result<Usage> {
        sleep(span);
        self.used_by(|_| {
            sleep(span);
            Ok(())
        })
    }

    fn used_by(&mut self, work: impl FnOnce(&mut Self) -> anyhow::Result<()>) -> anyhow::Result<Usage> {
        let (began_frames, began_cpu_s, began) = (self.frames()?, self.cpu_s()?, Instant::now());
        work(self)?;
        let seconds = began.elapsed().as_secs_f64();
        Ok(Usage { seconds, cpu_s: self.cpu_s()? - began_cpu_s, frames: self.frames()? - began_frames })
    }

    /// Each app is at home in two countries, and so has four sites to choose from.
    fn deploy_all(&mut self) -> anyhow::Result<()> {
        let nodes = self.pids.len();
        for number in 0..nodes * APPS_PER_NODE {
            let [first, second] = [number, number + 1].map(|country| COUNTRIES[country % COUNTRIES.len()]);
            let name = format!("app-{number}");
            let hostname = self.machines.deploy(number % nodes, &name, &format!("home = ['{first}', '{second}']\n"))?;
            self.apps.push(App { name, hostname });
        }
        Ok(())
    }

    /// The mean of all nodes.
    fn footprint(&self) -> anyhow::Result<[(&'static str, f64); 2]> {
        let (mut memory_kib, mut descriptors) = (0.0, 0);
        for pid in &self.pids {
            memory_kib += f64::from(anonymous_kib(*pid)?);
            descriptors += fs::read_dir(format!("/proc/{pid}/fd"))?.count();
        }
        let nodes = count(self.pids.len());
        Ok([
            ("An idle node, MiB of anonymous memory", memory_kib / 1024.0 / nodes),
            ("An idle node, descriptors", count(descriptors) / nodes),
        ])
    }

    /// Kills a tenth of the nodes, and fails if an acknowledged write is lost or a replica is not replaced.
    fn lose_site(&self) -> anyhow::Result<[(&'static str, f64); 2]> {
        let mesh = &self.machines.mesh;
        let seats = mesh.seats();
        let victims: Vec<usize> = (0..seats.len()).filter(|node| seats[*node].site == seats[0].site).collect();
        let dead_ids: Vec<String> = victims.iter().map(|node| mesh.id(*node).to_string()).collect();
        let dead: BTreeSet<&str> = dead_ids.iter().map(String::as_str).collect();
        let lost_at = victims.iter().map(|node| mesh.kill(*node)).min().context("a site has a node")?;

        let slowest_write = self.write_all("after")?;
        for app in &self.apps {
            let has_voters =
                || Ok(is_whole(&self.machines.ask(self.survivor(), &["status", &app.name])?, VOTERS, &dead));
            until(&format!("{} has three voters again", app.name), has_voters)?;
        }
        let repaired = lost_at.elapsed();
        for app in &self.apps {
            let entries = self.on(self.survivor(), Client::new(EDGE, &app.hostname).entries())??;
            let texts: Vec<_> = entries.iter().map(|entry| &*entry.text).collect();
            ensure!(texts == ["before", "after"], "{} has the entries {texts:?} after two writes", app.name);
        }
        Ok([
            ("A site is lost: s for the slowest app's next write", slowest_write.as_secs_f64()),
            ("A site is lost: s until `status` has shown three voters for every app", repaired.as_secs_f64()),
        ])
    }

    /// A node of another country than the site that is lost.
    fn survivor(&self) -> usize {
        self.pids.len() - 1
    }

    /// Writes to every app, until it acknowledges. Returns the longest wait.
    fn write_all(&self, text: &str) -> anyhow::Result<Duration> {
        let writes: Vec<_> = self.apps.iter().map(|app| app.write(text)).collect();
        let waits: Vec<Duration> =
            self.on(self.survivor(), stream::iter(writes).buffer_unordered(WRITES_AT_ONCE).try_collect())??;
        waits.into_iter().max().context("the mesh has no apps")
    }

    fn cpu_s(&self) -> anyhow::Result<f64> {
        self.pids.iter().map(|pid| process_cpu_s(*pid)).sum()
    }

    fn frames(&self) -> anyhow::Result<f64> {
        (0..self.pids.len()).map(|node| self.on(node, metric_at(CONTROL, "bocage_frames_out"))?).sum()
    }

    /// Runs requests on a node's host, where its ports are.
    fn on<T: Send>(&self, node: usize, requests: impl Future<Output = T> + Send) -> anyhow::Result<T> {
        let run = || Ok(tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(requests));
        self.machines.mesh.host(node).namespace.within(run)?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_is_charged_what_it_adds_to_the_mean_of_two_idle_rates() {
        let empty = Usage { seconds: 4.0, cpu_s: 1.0, frames: 8.0 };
        let full = Usage { seconds: 8.0, cpu_s: 6.0, frames: 48.0 };
        let work = Usage { seconds: 10.0, cpu_s: 12.0, frames: 100.0 };
        assert_eq!(work.beyond(&empty.mean_rate(&full)), Usage { seconds: 10.0, cpu_s: 7.0, frames: 60.0 });
    }

    #[test]
    fn both_sizes_have_five_countries_and_lose_a_tenth_with_a_site() {
        for nodes in SIZES {
            let seats = seats(nodes).unwrap();
            assert_eq!(seats.iter().map(|seat| seat.jurisdiction).collect::<BTreeSet<_>>().len(), 5);
            assert_eq!(seats.iter().filter(|seat| seat.site == seats[0].site).count(), nodes / 10);
            assert_ne!(seats[nodes - 1].jurisdiction, seats[0].jurisdiction);
        }
    }
}
