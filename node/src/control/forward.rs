//! Tenant reads through a node that does not host the app.
//!
//! Replicas refuse that node's own reads. It forwards the tenant's request, unchanged, to the cell's leader, which
//! checks the signature as it does over TCP. The signature covers the method, path and query and is accepted once per
//! node, so the forwarding node sees only what the tenant asked for.
use std::time::Duration;

use axum::{
    Router,
    body::{Body, HttpBody as _},
    extract::{Path, Request, State},
    http::StatusCode,
    middleware::Next,
    response::Response,
};
use bocage_protocol::{id::CellId, refusal::Code};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use serde::Deserialize;
use tokio::time::timeout;

use super::{
    HEADER_BYTES_MAX, HEADERS_MAX,
    auth::AUTHORIZATION,
    routes::{DEPLOY_MAX, Known, No, Shared, describe, hosted, no},
};
use crate::transport::{Mesh, Purpose};

/// Longer than any handler takes to produce its response head.
const RESPONSE_MAX: Duration = DEPLOY_MAX.saturating_add(Duration::from_secs(10));

#[derive(Deserialize)]
pub(super) struct CellPath {
    cell: CellId,
}

/// Middleware: lets this node answer if it may read the app, and forwards the request otherwise.
pub(super) async fn to_member(
    State(control): State<Shared>,
    known: Known,
    Path(CellPath { cell }): Path<CellPath>,
    mut request: Request,
    next: Next,
) -> Result<Response, No> {
    // Checked first because it needs no quorum: CRDT stores stay readable in a partition.
    if hosted(&control, cell).await?.is_some_and(|app| app.is_readable_by(control.me)) {
        let (head, body) = request.into_parts();
        let again = body.is_end_stream().then(|| Request::from_parts(head.clone(), Body::empty()));
        let response = next.clone().run(Request::from_parts(head, body)).await;
        match again {
            // The leader refuses a node whose last place has ended, before that node has heard of it.
            Some(again) if response.status() == StatusCode::FORBIDDEN => request = again,
            _ => return Ok(response),
        }
    }
    let app = describe(&control, known, cell).await?;
    if app.is_readable_by(control.me) {
        return Ok(next.run(request).await);
    }
    if !request.headers().contains_key(AUTHORIZATION) {
        if request.uri().path() == format!("/v1/cells/{cell}") {
            // The status is the routing description, which lacks only the names of secrets.
            return Ok(next.run(request).await);
        }
        let detail = format!(
            "this node does not host {}, so reading its data requires the tenant's signature: upgrade the bocage CLI, \
             or use a node that `bocage status -v` lists",
            app.app
        );
        return Err(no(Code::Unauthorised, detail));
    }
    let leader = app.leader.ok_or_else(|| no(Code::NotLeader, "the app has no leader: try again"))?;
    let response = timeout(RESPONSE_MAX, control.mesh.request(leader, request)).await;
    response.unwrap_or_else(|late| Err(late.into())).map_err(|error| {
        no(Code::Unreachable, format!("cannot forward the request to node {}: {error}; try again", leader.short()))
    })
}

/// Answers the requests that peers forward. The transport limits each peer's streams.
pub(super) async fn serve(router: Router, mesh: &Mesh) {
    let Some(mut incoming) = mesh.acceptor(Purpose::Control) else { return };
    let mut server = hyper::server::conn::http1::Builder::new();
    server.timer(TokioTimer::new()).header_read_timeout(HEADERS_MAX).max_buf_size(HEADER_BYTES_MAX as usize);
    while let Some((peer, stream)) = incoming.recv().await {
        let router = router.clone().layer(axum::Extension(peer));
        tokio::spawn(server.serve_connection(TokioIo::new(stream), TowerToHyperService::new(router)));
    }
}
