//! Runs a scenario's sweep and writes its report, like `bocage sim sweep` and `bocage sim report` but without building
//! the daemon: `cargo run --release -p bocage-simulator --example sweep -- FILE DIR`.
use std::{error::Error, path::PathBuf, process::ExitCode, thread};

use bocage_simulator::{Experiment, results::sweep_into, write_report};

#[global_allocator]
static HEAP: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> Result<ExitCode, Box<dyn Error>> {
    let arguments: Vec<PathBuf> = std::env::args_os().skip(1).map(PathBuf::from).collect();
    let [file, out] = &arguments[..] else { return Err("usage: sweep SCENARIO.toml DIR".into()) };
    let experiment = Experiment::load(file).map_err(|error| error.to_string())?;
    let grid = &experiment.scenario().sweep;
    let seeds = grid.first_seed..grid.first_seed.saturating_add(grid.seeds);
    let threads = thread::available_parallelism()?;
    let swept = sweep_into(&experiment, &experiment.variants()?, seeds, out, threads, &|_, _, _| {})?;
    write_report(out)?;
    println!("{} runs, {} with violations, in {:.0} s", swept.runs, swept.violated, swept.wall_s);
    Ok(u8::from(swept.ended()).into())
}
