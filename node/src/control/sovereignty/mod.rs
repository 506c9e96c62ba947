//! Routes that show who controls the mesh: shares, attestors' claims, and the effect of losing a part of it.

mod claims;
mod whatif;

use axum::{Json, Router, extract::State, routing::get};
use bocage_protocol::{
    command::{Command, Reply},
    shares::MeshView,
};

use super::{
    Control, roll,
    routes::{COMMAND_MAX, No, Said, Shared, ask, unexpected},
};

pub use self::{
    claims::Claim,
    whatif::{Availability, Fault, Forecast, Side},
};
pub use bocage_api::shares::{CappedShare, Distribution, Measures, MeshNode, MeshStatus, Share};

#[derive(utoipa::OpenApi)]
#[openapi(paths(mesh_status, claims::list_claims, claims::publish_claim, whatif::forecast))]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new()
        .route("/v1/mesh", get(mesh_status))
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

/// Get the shares of placed work by operator, owner and country.
#[utoipa::path(get, path = "/v1/mesh", tag = "mesh", responses((status = 200, body = MeshStatus)))]
async fn mesh_status(State(control): State<Shared>) -> Said<MeshStatus> {
    let (view, roll) = (view(&control).await?, roll::shown(&control).await?);
    Ok(Json(MeshStatus::of(&view, Some(&roll))))
}
