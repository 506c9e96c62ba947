//! The dashboard's server. It serves embedded pages on loopback, and runs the CLI for them with `--output json`.
//!
//! `guard` admits a request, `command` turns it into an allowed command line, and `process` streams the output. Only
//! the CLI reads keys and talks to nodes.
#![forbid(unsafe_code)]

mod guard;
mod routes;
mod command;
mod process;
mod uploads;
mod assets;

use std::{io, net::SocketAddr, path::PathBuf, sync::Arc};

use serde::Serialize;
use tokio::net::TcpListener;

use guard::Guard;

/// Where commands go, and in whose name. The pages can read all of it.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Session {
    /// The CLI's `--node`, if it must not choose one itself.
    pub node: Option<String>,
    /// The path of the tenant's key, unless it is the default.
    pub key: Option<PathBuf>,
    /// The path of the operator's key, unless it is in the node's directory.
    pub operator_key: Option<PathBuf>,
    /// The nodes that the user operates.
    pub nodes: Vec<LocalNode>,
    /// The directory of the demo that these nodes belong to.
    pub demo: Option<PathBuf>,
}

/// A node on this machine. Outside a demo, only `dir` is set.
#[derive(Clone, Debug, Default, Serialize)]
pub struct LocalNode {
    pub dir: PathBuf,
    pub running: bool,
    pub operator: String,
    pub jurisdiction: String,
    pub site: String,
}

/// Why the dashboard cannot listen.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    #[error("{0} is not a loopback address, and the dashboard acts with your keys")]
    NotLoopback(SocketAddr),
    #[error("cannot listen on {0}: {1}")]
    Io(SocketAddr, io::Error),
}

/// A listener with a new token.
pub struct Server {
    listener: TcpListener,
    guard: Arc<Guard>,
}

impl Server {
    pub async fn bind(address: SocketAddr) -> Result<Self, ListenError> {
        if !address.ip().is_loopback() {
            return Err(ListenError::NotLoopback(address));
        }
        let failed = |error| ListenError::Io(address, error);
        let listener = TcpListener::bind(address).await.map_err(failed)?;
        let guard = Arc::new(Guard::new(listener.local_addr().map_err(failed)?));
        Ok(Self { listener, guard })
    }

    /// Contains the token.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}/{}/", self.guard.address, self.guard.token)
    }

    /// Redirects to [`Self::url`] once. It is for a browser's command line, which other users can read.
    #[must_use]
    pub fn launch_url(&self) -> String {
        format!("http://{}/{}/", self.guard.address, self.guard.ticket)
    }

    /// `program` is the CLI. `session` is called for each request, because a demo's nodes come and go.
    pub async fn serve(
        self,
        program: PathBuf,
        session: impl Fn() -> Session + Send + Sync + 'static,
    ) -> io::Result<()> {
        let router = routes::router(&self.guard.token, program, Box::new(session));
        let router = router.layer(axum::middleware::from_fn_with_state(self.guard, guard::check));
        let listener = axum::serve::ListenerExt::tap_io(self.listener, |socket| drop(socket.set_nodelay(true)));
        axum::serve(listener, router).await
    }
}

/// A status, and a message that is sent as plain text.
type Rejection = (http::StatusCode, String);

fn invalid(message: impl Into<String>) -> Rejection {
    (http::StatusCode::BAD_REQUEST, message.into())
}

fn failed(what: &str, error: &io::Error) -> Rejection {
    (http::StatusCode::INTERNAL_SERVER_ERROR, format!("cannot {what}: {error}"))
}
