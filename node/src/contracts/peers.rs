//! Calls between nodes about contracts.

use std::{sync::Arc, time::Duration};

use axum::body::{Body, Bytes, to_bytes};
use bocage_protocol::{
    app::Record as _,
    cell::{
        Description,
        billing::Sponsorship,
        contract::{Directive, Takedown, Update},
    },
    codec,
    command::{AppShown, Command},
    id::{CellId, NodeId, TenantId},
    identity::Signed,
    internal::Signer,
    refusal::{Code, Refusal},
    route::AppRoute,
};
use minicbor::{Decode, Encode};
use tokio::time::{Instant, sleep, timeout};

use super::Contracts;
use crate::handle::Ask;

pub(crate) const PEER_PATH: &str = "/v1/peer/contracts";
/// The wait for a cell to apply a directive, before its node answers that it has only stored it.
const APPLY_MAX: Duration = Duration::from_secs(4);
/// The time for a peer to answer.
const ANSWER_MAX: Duration = Duration::from_secs(6);
/// The size of its answer.
const ANSWER_BYTES_MAX: usize = 256 << 10;
/// The wait for the route of an app.
const RESOLVE_MAX: Duration = Duration::from_secs(2);

#[derive(Clone, Encode, Decode)]
pub(crate) enum Call {
    /// From its signer. Answered with a [`Receipt`] for the cell.
    #[n(0)]
    Direct(#[n(0)] Signed<Directive>, #[n(1)] Option<CellId>),
    /// Answered with the node's own directive for the tenant, if any.
    #[n(1)]
    Fetch(#[n(0)] TenantId),
    /// From its signer. Answered once the cell has recorded it.
    #[n(2)]
    Refuse(#[n(0)] Signed<Takedown>, #[n(1)] CellId),
    /// Answered with the app's [`Parties`](super::whois::Parties).
    #[n(3)]
    Parties(#[n(0)] CellId),
    /// Answered with the hoster's legal name and email address.
    #[n(4)]
    Contact,
    /// To the invite's issuer. Answered with whether the invite is that tenant's.
    #[n(5)]
    Sponsors(#[n(0)] Box<Sponsorship>, #[n(1)] TenantId),
    /// Answered with the newest stored directive for the tenant from any node of the caller's operator.
    #[n(6)]
    Newest(#[n(0)] TenantId),
    /// To a node of the same operator. Answered with whether it has issued any.
    #[n(7)]
    HasInvoices,
}

/// The node has stored the directive in each case.
#[derive(Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(super) enum Receipt {
    #[n(0)]
    Applied,
    /// The node submits it when the cell has a quorum.
    #[n(1)]
    Stored,
    /// The app names no or another billing hoster.
    #[n(2)]
    Foreign,
    /// The cell cannot apply it until its voters are upgraded.
    #[n(3)]
    OldRules,
}

impl Contracts {
    /// The transport has authenticated `peer`.
    pub(crate) async fn answer(&self, peer: NodeId, call: Call) -> Result<Bytes, Refusal> {
        let denied =
            || Refusal::definite(Code::Unauthorised, "the caller is not a member, or did not sign the statement");
        let operator = (peer == self.host.apps.me).then_some(self.billing.operator);
        let operator = operator.or_else(|| self.host.mesh.member_operator(peer)).ok_or_else(denied)?;
        let answer = match call {
            Call::Direct(directive, cell) if directive.key() == peer.into() => {
                codec::encode(&self.receive(directive, cell).await?)
            }
            Call::Refuse(statement, cell) if statement.key() == peer.into() => {
                let name = self.members().await?.iter().find(|it| it.0 == operator).map(|it| it.1.clone());
                let app = self.hosted(cell).await?;
                app.contract().ok_or_else(|| Refusal::definite(Code::Unsupported, "the app's voters are too old"))?;
                let update = Update::Refusal(name.unwrap_or_else(|| operator.short()), statement);
                self.host.apps.write(&app, &update.replacing(&app)).await?;
                codec::encode(&())
            }
            Call::HasInvoices if operator == self.billing.operator => codec::encode(&self.billing.has_invoices().await),
            Call::Direct(..) | Call::Refuse(..) | Call::HasInvoices => return Err(denied()),
            Call::Newest(tenant) => codec::encode(&self.newest_of(operator, tenant).await),
            Call::Fetch(tenant) => codec::encode(&self.orders().await?.get(&tenant).map(|it| self.sign(it))),
            Call::Parties(cell) => codec::encode(&self.parties(&*self.hosted(cell).await?)),
            Call::Sponsors(sponsorship, tenant) => codec::encode(&self.sponsors(*sponsorship, tenant).await?),
            Call::Contact => codec::encode(&self.own_contact().await),
        };
        Ok(answer.0)
    }

    async fn receive(&self, directive: Signed<Directive>, cell: Option<CellId>) -> Result<Receipt, Refusal> {
        let serial = directive.open().map_or(0, |it| it.serial);
        let (stored, began) = (self.host.take_directive(directive.clone()).await, Instant::now());
        cell.inspect(|_| self.host.apps.changed(cell));
        stored
            .map_err(|error| Refusal::indefinite(Code::DiskFailed, format!("cannot store the directive: {error}")))?;
        while let Some(cell) = cell.filter(|_| began.elapsed() < APPLY_MAX) {
            let app = self.hosted(cell).await?;
            match app.contract() {
                None => return Ok(Receipt::OldRules),
                _ if Signer::of(&directive, &app).is_none() => return Ok(Receipt::Foreign),
                Some(contract) if contract.serial >= serial || app.removed.is_some() => return Ok(Receipt::Applied),
                Some(_) => sleep(Duration::from_millis(100)).await,
            }
        }
        Ok(Receipt::Stored)
    }

    async fn hosted(&self, cell: CellId) -> Result<Arc<Description>, Refusal> {
        self.host
            .apps
            .get(cell)
            .await
            .ok_or_else(|| Refusal::definite(Code::NotFound, "this node does not host the app"))
    }

    /// `None` if the node is unreachable, too old or declines. It may be this node.
    pub(super) async fn call<T: for<'b> Decode<'b, ()>>(&self, node: NodeId, call: &Call) -> Option<T> {
        let answer = async {
            if node == self.host.apps.me {
                return self.answer(node, call.clone()).await.ok();
            }
            self.host.link_to(node).await;
            let _probing = self.host.mesh.is_up(node).then(|| self.host.mesh.watch(node))?;
            let request = http::Request::post(PEER_PATH).body(Body::from(codec::encode(call).0)).ok()?;
            let response = self.host.mesh.request(node, request).await.ok().filter(|it| it.status().is_success())?;
            to_bytes(response.into_body(), ANSWER_BYTES_MAX).await.ok()
        };
        codec::decode("a peer's answer", &timeout(ANSWER_MAX, Box::pin(answer)).await.ok()??).ok()
    }

    /// The first answer from one of the app's replicas.
    pub(super) async fn call_app<T: for<'b> Decode<'b, ()>>(&self, app: &AppShown, call: &Call) -> Option<T> {
        self.route_of(app).await;
        let mut nodes = app.replicas.clone();
        nodes.sort_by_key(|node| (*node != self.host.apps.me, !self.host.mesh.is_up(*node)));
        for node in nodes {
            if let Some(answer) = self.call(node, call).await {
                return Some(answer);
            }
        }
        None
    }

    /// Resolving also gives this node the addresses of the app's nodes.
    pub(super) async fn route_of(&self, app: &AppShown) -> Option<Arc<AppRoute>> {
        let node = &self.host.apps.node;
        if node.table().of_cell(app.cell).is_none() {
            node.ask(Ask::within(RESOLVE_MAX), Command::Resolve { host: app.hosts.first()?.clone() }).await.ok()?;
        }
        node.table().of_cell(app.cell).cloned()
    }
}
