//! Runs a crowd, and says among its measures how much memory the membership of a node takes in the end:
//! `cargo run --release -p bocage-simulator --example weigh -- FILE`. Counting makes it slower than `bocage sim run`.
use std::process::ExitCode;

use bocage_protocol::node::Node;
use bocage_simulator::{Ended, Options, Scenario, run_with};
use cap::Cap;
use mimalloc::MiMalloc;

#[global_allocator]
static HEAP: Cap<MiMalloc> = Cap::new(MiMalloc, usize::MAX);

fn main() -> ExitCode {
    let scenario = match std::env::args_os().nth(1).map(|file| Scenario::load(file.as_ref())) {
        Some(Ok(scenario)) if scenario.is_a_crowd() => scenario,
        Some(Err(error)) => {
            eprintln!("{error}");
            return u8::from(Ended::Usage).into();
        }
        Some(Ok(_)) | None => {
            eprintln!("the scenario file of a crowd, please: simulator/scenarios/fire-100k.toml, say");
            return u8::from(Ended::Usage).into();
        }
    };
    let (report, _) =
        run_with::<Node>(&scenario, 1, &Options { allocated: Some(|| HEAP.allocated()), ..Options::default() });
    println!("{}", report.to_text());
    report.exit_code().into()
}
