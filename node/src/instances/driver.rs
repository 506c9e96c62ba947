//! What a kind of workload implements. A release goes through three types:
//!
//! ```text
//! Driver::prepare ─► Prepared::start ─► Running::serve … Running::retire
//! ```
//!
//! A later order cancels `prepare` and `start` by dropping their futures. Methods with a body are optional.

use std::{any::Any, collections::BTreeMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use bocage_protocol::{
    app::Kind,
    capacity::Capabilities,
    cell::{Description, data::DataReport, rollout::Trouble},
    id::InstanceId,
    identity::Keypair,
    io::Start,
    network::{Endpoint, TcpPort},
    placement::Job,
};
use futures::future::BoxFuture;
use http::{Request, Response};

use crate::{
    runtime::{Body, BoxError, RequestContext, RunError, Stream},
    sealing,
};

pub(crate) type Drivers = BTreeMap<Kind, Arc<dyn Driver>>;
pub(crate) type Served<'a> = BoxFuture<'a, Result<Response<Body>, RunError>>;
/// Takes a command's output as it comes.
pub(crate) type Output<'a> = dyn FnMut(Stream, &[u8]) + Send + 'a;

/// One kind of workload on this node.
#[async_trait]
pub(crate) trait Driver: Send + Sync {
    /// Does all that is possible while the previous release serves. With `is_running`, no start follows.
    async fn prepare(
        self: Arc<Self>,
        app: &Arc<Description>,
        start: &Start,
        serving: Option<&dyn Running>,
        is_running: bool,
    ) -> Result<Box<dyn Prepared>, Failed>;

    /// Finds what an earlier daemon left serving for the instance, and the number of its release.
    async fn adopt(self: Arc<Self>, _start: &Start) -> Option<(Arc<dyn Running>, u64)> {
        None
    }

    /// Stops what cancelled starts and earlier daemons left of an instance, unless it is `serving` or `wanted`.
    async fn stop_strays(&self, _instance: InstanceId, _serving: Option<&dyn Running>, _wanted: Option<&Start>) {}

    /// Ends all that is left of an instance, whatever time its app has asked for.
    async fn kill(&self, _instance: InstanceId) {}

    /// The state of this node's copy of the data that is stored outside the cell, if the app has any.
    async fn report(&self, _app: &Description) -> Option<DataReport> {
        None
    }

    /// Whether a new copy has yet to get the app's point-in-time history.
    async fn is_fetching_history(&self, _app: &Description) -> bool {
        false
    }

    /// Why this node cannot keep that data.
    fn objection(&self, _app: &Description) -> Option<&'static str> {
        None
    }

    /// Keeps a member ready for a failover. Returns when to look at the app again, even if it does not change.
    async fn stand_by(&self, _app: &Description) -> Option<Duration> {
        None
    }

    /// The capabilities that the driver cannot provide at the moment. `None`: it lacks none.
    async fn missing(&self) -> Option<Missing> {
        None
    }

    /// Names its background work in `doctor` and the metrics.
    fn name(&self) -> &'static str {
        "workloads"
    }

    /// The background work. It is called again after a panic.
    async fn run(self: Arc<Self>) {}
}

/// A release that is ready to start. The last one that started is kept, to start it again if it stops.
#[async_trait]
pub(crate) trait Prepared: Send + Sync {
    fn takeover(&self) -> Takeover {
        Takeover::Beside
    }

    /// Returns once it can take requests.
    async fn start(&mut self) -> Result<Arc<dyn Running>, Failed>;

    /// Called once, after the release has been reported as started.
    async fn confirm(&self) {}
}

/// What the release that serves does while the next one starts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Takeover {
    /// It goes on serving.
    Beside,
    /// It gets no requests, but serves again if the start fails.
    Paused,
    /// It stops first.
    AfterStop,
}

/// A release that serves.
#[async_trait]
pub(crate) trait Running: Any + Send + Sync {
    fn serve(&self, request: Request<Body>, context: RequestContext) -> Served<'_>;

    /// Its requests that wait for the app's leader.
    fn waiting_for_state(&self) -> usize {
        0
    }

    /// Whether it also satisfies this order, without a restart.
    fn satisfies(&self, _start: &Start) -> bool {
        false
    }

    /// Whether it was started with values from the app's state that have changed since. `None`: it uses none.
    fn is_outdated(&self, _app: &Description) -> Option<bool> {
        None
    }

    /// What keeps it from serving properly. It is called every second, and must not block.
    fn trouble(&self) -> Option<Trouble> {
        None
    }

    /// Connects to one of its ports, or says why it cannot. `None`: its kind has no ports.
    async fn connect(&self, _to: &Endpoint) -> Option<Result<tokio::net::TcpStream, String>> {
        None
    }

    /// Makes a drain wait for a connection to this port, if the port serves requests.
    fn occupy(&self, _to: &Endpoint) -> Option<tokio::sync::OwnedSemaphorePermit> {
        None
    }

    /// Takes the settings that need no restart from an order that it satisfies.
    async fn update(&self, _start: &Start) {}

    /// Those of the last order that it satisfied.
    fn public_ports(&self) -> Vec<TcpPort> {
        Vec::new()
    }

    /// Connects to one of those.
    async fn connect_public(&self, _to: &Endpoint) -> Option<tokio::net::TcpStream> {
        None
    }

    /// Runs a job's command.
    async fn execute(&self, _job: &Job, _output: &mut Output<'_>) -> Result<(), BoxError> {
        Err("only containers can run a command".into())
    }

    /// Resolves when it has no request in flight. It may get more afterwards.
    async fn idle(&self) {}

    /// Resolves if it stops by itself.
    async fn ended(&self) {
        std::future::pending::<()>().await;
    }

    /// Stops it in the background, giving requests `drain` to finish. By default, dropping it does that.
    fn retire(self: Arc<Self>, _drain: Duration) {}
}

pub(crate) struct Missing {
    pub(crate) capabilities: Capabilities,
    /// Their provider does not answer, and may only be restarting.
    pub(crate) is_down: bool,
}

/// Why a release did not start.
#[derive(Debug)]
pub(crate) struct Failed {
    /// For the lease, which any node can read.
    pub(crate) summary: String,
    /// For the app's failure record, which only its tenant and nodes can read.
    pub(super) details: Option<String>,
}

impl Failed {
    /// It would fail on any node. Log lines may follow the message's first line.
    pub(crate) fn app(message: String) -> Self {
        Self { summary: Self::host(&message).summary, details: Some(message) }
    }

    /// Another node may succeed.
    pub(crate) fn host(error: impl std::fmt::Display) -> Self {
        Self::public(format!("{error}").lines().next().unwrap_or_default())
    }

    /// The whole message is fit for the lease.
    pub(crate) fn public(error: impl std::fmt::Display) -> Self {
        Self { summary: format!("{error}"), details: None }
    }
}

impl From<&str> for Failed {
    fn from(message: &str) -> Self {
        Self::host(message)
    }
}

pub(crate) fn open_secrets(start: &Start, keys: &Keypair) -> Result<Vec<(String, Vec<u8>)>, Failed> {
    let advice = "if this persists, encrypt them again with bocage restart APP";
    sealing::open_all(&start.secrets, keys)
        .map_err(|_| Failed::host(format!("cannot decrypt the app's secrets: {advice}")))
}
