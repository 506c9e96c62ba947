//! A mesh, its model and the step that is under way.
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::{
    NODES,
    booking::{self, Offer},
    checks::{
        self, Violation,
        availability::{Allowance, PAUSE_MAX},
        hygiene::LogReader,
    },
    harness::{cli::Cli, mesh::Mesh, retry, status::Status, vault::Vault},
    model::{App, Model},
    settling,
    workload::project::Images,
};
use crate::demo::Bocage;

/// More would take processor time from the mesh.
pub(super) const QUERIES_AT_ONCE: usize = 2;
const STATUS_PATIENCE: Duration = Duration::from_secs(30);

pub(super) struct Setup {
    pub(super) nodes: usize,
    pub(super) offer: Offer,
    /// Booking stops at this many `SQLite` databases, even if more fit.
    pub(super) databases_max: Option<usize>,
    /// Whether disks can be filled and clocks set.
    pub(super) with_faults: bool,
    pub(super) with_backups: bool,
    /// Whether all databases keep a point-in-time history, and not only those with backups.
    pub(super) with_history: bool,
    /// Whether every third `SQLite` database has an edge cache.
    pub(super) with_caches: bool,
    pub(super) write_interval: Duration,
    pub(super) slack: u32,
}

pub(super) struct Session<'a> {
    /// First, so that the writers stop before the mesh does.
    pub(super) model: Model,
    pub(super) mesh: Mesh,
    vault: Option<Vault>,
    pub(super) images: &'a Images,
    pub(super) setup: Setup,
    pub(super) step: Step,
    pub(super) logs: LogReader,
}

/// What an operation tells the checks that follow it.
pub(super) struct Step {
    pub(super) began: Instant,
    /// By app. Every other app may pause for [`PAUSE_MAX`].
    allowances: BTreeMap<String, Allowance>,
    /// Whether the nodes have a reason to log errors.
    pub(super) has_fault: bool,
    pub(super) violations: Vec<Violation>,
}

impl<'a> Session<'a> {
    pub(super) async fn start(bocage: &Bocage, images: &'a Images, setup: Setup) -> anyhow::Result<Self> {
        let vault = if setup.with_backups { Some(Vault::start().await?) } else { None };
        let environment = vault.as_ref().map(Vault::environment).unwrap_or_default();
        let mesh = Mesh::start(bocage, setup.nodes, setup.with_faults, environment)?;
        booking::set_offers(&mesh, setup.offer).await?;
        Ok(Self {
            model: Model { spare_operators: setup.nodes - usize::try_from(*NODES.start())?, ..Model::default() },
            mesh,
            vault,
            images,
            setup,
            step: Step::new(false),
            logs: LogReader::default(),
        })
    }

    /// Runs an action, lets the mesh settle, and runs the checks.
    pub(super) async fn step(
        &mut self,
        title: &str,
        action: impl AsyncFnOnce(&mut Self) -> anyhow::Result<()>,
    ) -> Result<(), Vec<Violation>> {
        self.cli().journal.heading(title);
        // The checks of one step take time, which the next step's window covers.
        let began = self.step.began;
        self.step = Step { began, ..Step::new(self.model.dead.is_some()) };
        let result = match action(self).await {
            Ok(()) => settling::settle(self).await,
            Err(error) => Err(error),
        };
        self.step.violations.extend(result.err().map(Violation::from));
        let now = Instant::now();
        checks::run(self, &(began..now)).await;
        self.step.began = now;
        let violations = std::mem::take(&mut self.step.violations);
        if violations.is_empty() { Ok(()) } else { Err(violations) }
    }

    pub(super) fn cli(&self) -> &Cli {
        &self.mesh.cli
    }

    pub(super) fn vault(&self) -> anyhow::Result<&Vault> {
        self.vault.as_ref().context("this run has no backup target")
    }

    /// Lets an app pause for longer than the others during this step.
    pub(super) fn allow(&mut self, app: &str, allowance: Allowance) {
        self.step.allowances.insert(app.to_owned(), allowance);
    }

    pub(super) fn allowance(&self, app: &str) -> Allowance {
        let allowance = self.step.allowances.get(app).cloned().unwrap_or(Allowance::of(PAUSE_MAX));
        Allowance { outage: allowance.outage * self.setup.slack, ..allowance }
    }

    pub(super) fn has_allowance(&self, app: &str) -> bool {
        self.step.allowances.contains_key(app)
    }

    pub(super) async fn status(&self, app: &App) -> anyhow::Result<Status> {
        let query = async || self.cli().tenant(app.tenant, &["status", app.name()]).query().await;
        retry(STATUS_PATIENCE, query).await.with_context(|| format!("{} has no status", app.name()))
    }

    /// Of the apps that must serve, by name.
    pub(super) async fn statuses(&self) -> anyhow::Result<BTreeMap<String, Status>> {
        let query = async |app: &App| anyhow::Ok((app.name().to_owned(), self.status(app).await?));
        stream::iter(self.model.serving()).map(query).buffered(QUERIES_AT_ONCE).try_collect().await
    }

    /// Runs a shell script in a database's container.
    pub(super) async fn exec(&self, app: &App, script: &str) -> anyhow::Result<String> {
        self.cli().tenant(app.tenant, &["exec", app.name(), "--", "sh", "-ec", script]).run().await
    }
}

impl Step {
    fn new(has_fault: bool) -> Self {
        Self { began: Instant::now(), allowances: BTreeMap::new(), has_fault, violations: Vec::new() }
    }
}
