//! TCP connections from any node to an app's instance. `docs/design/network.md` has the design.
//!
//! ```text
//! client ─ pump ─ open ══ sessions (HTTP/2 on a mesh stream) ══ accept ─ pump ─ instance
//! ```
//!
//! `private` is the use of them between a tenant's apps, and `callers` checks the lease of such a client.
//! `public` is their use by clients on the internet, and `tiers` by an app's voters while it has no instance.

mod open;
mod accept;
mod sessions;
mod stream;
mod pump;
mod quota;
mod watchers;
pub(crate) mod private;
mod callers;
pub(crate) mod public;
mod web;
pub(crate) mod tiers;

use std::sync::{Arc, atomic::AtomicUsize};

use bocage_protocol::{
    capacity::Capabilities,
    cell::Description,
    id::{CellId, InstanceId},
};
use serde::{Deserialize, Serialize};

use self::{quota::Quota, sessions::Sessions, watchers::Watchers};
use crate::{apps::Host, instances::Instances};

pub(crate) use self::stream::Socket;

/// Connections of one app on one node, counted separately for each kind and each end. Further ones are reset.
const APP_CONNECTIONS_MAX: usize = 1_024;
/// Connections that a node has opened to apps, and as many that it has accepted.
const NODE_CONNECTIONS_MAX: usize = 16_000;
/// Connections of one app and kind that a node opens with the wide window. Further ones get the narrow one.
const APP_WIDE_MAX: usize = 32;
/// The same for all apps together.
const NODE_WIDE_MAX: usize = 512;

pub(crate) struct Connections {
    host: Arc<Host>,
    instances: Arc<Instances>,
    zone: String,
    sessions: Sessions,
    visitors: public::Visitors,
    opened: Quota<Account>,
    wide: Quota<Account>,
    accepted: Quota<Account>,
    /// What this node has opened, to spread further connections.
    load: Quota<InstanceId>,
    /// Visitors to whom this node has given an instance of a tier.
    sticky_turns: AtomicUsize,
    apps: Watchers<CellId, Arc<Description>>,
    callers: Watchers<callers::Claim, callers::Lease>,
}

/// What a connection counts against, so that one kind of client cannot lock out another.
type Account = (CellId, &'static str);

/// The first thing that the instance's node learns of a connection.
#[derive(Serialize, Deserialize)]
struct Opening {
    cell: CellId,
    number: u64,
    purpose: Purpose,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Purpose {
    Private(private::Call),
    Public(public::Visit),
}

impl Purpose {
    const fn kind(&self) -> &'static str {
        match self {
            Self::Private(_) => "private",
            Self::Public(_) => "public",
        }
    }
}

/// Why there is no connection. No byte of the client's has been read.
#[derive(Debug, thiserror::Error)]
enum Declined {
    /// Every instance would answer the same.
    #[error("{0}")]
    Denied(String),
    /// Another instance may accept, or this one later.
    #[error("{0}")]
    Unavailable(String),
}

impl Connections {
    pub(crate) fn new(host: Arc<Host>, instances: Arc<Instances>, zone: String) -> Self {
        host.provide(Capabilities::NETWORK);
        Self {
            host,
            instances,
            zone,
            sessions: Sessions::default(),
            visitors: public::Visitors::default(),
            opened: Quota::new(APP_CONNECTIONS_MAX, NODE_CONNECTIONS_MAX),
            wide: Quota::new(APP_WIDE_MAX, NODE_WIDE_MAX),
            accepted: Quota::new(APP_CONNECTIONS_MAX, NODE_CONNECTIONS_MAX),
            load: Quota::new(usize::MAX, usize::MAX),
            sticky_turns: AtomicUsize::new(0),
            apps: Watchers::default(),
            callers: Watchers::default(),
        }
    }

    /// Serves the sessions that peers open, until the transport stops.
    pub(crate) async fn run(self: Arc<Self>) {
        let Some(mut incoming) = self.host.mesh.session_acceptor() else { return };
        while let Some((peer, stream)) = incoming.recv().await {
            self.serve_session(peer, Box::new(stream));
        }
    }
}
