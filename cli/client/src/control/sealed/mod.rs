//! Sends the requests that carry an app's data through TLS to one of its nodes, so that relays see nothing.
//!
//! A relay says which node to ask, but only the tenant's signed claim makes that node's key trusted. `fallback`
//! decides what happens if no such connection can be had.

mod fallback;

use std::{
    collections::BTreeMap,
    sync::Mutex,
    time::{Duration, Instant},
};

use bocage_api::{
    app::AppStatus,
    node::Node,
    sealed::{self, DOWNGRADED, Greeting, QUERY},
    words::Code,
};
use bocage_protocol::id::{CellId, NodeId, TenantId};
use bocage_task::lock;
use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, stream::FuturesUnordered};
use http_body_util::Full;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use tokio::time::{sleep, timeout};

use self::fallback::Mode;
use crate::{
    connection::{Asked, Broken},
    control::{Control, hosts},
    failure::{Exit, Failure},
};

/// The TLS handshake with an app's node.
const HANDSHAKE_MAX: Duration = Duration::from_secs(15);
/// Below the time after which a node closes an idle connection.
const IDLE_MAX: Duration = Duration::from_secs(5);
/// Each node's head start on the next.
const STAGGER: Duration = Duration::from_millis(300);
/// Marks the commands that carry an imported app's keys.
pub const IMPORT_QUERY: &str = "import=true";

/// What this process has learnt about each app.
static APPS: Mutex<BTreeMap<CellId, Known>> = Mutex::new(BTreeMap::new());

#[derive(Default)]
struct Known {
    /// What the user asked for. A relay could answer with another of the tenant's apps.
    name: Option<String>,
    is_retained: bool,
    last: Option<(Connection, Instant)>,
}

fn known<T>(cell: CellId, with: impl FnOnce(&mut Known) -> T) -> T {
    with(lock(&APPS).entry(cell).or_default())
}

pub fn expect_name(cell: CellId, name: &str) {
    known(cell, |it| it.name = Some(name.into()));
}

/// No claim covers the state that is retained from before a recovery.
pub fn expect_retained(cell: CellId) {
    known(cell, |it| it.is_retained = true);
}

pub struct Connection {
    cell: CellId,
    node: NodeId,
    sender: SendRequest<Full<Bytes>>,
}

impl Connection {
    pub async fn send(mut self, asked: Asked<'_>) -> Result<reqwest::Response, Broken> {
        let request = http::Request::builder().method(asked.method).uri(asked.path).header(http::header::HOST, "node");
        let mut request = request.body(Full::new(asked.body)).map_err(|error| Broken::Connect(error.to_string()))?;
        request.headers_mut().extend(asked.headers);
        let response = self.sender.send_request(request).await.map_err(|error| Broken::Lost(error.to_string()))?;
        if response.status().is_success() {
            known(self.cell, |it| it.last = Some((self, Instant::now())));
        }
        Ok(response.map(reqwest::Body::wrap).into())
    }
}

fn carries_data(route: &str, query: &str) -> bool {
    match route.split('/').skip(4).collect::<Vec<_>>()[..] {
        ["commands"] => query == IMPORT_QUERY,
        ["logs" | "capture" | "components" | "objects", ..]
        | ["nodes", _, "exec" | "rescue" | "connect" | "tree" | "parts" | "objects" | "commands" | "access-log", ..]
        | ["nodes", _, "volumes", "export" | "import" | "load"] => true,
        _ => false,
    }
}

/// The path to sign, and the connection to send it on unless it goes to the control node as it is.
pub async fn route(control: &Control, path: &str) -> Result<(String, Option<Connection>), Failure> {
    let (route, query) = path.split_once('?').unwrap_or((path, ""));
    let (cell, node) = sealed::destination(route);
    let tenant = control.signer.as_ref().filter(|_| carries_data(route, query)).and_then(|it| it.key.genesis());
    let (Some(cell), Some(tenant)) = (cell, tenant) else { return Ok((path.into(), None)) };
    let (app, mode) = (App { control, tenant: tenant.tenant(), cell }, Mode::from_environment()?);
    if mode == Mode::Off {
        return Ok((path.into(), None));
    }
    let last = known(cell, |it| it.last.take());
    if let Some((last, _)) = last.filter(|(it, used)| {
        used.elapsed() < IDLE_MAX && it.sender.is_ready() && node.is_none_or(|node| node == it.node)
    }) {
        return Ok((path.into(), Some(last)));
    }
    let mut is_excused = false;
    let connected = match node {
        _ if known(cell, |it| it.is_retained) => Err(unprotected("no claim covers an earlier recovery epoch")),
        Some(node) => Box::pin(app.connect_to(node, &mut is_excused)).await,
        None => Box::pin(app.connect_to_any()).await.map(|it| it.0),
    };
    match connected {
        Err(failure) if failure.code() == Code::Unprotected => {
            mode.fall_back(&app, &failure.what, is_excused)?;
            Ok((format!("{path}{}{DOWNGRADED}", if path.contains('?') { '&' } else { '?' }), None))
        }
        connected => Ok((path.into(), Some(connected?))),
    }
}

struct App<'a> {
    control: &'a Control,
    tenant: TenantId,
    cell: CellId,
}

impl App<'_> {
    /// Sets `is_excused` if a trusted node confirms that this one is outside the claim, and so may be older.
    async fn connect_to(&self, node: NodeId, is_excused: &mut bool) -> Result<Connection, Failure> {
        let untrusted = match self.handshake(node).await {
            Ok((connection, greeting)) if self.trusts(node, &greeting)? => return Ok(connection),
            Err(failure) if failure.code() != Code::Unprotected => return Err(failure),
            other => other,
        };
        *is_excused = self.connect_to_any().await?.1.unendorsed.contains(&node);
        let (connection, greeting) = untrusted?;
        // Its voucher may have been committed since it greeted.
        if !*is_excused && greeting.unendorsed.contains(&node) {
            return self.trusted(node).await.map(|it| it.0);
        }
        is_excused.then_some(connection).ok_or_else(|| unclaimed(node))
    }

    /// Prefers the control node, which needs no other to be reachable.
    async fn connect_to_any(&self) -> Result<(Connection, Greeting), Failure> {
        let own = async {
            let node: Node = self.control.get_once("/v1/status").await?;
            self.trusted(node.node_id.parse().unwrap_or_default()).await
        };
        let mut own = std::pin::pin!(own.fuse());
        if let Ok(Ok(connected)) = timeout(STAGGER, &mut own).await {
            return Ok(connected);
        }
        tokio::select! { Ok(connected) = own => Ok(connected), other = self.connect_to_member() => other }
    }

    async fn connect_to_member(&self) -> Result<(Connection, Greeting), Failure> {
        let path = format!("/v1/cells/{}", self.cell);
        let status: AppStatus = match self.control.get_once(&format!("{path}/last-status")).await {
            Ok(status) => status,
            Err(_) => self.control.get_once(&path).await?,
        };
        let mut members: Vec<_> = status.cells.iter().flat_map(|it| &it.replicas).map(|it| &it.node_id).collect();
        members.sort_by_key(|node| status.cells.iter().all(|it| it.leader.as_ref() != Some(node)));
        let attempt = |(node, rank)| sleep(STAGGER * rank).then(move |()| self.trusted(node));
        let mut attempts: FuturesUnordered<_> =
            members.iter().filter_map(|it| it.parse().ok()).zip(0_u32..).map(attempt).collect();
        let mut failures = Vec::new();
        while let Some(result) = attempts.next().await {
            match result {
                Ok(connected) => return Ok(connected),
                Err(failure) => failures.push(failure),
            }
        }
        Err(failures
            .into_iter()
            .min_by_key(|it| it.code() != Code::Unprotected)
            .unwrap_or_else(|| unprotected("it lists no nodes")))
    }

    async fn trusted(&self, node: NodeId) -> Result<(Connection, Greeting), Failure> {
        let (connection, greeting) = self.handshake(node).await?;
        if self.trusts(node, &greeting)? { Ok((connection, greeting)) } else { Err(unclaimed(node)) }
    }

    fn trusts(&self, node: NodeId, greeting: &Greeting) -> Result<bool, Failure> {
        let Some(name) = greeting.endorsed_app(self.tenant, self.cell, node) else { return Ok(false) };
        if let Some(wanted) = known(self.cell, |it| it.name.clone()).filter(|it| *it != name) {
            return Err(interference(format!("the connection leads to your app {name}, not to {wanted}")));
        }
        if greeting.is_universal {
            fallback::remember(self);
        }
        Ok(true)
    }

    async fn handshake(&self, node: NodeId) -> Result<(Connection, Greeting), Failure> {
        let path = format!("{}/connect?{QUERY}", hosts::prefix(self.cell, &node.to_string()));
        let stream = self.control.upgrade_on(None, &path, Bytes::new()).await.map_err(|failure| {
            if failure.code() == Code::NoControl {
                unprotected(format!("node {} is too old", node.short()))
            } else {
                failure
            }
        })?;
        let connect = async {
            let (stream, greeting) = timeout(HANDSHAKE_MAX, sealed::connect(stream, node)).await??;
            let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(std::io::Error::other)?;
            tokio::spawn(connection.with_upgrades());
            std::io::Result::Ok((Connection { cell: self.cell, node, sender }, greeting))
        };
        Box::pin(connect).await.map_err(|error| {
            interference(format!("cannot set up end-to-end encryption with node {}: {error}", node.short()))
        })
    }
}

fn unprotected(why: impl Into<String>) -> Failure {
    Failure::new(Exit::Failed, Code::Unprotected, why.into())
}

fn unclaimed(node: NodeId) -> Failure {
    unprotected(format!("the app's signed claim does not cover node {}; a deploy renews it", node.short()))
}

fn interference(what: String) -> Failure {
    Failure::new(Exit::Failed, "end-to-end", what).next("try again, or choose another node with --node")
}
