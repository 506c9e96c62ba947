//! Apps on three nodes whose links are delayed and limited, each beside the link's own limit or a peer.
mod network;
mod loads;
mod postgres;
mod report;

use anyhow::ensure;
use clap::{ValueEnum, value_parser};

use self::{network::Network, report::Report};
use crate::demo::Bocage;

#[derive(Clone, Debug, PartialEq, Eq, clap::Args)]
pub(crate) struct Options {
    /// The measurements to run [default: all]
    suites: Vec<Suite>,
    /// Round trip between any two nodes
    #[arg(long, default_value_t = 20, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    rtt_ms: u32,
    /// Each node's uplink in Mbit/s, shared by all that it sends
    #[arg(long, default_value_t = 200, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    mbit: u32,
    /// Length of one round of one load; the private connection's is fixed
    #[arg(long, default_value_t = 5, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    seconds: u32,
    /// A further pgbench row for each of these commit delays
    #[arg(long, default_value = "4000", value_name = "N", value_delimiter = ',')]
    commit_delay_us: Vec<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Suite {
    Private,
    Volumes,
    Pgbench,
    Buckets,
}

pub(crate) fn measure(bocage: &Bocage, options: &Options, rounds: usize) -> anyhow::Result<Report> {
    ensure!(rounds > 0, "--runs must be at least 1");
    let mut report = Report::default();
    for suite in if options.suites.is_empty() { Suite::value_variants() } else { &options.suites } {
        // A mesh for each, so that no replica is still catching up with the previous load.
        let network = Network::start(bocage, options)?;
        let measured = match suite {
            Suite::Private => loads::private(&network, options, rounds, &mut report),
            Suite::Volumes => loads::volume(&network, options, rounds, &mut report),
            Suite::Pgbench => postgres::pgbench(&network, options, rounds, &mut report),
            Suite::Buckets => loads::bucket(&network, options, rounds, &mut report),
        };
        measured.inspect_err(|error| network.machines.show_logs(error))?;
    }
    Ok(report)
}
