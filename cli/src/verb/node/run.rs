//! `bocage node run`: the daemon in the foreground, as service managers want it: it says when it is ready, logs to stderr,
//! and stops in order on SIGTERM.
use std::{
    io,
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use bocage_api::{directory::FILE, words::Code};
use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
};
use bocage_node::{
    control::drain::{LEFT, Left},
    daemon::{self, Daemon, StartError},
    runtime::Compiler,
    settings::{Folder as NodeFolder, Settings},
    tape::{TapeError, TapeSettings},
};
use bocage_protocol::quantity::country_warning;
use clap::{Args, ValueEnum};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::json;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing::Level;
use tracing_subscriber::{
    filter::{LevelFilter, Targets},
    fmt,
    layer::SubscriberExt as _,
    util::SubscriberInitExt as _,
};

use super::{Folder, attempt::Attempt, init::refused, ports, repeats::REPEATS};
use crate::{quantity::Bytes, say::Results as _, verb::compile::COMPILE};

/// The node waits much and computes little; guests that compute move to threads of their own.
const WORKERS: usize = 2;
/// Blocking work is short: files of the control API, answers of the disk. A stream has a thread of its own.
const BLOCKING_THREADS_MAX: usize = 8;
/// Work that is broken off ends at its next step; a step that takes longer is not waited for.
const WORK_ENDS_MAX: Duration = Duration::from_secs(1);
/// Our deepest calls are far below it; each thread's stack counts as memory once it is touched.
const STACK_BYTES: usize = 2 << 20;

#[derive(Debug, Args)]
pub(crate) struct Run {
    #[command(flatten)]
    folder: Folder,
    /// Format of the log on stderr
    #[arg(long, value_enum, default_value_t, value_name = "FORMAT")]
    log_format: LogFormat,
    /// Validate the directory, keys, certificate, settings and ports, then exit
    #[arg(long)]
    check_config: bool,
    /// Record the node's inputs and outputs in this new or empty directory, for replay with `bocage sim tape`. The
    /// recording contains app data
    #[arg(long, value_name = "DIR")]
    tape: Option<PathBuf>,
    /// Stop recording at this size; the node keeps running
    #[arg(long, value_name = "SIZE", default_value = TAPE_LIMIT, requires = "tape")]
    tape_limit: Bytes,
}

/// Some hours of a node that is busy, some days of one that is not.
const TAPE_LIMIT: &str = "1GiB";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    /// Human-readable text.
    #[default]
    Pretty,
    /// One JSON object per line.
    Json,
}

impl Run {
    pub(super) fn of(folder: Folder) -> Self {
        let tape_limit = TAPE_LIMIT.parse().expect("a size with a unit");
        Self { folder, log_format: LogFormat::default(), check_config: false, tape: None, tape_limit }
    }

    pub(super) fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        let (path, flag) = (self.folder.for_writing()?, self.folder.flag());
        if Attempt::is_marked(&path) {
            let what = format!("a join in {} was interrupted or is still in progress", path.display());
            return Err(Failure::new(Exit::Conflict, "joining", what)
                .next(format!("if it was interrupted, run it again: bocage node join INVITE{flag}")));
        }
        if let Some(failure) = left(&path) {
            return Err(failure);
        }
        let warnings = warnings(&path, &flag);
        if self.check_config {
            warnings.iter().for_each(crate::say::warning);
            let folder = daemon::check(&path).map_err(|error| not_started(&error, &flag))?;
            ports::check(&folder).map_err(|error| not_started(&error, &flag))?;
            let node = folder.identity.node();
            let said = json!({ "dir": path, "node_id": node, "mesh": folder.mesh, "ok": true });
            at.say.done(&said, format!("The configuration in {} is valid (node {}).", path.display(), node.short()));
            return Ok(ExitCode::SUCCESS);
        }
        log(self.log_format, at.say.verbose);
        for warning in warnings {
            tracing::warn!("{warning}");
        }
        let runtime = runtime()?;
        let tape = self.tape.map(|folder| TapeSettings {
            folder,
            bytes_max: self.tape_limit.0,
            program: bocage_simulator::tape::program(),
        });
        let ended = runtime.block_on(serve(&path, &flag, tape.as_ref()));
        // Libraries clean up when a process exits, and abort it if a thread calls them still.
        runtime.shutdown_timeout(WORK_ENDS_MAX);
        ended
    }
}

/// Settings that are probably mistakes, but do not keep the node from starting.
fn warnings(path: &Path, flag: &str) -> Vec<String> {
    // The check and the daemon both report unreadable files themselves.
    let Ok(Settings { node: set, offer, .. }) = Settings::read(path) else { return Vec::new() };
    let country = country_warning(set.jurisdiction)
        .map(|warning| format!("{}: node.jurisdiction: {warning}", path.join(FILE).display()));
    let certified = NodeFolder::certificate(path).ok().and_then(|signed| signed.open().ok());
    let differing =
        certified.filter(|it| (it.jurisdiction, &it.site, &it.domains) != (set.jurisdiction, &set.site, &set.domains));
    let location = differing.map(|certified| {
        format!(
            "the location or failure domains in bocage.toml ({} in {}) differ from the certificate ({} in {}), which \
             applies until it is renewed: bocage node renew{flag}",
            set.site, set.jurisdiction, certified.site, certified.jurisdiction
        )
    });
    let excess = offer.iter().flat_map(|offer| bocage_node::machine::overcommitted(path, offer));
    country.into_iter().chain(location).chain(excess).collect()
}

/// A node that left does not come back by itself.
fn left(path: &Path) -> Option<Failure> {
    let file = path.join(LEFT);
    let text = std::fs::read_to_string(&file).ok()?;
    let when = serde_json::from_str::<Left>(&text).map_or_else(
        |_| "at an unknown time".to_owned(),
        |left| {
            jiff::Timestamp::from_millisecond(i64::try_from(left.left_ms).unwrap_or(i64::MAX))
                .map_or_else(|_| "at an unknown time".to_owned(), |at| format!("at {at}"))
        },
    );
    let what = format!("cannot start: this node left its mesh {when}");
    Some(Failure::new(Exit::Conflict, "left", what).next(format!(
        "to invoice or settle, run `rm {}` and start the node, which stays drained. To rejoin, then run `bocage \
             node drain --undo`",
        file.display()
    )))
}

/// What a node runs on. Huge pages would double what it holds of memory while it rests; simulations, which are busy with all of
/// theirs, gain a quarter of their time by them.
pub(crate) fn runtime() -> Result<tokio::runtime::Runtime, Failure> {
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        tracing::debug!(%error, "cannot disable transparent huge pages");
    }
    // The edge alone accepts more connections than the usual soft limit, which would leave the store no descriptors.
    let maximum = getrlimit(Resource::Nofile).maximum;
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        tracing::warn!(%error, "cannot raise the limit on open files");
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(WORKERS)
        .max_blocking_threads(BLOCKING_THREADS_MAX)
        .thread_stack_size(STACK_BYTES)
        .thread_name("bocage")
        .enable_all()
        .build()
        .map_err(|error| Failure::io("cannot start the async runtime", &error))?;
    runtime.spawn(REPEATS.report());
    Ok(runtime)
}

/// This very program, also when its file was replaced meanwhile.
pub(super) fn compiler() -> Compiler {
    Compiler::Process { program: "/proc/self/exe".into(), arguments: vec![COMPILE.into()] }
}

async fn serve(path: &Path, flag: &str, tape: Option<&TapeSettings>) -> Result<ExitCode, Failure> {
    let signals = Signals::listen()?;
    let daemon = Daemon::start(path, compiler(), tape).await.map_err(|error| not_started(&error, flag))?;
    tracing::info!(node = %daemon.id, edge = %daemon.edge, control = %daemon.control, "node started");
    tell_service_manager(&[sd_notify::NotifyState::Ready]);
    let stop = async {
        let name = signals.stop(path).await;
        tracing::info!(signal = name, "stopping");
        tell_service_manager(&[sd_notify::NotifyState::Stopping]);
    };
    daemon.run_until(stop).await.map_err(|error| {
        Failure::new(Exit::Failed, "node", format!("the node stopped: {error}"))
            .next(format!("no acknowledged writes were lost; check the log, then restart: bocage node run{flag}"))
    })?;
    tracing::info!("stopped");
    Ok(ExitCode::SUCCESS)
}

/// Does nothing where no service manager asked to be told.
fn tell_service_manager(state: &[sd_notify::NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(state) {
        tracing::warn!(%error, "cannot notify the service manager");
    }
}

/// The signals that a daemon heeds.
pub(super) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hang_up: Signal,
}

impl Signals {
    pub(super) fn listen() -> Result<Self, Failure> {
        let listen = |kind| signal(kind).map_err(|error| Failure::io("cannot install signal handlers", &error));
        Ok(Self {
            terminate: listen(SignalKind::terminate())?,
            interrupt: listen(SignalKind::interrupt())?,
            hang_up: listen(SignalKind::hangup())?,
        })
    }

    /// The name of the first signal that means stop. SIGHUP, which asks daemons to read their settings again, only has
    /// them checked: they are read at the start.
    pub(super) async fn stop(mut self, path: &Path) -> &'static str {
        loop {
            tokio::select! {
                _ = self.terminate.recv() => return "SIGTERM",
                _ = self.interrupt.recv() => return "SIGINT",
                _ = self.hang_up.recv() => match daemon::check(path) {
                    Ok(_) => tracing::info!("the settings are valid; restart to apply them"),
                    Err(error) => tracing::warn!(%error, "the settings are invalid; keeping the previous settings"),
                },
            }
        }
    }
}

pub(crate) fn log(format: LogFormat, verbose: u8) {
    let usual = match verbose {
        0 => Level::INFO,
        1 => Level::DEBUG,
        2.. => Level::TRACE,
    };
    let said = std::env::var("BOCAGE_LOG").ok().filter(|said| !said.is_empty()).map(|said| said.parse::<Targets>());
    let filter = match &said {
        Some(Ok(said)) => said.clone(),
        // s3s logs every rejected request as an error, with parts of its body.
        None | Some(Err(_)) => {
            Targets::new().with_default(Level::WARN).with_target("bocage", usual).with_target("s3s", LevelFilter::OFF)
        }
    };
    // Whoever asks for more detail gets every line.
    let repeats = (verbose == 0 && said.is_none()).then_some(&REPEATS);
    let log = tracing_subscriber::registry().with(repeats).with(filter);
    let layer = fmt::layer().with_writer(io::stderr);
    match format {
        LogFormat::Pretty => {
            let color = anstream::AutoStream::choice(&io::stderr()) != anstream::ColorChoice::Never;
            log.with(layer.with_ansi(color).with_target(false)).init();
        }
        LogFormat::Json => log.with(layer.json().flatten_event(true)).init(),
    }
    if let Some(Err(error)) = said {
        tracing::warn!(%error, "ignoring invalid BOCAGE_LOG; example: \"info,bocage_node::transport=debug\"");
    }
}

pub(super) fn not_started(error: &StartError, flag: &str) -> Failure {
    match error {
        StartError::Settings(error) => refused(error, flag),
        StartError::Port { what, addr, .. } => Failure::new(Exit::Failed, Code::Port, error.to_string()).next(format!(
            "find the process using the port (ss -ltnp 'sport = :{}'), or change {}{what}",
            addr.port(),
            if what.contains('.') { "" } else { "listen." }
        )),
        StartError::Tape(TapeError::Io { .. }) => Failure::new(Exit::Failed, "tape", error.to_string()),
        StartError::Tape(TapeError::NotEmpty { .. }) => Failure::new(Exit::Conflict, "tape", error.to_string()),
        StartError::Tape(TapeError::Short { .. }) => Failure::new(Exit::Usage, "tape", error.to_string()),
        StartError::Disk(_) | StartError::Transport(_) | StartError::Runtime(_) | StartError::Io { .. } => {
            Failure::new(Exit::Failed, "start", error.to_string())
        }
    }
}
