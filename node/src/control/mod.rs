//! The control API, for CLI and dashboard: a unix socket for this machine's own user, TCP for signed requests. JSON out,
//! problem+json for every no, `OpenAPI` from the code. What a tenant wants is a statement that the *tenant* signed; this
//! API only carries it.
pub mod api;
pub mod auth;
pub mod access;
mod tokens;
mod validity;
pub mod domains;
mod bodies;
mod founding;
pub mod changes;
pub mod doctor;
pub mod drain;
pub mod events;
mod evidence;
pub mod export;
pub mod backups;
mod parts;
mod reseal;
mod billing;
mod contracts;
mod buckets;
mod bucket_snapshots;
mod customers;
mod forward;
pub(crate) mod hoster;
mod keys;
mod logs;
pub mod plan;
pub mod recover;
pub mod copies;
pub mod roll;
pub mod rollout;
pub mod sovereignty;
mod routes;
mod reads;
mod containers;
mod traffic;
mod samples;
mod caching;
pub mod trees;
pub(crate) mod operations;
pub mod tunnel;
pub mod sealed;
pub mod volumes;
pub mod deleted;
pub mod deleted_volumes;
mod warrant;
pub(crate) mod volume_notices;

use std::{
    net::SocketAddr,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use auth::Door;
use bocage_protocol::id::{MeshId, NodeId};
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto,
    service::TowerToHyperService,
};
use prometheus_client::registry::Registry;
use tokio::{
    net::{TcpListener, UnixListener},
    sync::watch,
};

use crate::{
    content::Contents,
    edge::PeerStream,
    handle::NodeHandle,
    hoster::Hoster,
    idle::Requests,
    public::Public,
    runtime::Logs,
    sources::Places,
    transport::{Mesh, Metrics},
    workloads::Workloads,
};

pub use bodies::Bodies;
pub use logs::serve_peers;

pub use bocage_api::directory::{fitting, socket_of};

/// Connections over TCP at once; a further one is closed.
const CONNECTIONS_MAX: usize = 256;
/// Of these, from one network (see [`crate::sources`]); a further one is closed.
const CONNECTIONS_PER_SOURCE_MAX: usize = 128;
/// A caller that does not finish its headers so long is closed on.
const HEADERS_MAX: Duration = Duration::from_secs(10);
/// Bytes of headers of one request.
const HEADER_BYTES_MAX: u32 = 64 << 10;
/// Requests of one HTTP/2 connection at once.
const STREAMS_MAX: u32 = 32;

/// What the API needs of its node.
pub struct Control {
    /// This node.
    pub me: NodeId,
    /// Its mesh.
    pub mesh_id: MeshId,
    /// Suffix of self-certifying hosts.
    pub zone: String,
    /// Where HTTP for apps comes in.
    pub edge: SocketAddr,
    /// The machine.
    pub node: NodeHandle,
    /// Links, for logs of instances elsewhere.
    pub mesh: Mesh,
    /// Where uploaded bytes go.
    pub content: Arc<Contents>,
    /// What apps print here.
    pub logs: Arc<Logs>,
    /// Who may ask over TCP.
    pub door: Door,
    /// Memory for what they send.
    pub bodies: Bodies,
    /// Counters.
    pub metrics: Arc<Registry>,
    /// What the transport counts.
    pub carried: Metrics,
    /// This node relays for others.
    pub relays: bool,
    /// Where the node keeps what is its own.
    pub folder: PathBuf,
    /// Told once the node has left its mesh: its process ends.
    pub leaves: watch::Sender<bool>,
}

/// Listens on a unix socket that only this user can open. A socket that a dead daemon left is taken over.
///
/// # Errors
/// When the folder does not take a socket.
pub fn listen_unix(path: &Path) -> std::io::Result<UnixListener> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let (fitting, _folder) = fitting(path)?;
    let listener = UnixListener::bind(fitting)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600))?;
    Ok(listener)
}

/// Serves both doors until the runtime stops.
pub async fn serve(control: Arc<Control>, unix: UnixListener, tcp: TcpListener) {
    serve_with(control, None, unix, tcp).await;
}

/// The parts of a daemon that the routes for sites, containers, volumes and domains need.
#[derive(Clone)]
pub(crate) struct Services {
    pub(crate) workloads: Arc<Workloads>,
    pub(crate) public: Arc<Public>,
    pub(crate) hoster: Arc<Hoster>,
    pub(crate) billing: Arc<crate::billing::Billing>,
    pub(crate) contracts: Arc<crate::contracts::Contracts>,
    pub(crate) backups: Arc<crate::backups::Backups>,
    pub(crate) customers: Arc<crate::customers::CustomerService>,
    pub(crate) caching: Arc<crate::caching::Caching>,
}

type Local = axum::Extension<Arc<Workloads>>;

impl Services {
    fn attach(&self, router: axum::Router) -> axum::Router {
        router
            .layer(axum::Extension(self.clone()))
            .layer(axum::Extension(self.public.host.clone()))
            .layer(axum::Extension(self.workloads.clone()))
            .layer(axum::Extension(self.public.clone()))
            .layer(axum::Extension(self.hoster.clone()))
            .layer(axum::Extension(self.billing.clone()))
            .layer(axum::Extension(self.contracts.clone()))
            .layer(axum::Extension(self.backups.clone()))
            .layer(axum::Extension(self.customers.clone()))
            .layer(axum::Extension(self.caching.clone()))
    }
}

pub(crate) async fn serve_with(
    control: Arc<Control>,
    services: Option<Services>,
    unix: UnixListener,
    tcp: TcpListener,
) {
    let hosting = |router: axum::Router| match &services {
        Some(services) => services.attach(router),
        None => router,
    };
    let local = async {
        if let Err(error) = axum::serve(unix, hosting(routes::router(Arc::clone(&control), true))).await {
            tracing::error!(%error, "the control socket stopped listening");
        }
    };
    let forwarded = forward::serve(hosting(routes::peer_router(Arc::clone(&control))), &control.mesh);
    let relayed = tunnel::serve(hosting(routes::peer_router(Arc::clone(&control))), &control.mesh);
    tokio::join!(local, forwarded, relayed, serve_tcp(hosting(routes::router(Arc::clone(&control), false)), tcp));
}

/// The door to the network: connections are shared out by where they come from, and none is waited for long.
async fn serve_tcp(router: axum::Router, listener: TcpListener) {
    let places = Places::new(CONNECTIONS_MAX, CONNECTIONS_PER_SOURCE_MAX);
    loop {
        let (socket, _, place) = places.accept(&listener).await;
        let served = connection(socket, router.clone());
        tokio::spawn(async move {
            served.await;
            drop(place);
        });
    }
}

async fn connection(socket: impl PeerStream + 'static, router: axum::Router) {
    let service = TowerToHyperService::new(router);
    let requests = Requests::default();
    let ceased = requests.cease(HEADERS_MAX);
    let service = hyper::service::service_fn(move |request: http::Request<hyper::body::Incoming>| {
        requests.note();
        hyper::service::Service::call(&service, request)
    });
    let mut server = auto::Builder::new(TokioExecutor::new());
    server
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADERS_MAX)
        .max_buf_size(HEADER_BYTES_MAX as usize)
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_MAX)
        .max_header_list_size(HEADER_BYTES_MAX)
        .keep_alive_interval(Duration::from_secs(30));
    let mut connection = std::pin::pin!(server.serve_connection_with_upgrades(TokioIo::new(socket), service));
    let served = tokio::select! {
        served = connection.as_mut() => served,
        any = ceased => {
            connection.as_mut().graceful_shutdown();
            if any { connection.await } else { Ok(()) }
        }
    };
    if let Err(error) = served {
        tracing::trace!(%error, "a caller's connection ended");
    }
}

/// The API as a service without a listener, behind the unix socket's door (`local`) or the one that asks for signatures.
pub fn router(control: Arc<Control>, local: bool) -> axum::Router {
    routes::router(control, local)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn who_connects_and_asks_nothing_is_closed_on() {
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut silent = tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        tokio::spawn(serve_tcp(axum::Router::new(), listener));
        // It might become the preface of HTTP/2.
        silent.write_all(b"P").await.unwrap();
        assert!(tokio::time::timeout(HEADERS_MAX * 6, silent.read_u8()).await.expect("it is closed").is_err());
    }

    #[tokio::test]
    async fn a_socket_in_a_deep_folder_is_reached() {
        let home = tempfile::tempdir().unwrap();
        let deep = home.path().join("f".repeat(100)).join("g".repeat(100));
        std::fs::create_dir_all(&deep).unwrap();
        let socket = socket_of(&deep);
        let listener = listen_unix(&socket).unwrap();
        let (short, _folder) = fitting(&socket).unwrap();
        let (connected, accepted) = tokio::join!(tokio::net::UnixStream::connect(short), listener.accept());
        assert!(connected.is_ok() && accepted.is_ok());
    }
}
