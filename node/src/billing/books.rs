//! Gathers a tenant's or an operator's statements and estimates from this node and its peers.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use axum::body::{Body, Bytes};
use bocage_api::billing::{Page, Query};
use bocage_billing::{Archive, Report};
use bocage_protocol::{
    cell::{
        HostAction,
        billing::{Action, Attested, Month, Statement},
    },
    codec,
    command::{Command, Reply},
    id::{CellId, NodeId, OperatorId, TenantId},
    identity::{Certified, NodeCertificate, Signed},
    metering::Order,
    refusal::{Code, Refusal},
    resources::Currency,
};
use futures::{StreamExt as _, future::join_all, stream};
use http::Request;
use minicbor::{Decode, Encode};
use tokio::time::timeout;

use super::{Billing, estimates::Gathered, on_disk, unexpected};

/// Served only to the mesh's nodes.
pub(crate) const PEER_PATH: &str = "/v1/peer/billing";
/// The statements in one node's answer. The caller asks again for more.
const PAGE_BYTES_MAX: usize = 512 << 10;
/// A peer's whole answer, with estimates for over 10,000 apps.
const ANSWER_BYTES_MAX: usize = 32 << 20;
/// The time for a peer to answer.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// Peers or cells that are asked at once.
const ASKED_AT_ONCE: usize = 16;

#[derive(Encode, Decode)]
pub(crate) enum Call {
    #[n(0)]
    Deliver(#[n(0)] Attested),
    /// For the operator of the calling node.
    #[n(1)]
    Earnings(#[n(0)] Signed<NodeCertificate>, #[n(1)] Query),
}

impl Billing {
    /// `signed` is the tenant's own request, which each peer checks for itself.
    pub(crate) async fn bill(&self, tenant: TenantId, query: &Query, signed: &Request<Bytes>) -> Result<Page, Refusal> {
        let mut all = Gathered::new(self.host.apps.me, self.operator);
        all.add(self.operator, self.local(query, None).await?);
        self.ask_peers(signed, &mut all).await?;
        let Reply::Apps(mut apps) = self.host.apps.ask(Command::Apps { tenant, app: query.app.clone() }).await? else {
            return Err(unexpected());
        };
        // Reading a cell links this node to its leader.
        let cells: Vec<_> = apps.iter().map(|app| app.cell).filter(|cell| !all.has_estimate(*cell)).collect();
        let found = stream::iter(cells).map(|cell| self.host.apps.current(cell)).buffer_unordered(ASKED_AT_ONCE);
        let found: Vec<_> = found.take_until(tokio::time::sleep(ANSWER_MAX)).collect().await;
        self.ask_peers(signed, &mut all).await?;
        self.ask_voters(signed, &mut all).await;
        let mut page = all.finish();
        page.estimates.retain(|_, it| it.statement.tenant == tenant);
        apps.retain(|app| found.iter().flatten().all(|it| it.cell != app.cell || it.removed.is_none()));
        for app in apps.iter().filter(|app| !page.estimates.contains_key(&app.cell)) {
            page.problems.insert(
                app.cell,
                format!("{} has no estimate: its voters are unreachable or too old to meter it", app.app),
            );
        }
        let own = self.admit(page.statements).await?.into_iter().filter(|it| it.statement.tenant == tenant);
        page.statements = own.map(|entry| entry.signed).collect();
        Ok(page)
    }

    /// First fetches the statements that this node lacks, such as those of the operator's other nodes.
    pub(crate) async fn earnings(&self, query: &Query) -> Result<Page, Refusal> {
        let (archive, month, tenant) = (self.archive.clone(), query.month, query.tenant);
        let known = on_disk(move || archive.known(month, tenant)).await?;
        let call = Call::Earnings(self.certificate.clone(), Query { known, ..query.clone() });
        let mut all = Gathered::new(self.host.apps.me, self.operator);
        self.ask_peers(&call.request(), &mut all).await?;
        self.store(self.admit(std::mem::take(&mut all.page.statements)).await?).await?;
        let mut own = self.local(query, Some(self.operator)).await?;
        let statements = std::mem::take(&mut own.statements);
        all.add(self.operator, own);
        self.ask_voters(&call.request(), &mut all).await;
        let mut page = Page { statements, ..all.finish() };
        for (cell, estimate) in std::mem::take(&mut page.estimates) {
            let is_wanted = estimate.statement.parties().any(|(_, operator, _)| operator == self.operator);
            if is_wanted && !self.is_disowned(&estimate.statement).await {
                page.estimates.insert(cell, estimate);
            }
        }
        Ok(page)
    }

    /// All that this node's operator invoices a tenant for, with its margin and before VAT.
    pub(crate) async fn usage(
        &self,
        tenant: TenantId,
        month: Option<Month>,
        currency: Option<Currency>,
    ) -> Result<Report, Refusal> {
        let (tenant, operator) = (Some(tenant), self.operator);
        let known = || {
            let archive = self.archive.clone();
            on_disk(move || archive.known(None, tenant))
        };
        let mut query = Query { tenant, month, known: known().await?, ..Query::default() };
        let estimates = loop {
            let page = self.earnings(&query).await?;
            query.known = known().await?;
            if !page.has_more || page.statements.is_empty() {
                break page.estimates;
            }
        };
        let archive = self.archive.clone();
        on_disk(move || {
            let ledger = archive.load_for(Some(operator), month, tenant)?;
            ledger.statements().for_each(|it| query.known.insert(it.id));
            let mut open: Vec<_> = estimates.into_values().map(|it| it.statement).collect();
            open.retain(|it| {
                Some(it.tenant) == tenant
                    && !query.known.contains(it.id)
                    && month.is_none_or(|month| month == it.month())
            });
            Report::billed_by(&ledger, &open, operator, currency)
        })
        .await
    }

    pub(crate) async fn answer(&self, peer: NodeId, call: Call) -> Result<Page, Refusal> {
        match call {
            Call::Deliver(signed) => self.store(self.admit(vec![signed]).await?).await.map(|()| Page::default()),
            Call::Earnings(certificate, query) => {
                let (keyring, key) = (self.host.apps.node.keyring(), certificate.key());
                let caller = certificate.verify().ok().and_then(|_| Certified::read(certificate).ok());
                match caller.filter(|it| it.certificate.node == peer && keyring.counts(&it.certificate, key).is_ok()) {
                    Some(caller) => self.local(&query, Some(caller.operator)).await,
                    None => {
                        Err(Refusal::definite(Code::Unauthorised, "the certificate is not valid for the calling node"))
                    }
                }
            }
        }
    }

    /// What this node has, limited to the statements in which `operator` is a party.
    pub(crate) async fn local(&self, query: &Query, operator: Option<OperatorId>) -> Result<Page, Refusal> {
        let is_visible =
            move |it: &Statement| operator.is_none_or(|operator| it.parties().any(|party| party.1 == operator));
        let Reply::Estimates(mut estimates) = self.order(Order::Estimate(query.tenant)).await? else {
            return Err(unexpected());
        };
        estimates
            .retain(|it| is_visible(&it.statement) && query.app.as_ref().is_none_or(|app| *app == it.statement.app));
        let estimates: BTreeMap<_, _> = estimates.into_iter().map(|it| (it.statement.id.series.cell, it)).collect();
        let requests: Vec<_> =
            query.sign.iter().filter(|cell| estimates.contains_key(*cell)).map(|cell| self.request(*cell)).collect();
        let problems = join_all(requests).await.into_iter().flatten().collect();
        let (archive, query) = (self.archive.clone(), query.clone());
        on_disk(move || {
            let (mut page, mut bytes) = (Page { estimates, problems, ..Page::default() }, 0);
            let mut files = archive.files(query.month, query.tenant)?;
            files.retain(|(id, _)| !query.known.contains(*id));
            // The caller asks by ID, so one page has every tenant's statement with that ID.
            for same in files.chunk_by(|a, b| a.0 == b.0) {
                for (_, path) in same {
                    let signed = Archive::read(path)?;
                    if signed.open().is_ok_and(|it| is_visible(&it)) {
                        bytes += signed.payload.len();
                        page.statements.push(signed);
                    }
                }
                if bytes >= PAGE_BYTES_MAX {
                    return Ok(Page { has_more: true, ..page });
                }
            }
            Ok(page)
        })
        .await
    }

    /// Every voter gets the query, and only the leader acts on it. Returns the problem, if any.
    async fn request(&self, cell: CellId) -> Option<(CellId, String)> {
        let apps = &self.host.apps;
        let app = apps.get(cell).await.filter(|app| app.leader == Some(apps.me) && app.removed.is_none())?;
        let refusal = apps.report(&app, HostAction::Billing(Box::new(Action::Request))).await.err()?;
        Some((cell, format!("{} cannot sign a statement now: {}", app.app, refusal.detail)))
    }

    /// Asks the linked nodes that have not been asked yet.
    async fn ask_peers(&self, request: &Request<Bytes>, all: &mut Gathered) -> Result<(), Refusal> {
        let Reply::Status(status) = self.host.apps.ask(Command::Status).await? else { return Err(unexpected()) };
        self.ask_all(status.peers.iter().map(|peer| peer.node).collect(), request, all).await;
        Ok(())
    }

    async fn ask_voters(&self, request: &Request<Bytes>, all: &mut Gathered) {
        let voters = all.wanted();
        join_all(voters.clone().into_iter().map(|node| self.host.link_to(node))).await;
        self.ask_all(voters, request, all).await;
    }

    async fn ask_all(&self, mut peers: BTreeSet<NodeId>, request: &Request<Bytes>, all: &mut Gathered) {
        peers.retain(|peer| all.asked.insert(*peer));
        let ask = |peer| async move {
            Some((self.host.mesh.member_operator(peer)?, self.send(peer, request.clone()).await?))
        };
        let mut answers = stream::iter(peers).map(ask).buffer_unordered(ASKED_AT_ONCE);
        while let Some(answer) = answers.next().await {
            if let Some((operator, page)) = answer {
                all.add(operator, page);
            }
        }
    }

    pub(super) async fn call(&self, peer: NodeId, call: &Call) -> Option<Page> {
        self.send(peer, call.request()).await
    }

    async fn send(&self, peer: NodeId, request: Request<Bytes>) -> Option<Page> {
        // Probing ends the link to a dead peer well before the timeout.
        let _probing = self.host.mesh.is_up(peer).then(|| self.host.mesh.watch(peer))?;
        let body = async {
            let response = self.host.mesh.request(peer, request.map(Body::from)).await.ok()?;
            let body = response.status().is_success().then(|| response.into_body())?;
            axum::body::to_bytes(body, ANSWER_BYTES_MAX).await.ok()
        };
        codec::decode("a peer's statements", &timeout(ANSWER_MAX, body).await.ok()??).ok()
    }
}

impl Call {
    fn request(&self) -> Request<Bytes> {
        Request::post(PEER_PATH).body(codec::encode(self).0).expect("the path is valid")
    }
}
