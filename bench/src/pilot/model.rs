//! What must be true of the mesh, given the operations so far.
use std::{collections::BTreeSet, time::Instant};

use anyhow::Context as _;

use super::{
    harness::cli::Tenant,
    workload::{Endpoint, Kind, project::Project, writer::Writer},
};
use crate::demo::Node;

#[derive(Default)]
pub(super) struct Model {
    /// In the order of their deploys.
    pub(super) apps: Vec<App>,
    pub(super) deleted: Vec<DeletedApp>,
    /// The mesh is promised to survive one failure at a time.
    pub(super) dead: Option<Node>,
    /// How many more operators can go for good, so that a repair still finds a fourth.
    pub(super) spare_operators: usize,
    /// Some nodes still run the last release.
    pub(super) is_mixed: bool,
    /// The operators whose daemons do.
    pub(super) outdated: BTreeSet<String>,
}

pub(super) struct App {
    /// The release that it must serve.
    pub(super) project: Project,
    pub(super) tenant: Tenant,
    pub(super) endpoint: Endpoint,
    pub(super) writer: Writer,
    /// It suffers a fault that it was not promised to survive, and may be down until that ends.
    pub(super) is_excused: bool,
    /// The ids of all backups that were ever listed, none of which is old enough to expire. `None` if backups are off.
    pub(super) backups: Option<BTreeSet<String>>,
}

pub(super) struct DeletedApp {
    pub(super) name: String,
    pub(super) tenant: Tenant,
    pub(super) endpoint: Endpoint,
}

impl Model {
    pub(super) fn app(&self, name: &str) -> anyhow::Result<&App> {
        self.apps.iter().find(|app| app.name() == name).with_context(|| format!("the model has no app {name}"))
    }

    pub(super) fn app_mut(&mut self, name: &str) -> anyhow::Result<&mut App> {
        self.apps.iter_mut().find(|app| app.name() == name).with_context(|| format!("the model has no app {name}"))
    }

    pub(super) fn serving(&self) -> impl Iterator<Item = &App> {
        self.apps.iter().filter(|app| !app.is_excused)
    }

    pub(super) fn databases(&self) -> impl Iterator<Item = &App> {
        self.serving().filter(|app| app.project.kind.is_database())
    }

    pub(super) fn of_kind(&self, kind: Kind) -> impl Iterator<Item = &App> {
        self.serving().filter(move |app| app.project.kind == kind)
    }

    pub(super) fn cached(&self) -> impl Iterator<Item = &App> {
        self.serving().filter(|app| app.project.has_cache)
    }

    pub(super) fn backed_up(&self) -> impl Iterator<Item = &App> {
        self.serving().filter(|app| app.backups.is_some())
    }

    /// Stops the app's writer, and expects the app to stay away.
    pub(super) fn delete(&mut self, name: &str) {
        for App { project, tenant, endpoint, .. } in self.apps.extract_if(.., |app| app.name() == name) {
            self.deleted.push(DeletedApp { name: project.name, tenant, endpoint });
        }
    }

    pub(super) fn next_number(&self) -> usize {
        self.apps.len() + self.deleted.len()
    }

    pub(super) fn dead_operator(&self) -> Option<&str> {
        self.dead.as_ref().map(|node| &*node.operator)
    }

    /// Starts the clock for every excused app, and returns their names.
    pub(super) fn end_excuses(&mut self) -> Vec<String> {
        let mut names = Vec::new();
        for app in self.apps.iter_mut().filter(|app| app.is_excused) {
            app.is_excused = false;
            app.writer.record().history.excuse_until(Instant::now());
            names.push(app.name().to_owned());
        }
        names
    }

    pub(super) fn acknowledged_writes(&self) -> usize {
        let with_data = self.apps.iter().filter(|app| app.project.kind.has_data());
        with_data.map(|app| app.writer.record().history.acknowledged_writes()).sum()
    }
}

impl App {
    pub(super) fn name(&self) -> &str {
        &self.project.name
    }
}
