//! HTTP/2 sessions between nodes, with a stream for each connection.
//!
//! A session always drains its mesh stream, and its window covers all its streams. A slow reader therefore delays
//! neither Raft nor another connection. The first byte of a session says which window its streams have.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use bocage_edge::PeerStream;
use bocage_protocol::id::NodeId;
use bocage_task::lock;
use bytes::Bytes;
use h2::{RecvStream, client::SendRequest, server::SendResponse};
use http::{Request, Response, StatusCode};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    sync::OnceCell,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{Connections, Declined, Opening, stream::Channel};
use crate::runtime::BoxError;

const OPENING: &str = "x-bocage-opening";
const REASON: &str = "x-bocage-reason";
/// Unread bytes of a connection with the wide window, in each direction.
const WIDE_BYTES_MAX: u32 = 2 << 20;
/// The same for the narrow window.
const NARROW_BYTES_MAX: u32 = 128 << 10;
const SESSION_WINDOW_BYTES: u32 = (1 << 31) - 1;
const FRAME_BYTES: u32 = 64 << 10;
const HEAD_BYTES: u32 = 4 << 10;
/// Apps are spread over this many sessions, so that few of them queue behind another's bulk transfer.
const LANES: u8 = 8;
/// The time to open a session.
const HANDSHAKE_MAX: Duration = Duration::from_secs(5);
/// How often a session asks to keep its link, and checks that it is still in use.
const UPKEEP: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(super) struct Sessions(Mutex<BTreeMap<Key, Weak<Session>>>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    peer: NodeId,
    lane: u8,
    is_wide: bool,
    /// A stream stays on the path that it was opened on, so a new path needs a new session.
    is_relayed: bool,
    is_over_tcp: bool,
}

/// It stays open while a connection holds it.
#[derive(Default)]
pub(super) struct Session {
    sender: OnceCell<SendRequest<Bytes>>,
    closed: CancellationToken,
}

/// A connection that awaits this node's answer.
pub(super) struct Incoming {
    pub(super) peer: NodeId,
    receive: RecvStream,
    respond: SendResponse<Bytes>,
}

const fn window(is_wide: bool) -> u32 {
    if is_wide { WIDE_BYTES_MAX } else { NARROW_BYTES_MAX }
}

/// Reasons pass through a header, and from a peer into a log.
fn printable(bytes: &[u8]) -> String {
    bytes.iter().take(400).map(|it| if it.is_ascii_graphic() { char::from(*it) } else { ' ' }).collect()
}

impl Sessions {
    fn get(&self, key: Key) -> Arc<Session> {
        let mut all = lock(&self.0);
        all.get(&key).and_then(Weak::upgrade).filter(|it| !it.closed.is_cancelled()).unwrap_or_else(|| {
            let session = Arc::default();
            all.retain(|_, it| it.strong_count() > 0);
            all.insert(key, Arc::downgrade(&session));
            session
        })
    }
}

impl Connections {
    pub(super) async fn request(
        self: &Arc<Self>,
        peer: NodeId,
        is_wide: bool,
        opening: &Opening,
    ) -> Result<(Channel, Arc<Session>), Declined> {
        let is_relayed = bocage_edge::Peers::is_relayed(&self.host.mesh, peer);
        let is_over_tcp = bocage_edge::Peers::is_over_tcp(&self.host.mesh, peer);
        let key = Key { peer, lane: opening.cell.0[0] % LANES, is_wide, is_relayed, is_over_tcp };
        let session = self.sessions.get(key);
        let exchange = async {
            let sender = timeout(HANDSHAKE_MAX, session.sender.get_or_try_init(|| self.dial(key, session.clone())));
            let request = Request::post("http://peer/").header(OPENING, serde_json::to_vec(opening)?).body(())?;
            let sender = sender.await??.clone();
            let (response, send) = sender.ready().await?.send_request(request, false)?;
            Ok::<_, BoxError>((response.await?, send))
        };
        let (response, send) = exchange.await.map_err(|error| {
            Declined::Unavailable(format!("its node {} is unreachable or too old ({error})", peer.short()))
        })?;
        let reason = printable(response.headers().get(REASON).map_or(&[], http::HeaderValue::as_bytes));
        match response.status() {
            StatusCode::OK => Ok((Channel::new(send, response.into_body()), session)),
            StatusCode::FORBIDDEN => Err(Declined::Denied(reason)),
            _ => Err(Declined::Unavailable(reason)),
        }
    }

    async fn dial(self: &Arc<Self>, key: Key, session: Arc<Session>) -> Result<SendRequest<Bytes>, BoxError> {
        let mut stream: Box<dyn PeerStream> = if key.peer == self.host.apps.me {
            let (near, far) = tokio::io::duplex(2 * FRAME_BYTES as usize);
            self.serve_session(key.peer, Box::new(far));
            Box::new(near)
        } else {
            Box::new(self.host.mesh.open_session(key.peer).await?)
        };
        stream.write_u8(key.is_wide.into()).await?;
        let (sender, connection) = h2::client::Builder::new()
            .initial_window_size(window(key.is_wide))
            .initial_connection_window_size(SESSION_WINDOW_BYTES)
            .max_frame_size(FRAME_BYTES)
            .max_send_buffer_size(2 * FRAME_BYTES as usize)
            .max_header_list_size(HEAD_BYTES)
            .max_concurrent_reset_streams(super::NODE_CONNECTIONS_MAX)
            .max_local_error_reset_streams(None)
            .enable_push(false)
            .handshake(stream)
            .await?;
        let this = self.clone();
        tokio::spawn(async move {
            let _closes = session.closed.clone().drop_guard();
            // Without its last sender, the session ends once its streams have sent everything.
            let release = async {
                while Arc::strong_count(&session) > 1 {
                    sleep(UPKEEP).await;
                }
                drop(session);
            };
            tokio::select! {
                _ = connection => {}
                _ = futures::future::join(release, this.keep_link(key.peer)) => {}
            }
        });
        Ok(sender)
    }

    async fn keep_link(&self, peer: NodeId) {
        loop {
            self.host.want_links(Some(peer).filter(|it| *it != self.host.apps.me));
            sleep(UPKEEP).await;
        }
    }

    pub(super) fn serve_session(self: &Arc<Self>, peer: NodeId, stream: Box<dyn PeerStream>) {
        let this = self.clone();
        tokio::spawn(async move {
            tokio::select! {
                _ = this.accept_all(peer, stream) => {}
                () = this.keep_link(peer) => {}
            }
        });
    }

    async fn accept_all(self: &Arc<Self>, peer: NodeId, mut stream: Box<dyn PeerStream>) -> Result<(), BoxError> {
        let window = window(timeout(HANDSHAKE_MAX, stream.read_u8()).await?? != 0);
        let handshake = h2::server::Builder::new()
            .initial_window_size(window)
            .initial_connection_window_size(SESSION_WINDOW_BYTES)
            .max_concurrent_streams(SESSION_WINDOW_BYTES / window)
            .max_frame_size(FRAME_BYTES)
            .max_send_buffer_size(2 * FRAME_BYTES as usize)
            .max_header_list_size(HEAD_BYTES)
            // Many clients share the session, so their hang-ups must not close it.
            .max_concurrent_reset_streams(super::NODE_CONNECTIONS_MAX)
            .max_pending_accept_reset_streams(super::NODE_CONNECTIONS_MAX)
            .max_local_error_reset_streams(None)
            .handshake(stream);
        let mut connection = timeout(HANDSHAKE_MAX, handshake).await??;
        while let Some((request, respond)) = connection.accept().await.transpose()? {
            let opening = request.headers().get(OPENING).and_then(|it| serde_json::from_slice(it.as_bytes()).ok());
            let incoming = Incoming { peer, receive: request.into_body(), respond };
            match opening {
                Some(opening) => drop(tokio::spawn(self.clone().answer(opening, incoming))),
                None => incoming.decline(&Declined::Unavailable("its node is too old".into())),
            }
        }
        Ok(())
    }
}

impl Incoming {
    /// Accepts the connection if `admission` succeeds before the client gives up.
    pub(super) async fn accept_if<T>(
        mut self,
        admission: impl Future<Output = Result<T, Declined>>,
    ) -> Option<(Channel, T)> {
        let admitted = tokio::select! {
            admitted = admission => admitted,
            _ = std::future::poll_fn(|cx| self.respond.poll_reset(cx)) => return None,
        };
        match admitted {
            Ok(value) => {
                Some((Channel::new(self.respond.send_response(Response::new(()), false).ok()?, self.receive), value))
            }
            Err(declined) => {
                self.decline(&declined);
                None
            }
        }
    }

    pub(super) fn decline(mut self, declined: &Declined) {
        let (status, reason) = match declined {
            Declined::Denied(reason) => (StatusCode::FORBIDDEN, reason),
            Declined::Unavailable(reason) => (StatusCode::SERVICE_UNAVAILABLE, reason),
        };
        let response = Response::builder().status(status).header(REASON, printable(reason.as_bytes())).body(());
        let _ = self.respond.send_response(response.expect("the header is printable"), true);
    }
}
