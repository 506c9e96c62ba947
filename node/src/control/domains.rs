//! An app's hostnames, certificates and deploy tokens. One of the app's nodes answers.

use axum::{
    Json, Router,
    body::Bytes,
    extract::{Path, State},
    http::StatusCode,
    routing::{get, post, put},
};
use bocage_dns::{Lookup, Proof};
use bocage_protocol::{
    app::certificates::{Certificate, Certificates, Source, Stage},
    cell::Description,
    codec,
    id::CellId,
    refusal::Code,
};
use bocage_tls::Identity;
use futures::future::join_all;
use utoipa::OpenApi;

use super::{
    access::Served,
    routes::{Known, No, Said, Shared, decode, describe, no},
};
use crate::{
    public::{
        Address, Ca, Public, Sealed,
        certificates::{holders, seal, unseal},
    },
    settings::wall,
};

pub use bocage_api::domains::{Domain, DomainCertificate, Domains, check_upload};

#[derive(OpenApi)]
#[openapi(paths(list, addresses, check, upload, discard, authority), components(schemas(super::doctor::FullHealth)))]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new()
        .route("/v1/cells/{cell}/domains", get(list))
        .route("/v1/cells/{cell}/addresses", get(addresses))
        .route("/v1/cells/{cell}/domains/check", post(check))
        .route("/v1/cells/{cell}/certificates/{name}", put(upload).delete(discard))
        .route("/v1/cells/{cell}/authority", get(authority))
}

/// List an app's hostnames with the state of their certificates.
#[utoipa::path(get, path = "/v1/cells/{cell}/domains", params(("cell" = String, Path)),
    responses((status = 200, body = Domains)))]
async fn list(public: Served, State(control): State<Shared>, known: Known, Path(cell): Path<CellId>) -> Said<Domains> {
    Ok(Json(domains(&public, &describe(&control, known, cell).await?)))
}

/// List an app's routes and public TCP ports.
#[utoipa::path(get, path = "/v1/cells/{cell}/addresses", params(("cell" = String, Path)),
    responses((status = 200, body = Vec<Address>)))]
async fn addresses(
    public: Served,
    State(control): State<Shared>,
    known: Known,
    Path(cell): Path<CellId>,
) -> Said<Vec<Address>> {
    Ok(Json(public.addresses(&describe(&control, known, cell).await?).await))
}

fn domains(public: &Public, app: &Description) -> Domains {
    let (certificates, table) = (Certificates::of(app), public.host.apps.node.table());
    let domain = |name: String| {
        let (certificate, failure) = (certificates.find(&name), certificates.failures.get(&name));
        let custom = !public.setup.is_in_zone(&name);
        let was_proven = !custom || certificate.is_some_and(|it| it.source != Source::Uploaded);
        Domain {
            taken: table.of_cell(app.cell).is_some_and(|route| route.hosts.iter().all(|host| **host != *name)),
            proven: failure.map(|it| it.stage != Stage::Proof).or(was_proven.then_some(true)),
            automatic: public.can_certify(&name) && matches!(public.setup.ca, Some(Ca::Acme(_))),
            certificate: certificate.map(DomainCertificate::of),
            problem: failure.map(|it| it.reason.clone()),
            failures: failure.map_or(0, |it| it.count.max(certificates.failed_validations(&name))),
            retry_ms: failure.map(|it| it.retry.0),
            addresses: Vec::new(),
            custom,
            name,
        }
    };
    Domains {
        domains: public.hostnames(app).into_iter().map(domain).collect(),
        accounts: certificates.accounts.values().map(|account| account.uri.clone()).collect(),
        edges: Vec::new(),
    }
}

/// Look the app's domains up in DNS now, and retry the orders that were waiting for their records.
#[utoipa::path(post, path = "/v1/cells/{cell}/domains/check", params(("cell" = String, Path)),
    responses((status = 200, body = Domains)))]
async fn check(public: Served, State(control): State<Shared>, known: Known, Path(cell): Path<CellId>) -> Said<Domains> {
    let app = describe(&control, known, cell).await?;
    let mut all = domains(&public, &app);
    let lookups: Vec<_> = all.domains.iter_mut().filter(|it| it.custom).map(|it| look_up(&public, &app, it)).collect();
    join_all(lookups).await;
    if let Lookup::Addresses(edges) = public.addresses_of(&all.domains[0].name).await {
        all.edges = edges.iter().map(ToString::to_string).collect();
    }
    let retried = public.update(cell, |certificates, _| {
        for domain in all.domains.iter().filter(|it| it.proven == Some(true)) {
            match certificates.failures.get_mut(&domain.name) {
                Some(failure) if failure.stage == Stage::Proof => drop(certificates.failures.remove(&domain.name)),
                Some(failure) if failure.stage == Stage::Validation => failure.retry = wall(),
                _ => {}
            }
        }
    });
    retried.await?;
    Ok(Json(all))
}

async fn look_up(public: &Public, app: &Description, domain: &mut Domain) {
    match public.prove(&domain.name, app.tenant, &app.app).await {
        Proof::Proven if domain.proven == Some(true) => {}
        Proof::Proven => {
            (domain.proven, domain.problem, domain.retry_ms, domain.failures) = (Some(true), None, None, 0);
        }
        Proof::Absent(why) => (domain.proven, domain.problem) = (Some(false), Some(why)),
        Proof::Unknown(why) => (domain.proven, domain.problem) = (None, Some(why)),
    }
    if let Some(prover) = &public.setup.prover {
        domain.addresses = prover.addresses(&domain.name).await.iter().flatten().map(ToString::to_string).collect();
    }
}

/// Serve a hostname with the tenant's own certificate. The body is the CBOR of its PEM, `Sealed` to the app's nodes.
#[utoipa::path(put, path = "/v1/cells/{cell}/certificates/{name}",
    params(("cell" = String, Path), ("name" = String, Path)), request_body = Vec<u8>, responses((status = 204)))]
async fn upload(
    public: Served,
    State(control): State<Shared>,
    known: Known,
    Path((cell, name)): Path<(CellId, String)>,
    body: Bytes,
) -> Result<StatusCode, No> {
    if !public.hostnames(&describe(&control, known, cell).await?).contains(&name) {
        return Err(no(Code::NotFound, format!("{name} is not a hostname of this app")));
    }
    let pem = unseal(&decode::<Sealed>("certificate", &body)?.0, &public.host.apps.keys);
    let pem = pem.ok_or_else(|| no(Code::Conflict, "the app's nodes have changed: upload the certificate again"))?;
    let identity = Identity::from_pem(&pem, b"").map_err(|error| no(Code::Invalid, error.to_string()))?;
    check_upload(&identity, &name, wall()).map_err(|why| no(Code::Invalid, why))?;
    let names = [name];
    let certificate = |app: &_| seal(&identity, &names, Source::Uploaded, control.me, &holders(app));
    public.update(cell, |all, app| all.install(certificate(app))).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Discard a hostname's uploaded certificate, so that it gets an automatic one.
#[utoipa::path(delete, path = "/v1/cells/{cell}/certificates/{name}",
    params(("cell" = String, Path), ("name" = String, Path)), responses((status = 204)))]
async fn discard(
    public: Served,
    State(control): State<Shared>,
    known: Known,
    Path((cell, name)): Path<(CellId, String)>,
) -> Result<StatusCode, No> {
    describe(&control, known, cell).await?;
    let is_meant = |it: &Certificate| it.source == Source::Uploaded && it.names.contains(&name);
    public.update(cell, |all, _| all.issued.retain(|it| !is_meant(it))).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Get the tenant's claim, added domains and deploy tokens, as the CBOR of an optional `Authority`.
#[utoipa::path(get, path = "/v1/cells/{cell}/authority", params(("cell" = String, Path)),
    responses((status = 200, body = Vec<u8>)))]
async fn authority(State(control): State<Shared>, known: Known, Path(cell): Path<CellId>) -> Result<Bytes, No> {
    Ok(codec::encode(&describe(&control, known, cell).await?.authority).0)
}
