//! An app's backup plan, and the mark on one that is being restored.

use axum::{
    Json, Router,
    body::Bytes,
    extract::{Path, Query, State},
    routing::{get, post, put},
};
use bocage_protocol::{
    app::{
        Record,
        backup::{Archive, Plan, Progress, Restoring},
        internal::succeed_backup_plan,
    },
    cell::{Description, history::Incident, state::RULES_OF_HOSTING},
    codec,
    id::CellId,
    refusal::Code,
    time::Timestamp,
};
use serde::{Deserialize, Serialize};
use utoipa::{OpenApi, ToSchema};

use super::{
    Control,
    routes::{Known, No, Said, Shared, decode, describe, no},
    trees::Hosted,
};
use crate::{
    apps::Host,
    history::{health::backups::trouble, record_incident, wording::plain},
    time,
};

/// Attempts at a change of the backup plan that conflicts with a node's.
const UPDATE_TRIES_MAX: usize = 8;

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
    pub(super) fn of(app: &Description) -> Option<Self> {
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

#[derive(OpenApi)]
#[openapi(paths(backup_plan, set_backup_plan, request_backup, mark_restoring))]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new()
        .route("/v1/cells/{cell}/backups", get(backup_plan).put(set_backup_plan))
        .route("/v1/cells/{cell}/backups/now", post(request_backup))
        .route("/v1/cells/{cell}/restoring", put(mark_restoring))
}

/// Get the app's backup `Plan` or null, in CBOR. For a deleted app, it is the last one.
#[utoipa::path(get, path = "/v1/cells/{cell}/backups", params(("cell" = String, Path)), responses((status = 200, body = Vec<u8>)))]
async fn backup_plan(State(control): State<Shared>, known: Known, Path(cell): Path<CellId>) -> Result<Bytes, No> {
    let plan = Option::<Plan>::read(&describe(&control, known, cell).await?).flatten();
    Ok(codec::encode(&plan.filter(Plan::is_valid)).0)
}

/// Replace the app's backup plan with the `Plan` or null in the CBOR body.
#[utoipa::path(put, path = "/v1/cells/{cell}/backups", params(("cell" = String, Path)), request_body = Vec<u8>, responses((status = 200)))]
async fn set_backup_plan(
    host: Hosted,
    State(control): State<Shared>,
    known: Known,
    Path(cell): Path<CellId>,
    body: Bytes,
) -> Result<(), No> {
    let plan: Option<Plan> = decode("backup plan", &body)?;
    if plan.as_ref().is_some_and(|plan| !plan.is_valid()) {
        return Err(no(Code::Invalid, "the plan's interval or retention is out of range"));
    }
    let rewrapped = |app: &Description| rewrapped(Option::<Plan>::read(app)??, plan.as_ref()?);
    let successor = |app: &Description| {
        let mut plan = plan.clone()?;
        succeed_backup_plan(&mut plan, app, time::now());
        Some(plan)
    };
    let (app, _) = update(&host, &control, known, cell, |app| Ok(rewrapped(app).or_else(|| successor(app)))).await?;
    if rewrapped(&app).is_none() {
        record_incident(&host, &app, Incident::BackupsSet { target: plan.map(|it| it.target) }).await;
    }
    Ok(())
}

/// If only the tenant's own copy of the settings has changed, the plan keeps its schedule and its chain of changes.
fn rewrapped(mut old: Plan, new: &Plan) -> Option<Plan> {
    let for_nodes = |plan: &Plan| (plan.target.clone(), plan.every, plan.keep, plan.access.body.clone());
    (for_nodes(&old) == for_nodes(new) && old.own != new.own).then(|| {
        old.own = new.own.clone();
        old
    })
}

#[derive(Deserialize)]
struct How {
    #[serde(default)]
    full: bool,
}

/// Ask for a backup. It has ended once the status has `backups.answered` at or above the number returned.
#[utoipa::path(post, path = "/v1/cells/{cell}/backups/now", params(("cell" = String, Path), ("full" = Option<bool>, Query)),
    responses((status = 200, body = u64)))]
async fn request_backup(
    host: Hosted,
    State(control): State<Shared>,
    known: Known,
    Path(cell): Path<CellId>,
    Query(how): Query<How>,
) -> Said<u64> {
    let request = |app: &Description| {
        let mut plan = Plan::of(app).ok_or_else(|| no(Code::NotFound, format!("{} has no backups", app.app)))?;
        plan.requested = time::now().max(Timestamp(plan.requested.0.saturating_add(1)));
        if how.full {
            plan.requested_full = plan.requested;
        }
        Ok(Some(plan))
    };
    Ok(Json(update(&host, &control, known, cell, request).await?.1.map_or(0, |plan| plan.requested.0)))
}

/// Set or clear the mark on a new app whose data is incomplete. The body is a `Restoring` in CBOR.
#[utoipa::path(put, path = "/v1/cells/{cell}/restoring", params(("cell" = String, Path)), request_body = Vec<u8>, responses((status = 200)))]
async fn mark_restoring(
    host: Hosted,
    State(control): State<Shared>,
    known: Known,
    Path(cell): Path<CellId>,
    body: Bytes,
) -> Result<(), No> {
    let mark: Restoring = decode("mark", &body)?;
    update(&host, &control, known, cell, |_| Ok(mark)).await.map(drop)
}

async fn update<R: Record>(
    host: &Host,
    control: &Control,
    known: Known,
    cell: CellId,
    new: impl Fn(&Description) -> Result<R, No>,
) -> Result<(Description, R), No> {
    for _ in 0..UPDATE_TRIES_MAX {
        let app = describe(control, known, cell).await?;
        if app.rules < RULES_OF_HOSTING {
            return Err(no(Code::Unsupported, "one of the app's voters is too old for this command"));
        }
        let record = new(&app)?;
        match host.apps.write(&app, &record.replacing(&app)).await {
            Err(refusal) if refusal.code == Code::Conflict => {}
            result => return result.map(|_| (app, record)).map_err(No),
        }
    }
    Err(no(Code::Conflict, "the app's nodes keep changing this setting: try again"))
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, time::Duration};

    use bocage_protocol::app::certificates::SealedKey;

    use super::*;

    #[test]
    fn a_plan_continues_if_only_the_tenants_copy_of_it_changes() {
        let plan = |credentials: &str, own: &str, set: u64| {
            let (day, access) = (Duration::from_hours(24), SealedKey::new(credentials.into(), BTreeMap::new()));
            let mut plan = Plan::new("s3://vault/shop".into(), day, day, access, own.into());
            plan.set = Timestamp(set);
            plan
        };
        let old = plan("first", "for the old key", 1);
        let continued = rewrapped(old.clone(), &plan("first", "for the new key", 2));
        assert_eq!(continued, Some(plan("first", "for the new key", 1)));
        assert_eq!(rewrapped(old, &plan("second", "for the new key", 2)), None);
    }
}
