//! The public side of remote caches: their TLS keys on this node, and how nameservers near them learn of them.
//!
//! A remote cache announces itself, with a voter's warrant for each app. A nameserver checks the warrants against the
//! mesh's bindings, so it needs no contact with the app's home, during a partition or at any other time.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Mutex,
    time::Duration,
};

use axum::body::Body;
use bocage_protocol::{
    app::{certificates::Certificate, internal::cache::Warrant, subdomains},
    codec,
    command::{AppShown, Command, Reply},
    id::{CellId, NodeId, TenantId},
    identity::{Signed, Verified},
};
use bocage_task::lock;
use bocage_tls::Identity;
use futures::future::join_all;
use minicbor::{Decode, Encode};
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};

use super::{Public, certificates::identity, survey::ASKED_MAX};
use crate::time;

/// A remote cache posts an [`Announcement`] there.
pub(crate) const PEER_PATH: &str = "/v1/peer/cache/announcement";
/// Between two announcements.
const ANNOUNCE_EVERY: Duration = Duration::from_secs(3);
/// A nameserver stops naming a remote cache this long after its last announcement.
const ANNOUNCEMENT_LASTS: Duration = Duration::from_secs(10);
/// A nameserver checks an unchanged warrant against the bindings this often.
const RECHECK_WARRANT: Duration = Duration::from_mins(1);
/// Warrants that a nameserver takes from one announcement.
const WARRANTS_MAX: usize = 1_024;
/// Addresses that a nameserver takes from one announcement.
const ANNOUNCED_ADDRESSES_MAX: usize = 4;
/// A peer in another country is near if the app's home is this many times as far, and at least [`FAR`].
const NEARER_TIMES: u32 = 3;
const FAR: Duration = Duration::from_millis(60);

/// Certificates with their unwrapped keys.
type Opened = Vec<(Certificate, Identity)>;

#[derive(Default)]
pub(super) struct Nearby {
    served: Mutex<BTreeMap<CellId, (Served, Opened)>>,
    changed: Notify,
    heard: Mutex<BTreeMap<NodeId, Heard>>,
}

/// An app that this node caches remotely.
pub(crate) struct Served {
    /// Empty while the app is stopped.
    pub(crate) hosts: Vec<String>,
    pub(crate) warrant: Signed<Warrant>,
    pub(crate) voters: Vec<NodeId>,
    pub(crate) certificates: Vec<Certificate>,
}

#[derive(Encode, Decode)]
pub(crate) struct Announcement {
    #[n(0)]
    addresses: Vec<IpAddr>,
    /// Each with whether the node reaches none of the app's voters.
    #[n(1)]
    warrants: Vec<(Signed<Warrant>, bool)>,
}

struct Heard {
    at: Instant,
    addresses: Vec<IpAddr>,
    apps: BTreeMap<CellId, Cached>,
}

#[derive(Clone)]
struct Cached {
    warrant: Warrant,
    signer: NodeId,
    /// Those of the warrant's hostnames that the bindings confirm.
    hosts: Vec<String>,
    checked: Instant,
    is_cut_off: bool,
}

/// The addresses of the remote caches near this node that have a hostname.
#[derive(Default)]
pub(super) struct Caches {
    pub(super) connected: Vec<IpAddr>,
    /// These have only cached pages.
    pub(super) cut_off: Vec<IpAddr>,
}

impl Public {
    /// `None` ends it.
    pub(crate) fn serve_remotely(&self, cell: CellId, served: Option<Served>) {
        let mut all = lock(&self.nearby.served);
        let before = all.remove(&cell);
        if before.as_ref().map(|(it, _)| &it.hosts) != served.as_ref().map(|it| &it.hosts) {
            self.nearby.changed.notify_one();
        }
        let Some(served) = served else { return };
        let open = |certificate: &Certificate| {
            // Reusing an identity keeps its session tickets valid.
            let known =
                before.iter().flat_map(|(_, opened)| opened).find(|(it, _)| it.pem.body == certificate.pem.body);
            let opened = known.map(|(_, it)| it.clone()).or_else(|| identity(certificate, &self.host.apps.keys))?;
            Some((certificate.clone(), opened))
        };
        let identities = served.certificates.iter().filter_map(open).collect();
        all.insert(cell, (served, identities));
    }

    pub(super) fn remote_identity(&self, cell: CellId, host: &str) -> Option<(Certificate, Identity)> {
        let all = lock(&self.nearby.served);
        all.get(&cell)?.1.iter().find(|(certificate, _)| certificate.names.iter().any(|name| name == host)).cloned()
    }

    /// What the mesh's bindings say of a cell, if it answers for this app.
    pub(crate) async fn bound(&self, tenant: TenantId, app: &str, cell: CellId) -> Option<AppShown> {
        let Ok(Reply::Apps(apps)) = self.host.apps.ask(Command::Apps { tenant, app: Some(app.into()) }).await else {
            return None;
        };
        apps.into_iter().find(|shown| shown.cell == cell && !shown.shadowed)
    }

    /// Those of `claimed` that are the app's. A voter could name any.
    pub(crate) async fn confirmed_hosts(
        &self,
        tenant: TenantId,
        bound: Option<&AppShown>,
        mut claimed: Vec<String>,
    ) -> Vec<String> {
        let (Some(AppShown { app, hosts, .. }), zone) = (bound, &self.setup.zone.name) else { return Vec::new() };
        let mut own: BTreeSet<_> = hosts.iter().cloned().collect();
        if claimed.iter().any(|host| !own.contains(host))
            && let Ok(Reply::Roll(roll)) = self.host.apps.ask(Command::Roll).await
        {
            let aliases = roll.aliases.iter().filter(|(_, alias)| alias.holder == tenant);
            own.extend(aliases.map(|(name, _)| format!("{app}.{name}.{zone}")));
        }
        claimed.retain(|host| own.contains(subdomains::split(host, zone).map_or(&host[..], |(_, parent)| parent)));
        claimed
    }

    /// Never ends.
    pub(crate) async fn announce_caches(&self) {
        let mut told = BTreeSet::new();
        loop {
            if told.is_empty() && lock(&self.nearby.served).is_empty() {
                self.nearby.changed.notified().await;
            }
            let mut announcements = self.announcements().await;
            self.host.want_links(announcements.keys().copied());
            for node in std::mem::replace(&mut told, announcements.keys().copied().collect()) {
                announcements.entry(node).or_insert(Announcement { addresses: Vec::new(), warrants: Vec::new() });
            }
            let send = |(node, announcement): (NodeId, Announcement)| async move {
                let body = Body::from(codec::encode(&announcement).0);
                let request = http::Request::post(PEER_PATH).body(body).expect("it is valid");
                // The next one follows soon.
                let _ = timeout(ANNOUNCE_EVERY, self.host.mesh.request(node, request)).await;
            };
            join_all(announcements.into_iter().filter(|(node, _)| self.host.mesh.is_up(*node)).map(send)).await;
            let _ = timeout(ANNOUNCE_EVERY, self.nearby.changed.notified()).await;
        }
    }

    /// For the nodes of this country, and for peers that are much nearer than an app's home.
    async fn announcements(&self) -> BTreeMap<NodeId, Announcement> {
        let (apps, mesh) = (&self.host.apps, &self.host.mesh);
        let (Ok(Reply::Status(status)), Ok(Reply::Shares(view))) =
            tokio::join!(apps.ask(Command::Status), apps.ask(Command::Shares))
        else {
            return BTreeMap::new();
        };
        let linked = status.peers.iter().map(|peer| (peer.node, peer.jurisdiction));
        let known =
            view.nodes.iter().filter(|it| !it.is_down).map(|it| (it.by.certificate.node, it.by.standing.jurisdiction));
        let compatriots =
            linked.chain(known).filter(|(node, country)| *country == status.jurisdiction && *node != apps.me);
        let compatriots: BTreeSet<_> = compatriots.map(|(node, _)| node).take(2 * ASKED_MAX).collect();

        let mut announcements = BTreeMap::new();
        let served = lock(&self.nearby.served);
        for (app, _) in served.values().filter(|(app, _)| !app.hosts.is_empty() && !self.leaving.is_parting()) {
            let home = app.voters.iter().filter_map(|voter| mesh.round_trip(*voter)).min();
            let is_near = |node: &NodeId| {
                home.zip(mesh.round_trip(*node)).is_some_and(|(home, peer)| home >= FAR && peer * NEARER_TIMES < home)
            };
            let near = status.peers.iter().map(|peer| peer.node).filter(is_near).take(ASKED_MAX);
            for node in near.chain(compatriots.iter().copied()).collect::<BTreeSet<_>>() {
                let new = || Announcement { addresses: self.published(), warrants: Vec::new() };
                announcements
                    .entry(node)
                    .or_insert_with(new)
                    .warrants
                    .push((app.warrant.clone(), self.is_cut_off(app)));
            }
        }
        announcements
    }

    fn is_cut_off(&self, app: &Served) -> bool {
        !app.voters.iter().any(|voter| self.host.mesh.is_up(*voter))
    }

    /// Replaces what the peer announced before.
    pub(crate) async fn take_announcement(&self, peer: NodeId, Announcement { mut addresses, warrants }: Announcement) {
        if !self.setup.serves_dns {
            return;
        }
        let before = lock(&self.nearby.heard).get(&peer).map(|heard| heard.apps.clone()).unwrap_or_default();
        let mut apps = BTreeMap::new();
        for (signed, is_cut_off) in warrants.into_iter().take(WARRANTS_MAX) {
            let (Ok(warrant), signer) = (signed.verify().map(Verified::into_inner), NodeId(signed.key().0)) else {
                continue;
            };
            if warrant.node != peer || warrant.expires <= time::now() {
                continue;
            }
            let is_checked = |known: &&Cached| {
                (known.signer, &known.warrant.hosts) == (signer, &warrant.hosts)
                    && known.checked.elapsed() < RECHECK_WARRANT
            };
            let (hosts, checked) = match before.get(&warrant.cell).filter(is_checked) {
                Some(known) if !known.hosts.is_empty() => (known.hosts.clone(), known.checked),
                _ => {
                    let bound = self.bound(warrant.tenant, &warrant.app, warrant.cell).await;
                    let bound = bound.filter(|bound| bound.replicas.contains(&signer));
                    (self.confirmed_hosts(warrant.tenant, bound.as_ref(), warrant.hosts.clone()).await, Instant::now())
                }
            };
            apps.insert(warrant.cell, Cached { warrant, signer, hosts, checked, is_cut_off });
        }
        addresses.truncate(ANNOUNCED_ADDRESSES_MAX);
        let mut heard = lock(&self.nearby.heard);
        heard.retain(|_, heard| heard.at.elapsed() < ANNOUNCEMENT_LASTS);
        heard.insert(peer, Heard { at: Instant::now(), addresses, apps });
    }

    pub(super) fn caches_of(&self, host: &str) -> Caches {
        let mut caches = Caches::default();
        let mut add = |addresses: &[IpAddr], is_cut_off: bool| {
            if is_cut_off { &mut caches.cut_off } else { &mut caches.connected }.extend(addresses);
        };
        let has_host = |hosts: &[String]| hosts.iter().any(|own| own == host);
        for (app, _) in lock(&self.nearby.served).values().filter(|(app, _)| has_host(&app.hosts)) {
            add(&if self.leaving.is_parting() { Vec::new() } else { self.published() }, self.is_cut_off(app));
        }
        let (heard, denylist) = (lock(&self.nearby.heard), self.host.denylist.borrow());
        let is_live =
            |(node, heard): &(&NodeId, &Heard)| heard.at.elapsed() < ANNOUNCEMENT_LASTS && self.host.mesh.is_up(**node);
        for (_, heard) in heard.iter().filter(is_live) {
            let is_allowed = |it: &&Cached| denylist.reason(it.warrant.tenant, &it.warrant.app).is_none();
            if let Some(app) = heard.apps.values().filter(is_allowed).find(|app| has_host(&app.hosts)) {
                add(&heard.addresses, app.is_cut_off);
            }
        }
        caches
    }
}
