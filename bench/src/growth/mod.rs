//! Checks that cost grows no faster than the work, by measuring one node at a size and again at ten times that, and a
//! mesh at 10 and 40 nodes.
//!
//! Costs are CPU time and memory. Other load on the machine stretches an operation, which then includes more idle work.

mod apps;
mod files;
mod nodes;
mod subject;

use std::process::ExitCode;

use clap::ValueEnum;
use serde::Serialize;

use self::subject::Subject;
use crate::demo::Bocage;

/// One operation may cost this much more at ten times the size, for deeper trees, colder caches and noise.
const CONSTANT: f64 = 2.0;
/// The same for work that covers everything. Quadratic work approaches 100.
const LINEAR: f64 = 15.0;

#[derive(Clone, Debug, PartialEq, Eq, clap::Args)]
#[group(id = "growth")]
pub(crate) struct Args {
    /// What grows
    #[arg(default_values = ["containers", "parked", "files"])]
    loads: Vec<Load>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Load {
    /// 20 and 200 running containers
    Containers,
    /// 100 and 1,000 parked apps
    Parked,
    /// A volume with 100,000 and a million files
    Files,
    /// 10 and 40 nodes in five countries, with five apps each and the loss of a site; needs root
    Nodes,
}

/// A name with its unit, the highest ratio allowed, and the value at one size.
type Cost = (&'static str, f64, f64);

#[derive(Serialize)]
struct Row {
    load: &'static str,
    cost: &'static str,
    small: f64,
    large: f64,
    ratio: f64,
    at_most: f64,
}

pub(crate) async fn run(bocage: &Bocage, args: &Args, json: bool) -> anyhow::Result<ExitCode> {
    let mut rows = Vec::new();
    for load in &args.loads {
        let subject = || Subject::start(bocage);
        let (load, [small, large]) = match load {
            Load::Containers => ("20 and 200 containers", apps::measure(&subject()?, 20, false).await?),
            Load::Parked => ("100 and 1,000 parked apps", apps::measure(&subject()?, 100, true).await?),
            Load::Files => ("100,000 and a million files", files::measure(&subject()?).await?),
            Load::Nodes => ("10 and 40 nodes", nodes::measure(bocage)?),
        };
        for ((cost, at_most, small), (.., large)) in small.into_iter().zip(large) {
            rows.push(Row { load, cost, small, large, ratio: large / small, at_most });
        }
    }
    if json {
        println!("{}", serde_json::to_string_pretty(&rows)?);
    } else {
        println!("| Load | Cost | Small | Large | Ratio | At most |\n|---|---|---|---|---|---|");
        for Row { load, cost, small, large, ratio, at_most } in &rows {
            println!("| {load} | {cost} | {small:.2} | {large:.2} | {ratio:.1} | {at_most} |");
        }
    }
    Ok(ExitCode::from(u8::from(rows.iter().any(|it| it.ratio > it.at_most))))
}
