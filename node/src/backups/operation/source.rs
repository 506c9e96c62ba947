//! Opens the stream that an operation copies: from an S3 service by a read plan, or from another app's node.

use std::{io, time::Duration};

use axum::body::{Body, to_bytes};
use bocage_backup::internal::ReadPlan;
use bocage_protocol::{
    cell::Description,
    command::Command,
    id::{ContentHash, NodeId},
    internal::operation::Data,
};
use bocage_task::blocking;
use bytes::Bytes;
use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use hyper_util::rt::TokioIo;
use tokio::time::timeout;
use tokio_util::io::ReaderStream;

use super::{Backups, Failed};
use crate::{
    runtime::BoxError,
    transfer::ContentStore as _,
    transport::{Purpose, with_credit},
};

/// The header of a signed control request.
const SIGNATURE: &str = "bocage-authorization";
/// The limit of a request's body, in which a plan arrives.
const PLAN_BYTES_MAX: u64 = 64 << 20;
/// A source that sends nothing for this long has failed. It may have to repair a chunk first.
const STALL_MAX: Duration = Duration::from_mins(2);
const PIECE_BYTES: usize = 256 << 10;
const ERROR_BYTES_MAX: usize = 4 << 10;

type Pieces = BoxStream<'static, io::Result<Bytes>>;

impl Backups {
    /// Keeps a read plan for a day, if this node can follow it.
    pub(crate) async fn accept_plan(&self, key: &[u8], sealed: Vec<u8>) -> Result<(), BoxError> {
        let plan = ReadPlan::open(key, sealed.clone()).ok_or("the read plan is malformed")?;
        plan.probe(&self.client_for(&plan).await?).await?;
        let contents = self.contents.clone();
        Ok(blocking(move || contents.put(ContentHash::of(&sealed), &mut &sealed[..])).await?)
    }

    async fn client_for(&self, plan: &ReadPlan) -> Result<reqwest::Client, String> {
        self.outbound.client(plan.url().ok_or("the read plan is empty")?, plan.roots.as_deref()).await
    }

    pub(super) async fn open_source(&self, app: &Description, data: &Data) -> Result<Pieces, Failed> {
        let transient = |error: BoxError| Failed::Transient(error.to_string());
        match data {
            Data::Present => Ok(stream::empty().boxed()),
            Data::Backup { plan, key, .. } => self.follow_plan(app, *plan, key).await.map_err(transient),
            Data::App { cell, node, at_ms, .. } if *node == self.host.apps.me => {
                // The order alone does not show that the tenant owns the source.
                let source = self.host.apps.get(*cell).await.filter(|source| source.tenant == app.tenant);
                let source = source.ok_or_else(|| Failed::Rejected("this node no longer has the original".into()))?;
                let reader = self.data(&source, *at_ms).await.map_err(|error| Failed::Rejected(error.to_string()))?;
                Ok(ReaderStream::with_capacity(reader, PIECE_BYTES).boxed())
            }
            Data::App { node, path, signature, .. } => self.ask_holder(*node, path, signature).await,
        }
    }

    async fn follow_plan(&self, app: &Description, hash: ContentHash, key: &[u8]) -> Result<Pieces, BoxError> {
        let path = self.contents.path(hash);
        if !tokio::fs::try_exists(&path).await? {
            let from = app.voters().collect();
            self.host.apps.ask(Command::Bring { content: hash, size_bytes_max: PLAN_BYTES_MAX, from }).await?;
        }
        let plan = ReadPlan::open(key, tokio::fs::read(path).await?).ok_or("this node's read plan is damaged")?;
        let client = self.client_for(&plan).await?;
        Ok(plan.read(client))
    }

    async fn ask_holder(&self, node: NodeId, path: &str, signature: &str) -> Result<Pieces, Failed> {
        let request = async {
            self.host.link_to(node).await;
            let stream = with_credit(self.host.mesh.open(node, Purpose::Tunnel).await?);
            let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
            tokio::spawn(connection);
            let request = http::Request::post(path).header(SIGNATURE, signature).body(Body::empty())?;
            Ok::<_, BoxError>(timeout(STALL_MAX, sender.send_request(request)).await??)
        };
        let failed = move |why: &dyn std::fmt::Display| format!("cannot copy from node {}: {why}", node.short());
        let response = request.await.map_err(|error| Failed::Transient(failed(&error)))?;
        let (status, body) = (response.status(), Body::new(response.into_body()));
        if !status.is_success() {
            let text = to_bytes(body, ERROR_BYTES_MAX).await.unwrap_or_default();
            let problem: serde_json::Value = serde_json::from_slice(&text).unwrap_or_default();
            let why = failed(&problem["detail"].as_str().unwrap_or(status.as_str()));
            return Err(if status.is_client_error() { Failed::Rejected(why) } else { Failed::Transient(why) });
        }
        let host = self.host.clone();
        let pieces = stream::try_unfold(body.into_data_stream(), move |mut pieces| {
            host.want_links([node]);
            async move {
                let piece = timeout(STALL_MAX, pieces.try_next()).await.map_err(|_| failed(&"it has stopped sending"));
                let piece = piece.and_then(|piece| piece.map_err(|error| failed(&error))).map_err(io::Error::other)?;
                Ok(piece.map(|piece| (piece, pieces)))
            }
        });
        Ok(pieces.boxed())
    }
}
