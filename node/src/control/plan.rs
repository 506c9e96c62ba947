//! The preview of a placement, with its round trips.

use axum::{
    Json,
    body::Bytes,
    extract::{Query, State},
};
use bocage_api::health::room::Failover;
use bocage_formats::fill;
use bocage_protocol::{
    birth::Distances,
    cell,
    command::{Command, Reply},
    id::TenantId,
    internal::needs_successor,
    placement::{self, Grade, Policy},
    refusal::Code,
};
use serde::Deserialize;

use super::{
    api,
    routes::{COMMAND_MAX, Known, No, Said, Shared, ask, decode, must_be_tenant, no, unexpected},
};

pub use bocage_api::plan::{FullPlan, Near, RoundTrip};

#[derive(Deserialize)]
pub(super) struct Wanted {
    tenant: Option<TenantId>,
    near: Option<String>,
}

/// Preview where a deploy would place an app.
///
/// The body is a CBOR-encoded `Policy`. `near` names an app of `tenant` that the instances should be close to.
#[utoipa::path(post, path = "/v1/plan", request_body = Vec<u8>,
    params(("tenant" = Option<String>, Query), ("near" = Option<String>, Query)),
    responses((status = 200, body = api::Plan)))]
pub(super) async fn plan(
    State(control): State<Shared>,
    known: Known,
    Query(wanted): Query<Wanted>,
    body: Bytes,
) -> Said<FullPlan> {
    let policy: Policy = decode("policy", &body)?;
    let mut exists = false;
    if wanted.near.is_some() {
        let tenant = wanted.tenant.ok_or_else(|| no(Code::Invalid, "near needs the app's tenant: add tenant=ID"))?;
        must_be_tenant(known, tenant)?;
        let found = ask(&control, COMMAND_MAX, Command::Apps { tenant, app: wanted.near.clone() }).await?;
        exists = matches!(found, Reply::Apps(apps) if !apps.is_empty());
    }
    // An existing app may be above the limit, so that only explains a failure.
    let oversize = cell::data::check_volume_size(&policy, None).err();
    let needs_successor = needs_successor(&policy);
    let command = Distances::ask(policy, wanted.tenant.zip(wanted.near.as_deref()));
    let planned = ask(&control, COMMAND_MAX, command).await.map_err(|refused| oversize.map_or(refused, No));
    let Reply::Planned(mut plan) = planned? else { return Err(unexpected()) };
    let distances = Distances::take(&mut plan);
    let shown = |it: placement::RoundTrip| fill!(RoundTrip { ms: it.ms, measured: it.is_measured });
    let near = wanted.near.map(|app| fill!(Near { app, exists, round_trip: distances.near.map(shown) }));
    let failover = needs_successor.then(|| Failover::planned(&plan, distances.successor));
    if needs_successor {
        // Reserves cover one operator or site.
        plan.grade = plan.grade.min(if distances.successor.is_some() { Grade::Site } else { Grade::Nothing });
    }
    Ok(Json(fill!(FullPlan { plan: (*plan).into(), fsync: distances.fsync.map(shown), near, failover })))
}
