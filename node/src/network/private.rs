//! Connections between a tenant's apps. The target's node decides, from the target's own signed release.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use bocage_container::PrivateName;
use bocage_edge::PeerStream;
use bocage_edge::internal::Wish;
use bocage_protocol::{
    birth::host_of,
    cell::Description,
    id::{CellId, InstanceId, TenantId},
    network::{Endpoint, Network},
};
use bocage_task::lock;
use serde::{Deserialize, Serialize};

use super::{Connections, Declined, Purpose, callers::Claim, open::Opened, pump::pump, sessions::Incoming};
use crate::{
    runtime::{LogLine, LogSink as _, Stream},
    settings::wall,
};

/// A private connection without a byte for this long is reset.
const IDLE_MAX: Duration = Duration::from_hours(24);
/// A failure that repeats is logged this often.
const LOG_EVERY: Duration = Duration::from_secs(5);
/// Different failures of one instance that are logged within that time.
const LOGGED_MAX: usize = 16;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Call {
    /// The caller's, like `cell` and `number`.
    app: String,
    cell: CellId,
    number: u64,
    to: Endpoint,
}

/// An instance on this node, as a client of its tenant's apps.
pub(crate) struct Client {
    connections: Arc<Connections>,
    tenant: TenantId,
    app: String,
    instance: InstanceId,
    release: u64,
    logged: Mutex<Vec<(Instant, String)>>,
}

impl Client {
    pub(crate) async fn new(connections: Arc<Connections>, instance: InstanceId) -> Option<Arc<Self>> {
        let app = connections.host.apps.get(instance.cell).await?;
        let (tenant, release, logged) = (app.tenant, app.current, Mutex::default());
        Some(Arc::new(Self { connections, tenant, app: app.app.clone(), instance, release, logged }))
    }

    /// Returns when the connection has ended. A failure to open it goes to the caller's log.
    pub(crate) async fn connect(self: Arc<Self>, socket: impl PeerStream, name: PrivateName, port: u16) {
        let to = Endpoint::new(name.service.clone(), port);
        match self.connections.call(self.tenant, &self.app, self.instance, &name.app, to, None).await {
            Ok(accepted) => accepted.carry(socket).await,
            Err(declined) => {
                let host = host_of(&name.app, self.tenant, &self.connections.zone);
                let text = format!("bocage: connection to {name}:{port} failed: {declined}");
                self.log(text.replace(&host, &name.to_string()));
            }
        }
    }

    fn log(&self, text: String) {
        let mut logged = lock(&self.logged);
        logged.retain(|(at, _)| at.elapsed() < LOG_EVERY);
        if logged.len() < LOGGED_MAX && logged.iter().all(|(_, known)| *known != text) {
            logged.push((Instant::now(), text.clone()));
            let Self { instance, release, .. } = *self;
            self.connections.host.logs.line(LogLine {
                at: wall(),
                instance,
                release,
                stream: Stream::Stderr,
                text: text.into(),
            });
        }
    }
}

/// A call that its target has accepted.
pub(super) struct Accepted {
    connections: Arc<Connections>,
    opened: Opened,
    caller: CellId,
}

impl Accepted {
    pub(super) const fn instance(&self) -> InstanceId {
        self.opened.target.instance
    }

    /// Returns when the connection has ended.
    pub(super) async fn carry(self, socket: impl PeerStream) {
        let meter = (!self.opened.target.local).then(|| self.connections.host.meters.of(self.caller));
        self.connections.carry(socket, self.opened, meter.as_deref(), IDLE_MAX).await;
    }
}

impl Connections {
    /// Connects an instance of the tenant's `app` to its app `target`.
    pub(super) async fn call(
        self: &Arc<Self>,
        tenant: TenantId,
        app: &str,
        InstanceId { cell, number }: InstanceId,
        target: &str,
        to: Endpoint,
        wish: Option<Wish>,
    ) -> Result<Accepted, Declined> {
        let call = Call { app: app.into(), cell, number, to };
        let opened = self.open(&host_of(target, tenant, &self.zone), cell, Purpose::Private(call), wish).await?;
        Ok(Accepted { connections: self.clone(), opened, caller: cell })
    }

    pub(super) async fn accept_private(
        self: &Arc<Self>,
        app: &Description,
        instance: InstanceId,
        call: &Call,
        incoming: Incoming,
    ) {
        let admitted = |network: &Network| {
            if call.app == app.app { vec![call.to.clone()] } else { network.admits(&call.app, &call.to) }
        };
        let (ports, node) = (admitted(&Network::of(&app.env)), incoming.peer);
        if ports.is_empty() {
            let callers = Network::of(&app.env).allow_from;
            let listed: Vec<_> = callers.iter().filter(|it| it.app == call.app).map(ToString::to_string).collect();
            let fix = if listed.is_empty() {
                format!("add {} to its allow_from, and deploy it", call.app)
            } else {
                format!("check the service and port, because its allow_from has only {}", listed.join(", "))
            };
            let reason = format!("{} does not allow it: {fix}", app.app);
            return incoming.decline(&Declined::Denied(reason));
        }
        let caller = InstanceId { cell: call.cell, number: call.number };
        let claim = Claim { host: host_of(&call.app, app.tenant, &self.zone), instance: caller, node };
        let admission = async { Ok((self.check_lease(claim).await?, self.connect(instance, &ports).await?)) };
        let Some((channel, (leased, (socket, _in_use)))) = incoming.accept_if(admission).await else { return };
        let meter = (node != self.host.apps.me).then(|| self.host.meters.of(app.cell));
        let is_allowed = |network: &Network| {
            let now = admitted(network);
            now.contains(&call.to) || ports.iter().all(|port| now.contains(port))
        };
        tokio::select! {
            () = pump(socket, channel, meter.as_deref(), IDLE_MAX) => {}
            () = leased.until_fenced() => {}
            () = self.until_revoked(app, instance, is_allowed) => {}
        }
    }
}
