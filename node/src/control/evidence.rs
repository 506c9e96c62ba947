//! Collects the voters' signatures on the history of an app's holders.

use axum::{
    Extension,
    body::Bytes,
    extract::{Path, State},
};
use bocage_protocol::{
    attestation,
    cell::{Answer, Description, Query, history::roster, state::RESPONSES_STORE},
    codec,
    id::{CellId, NodeId},
    refusal::Code,
};
use bocage_task::blocking;
use futures::future::join_all;
use utoipa::OpenApi;

use super::{
    Control,
    events::{fetch, own, view},
    routes::{Known, No, Shared, must_be_tenant, no, read, unexpected},
};
use crate::{
    history::evidence::{Attestation, Proof},
    settings::{Folder, wall},
};

/// Served only to the app's other nodes.
pub(super) const PEER_PATH: &str = "/v1/peer/attestation/{cell}";

#[derive(OpenApi)]
#[openapi(paths(evidence, faults))]
pub(super) struct Api;

/// Get the signed history of the nodes that held an app, as the CBOR of a `Proof`.
#[utoipa::path(get, path = "/v1/cells/{cell}/evidence", params(("cell" = String, Path)),
    responses((status = 200, body = Vec<u8>)))]
pub(super) async fn evidence(
    State(control): State<Shared>,
    known: Known,
    Path(cell): Path<CellId>,
) -> Result<Bytes, No> {
    must_be_tenant(known, own(&control, cell).await?.tenant)?;
    let Answer::Ledger(Some(answer)) = read(&control, known, cell, Query::Ledger).await? else {
        return Err(unexpected());
    };
    let ((ledger, handovers), app) = (*answer, own(&control, cell).await?);
    let unconfirmed = || {
        no(Code::Conflict, "neither you nor a majority of the app's earlier voters have confirmed its present voters")
    };
    let authority = app.authority.clone().ok_or_else(unconfirmed)?;
    let mut proof = Proof {
        tenant: authority.lineage,
        claim: authority.claim,
        handovers,
        ledger: codec::encode(&ledger),
        attestations: Vec::new(),
    };
    let (voters, hash) = (roster(app.voters()), ledger.hash());
    let claim = proof.claim.open().map_err(|_| unconfirmed())?;
    if !proof.follow(&claim).is_ok_and(|(last, _)| last == voters) {
        let will_sign = |node: &NodeId| voters.contains(node) && view(&control, &app).reaches(*node);
        if app.history().is_some_and(|head| head.endorsers.iter().any(will_sign)) {
            return Err(no(Code::Unreachable, "the app's voters have just changed: try again"));
        }
        return Err(unconfirmed());
    }
    // One voter's bad answer must not spoil the others' signatures.
    let answers = join_all(voters.iter().map(|voter| attestation_of(&control, &app, *voter)).collect::<Vec<_>>()).await;
    let valid = answers.into_iter().zip(&voters).filter_map(|(answer, voter)| {
        let (by, _) = answer.as_ref()?.verify(app.tenant, &claim, &voters, hash).ok()?;
        answer.filter(|_| {
            by.node == *voter && app.members.iter().any(|it| it.node == by.node && it.operator == by.operator_id())
        })
    });
    proof.attestations = valid.collect();
    proof.verify().map_err(|why| no(Code::Unreachable, format!("{why}: try again")))?;
    Ok(codec::encode(&proof).0)
}

/// Get the proofs of faults in an app's copies, as a CBOR list of byte strings.
#[utoipa::path(get, path = "/v1/cells/{cell}/evidence/faults", params(("cell" = String, Path)),
    responses((status = 200, body = Vec<u8>)))]
pub(super) async fn faults(State(control): State<Shared>, known: Known, Path(cell): Path<CellId>) -> Result<Bytes, No> {
    must_be_tenant(known, own(&control, cell).await?.tenant)?;
    let query = Query::Get { store: RESPONSES_STORE.into(), key: attestation::Proof::KEY.into() };
    let Answer::Value(proofs) = read(&control, known, cell, query).await? else { return Err(unexpected()) };
    Ok(proofs.map_or_else(|| codec::encode(&Vec::<codec::Blob>::new()), |it| it.value).0)
}

async fn attestation_of(control: &Control, app: &Description, voter: NodeId) -> Option<Attestation> {
    if voter == control.me {
        return attest(control, app).await;
    }
    let request = http::Request::get(PEER_PATH.replace("{cell}", &app.cell.to_string()));
    codec::decode("attestation", &fetch(control, voter, request).await?).ok()
}

/// The transport has authenticated the peer, which has no say in what is signed.
pub(super) async fn for_peer(
    State(control): State<Shared>,
    Extension(peer): Extension<NodeId>,
    Path(cell): Path<CellId>,
) -> Result<Bytes, No> {
    let app = own(&control, cell).await?;
    if !app.is_hosted_by(peer) {
        return Err(no(Code::Unauthorised, "the calling node does not host this app"));
    }
    let attestation =
        attest(&control, &app).await.ok_or_else(|| no(Code::Unreachable, "this voter cannot sign now"))?;
    Ok(codec::encode(&attestation).0)
}

/// A voter that is cut off signs nothing, because its replica may be out of date.
async fn attest(control: &Control, app: &Description) -> Option<Attestation> {
    app.leader.filter(|_| view(control, app).has_quorum())?;
    // From disk, because the certificate is renewed while the node runs.
    let path = control.folder.clone();
    let folder = blocking(move || Folder::open(&path, wall())).await;
    let folder = folder.inspect_err(|error| tracing::warn!(%error, "cannot sign evidence")).ok()?;
    Attestation::of(app, &folder.identity, wall())
}
