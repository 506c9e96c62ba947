//! `bocage`: everything a person types. One verb per file under `verb/`; around them: the command tree (`tree`), what a
//! verb is given (`invocation`), who is asked (`target`, `connection`, `control`), in whose name (`tenant`), and how the
//! answer is said (`say`, `failure`).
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

mod tree;
mod usage;
mod invocation;
mod target;
mod connection;
mod remote;
mod logins;
mod kit;
mod holdings;
mod bundle;
mod vault;
mod restore;
mod control;
mod streams;
mod changes;
mod tenant;
mod authority;
mod roll;
mod recovery;
mod confirm;
mod deleted;
mod startup;
mod rollout;
mod existing;
mod difference;
mod review;
mod away;
mod group;
mod catalog;
mod ceiling;
mod copies;
mod dotenv;
mod verb;
mod manifest;
mod project;
mod upload;
mod addresses;
mod attachments;
mod progress;
mod hosts;
mod sealed;
mod mistake;
mod quantity;
mod folders;
mod generated;
mod say;
mod failure;
#[cfg(test)]
mod reference;

use std::process::ExitCode;

/// A node and a simulation allocate all the time, most of it small and short: a seventh of their time with the system's.
#[global_allocator]
static HEAP: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    bocage_container::dispatch();
    let cli = tree::Cli::typed();
    cli.globals.color.apply();
    failure::report_as(cli.globals.output);
    match verb::run(cli) {
        Ok(code) => code,
        Err(failure) => failure.report(),
    }
}
