//! Control APIs behind TLS: a mesh's public endpoints, or a proxy in front of a control port.
//!
//! A command stays with the first endpoint that answers, because its uploads are there, and moves on when that fails.

use std::{
    collections::BTreeSet,
    fmt,
    net::ToSocketAddrs as _,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use bocage_api::{
    access::{ENDPOINTS_MAX, Endpoint, STALE_CHALLENGE, TRY_ELSEWHERE},
    signing::Audience,
};
use bocage_protocol::id::NodeId;
use futures::{StreamExt as _, stream::FuturesUnordered};

use crate::{
    connection::{self, Asked, Broken, CONNECT_MAX, Channel},
    demos, logins,
};

/// Each endpoint's head start on the next.
const STAGGER: Duration = Duration::from_millis(300);
/// The others' head start on an endpoint that is not ready, such as one that has lost all its peers.
const UNREADY_DELAY: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct Remote {
    /// `host:port`, with the node if that is known.
    endpoints: Vec<(String, Option<NodeId>)>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    session: Option<Session>,
    /// Addresses whose hosters have blocked the tenant.
    refusing: BTreeSet<String>,
}

#[derive(Clone, Debug)]
pub struct Session {
    pub channel: Channel,
    address: String,
    /// `None` behind a proxy.
    audience: Option<Audience>,
}

impl Remote {
    /// The first endpoint as `--node` accepts it, with the node's id if that is pinned.
    pub fn to_argument(&self) -> String {
        match self.endpoints.first() {
            Some((address, Some(node))) => format!("https://{node}@{address}"),
            _ => self.to_string(),
        }
    }

    pub fn of(endpoints: &[Endpoint]) -> Self {
        let endpoints = endpoints.iter().take(ENDPOINTS_MAX).map(|it| (it.address.clone(), Some(it.node))).collect();
        Self { endpoints, state: Mutex::default() }
    }

    /// `https://[NODE@]HOST[:PORT]`
    pub fn parse(text: &str) -> Option<Self> {
        let url = reqwest::Url::parse(text).ok().filter(|url| url.path() == "/" && url.query().is_none())?;
        let node = Some(url.username()).filter(|node| !node.is_empty()).map(str::parse).transpose().ok()?;
        let address = format!("{}:{}", url.host_str()?, url.port_or_known_default()?);
        Some(Self { endpoints: vec![(address, node)], state: Mutex::default() })
    }

    /// The endpoint in use, or the first.
    pub fn address(&self) -> String {
        let state = self.state();
        state
            .session
            .as_ref()
            .map(|it| &it.address)
            .or(self.endpoints.first().map(|it| &it.0))
            .cloned()
            .unwrap_or_default()
    }

    /// Signs and sends a request, again wherever it certainly was not applied.
    pub async fn send<'a>(&self, sign: impl Fn(Option<Audience>) -> Asked<'a>) -> Result<reqwest::Response, Broken> {
        let mut tries = self.endpoints.len();
        loop {
            let session = self.session().await?;
            let result = session.channel.send(sign(session.audience)).await;
            let mut state = self.state();
            let again = match &result {
                Ok(response)
                    if response.status() == TRY_ELSEWHERE && state.refusing.len() + 1 < self.endpoints.len() =>
                {
                    state.refusing.insert(session.address);
                    true
                }
                Ok(response) => response.status() == STALE_CHALLENGE,
                Err(broken) => matches!(broken, Broken::Connect(_)),
            };
            if !again || tries == 0 {
                return result;
            }
            (state.session, tries) = (None, tries - 1);
        }
    }

    /// Makes the next request choose an endpoint again.
    pub fn reset(&self) {
        self.state().session = None;
    }

    pub async fn session(&self) -> Result<Session, Broken> {
        if let Some(session) = &self.state().session {
            return Ok(session.clone());
        }
        let mut attempts = FuturesUnordered::new();
        for ((address, node), rank) in self.endpoints.iter().zip(0..) {
            if !self.state().refusing.contains(address) {
                attempts.push(async move {
                    tokio::time::sleep(STAGGER * rank).await;
                    connect(address, node.or_else(|| known_node(address))).await.map_err(|why| (address, why))
                });
            }
        }
        let mut errors = Vec::new();
        while let Some(attempt) = attempts.next().await {
            match attempt {
                Ok(session) => return Ok(self.state().session.get_or_insert(session).clone()),
                Err((_, why)) if self.endpoints.len() == 1 => errors.push(why.to_string()),
                Err((address, why)) => errors.push(format!("{address}: {why}")),
            }
        }
        Err(Broken::Connect(errors.join("; ")))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn connect(address: &str, node: Option<NodeId>) -> Result<Session, Broken> {
    let mut session =
        Session { channel: Channel::tls(address, node.map(|it| it.0))?, address: address.into(), audience: None };
    if let Some(node) = node {
        let response = connection::whole(session.channel.send(Asked::get("/v1/challenge")), CONNECT_MAX).await?;
        let challenge = response.body()[..].try_into().map_err(|_| Broken::Connect("it sent no challenge".into()))?;
        session.audience = Some(Audience { node, challenge });
        if !response.status().is_success() {
            tokio::time::sleep(UNREADY_DELAY).await;
        }
    }
    Ok(session)
}

/// The node that a login or the demo places at this address, under any of its names.
fn known_node(address: &str) -> Option<NodeId> {
    let demo = demos::newest_running().into_iter().flat_map(|demo| demo.nodes);
    let demo = demo.filter_map(|it| Some(Endpoint { node: it.node_id.parse().ok()?, address: it.edge_tls? }));
    let known: Vec<_> = logins::available().into_iter().flat_map(|it| it.access.endpoints).chain(demo).collect();
    let resolve = |address: &str| address.to_socket_addrs().into_iter().flatten().collect::<BTreeSet<_>>();
    let by_address = || {
        let wanted = resolve(address);
        known.iter().find(|it| !resolve(&it.address).is_disjoint(&wanted))
    };
    known.iter().find(|it| it.address == address).or_else(by_address).map(|it| it.node)
}

impl PartialEq for Remote {
    fn eq(&self, other: &Self) -> bool {
        self.endpoints == other.endpoints
    }
}

impl Eq for Remote {}

impl fmt::Display for Remote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "https://{}", self.address())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_an_address_and_optionally_its_node() {
        let (node, parse) = (NodeId([7; 32]), |text: &str| Remote::parse(text).map(|mut it| it.endpoints.remove(0)));
        assert_eq!(parse("https://Node.example/"), Some(("node.example:443".into(), None)));
        assert_eq!(parse(&format!("https://{node}@[::1]:8443")), Some(("[::1]:8443".into(), Some(node))));
        assert_eq!(["https://", "https://a.example/v1", "https://me@a.example"].map(parse), [None, None, None]);
    }
}
