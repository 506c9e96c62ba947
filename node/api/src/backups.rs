//! The state of an app's backups.

use bocage_protocol::{
    app::backup::{Archive, Plan, Progress},
    cell::Description,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{health::backups::trouble, time, wording::plain};

/// An app's backups, as its nodes have recorded them.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct BackupStatus {
    pub target: String,
    pub every_seconds: u64,
    pub keep_seconds: u64,
    /// `pending`, `running`, `ok`, `failed` or `overdue`.
    pub state: String,
    pub problem: Option<String>,
    pub last: Option<LastBackup>,
    pub next_ms: u64,
    /// The target has every write to the volumes from before this time. It stands still while there are none.
    pub archived_until_ms: Option<u64>,
    /// The node that is making a backup.
    pub node_id: Option<String>,
    /// The newest request for which an attempt has ended, and why that failed.
    pub answered: Option<u64>,
    pub error: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct LastBackup {
    pub id: String,
    pub time_ms: u64,
    pub size_bytes: u64,
    pub sent_bytes: u64,
}

impl BackupStatus {
    #[doc(hidden)]
    pub fn of(app: &Description) -> Option<Self> {
        let plan = Plan::of(app)?;
        let (progress, (state, problem)) = (Progress::of(app, &plan), trouble(app).unzip());
        let state = state.or(progress.running.map(|_| "running")).or(progress.last.as_ref().map(|_| "ok"));
        Some(Self {
            target: plain(&plan.target),
            every_seconds: plan.every.as_secs(),
            keep_seconds: plan.keep.as_secs(),
            state: state.unwrap_or("pending").into(),
            problem,
            next_ms: progress.due(app, &plan, time::now()).0,
            archived_until_ms: Archive::of(app, &plan).map(|it| it.until.0),
            node_id: progress.running.map(|(node, _)| node.to_string()),
            answered: progress.newest().map(|it| it.request.0),
            error: progress.failure.map(|(_, error)| plain(&error)),
            last: progress.last.map(|(_, it)| LastBackup {
                id: plain(&it.id),
                time_ms: it.time.0,
                size_bytes: it.size_bytes,
                sent_bytes: it.sent_bytes,
            }),
        })
    }
}
