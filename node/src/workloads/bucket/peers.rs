//! Requests between nodes about buckets. They use HTTP/2, whose flow control keeps data out of the window that Raft uses.

use std::{convert::Infallible, io, sync::Arc, time::Duration};

use bocage_edge::{PeerStream, Peers, full};
use bocage_protocol::{
    codec,
    id::{CellId, NodeId},
};
use bocage_s3::{
    Backend as _, Call, Data, MESSAGE_BYTES_MAX, Message, Reply, Result,
    error::{denied, unavailable},
    shards::ShardMessage,
};
use bocage_task::lock;
use futures::{future::BoxFuture, stream::BoxStream};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::{Body as _, Incoming};
use hyper_util::rt::{TokioExecutor, TokioIo};
use minicbor::{Decode, Encode};
use tokio::time::timeout;

use super::{Buckets, Instance};
use crate::transport::{Mesh, Purpose};

/// One request to another of a bucket's nodes, with its reply.
const EXCHANGE_MAX: Duration = Duration::from_mins(1);
/// Requests in flight from one peer. Further ones wait.
const STREAMS_MAX: u32 = 128;
/// A request with a chunk.
const REQUEST_BYTES_MAX: u32 = (1 << 20) + (4 << 10);
/// A request from a node that has no part in any bucket here.
const STRANGER_BYTES_MAX: u32 = 4 << 10;

#[derive(Encode, Decode)]
pub(super) enum Request {
    /// From a member or lease holder, like the next.
    #[n(0)]
    Member(#[n(0)] CellId, #[n(1)] Message),
    /// The release and the generation of keys that the gateway serves.
    #[n(1)]
    Revision(#[n(0)] CellId),
    /// From a node that this tenant-wide key names, like the next.
    #[n(2)]
    Delegated {
        #[n(0)]
        cell: CellId,
        #[n(1)]
        key: String,
        #[n(2)]
        call: Call,
        /// The newest index format that the caller knows. `None` for 1.
        #[n(3)]
        format: Option<u32>,
    },
    #[n(3)]
    Grant {
        #[n(0)]
        cell: CellId,
        #[n(1)]
        key: String,
    },
    /// The hostnames of the cells with a bucket of this name. Only a demo answers.
    #[n(4)]
    Locate {
        #[n(0)]
        bucket: String,
        #[n(1)]
        asks_peers: bool,
    },
    /// Between a bucket's members and its holders of shards.
    #[n(5)]
    Shards(#[n(0)] CellId, #[n(1)] ShardMessage),
    /// From a holder: a member's account of the bucket, and the shards that it claims there.
    #[n(6)]
    Standing(#[n(0)] CellId),
    /// From a member or lease holder: why the gateway's last flush of the index failed, if it did.
    #[n(7)]
    FlushProblem(#[n(0)] CellId),
}

/// The mesh's streams for buckets, as the edge's connection pool wants them.
pub(super) struct Lane(pub(super) Mesh);

pub(super) async fn serve(buckets: &Arc<Buckets>) {
    let Some(mut incoming) = buckets.host.mesh.acceptor(Purpose::Bucket) else { return };
    let mut server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
    server
        .max_concurrent_streams(STREAMS_MAX)
        .max_frame_size(256 << 10)
        .initial_stream_window_size(REQUEST_BYTES_MAX)
        .initial_connection_window_size(REQUEST_BYTES_MAX * 16)
        .max_pending_accept_reset_streams(STREAMS_MAX as usize * 8)
        .max_local_error_reset_streams(None);
    while let Some((peer, stream)) = incoming.recv().await {
        let buckets = buckets.clone();
        let service = hyper::service::service_fn(move |request: http::Request<Incoming>| {
            let buckets = buckets.clone();
            async move {
                let reply = timeout(EXCHANGE_MAX, buckets.receive(peer, request.into_body())).await;
                let reply = reply.map_err(unavailable).flatten().unwrap_or_else(Reply::from);
                Ok::<_, Infallible>(http::Response::new(full(codec::encode(&reply).0)))
            }
        });
        tokio::spawn(server.serve_connection(TokioIo::new(stream), service));
    }
}

impl Buckets {
    /// `peer` may be this node.
    pub(super) fn ask_peer(self: &Arc<Self>, peer: NodeId, request: Request) -> BoxFuture<'static, Result<Reply>> {
        let buckets = self.clone();
        let exchange = async move {
            if peer == buckets.host.apps.me {
                return buckets.answer(peer, request).await;
            }
            let body = full(codec::encode(&request).0);
            drop(request);
            let reply = buckets.peers.send(peer, http::Request::builder(), body).await;
            let reply = reply.ok_or_else(|| unavailable(format_args!("Node {} is unreachable.", peer.short())))?;
            read::<Reply>(reply, MESSAGE_BYTES_MAX).await?.into_result()
        };
        Box::pin(async { timeout(EXCHANGE_MAX, exchange).await.map_err(unavailable)? })
    }

    /// For the requests that [`value`] answers.
    pub(super) async fn ask_value<T: for<'b> Decode<'b, ()>>(
        self: &Arc<Self>,
        peer: NodeId,
        request: Request,
    ) -> Result<T> {
        let Reply::Data(data) = self.ask_peer(peer, request).await? else {
            return Err(unavailable("A node sent an empty reply."));
        };
        codec::decode("reply", &data.0).map_err(unavailable)
    }

    async fn receive(self: &Arc<Self>, peer: NodeId, body: Incoming) -> Result<Reply> {
        let is_large = body.size_hint().upper().is_none_or(|bytes| bytes > STRANGER_BYTES_MAX.into());
        let limit = if is_large && self.shares_a_bucket(peer) { REQUEST_BYTES_MAX } else { STRANGER_BYTES_MAX };
        let body = bocage_edge::Body::new(body.map_err(Into::into));
        self.answer(peer, read(body, limit as usize).await?).await
    }

    fn shares_a_bucket(&self, peer: NodeId) -> bool {
        let is_member = lock(&self.apps).values().any(|app| app.is_hosted_by(peer));
        is_member
            || self.holds_shards_for(peer)
            || lock(&self.gateways).values().any(|it| it.upgrade().is_some_and(|it| it.delegates_to(peer)))
    }

    async fn answer(self: &Arc<Self>, peer: NodeId, request: Request) -> Result<Reply> {
        match request {
            Request::Shards(cell, message) if message.is_for_holder() => {
                Box::pin(self.answer_as_holder(peer, cell, message)).await
            }
            Request::Shards(cell, ShardMessage::Changed)
                if self.layout(cell).is_some_and(|it| it.slots.concat().contains(&peer.0)) =>
            {
                self.replica(cell).inspect(|it| it.check_shards());
                Ok(Reply::Done)
            }
            Request::Standing(cell) => Ok(value(&self.standing(cell, peer).await?)),
            Request::Member(cell, _)
            | Request::Revision(cell)
            | Request::Shards(cell, _)
            | Request::FlushProblem(cell)
                if !self.app(cell).is_some_and(|app| app.is_hosted_by(peer)) =>
            {
                Err(unavailable("The two nodes do not share this bucket."))
            }
            Request::Member(cell, Message::Pins) => self.gateway(cell).await?.gateway.pins().await,
            Request::Member(cell, message) => {
                self.replica(cell).ok_or_else(|| unavailable("The node has no replica yet."))?.answer(message).await
            }
            Request::Shards(cell, message) => {
                let replica = self.replica(cell).ok_or_else(|| unavailable("The node has no replica yet."))?;
                replica.answer_about_shards(message).await
            }
            Request::FlushProblem(cell) => Ok(value(&self.running_gateway(cell).and_then(|it| it.flush_problem()))),
            Request::Revision(cell) => Ok(value(&self.gateway(cell).await?.revision)),
            Request::Grant { cell, key } => Ok(value(&self.gateway(cell).await?.grant(peer, &key)?)),
            Request::Delegated { cell, key, call, format } => {
                let instance = self.gateway(cell).await?;
                if instance.delegation(peer, &key)?.0.read_only && call.writes() {
                    return Err(denied("This key is read-only."));
                }
                instance.check_standing(!call.writes())?;
                instance.gateway.check_format(format.unwrap_or(1), &call).await?;
                instance.gateway.call(call).await
            }
            Request::Locate { bucket, asks_peers } => Ok(value(&self.locate(&bucket, asks_peers).await)),
        }
    }

    /// Wakes it if it is parked.
    async fn gateway(&self, cell: CellId) -> Result<Arc<Instance>> {
        let app = self.app(cell).filter(|app| app.parks());
        if let Some(lease) =
            app.and_then(|app| Some(app.leases.iter().find(|it| it.node == self.host.apps.me)?.instance))
        {
            self.instances.enter(lease).await;
        }
        self.instance(cell).ok_or_else(|| unavailable("The bucket's gateway is starting or has moved."))
    }
}

fn value(value: &impl Encode<()>) -> Reply {
    Reply::Data(Data(codec::encode(value).0))
}

fn read<T: for<'b> Decode<'b, ()>>(body: bocage_edge::Body, limit: usize) -> BoxFuture<'static, Result<T>> {
    let body = bocage_edge::Body::new(Limited::new(body, limit));
    Box::pin(async {
        codec::decode("bucket message", &body.collect().await.map_err(unavailable)?.to_bytes()).map_err(unavailable)
    })
}

impl Peers for Lane {
    fn connect(&self, peer: NodeId) -> BoxFuture<'_, io::Result<Box<dyn PeerStream>>> {
        Box::pin(async move { Ok(Box::new(self.0.open(peer, Purpose::Bucket).await.map_err(io::Error::other)?) as _) })
    }

    /// [`serve`] takes them, because it needs to know the peer.
    fn accept(&self) -> BoxStream<'static, Box<dyn PeerStream>> {
        Box::pin(futures::stream::empty())
    }

    fn is_relayed(&self, peer: NodeId) -> bool {
        self.0.is_relayed(peer)
    }

    fn is_over_tcp(&self, peer: NodeId) -> bool {
        self.0.is_over_tcp(peer)
    }

    fn probe(&self, peer: NodeId) -> Box<dyn Send> {
        self.0.probe(peer)
    }
}
