//! The hoster's control over a node: whose work it accepts, what that work uses, and whether the node is healthy.
//!
//! The protocol enforces the [`Conditions`]. This module persists them and turns shares of the offer into amounts.

mod conditions;
mod usage;
mod readiness;
mod exposure;
mod metrics;
mod traffic;
mod by_app;
mod electorate;
pub(crate) mod findings;
pub(crate) mod pause;

use std::{
    sync::{Arc, atomic::AtomicBool},
    time::{Duration, Instant},
};

use bocage_protocol::{
    charter::RollShown,
    command::{Command, NodeStatus, Reply},
    refusal::{Code, Refusal},
    resources::Resources,
};
use bocage_task::blocking;
use prometheus_client::registry::Registry;
use tokio::sync::Mutex;

use crate::{
    apps::Host,
    handle::Ask,
    leaving::Leaving,
    runtime::WasmRuntime,
    settings::{Accept, Folder, Hosting, SettingsError, wall},
    workloads::Workloads,
};

pub use self::{
    conditions::{Change, Conditions, Evicted, Quota, Refused},
    usage::{Amounts, HostedApp, Measured},
};

/// How often the only operator of a mesh looks for a second one.
const RECOUNT_EVERY: Duration = Duration::from_secs(2);
/// The time for the state machine or the runner to answer a health check.
const ANSWER_MAX: Duration = Duration::from_secs(2);

pub(crate) struct Hoster {
    pub(crate) host: Arc<Host>,
    workloads: Arc<Workloads>,
    wasm: Arc<WasmRuntime>,
    leaving: Leaving,
    has_bootstrap: bool,
    /// About the settings that the node started with, each with its advice.
    pub(crate) warnings: Vec<(&'static str, &'static str)>,
    started: Instant,
    has_warmed_up: AtomicBool,
    gauges: metrics::Gauges,
    pausing: pause::Pausing,
    /// Set once the edge exists.
    pub(crate) caching: std::sync::OnceLock<Arc<crate::caching::Caching>>,
    state: Mutex<State>,
}

struct State {
    conditions: Conditions,
    offer: Option<Resources>,
    is_only_operator: bool,
}

impl Hoster {
    /// Applies the settings and stored conditions. Call it before the node accepts work.
    pub(crate) fn open(
        folder: &Folder,
        workloads: Arc<Workloads>,
        wasm: Arc<WasmRuntime>,
        leaving: Leaving,
        registry: &mut Registry,
    ) -> Result<Self, SettingsError> {
        folder.make_private();
        let host = workloads.host.clone();
        let refused = Accept::read(&folder.path)?.refused();
        host.conditions.send_modify(|admission| admission.capabilities = admission.capabilities.without(refused));
        let state = State {
            conditions: Conditions::read(&folder.path)?,
            offer: folder.settings.offer.map(|offer| offer.terms().total),
            is_only_operator: false,
        };
        state.apply(&host);
        Ok(Self {
            caching: std::sync::OnceLock::new(),
            pausing: pause::Pausing::new(host.apps.me),
            host,
            workloads,
            wasm,
            leaving,
            has_bootstrap: !folder.settings.mesh.bootstrap.is_empty(),
            warnings: exposure::warnings(&folder.settings.listen, &Hosting::read(&folder.path)?),
            started: Instant::now(),
            has_warmed_up: AtomicBool::new(false),
            gauges: metrics::Gauges::register(registry, Hosting::read(&folder.path)?.control.metrics_by_app),
            state: Mutex::new(state),
        })
    }

    /// Suspends the initial quota until the mesh has a second operator.
    pub(crate) async fn run(self: Arc<Self>) {
        loop {
            if let Ok(roll) = self.roll().await {
                let mut state = self.state.lock().await;
                state.is_only_operator = roll.counts && operators(&roll) == 1;
                state.apply(&self.host);
                if !state.is_only_operator {
                    return;
                }
            }
            tokio::time::sleep(RECOUNT_EVERY).await;
        }
    }

    /// Resizes the quotas after the offer has changed.
    pub(crate) async fn refresh(&self) {
        let mut state = self.state.lock().await;
        if let Ok(Reply::Status(status)) = self.host.apps.ask(Command::Status).await {
            state.offer = status.offer.map(|(terms, _)| terms.total);
            state.apply(&self.host);
        }
    }

    pub(crate) async fn conditions(&self) -> Conditions {
        self.state.lock().await.conditions.clone()
    }

    /// Persists a change, then applies it.
    pub(crate) async fn change(
        self: Arc<Self>,
        change: impl FnOnce(Conditions) -> Result<Conditions, String> + Send + 'static,
    ) -> Result<(), Refusal> {
        // On a thread, so that a caller who hangs up cannot separate the two steps.
        blocking(move || {
            let mut state = self.state.blocking_lock();
            let changed = change(state.conditions.clone()).map_err(|why| Refusal::definite(Code::Invalid, why))?;
            let saved = changed.write(&self.host.folder);
            saved.map_err(|error| Refusal::indefinite(Code::DiskFailed, error.to_string()))?;
            state.conditions = changed;
            state.apply(&self.host);
            Ok(())
        })
        .await
    }

    async fn ask(&self, command: Command) -> Result<Reply, Refusal> {
        self.host.apps.node.ask(Ask::within(ANSWER_MAX), command).await
    }

    async fn status(&self) -> Result<Box<NodeStatus>, Refusal> {
        if let Reply::Status(status) = self.ask(Command::Status).await? { Ok(status) } else { Err(unexpected()) }
    }

    async fn roll(&self) -> Result<Box<RollShown>, Refusal> {
        if let Reply::Roll(roll) = self.ask(Command::Roll).await? { Ok(roll) } else { Err(unexpected()) }
    }
}

impl State {
    fn apply(&self, host: &Host) {
        let Conditions { blocked, refused, .. } = &self.conditions;
        let has_changed = host.denylist.send_if_modified(|list| {
            let differs = (&list.tenants, &list.apps) != (blocked, refused);
            (list.tenants, list.apps) = (blocked.clone(), refused.clone());
            differs
        });
        if has_changed {
            host.apps.changed(None);
        }
        host.conditions.send_if_modified(|admission| {
            let before = admission.clone();
            self.conditions.apply(admission, self.offer, self.is_only_operator);
            *admission != before
        });
    }
}

fn operators(roll: &RollShown) -> usize {
    roll.members.iter().filter(|member| member.excluded.is_none_or(|from| from > wall())).count()
}

fn unexpected() -> Refusal {
    Refusal::definite(Code::Unsupported, "unexpected response type from the node: this is a bug")
}
