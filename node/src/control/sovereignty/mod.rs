//! Routes that show who controls the mesh: shares, attestors' claims, and the effect of losing a part of it.

mod claims;
mod gauges;
mod mesh;
mod whatif;

use std::collections::BTreeMap;

use axum::{Router, routing::get};
use bocage_protocol::{
    charter::RollShown,
    command::{Command, Reply},
    id::OperatorId,
    shares::MeshView,
};

pub(crate) use self::gauges::ShareGauges;
pub use self::{
    claims::Claim,
    mesh::{CappedShare, Distribution, Measures, MeshNode, MeshStatus, Share},
    whatif::{Availability, Fault, Forecast, Side},
};
use super::{
    Control,
    routes::{COMMAND_MAX, No, Shared, ask, unexpected},
};

#[derive(utoipa::OpenApi)]
#[openapi(paths(mesh::mesh_status, claims::list_claims, claims::publish_claim, whatif::forecast))]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new()
        .route("/v1/mesh", get(mesh::mesh_status))
        .route("/v1/claims", get(claims::list_claims).post(claims::publish_claim))
}

/// The routes that only one of an app's nodes can answer.
pub(super) fn app_routes() -> Router<Shared> {
    Router::new().route("/v1/cells/{cell}/whatif", get(whatif::forecast))
}

async fn view(control: &Control) -> Result<Box<MeshView>, No> {
    let Reply::Shares(view) = ask(control, COMMAND_MAX, Command::Shares).await? else { return Err(unexpected()) };
    Ok(view)
}

/// The names of the current members and of the operators whose nodes report.
fn operator_names(view: &MeshView, roll: Option<&RollShown>) -> BTreeMap<OperatorId, String> {
    let members = roll.into_iter().flat_map(|roll| &roll.members).filter(|member| member.excluded.is_none());
    let reporting = view.nodes.iter().map(|node| (node.by.operator, node.by.certificate.operator.name.clone()));
    members.map(|member| (member.operator.operator(), member.operator.name.clone())).chain(reporting).collect()
}
