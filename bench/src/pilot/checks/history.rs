//! A database that could be restored to a moment still can after its copies have moved or rested.
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde::Deserialize;

use super::Property;
use crate::pilot::{harness::retry, model::App, session::Session, workload::timeline::now_ms};

/// A new copy fetches the history after it has become current.
const FETCH_PATIENCE: Duration = Duration::from_mins(1);

#[derive(Deserialize)]
struct Volumes {
    history: Option<History>,
}

#[derive(Deserialize)]
struct History {
    from_ms: u64,
}

/// The apps whose history reached back to a moment.
pub(crate) struct Mark {
    time_ms: u64,
    apps: Vec<String>,
}

impl Mark {
    /// Fails if a database that should have a history has none.
    pub(crate) async fn set(session: &Session<'_>) -> anyhow::Result<Self> {
        let mut apps = Vec::new();
        for app in session.model.databases().filter(|app| app.project.has_history || app.backups.is_some()) {
            let has_history = async || since_ms(session, app).await?.context("it has no point-in-time history");
            let found = retry(FETCH_PATIENCE, has_history).await;
            found.map_err(|error| Property::Recall.violation(format!("{}: {error:#}", app.name())))?;
            apps.push(app.name().to_owned());
        }
        session.cli().journal.comment(format!("{} databases have a history", apps.len()));
        Ok(Self { time_ms: now_ms(), apps })
    }

    /// For one app, at a moment that no history reaches.
    pub(crate) fn before_the_run(self, app: &str) -> Self {
        const DAY_MS: u64 = 86_400_000;
        Self { time_ms: self.time_ms - DAY_MS, apps: vec![app.to_owned()] }
    }

    /// Adds a violation for each app that has lost the moment, and returns their number.
    pub(crate) async fn check(&self, session: &mut Session<'_>) -> usize {
        let mut lost = Vec::new();
        // The copies fetch their histories side by side.
        let deadline = Instant::now() + FETCH_PATIENCE;
        for name in &self.apps {
            let is_kept = async || {
                let since_ms = since_ms(session, session.model.app(name)?).await?.context("it has none")?;
                ensure!(since_ms <= self.time_ms, "it now begins {} ms later", since_ms - self.time_ms);
                Ok(())
            };
            if let Err(error) = retry(deadline.saturating_duration_since(Instant::now()), is_kept).await {
                lost.push(Property::Recall.violation(format!("{name} lost its point-in-time history: {error:#}")));
            }
        }
        let count = lost.len();
        session.step.violations.extend(lost);
        count
    }
}

async fn since_ms(session: &Session<'_>, app: &App) -> anyhow::Result<Option<u64>> {
    let volumes: Volumes = session.cli().tenant(app.tenant, &["volumes", "list", app.name()]).query().await?;
    Ok(volumes.history.map(|history| history.from_ms))
}
