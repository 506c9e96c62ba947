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
        backup::{Plan, Restoring},
        internal::succeed_backup_plan,
    },
    cell::{Description, history::Incident, state::RULES_OF_HOSTING},
    codec,
    id::CellId,
    refusal::Code,
    time::Timestamp,
};
use serde::Deserialize;
use utoipa::OpenApi;

use super::{
    Control,
    routes::{Known, No, Said, Shared, decode, describe, no},
    trees::Hosted,
};
use crate::{apps::Host, history::record_incident, time};

pub use bocage_api::backups::{BackupStatus, LastBackup};

/// Attempts at a change of the backup plan that conflicts with a node's.
const UPDATE_TRIES_MAX: usize = 8;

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
