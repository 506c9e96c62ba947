//! Asks nodes what they serve. The request doubles as their health check: it needs no quorum and wakes no cell, so
//! each side of a partition finds its own edges.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    ops::RangeInclusive,
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_edge::Frontend;
use bocage_protocol::{
    codec,
    command::{Command, Reply},
    id::{CellId, ContentHash, NodeId, TenantId},
    resources::Jurisdiction,
    route::AppRoute,
};
use bocage_task::lock;
use bocage_tls::Identity;
use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use minicbor::{Decode, Encode};
use tokio::time::{Instant, timeout};

use super::{Public, invites::Pass, tcp::Entrance};
use crate::settings::wall;

/// A node that takes longer to answer counts as unhealthy.
const CALL_MAX: Duration = Duration::from_millis(1_200);
/// Nodes that are asked about one app besides its voters, and peers that are asked for their addresses.
pub(super) const ASKED_MAX: usize = 16;
/// Apps whose last survey is remembered. At the limit all are forgotten.
const SURVEYS_MAX: usize = 4_096;
/// How stale DNS answers can be, on top of their TTL.
pub(super) const HEALTH_AGE_MAX: Duration = Duration::from_secs(1);
/// How late an edge outside an app starts or stops redirecting.
const REDIRECT_AGE_MAX: Duration = Duration::from_secs(5);

#[derive(Encode, Decode)]
pub(super) enum Call {
    /// Answered with a [`Report`].
    #[n(0)]
    Report(#[n(0)] Option<CellId>),
    /// Answered with the tenant that used the invite first.
    #[n(1)]
    Redeem(#[n(0)] Pass, #[n(1)] TenantId),
    /// Answered with the tenant that used each of these invites, if any.
    #[n(2)]
    Uses(#[n(0)] Vec<ContentHash>),
    /// Answered with its [`S3Endpoint`](super::S3Endpoint).
    #[n(3)]
    OpenS3,
    /// Answered with its claim to public TCP ports, as far as they are in this range.
    #[n(4)]
    Ports(#[n(0)] RangeInclusive<u16>),
    /// Answered with the positions of the app's addresses whose ports accept no connections on that node.
    #[n(5)]
    Closed(#[n(0)] CellId),
    /// Asks for the ports that led to these endpoints in this app's deleted predecessor.
    #[n(6)]
    Inherit(#[n(0)] CellId, #[n(1)] Vec<String>),
}

/// What a node tells any member about itself and one app. None of it is secret.
#[derive(Clone, Default, Encode, Decode)]
pub(super) struct Report {
    /// Empty if it is not a public edge, is shutting down or has taken the app down.
    #[n(0)]
    pub(super) addresses: Vec<IpAddr>,
    /// `host:port` of its HTTPS listener.
    #[n(1)]
    pub(super) endpoints: Vec<String>,
    /// It reaches none of the app's instances.
    #[n(2)]
    pub(super) is_cut_off: bool,
    /// The hostnames for which it has an unexpired certificate and its key.
    #[n(3)]
    pub(super) certified: Vec<String>,
    #[n(4)]
    challenges: BTreeMap<String, String>,
    #[n(5)]
    pub(super) home: Vec<Jurisdiction>,
    #[n(6)]
    pub(super) away: Vec<Jurisdiction>,
    /// What the app needs of its edges for public TCP.
    #[n(7)]
    pub(super) wanted: Option<Vec<Entrance>>,
    /// What the node listens for, with the ports. `None` without `[tcp]`.
    #[n(8)]
    pub(super) open: Option<BTreeMap<Entrance, u16>>,
}

impl Report {
    pub(super) fn port_of(&self, entrance: Entrance) -> Option<u16> {
        self.open.as_ref()?.get(&entrance).copied()
    }
}

/// Nearest first.
pub(super) type Reports = Arc<[(NodeId, Report)]>;
type Slot = Arc<tokio::sync::Mutex<Option<(Instant, Reports)>>>;
/// By cell. `None` is the survey of this node's neighbours.
pub(super) type Surveys = Mutex<BTreeMap<Option<CellId>, Slot>>;

impl Public {
    pub(super) async fn survey_app(&self, route: &AppRoute, age_max: Duration) -> Reports {
        let instances = route.targets.iter().take(ASKED_MAX).map(|target| target.node);
        self.survey(Some(route.cell), instances.chain(route.voters.iter().copied()).collect(), age_max).await
    }

    /// It is remembered under the node's id, which no cell has.
    pub(super) async fn survey_node(&self, node: NodeId) -> Reports {
        self.survey(Some(CellId(node.0)), vec![node], HEALTH_AGE_MAX).await
    }

    /// This node and its nearest peers, with their jurisdictions.
    pub(super) async fn survey_neighbours(&self) -> (Reports, BTreeMap<NodeId, Jurisdiction>) {
        let mut places = BTreeMap::new();
        if let Ok(Reply::Status(mut status)) = self.host.apps.ask(Command::Status).await {
            status.peers.sort_by_key(|peer| peer.round_trip_us);
            places.extend(status.peers.iter().take(ASKED_MAX).map(|peer| (peer.node, peer.jurisdiction)));
            places.insert(status.node, status.jurisdiction);
        }
        (self.survey(None, places.keys().copied().collect(), HEALTH_AGE_MAX).await, places)
    }

    /// Concurrent callers share one round of requests.
    async fn survey(&self, cell: Option<CellId>, mut nodes: Vec<NodeId>, age_max: Duration) -> Reports {
        let asked = Instant::now();
        let slot = {
            let mut surveys = lock(&self.surveys);
            if surveys.len() >= SURVEYS_MAX {
                surveys.clear();
            }
            surveys.entry(cell).or_default().clone()
        };
        let mut slot = slot.lock().await;
        if let Some((_, reports)) = slot.as_ref().filter(|(began, _)| *began + age_max >= asked) {
            return reports.clone();
        }
        let (began, me, mesh) = (Instant::now(), self.host.apps.me, &self.host.mesh);
        nodes.sort_unstable();
        nodes.dedup();
        nodes.sort_by_cached_key(|node| (*node != me, mesh.round_trip(*node).unwrap_or(Duration::MAX)));
        let ask = |node| async move {
            Some((node, if node == me { self.report(cell) } else { self.call(node, &Call::Report(cell)).await? }))
        };
        let reports: Reports = join_all(nodes.into_iter().map(ask)).await.into_iter().flatten().collect();
        *slot = Some((began, reports.clone()));
        reports
    }

    pub(super) async fn call<T: for<'b> Decode<'b, ()>>(&self, node: NodeId, call: &Call) -> Option<T> {
        let _probing = self.host.mesh.is_up(node).then(|| self.host.mesh.watch(node))?;
        let answer = timeout(CALL_MAX, self.peers.call(node, codec::encode(call).0)).await.ok()??;
        codec::decode("a peer's answer", &answer).ok()
    }

    fn report(&self, cell: Option<CellId>) -> Report {
        let mut report = Report::default();
        if !self.leaving.is_parting() && cell.is_none_or(|cell| !self.host.denylist.borrow().cells.contains(&cell)) {
            report.addresses = lock(&self.addresses).values().flatten().copied().collect();
            let endpoint = |host: &String| {
                let port = self.setup.https_port()?;
                Some(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
            };
            report.endpoints = self.setup.public.addresses.iter().filter_map(endpoint).collect();
            report.open = self.open_entrances(cell);
        }
        let Some((cell, held)) = cell.and_then(|cell| Some((cell, self.held(cell)?))) else { return report };
        let valid = held.identities.iter().filter(|(certificate, _)| wall() < certificate.not_after);
        let table = self.host.apps.node.table();
        Report {
            is_cut_off: table.of_cell(cell).is_some_and(|route| route.targets.iter().all(|target| !target.up)),
            certified: valid.flat_map(|(certificate, _)| certificate.names.clone()).collect(),
            challenges: held.challenges.clone(),
            home: held.home.clone(),
            away: held.away.clone(),
            wanted: Some(held.entrances.clone()),
            ..report
        }
    }
}

impl Frontend for Public {
    fn identity(&self, cell: CellId, host: &str) -> Option<Identity> {
        let own = self.held(cell).and_then(|held| Some(held.find(host)?.1.clone()));
        own.or_else(|| Some(self.remote_identity(cell, host)?.1))
    }

    fn challenge<'a>(&'a self, route: &'a AppRoute, token: &'a str) -> BoxFuture<'a, Option<String>> {
        Box::pin(async move {
            if let Some(response) = self.held(route.cell).and_then(|held| held.challenges.get(token).cloned()) {
                return Some(response);
            }
            self.survey_app(route, Duration::ZERO).await.iter().find_map(|(_, it)| it.challenges.get(token).cloned())
        })
    }

    fn redirect<'a>(&'a self, route: &'a AppRoute, host: &'a str) -> BoxFuture<'a, Option<u16>> {
        Box::pin(async move {
            let port = self.setup.https_port().filter(|_| self.setup.public.redirect)?;
            let own = self.held(route.cell).and_then(|held| Some(held.find(host)?.0.not_after));
            if let Some(expires) = own.or_else(|| Some(self.remote_identity(route.cell, host)?.0.not_after)) {
                return (wall() < expires).then_some(port);
            }
            let reports = self.survey_app(route, REDIRECT_AGE_MAX).await;
            reports.iter().flat_map(|(_, report)| &report.certified).any(|name| name == host).then_some(port)
        })
    }

    fn answer(&self, call: Bytes) -> BoxFuture<'_, Option<Bytes>> {
        Box::pin(async move {
            Some(match codec::decode("a peer's call", &call).ok()? {
                Call::Report(cell) => codec::encode(&self.report(cell)).0,
                Call::Redeem(invite, tenant) => {
                    self.check_invite(&invite).await.ok()?;
                    codec::encode(&self.record_use(invite.id(), tenant).await.ok()?).0
                }
                Call::OpenS3 => codec::encode(&self.open_s3_endpoint(self.host.apps.me).await?).0,
                Call::Ports(range) => codec::encode(&self.claim(&range).await).0,
                Call::Inherit(cell, endpoints) => codec::encode(&self.pass_ports_on(cell, &endpoints).await.ok()?).0,
                Call::Closed(cell) => codec::encode(&self.closed_here(cell).await?).0,
                Call::Uses(invites) => codec::encode(&self.users_of(invites).await).0,
            })
        })
    }
}
