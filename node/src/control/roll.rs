//! The charter, members and motions of the mesh, as this node knows them; and the way in for what operators sign.
use axum::{Json, body::Bytes, extract::State, http::StatusCode};
use bocage_protocol::{
    charter::{Papers, RollShown},
    command::{Command, Reply},
    refusal::Code,
};

use super::routes::{COMMAND_MAX, No, Said, Shared, ask, decode, no, unexpected};

pub use bocage_api::roll::{Alias, Attestor, Charter, Motion, Operator, Party, Roll};

/// Get the mesh's charter, members and proposals.
#[utoipa::path(get, path = "/v1/roll", responses((status = 200, body = Roll)))]
pub(super) async fn roll(State(control): State<Shared>) -> Said<Roll> {
    Ok(Json(Roll::of(&shown(&control).await?)))
}

pub(super) async fn shown(control: &super::Control) -> Result<RollShown, No> {
    let Reply::Roll(shown) = ask(control, COMMAND_MAX, Command::Roll).await? else { return Err(unexpected()) };
    Ok(*shown)
}

/// Submit a signed proposal, ballots or an invite. The body is the CBOR of `Papers`.
#[utoipa::path(post, path = "/v1/papers", request_body = Vec<u8>,
    responses((status = 204), (status = 400, body = super::api::Problem)))]
pub(super) async fn papers(State(control): State<Shared>, body: Bytes) -> Result<StatusCode, No> {
    let papers: Papers = decode("papers", &body)?;
    for statement in &papers.statements {
        statement.check().map_err(|error| no(Code::Unauthorised, error.to_string()))?;
    }
    let Reply::Done = ask(&control, COMMAND_MAX, Command::Papers(Box::new(papers))).await? else {
        return Err(unexpected());
    };
    Ok(StatusCode::NO_CONTENT)
}
