//! `bocage sim live`: a run as a map in the browser, while it goes on.
mod pace;
mod hub;
mod onlooker;
mod reader;
mod serve;

use std::{net::Ipv4Addr, path::PathBuf, process::ExitCode, sync::Arc};

use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
};
use bocage_protocol::node::Node;
use bocage_simulator::{Experiment, Options, measure_before};
use clap::Args;
use hub::{About, Hub};
use onlooker::Onlooker;
use pace::Speed;
use serde::Serialize;
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
    task,
};

use super::load;
use crate::{
    report,
    say::{self, Results as _},
    verb::wait,
};

/// Serves a page on localhost showing nodes, links, leaders, faults and availability. The run starts when you open the
/// page and is identical to `sim run`. The page is served until Ctrl-C.
#[derive(Debug, Args)]
#[command(after_help = "Example:
  bocage sim live simulator/scenarios/cut.toml --seed 1 --speed 20

Exit codes: as for `sim run`, or 130 if interrupted before the run finishes.")]
pub(crate) struct Live {
    /// Scenario file
    #[arg(value_name = "SCENARIO.toml")]
    scenario: PathBuf,
    /// Random seed
    #[arg(long, default_value_t = 1, value_name = "N")]
    seed: u64,
    /// Serve the page on this port [default: a free one]
    #[arg(long, default_value_t = 0, hide_default_value = true, value_name = "PORT")]
    port: u16,
    /// Simulated seconds per real second, or max for no limit
    #[arg(long, default_value = "10", value_name = "X")]
    speed: Speed,
}

#[derive(Serialize)]
struct Served {
    url: String,
}

impl Live {
    pub(crate) fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        let experiment = load(&self.scenario)?;
        if experiment.scenario().is_a_crowd() {
            let what =
                format!("{}: the live viewer does not support the large-scale reduced model", self.scenario.display());
            return Err(Failure::new(Exit::Usage, "scenario", what).next("run it without the viewer: bocage sim run"));
        }
        wait(self.serve(at, experiment))
    }

    async fn serve(self, at: &Invocation, experiment: Experiment) -> Result<ExitCode, Failure> {
        let Self { seed, port, speed, .. } = self;
        // Heard from now on, whatever is done just then.
        let interrupted = signal(SignalKind::interrupt());
        let mut interrupted = interrupted.map_err(|error| Failure::io("cannot install signal handlers", &error))?;
        let unserved = |error: std::io::Error| {
            Failure::io(format_args!("cannot listen on port {port}"), &error)
                .next("choose another port with --port, or omit the flag to use a free one")
        };
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map_err(unserved)?;
        let url = format!("http://{}/", listener.local_addr().map_err(unserved)?);
        let hub = Arc::new(Hub::new(About::of(experiment.scenario(), seed), speed));
        let page = axum::serve(listener, serve::router(Arc::clone(&hub)));
        let page = task::spawn(page.into_future());
        at.say.step(format!("{} with seed {seed}; open the page to start the run", experiment.scenario().name));
        at.say.result(&Served { url }, |served| format!("{}\n", served.url));
        let mut onlooker = Onlooker::new(Arc::clone(&hub));
        let mut run = task::spawn_blocking(move || {
            measure_before::<Node>(experiment.scenario(), seed, &Options::default(), &mut onlooker)
        });
        let interruption = || Failure::new(Exit::Interrupted, "interrupted", "the run was interrupted");
        let ended = tokio::select! {
            ended = &mut run => ended,
            _ = interrupted.recv() => {
                hub.leave();
                tokio::select! {
                    ended = &mut run => ended,
                    // A large mesh that is being founded leaves only once it stands: who asks twice does not wait for it.
                    _ = interrupted.recv() => report::abort(interruption()),
                }
            }
        };
        let measured = ended.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
        let Some(measured) = measured else {
            return Err(interruption());
        };
        let report = measured.report;
        hub.end(&report);
        say::to_stdout(&if at.say.is_json() { report.to_json() + "\n" } else { report.to_text() });
        at.say.step("run finished; serving the page until Ctrl-C");
        interrupted.recv().await;
        page.abort();
        super::conclude(report.ended())
    }
}
