//! Measures what `docs/benchmarks.md` promises, on the demo: real processes, real disks, loopback.
//!
//!     cargo build --release && target/release/bocage-bench all
//!
//! Every run is listed; the worst counts; the exit code is 1 where a figure is not kept. Read: a demo and its end (`demo`), a client that writes down what it saw
//! (`client`), what is measured (one file each), and the table (`table`).
#![forbid(unsafe_code)]

mod demo;
mod client;
mod start;
mod failover;
mod serving;
mod restart;
mod deploy;
mod idle;
mod neighbours;
mod tenants;
mod fire;
mod machines;
mod cut;
mod disk;
mod sleeping;
mod linear;
mod random;
mod process;
mod join;
mod serf;
mod flood;
mod h2load;
mod images;
mod peers;
mod wan;
mod instructions;
mod growth;
mod objects;
mod overload;
mod pilot;
mod table;

use std::{fmt::Display, path::PathBuf, process::ExitCode, time::Duration};

use anyhow::Context as _;
use clap::{Parser, Subcommand};
use demo::Bocage;
use flood::hostile::Kind;
use serde::Serialize;
use table::Figure;

#[derive(Debug, Parser)]
#[command(name = "bocage-bench", version, about = "Measures Bocage's figures on the demo")]
struct Args {
    /// The binary to measure [default: bocage beside this one]
    #[arg(long, global = true, value_name = "FILE")]
    bocage: Option<PathBuf>,
    /// How often each is run [default: 20, or 3 for peers, wan and instructions]
    #[arg(long, global = true, value_name = "N")]
    runs: Option<usize>,
    /// One JSON document instead of Markdown
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    what: What,
}

#[derive(Clone, Debug, PartialEq, Eq, Subcommand)]
enum What {
    /// From the command to an app that answers
    Start,
    /// `kill -9` the cell's leader while a client writes through another edge
    Failover,
    /// `kill -9` a node that serves requests
    Serving,
    /// Every node is restarted, one after another, while clients use every edge
    Restart,
    /// A component that no node has seen, to its first 200
    Deploy,
    /// Memory and CPU 60 s after 1,000 requests, and the binary's stripped size
    Idle,
    /// Latency of the guestbook beside two looping guests on its node
    Neighbours,
    /// Commit latency of a database while another tenant writes flat out to its volume or scratch space; needs root
    Tenants,
    /// Two commands that make an empty machine a member that hosts
    Join,
    /// A site burns: `kill -9` three of nine nodes, which lead the cells of all apps
    Fire {
        /// How many apps
        #[arg(long, default_value_t = 100, value_name = "N")]
        apps: usize,
    },
    /// Kill nodes of a mesh that is booked with databases under writes, and time the failovers; needs root
    BookedFire(pilot::fire::Options),
    /// All hosters of a mesh that is booked with databases under writes ask to pause at once, and reboot; needs root
    Reboots(pilot::reboots::Options),
    /// Run seeded deploys and faults on a booked mesh, and check the results against a model; needs root
    Pilot(pilot::Options),
    /// One of three countries is cut off from the others: nine machines in network namespaces with emulated links
    Cut {
        /// It lasts so long
        #[arg(long, default_value_t = 60, value_name = "N")]
        for_s: u64,
    },
    /// A voter's disk rots, then another's is wiped, while a client writes and others read; each death is a power cut
    Disk,
    /// Cells that nobody uses
    Sleeping {
        /// How many
        #[arg(long, default_value_t = 1_000, value_name = "N")]
        cells: usize,
    },
    /// Keys under kills, pauses, cuts and clocks that jump: is there an order that explains all that was seen?
    Linearizability {
        /// Each history lasts so long; `--runs` says how many there are
        #[arg(long, default_value_t = 60, value_name = "N")]
        seconds: u64,
        /// So many meshes at once, each with a history of its own
        #[arg(long, default_value_t = 1, value_name = "N")]
        at_once: usize,
        /// Make one answer of each history wrong, to see that it is found
        #[arg(long)]
        planted: bool,
    },
    /// A cluster of real serf agents, to hold the simulator's baseline against
    Serf {
        /// How many agents
        #[arg(long, default_value_t = 16, value_name = "N")]
        agents: usize,
        /// The binary
        #[arg(long, default_value = "serf", value_name = "FILE")]
        serf: PathBuf,
    },
    /// CPU, throughput and latency beside wasmtime, nginx, Traefik, etcd, Caddy and Garage, if they are on the PATH
    Peers(peers::Options),
    /// Private connections, volumes, pgbench and S3 on three nodes with delayed, limited links; needs root
    Wan(wan::Options),
    /// Count instructions per request under callgrind, and fail on a rise of a tenth; needs root
    Instructions(instructions::Options),
    /// Check that cost grows no faster than the containers, parked apps, files or nodes
    Growth(growth::Args),
    /// Compare a bucket's memory, latency and failover at 10,000 objects and at millions
    Objects {
        /// Objects in the large bucket
        #[arg(long, default_value_t = 2_000_000, value_name = "N", value_parser = clap::value_parser!(u32).range(20_000..))]
        count: u32,
    },
    /// Offer an app many times the writes that it can serve, and check that its cell keeps its quorum
    Overload {
        /// Length of the overload
        #[arg(long, default_value_t = 30, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
        seconds: u32,
    },
    /// Run start, failover, serving, restart, deploy, idle, neighbours and join
    All,
    /// Floods on every port while clients use the app
    Flood {
        /// Each lasts so long; so does the quiet before
        #[arg(long, default_value_t = 20, value_name = "N")]
        seconds: u64,
        /// This one only
        #[arg(long, value_name = "KIND")]
        kind: Option<Kind>,
    },
    /// The hostile side of the flood
    #[command(hide = true)]
    Hostile {
        #[arg(long)]
        kind: Kind,
        #[arg(long)]
        seconds: u64,
        /// Folder of the node that is flooded
        #[arg(long)]
        target: PathBuf,
        /// Folder of a node whose operator is the hostile one
        #[arg(long)]
        traitor: PathBuf,
    },
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<ExitCode> {
    let args = Args::parse();
    let runs = args.runs.unwrap_or(if matches!(args.what, What::Peers(_) | What::Wan(_) | What::Instructions(_)) {
        3
    } else {
        20
    });
    if let What::Hostile { kind, seconds, target, traitor } = &args.what {
        println!("{}", flood::attack(*kind, *seconds, target, traitor).await?);
        return Ok(ExitCode::SUCCESS);
    }
    if let What::Serf { agents, serf } = &args.what {
        return say(&serf::measure(serf, *agents, runs)?, args.json);
    }
    let bocage = Bocage::at(match args.bocage {
        Some(path) => path,
        None => std::env::current_exe()?.with_file_name("bocage"),
    })
    .context("build it first: cargo build --release")?;
    if let What::Peers(options) = &args.what {
        let report = peers::measure(&bocage, options, runs).await?;
        return show(&report, report.misses_a_target(), args.json);
    }
    if let What::Wan(options) = &args.what {
        let report = wan::measure(&bocage, options, runs)?;
        return show(&report, report.misses_a_target(), args.json);
    }
    if let What::Growth(options) = &args.what {
        return growth::run(&bocage, options, args.json).await;
    }
    if let What::Pilot(options) = &args.what {
        return pilot::run(&bocage, options, args.json).await;
    }
    let mut figures: Vec<Figure> = Vec::new();
    if let What::BookedFire(options) = &args.what {
        figures.extend(pilot::fire::measure(&bocage, options).await?);
    }
    if let What::Reboots(options) = &args.what {
        figures.extend(pilot::reboots::measure(&bocage, options).await?);
    }
    if let What::Instructions(options) = &args.what {
        figures.extend(instructions::measure(&bocage, options, runs).await?);
    }
    if let What::Objects { count } = args.what {
        figures.extend(objects::measure(&bocage, count).await?);
    }
    if let What::Overload { seconds } = args.what {
        figures.extend(overload::measure(&bocage, seconds).await?);
    }
    let wants = |what| args.what == what || args.what == What::All;
    if wants(What::Start) {
        figures.extend(start::measure(&bocage, runs)?);
    }
    if wants(What::Failover) {
        figures.extend(failover::measure(&bocage, runs).await?);
    }
    if wants(What::Serving) {
        figures.extend(serving::measure(&bocage, runs).await?);
    }
    if wants(What::Restart) {
        figures.extend(restart::measure(&bocage, runs).await?);
    }
    if wants(What::Deploy) {
        figures.extend(deploy::measure(&bocage, runs).await?);
    }
    if wants(What::Idle) {
        figures.extend(idle::measure(&bocage).await?);
    }
    if wants(What::Neighbours) {
        figures.extend(neighbours::measure(&bocage, runs).await?);
    }
    if args.what == What::Tenants {
        figures.extend(tenants::measure(&bocage, runs)?);
    }
    if wants(What::Join) {
        figures.extend(join::measure(&bocage, runs)?);
    }
    if let What::Fire { apps } = args.what {
        figures.extend(fire::measure(&bocage, runs, apps).await?);
    }
    if let What::Linearizability { seconds, at_once, planted } = args.what {
        let asked = linear::Asked { histories: runs, seconds, at_once, planted };
        figures.extend(linear::measure(&bocage, asked)?);
    }
    if let What::Cut { for_s } = args.what {
        figures.extend(cut::measure(&bocage, runs, Duration::from_secs(for_s))?);
    }
    if args.what == What::Disk {
        figures.extend(disk::measure(&bocage, runs).await?);
    }
    if let What::Sleeping { cells } = args.what {
        figures.extend(sleeping::measure(&bocage, cells).await?);
    }
    if let What::Flood { seconds, kind } = args.what {
        figures.extend(flood::measure(&bocage, seconds, kind).await?);
    }
    say(&figures, args.json)
}

fn show(report: &(impl Serialize + Display), misses_a_target: bool, json: bool) -> anyhow::Result<ExitCode> {
    println!("{}", if json { serde_json::to_string_pretty(report)? } else { report.to_string() });
    Ok(ExitCode::from(u8::from(misses_a_target)))
}

fn say(figures: &[Figure], json: bool) -> anyhow::Result<ExitCode> {
    if json {
        println!("{}", serde_json::to_string_pretty(figures)?);
    } else {
        println!("{}", table::markdown(figures));
    }
    Ok(ExitCode::from(u8::from(!figures.iter().all(Figure::is_kept))))
}
