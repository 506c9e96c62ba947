//! `bocage`: flags and output, with one verb per file under `verb/`. The work itself is in `bocage_client`.
//!
//! Without the default feature `node`, this is the client: it lacks the commands of hosters, the demo and the simulator.
//!
//! | exit code | means |
//! |---|---|
//! | 0 | done |
//! | 1 | failed |
//! | 2 | wrong usage, or a file that a person wrote is wrong |
//! | 3 | there is no such thing |
//! | 4 | a conflict, or a precondition does not hold |
//! | 5 | not allowed |
//! | 6 | not known whether it happened: a timeout, a lost connection |
//! | 7 | done in part |
//! | 130 | interrupted |
//!
//! `sim` has codes of its own, which its help lists.
#![forbid(unsafe_code)]

mod say;
mod report;
mod terminal;
mod interrupts;
mod quantity;
mod roll;
#[cfg(feature = "node")]
mod service;
mod usage;
mod verb;
mod tree;
#[cfg(all(test, feature = "node"))]
mod reference;

use std::process::ExitCode;

/// A node and a simulation allocate all the time, most of it small and short: a seventh of their time with the system's.
#[cfg(feature = "node")]
#[global_allocator]
static HEAP: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    #[cfg(feature = "node")]
    bocage_container::dispatch();
    bocage_system::use_built_in_name_services();
    bocage_client::terminal::attach(&terminal::Console);
    let cli = tree::Cli::typed();
    cli.globals.color.apply();
    report::report_as(cli.globals.output);
    match verb::run(cli) {
        Ok(code) => code,
        Err(failure) => report::report(failure),
    }
}
