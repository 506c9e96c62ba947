//! The preview of a placement, with its round trips.

use axum::{
    Json,
    body::Bytes,
    extract::{Query, State},
};
use bocage_protocol::{
    birth::Distances,
    cell,
    command::{Command, PlanShown, Reply},
    id::{NodeId, TenantId},
    internal::needs_successor,
    placement::{self, Grade, Policy},
    refusal::Code,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{
    api,
    routes::{COMMAND_MAX, Known, No, Said, Shared, ask, decode, must_be_tenant, no, unexpected},
};
use crate::history::health::room::Failover;

/// A plan and its round trips.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct FullPlan {
    #[serde(flatten)]
    pub plan: api::Plan,
    /// From the instance of an app with volumes to a quorum of its replicas.
    pub fsync: Option<RoundTrip>,
    /// Null unless the request named an app.
    pub near: Option<Near>,
    /// Null unless the app runs containers in one instance.
    #[serde(default)]
    #[doc(hidden)]
    pub failover: Option<Failover>,
}

/// The time for a message between two nodes and its answer.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct RoundTrip {
    pub ms: u64,
    /// Otherwise it is estimated from the nodes' countries.
    pub measured: bool,
}

/// The app that the planned one should be close to.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Near {
    pub app: String,
    pub exists: bool,
    /// From the farthest planned instance at home. Null without one, or if the app does not answer.
    pub round_trip: Option<RoundTrip>,
}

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
    let shown = |it: placement::RoundTrip| RoundTrip { ms: it.ms, measured: it.is_measured };
    let near = wanted.near.map(|app| Near { app, exists, round_trip: distances.near.map(shown) });
    let failover = needs_successor.then(|| failover(&plan, distances.successor));
    if needs_successor {
        // Reserves cover one operator or site.
        plan.grade = plan.grade.min(if distances.successor.is_some() { Grade::Site } else { Grade::Nothing });
    }
    Ok(Json(FullPlan { plan: (*plan).into(), fsync: distances.fsync.map(shown), near, failover }))
}

fn failover(plan: &PlanShown, successor: Option<NodeId>) -> Failover {
    let row = plan.placed.iter().find(|row| Some(row.node) == successor);
    let none = "no other node has room for it within the app's price limit, runs containers and is newer than 0.3.0";
    Failover {
        reserved: row.is_some(),
        successor: row.map(|row| row.node.to_string()),
        place: row.map(|row| format!("{} in {} ({})", row.operator_name, row.site, row.jurisdiction)),
        reason: row.is_none().then(|| none.to_owned()),
        data_grade: plan.grade,
    }
}
