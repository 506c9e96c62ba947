//! Lists and publishes claims.

use axum::{
    Json,
    body::Bytes,
    extract::{Query, State},
    http::StatusCode,
};
use bocage_protocol::{
    claims::{Attested, Fact, Validity},
    codec,
    command::Command,
    refusal::Code,
};
use data_encoding::BASE64;
use serde::Deserialize;

use crate::control::{
    api::Problem,
    roll,
    routes::{COMMAND_MAX, Known, No, Said, Shared, ask, decode, no},
};

pub use bocage_api::claims::Claim;

/// List the claims that this node knows, including lapsed ones.
#[utoipa::path(get, path = "/v1/claims", responses((status = 200, body = Vec<Claim>)))]
pub(super) async fn list_claims(State(control): State<Shared>) -> Said<Vec<Claim>> {
    let (view, roll) = (super::view(&control).await?, roll::shown(&control).await?);
    let names = bocage_api::shares::operator_names(&view, Some(&roll));
    let claims = view.claims.all().map(|Attested { attestor, attestation, validity }| {
        let (kind, value) = match &attestation.fact {
            Fact::Owner(name) => ("owner", name.clone()),
            Fact::OwnerJurisdiction(code) => ("owner-jurisdiction", code.to_string()),
            Fact::Certification(name) => ("certification", name.clone()),
        };
        let state = match validity {
            Validity::Valid => "valid",
            Validity::Expired => "expired",
            Validity::Revoked => "revoked",
        };
        Claim {
            id: attestation.id(*attestor).to_string(),
            operator: names.get(&attestation.operator).cloned().unwrap_or_else(|| attestation.operator.short()),
            operator_id: attestation.operator.to_string(),
            site: attestation.site.as_ref().map(ToString::to_string),
            kind: kind.into(),
            value,
            attestor: view.claims.attestors().get(attestor).cloned(),
            attestor_id: attestor.to_string(),
            state: state.into(),
            issued_ms: attestation.issued.0,
            expires_ms: attestation.expires.0,
            document: BASE64.encode(&codec::encode(attestation)),
        }
    });
    let mut claims: Vec<_> = claims.collect();
    claims.sort_by(|a, b| (&a.operator, &a.kind, &a.value).cmp(&(&b.operator, &b.kind, &b.value)));
    Ok(Json(claims))
}

#[derive(Deserialize)]
pub(super) struct Options {
    #[serde(default)]
    unlisted: bool,
}

/// Publish a claim or a revocation. The body is the CBOR of `Signed<Attestation>`.
#[utoipa::path(post, path = "/v1/claims", request_body = Vec<u8>,
    params(("unlisted" = Option<bool>, Query, description = "Accept an attestor that the charter does not name")),
    responses((status = 204), (status = 400, body = Problem)))]
pub(super) async fn publish_claim(
    State(control): State<Shared>,
    known: Known,
    Query(Options { unlisted }): Query<Options>,
    body: Bytes,
) -> Result<StatusCode, No> {
    // Such a claim uses the operator's quota for years, and anyone can make a tenant key.
    if unlisted && !known.0.is_operator() {
        return Err(no(Code::Unauthorised, "only this node's operator can introduce a claim by an unlisted attestor"));
    }
    // Checked here as well, so that the state machine's thread never hashes a large upload.
    if body.len() > bocage_protocol::record::CONTENT_BYTES_MAX {
        return Err(no(Code::Invalid, "the claim is too large"));
    }
    ask(&control, COMMAND_MAX, Command::Attest { claim: Box::new(decode("claim", &body)?), unlisted }).await?;
    Ok(StatusCode::NO_CONTENT)
}
