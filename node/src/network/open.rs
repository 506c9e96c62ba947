//! The client's node: picks an instance as the edge does for a request, and stays with it.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bocage_edge::{PeerStream, internal::Wish};
use bocage_protocol::{
    command::Command,
    id::{CellId, InstanceId},
    refusal::Refusal,
    route::{AppRoute, Attempt, Decision, RequestFacts, Table, Target},
};
use tokio::time::{sleep, timeout};

use super::{
    APP_CONNECTIONS_MAX, Account, Connections, Declined, Opening, Purpose, accept::START_MAX, pump::pump, quota::Share,
    sessions::Session, stream::Channel,
};
use crate::{handle::Ask, traffic::Meter};

/// The time to find an app by its hostname.
const RESOLVE_MAX: Duration = Duration::from_secs(5);
/// How long a connection outlasts its instance's replacement, if that instance's node does not end it.
const REPLACED_MAX: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_millis(500);
/// A connection lasts longer than a request, so one of them outweighs the preference for the nearest instance.
const WEIGHT: usize = 4;

/// A connection that an instance has accepted.
pub(super) struct Opened {
    channel: Channel,
    pub(super) target: Target,
    route: Arc<AppRoute>,
    _session: Arc<Session>,
    _shares: [Option<Share<Account>>; 2],
    _load: Option<Share<InstanceId>>,
}

impl Connections {
    /// Connects to the app with this hostname. The connection counts against the app `payer`.
    pub(super) async fn open(
        self: &Arc<Self>,
        host: &str,
        payer: CellId,
        purpose: Purpose,
        wish: Option<Wish>,
    ) -> Result<Opened, Declined> {
        let account = (payer, purpose.kind());
        let share = self.opened.take(account).ok_or_else(too_many)?;
        let (wide, began) = (self.wide.take(account), Instant::now());
        let (mut attempt, mut last, mut changed) = (Attempt::default(), None, self.host.apps.node.table_changed());
        loop {
            let table = Arc::clone(&changed.borrow_and_update());
            let facts = RequestFacts { host, repeatable: true, waited: began.elapsed() };
            let mut decision = table.decide_by_load(&facts, &attempt, |instance| WEIGHT * self.load.used(instance));
            if let Some(wish) = wish {
                decision = wish.apply(decision, &table, &attempt);
            }
            attempt.follows(&decision);
            match decision {
                Decision::Go(target) => {
                    let InstanceId { cell, number } = target.instance;
                    let route = table.of_cell(cell).cloned().unwrap_or_default();
                    if self.host.denylist.borrow().covers(&route) {
                        return Err(Declined::Denied("this node's operator refuses the app".into()));
                    }
                    let (load, opening) =
                        (self.load.take(target.instance), Opening { cell, number, purpose: purpose.clone() });
                    let _probing = (!target.local).then(|| self.host.mesh.watch(target.node));
                    let answer = tokio::select! {
                        answer = self.request(target.node, wide.is_some(), &opening) => answer,
                        () = self.until_replaced(&target, Duration::ZERO) => Err(unanswered()),
                        () = sleep(START_MAX + RESOLVE_MAX) => Err(unanswered()),
                    };
                    match answer {
                        Ok((channel, session)) => {
                            return Ok(Opened {
                                channel,
                                target,
                                route,
                                _session: session,
                                _shares: [Some(share), wide],
                                _load: load,
                            });
                        }
                        Err(denied @ Declined::Denied(_)) => return Err(denied),
                        Err(unavailable) => last = Some(unavailable),
                    }
                    attempt.tried.push(target.instance);
                }
                Decision::Resolve => self.resolve(host, RESOLVE_MAX).await.map_err(|it| Declined::Denied(it.detail))?,
                Decision::Refresh => drop(self.resolve(host, RETRY).await),
                Decision::Hold { .. } => drop(timeout(RETRY, changed.changed()).await),
                Decision::Refuse(refusal) => return Err(last.unwrap_or(Declined::Unavailable(refusal.detail))),
            }
        }
    }

    /// Returns when the connection has ended. The meter is the client's.
    pub(super) async fn carry(&self, client: impl PeerStream, opened: Opened, meter: Option<&Meter>, idle: Duration) {
        let mut denylist = self.host.denylist.subscribe();
        tokio::select! {
            () = pump(client, opened.channel, meter, idle) => {}
            () = self.until_replaced(&opened.target, REPLACED_MAX) => {}
            () = async { drop(denylist.wait_for(|it| it.covers(&opened.route)).await) } => {}
        }
    }

    /// The route of a hostname, which may have to be looked up.
    pub(crate) async fn find(&self, host: &str) -> Option<Arc<AppRoute>> {
        if self.host.apps.node.table().route(host).is_none() {
            self.resolve(host, RESOLVE_MAX).await.ok()?;
        }
        let table = self.host.apps.node.table();
        table.of_cell(table.route(host)?.cell).cloned()
    }

    pub(super) async fn resolve(&self, host: &str, within: Duration) -> Result<(), Refusal> {
        self.host.apps.node.ask(Ask::within(within), Command::Resolve { host: host.to_owned() }).await.map(drop)
    }

    /// Resolves once only other instances have served for `grace`. Meanwhile it probes the link, whose loss ends the
    /// connection sooner. Probing all the time would end connections at every brief outage.
    async fn until_replaced(&self, target: &Target, grace: Duration) {
        let is_replaced = |table: &Arc<Table>| {
            let targets = table.of_cell(target.instance.cell).map_or(&[][..], |route| &route.targets);
            !targets.is_empty() && targets.iter().all(|it| it.instance != target.instance)
        };
        let mut table = self.host.apps.node.table_changed();
        while table.wait_for(is_replaced).await.is_ok() {
            let _probing = (!target.local).then(|| self.host.mesh.watch(target.node));
            if !matches!(timeout(grace, table.wait_for(|it| !is_replaced(it))).await, Ok(Ok(_))) {
                return;
            }
        }
    }
}

fn unanswered() -> Declined {
    Declined::Unavailable("its instance did not answer".into())
}

pub(super) fn too_many() -> Declined {
    Declined::Unavailable(format!("too many connections: a node allows an app at most {APP_CONNECTIONS_MAX}"))
}
