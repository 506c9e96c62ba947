//! Opens the TLS keys of the apps on this node, and passes keys and the tenant's endorsement on to new members.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bocage_protocol::{
    app::{
        Record as _,
        certificates::{Certificate, Certificates, TURN, are_kept_by},
        ports::Ports,
        subdomains,
    },
    birth::host_of,
    cell::{Description, HostAction},
    id::CellId,
    network::Network,
    refusal::{Code, Refusal},
    resources::Jurisdiction,
};
use bocage_task::lock;
use bocage_tls::Identity;
use tokio::time::sleep;

use super::{
    Public,
    certificates::{holders, identity, remote_caches, share},
    tcp::Entrance,
};
use crate::time;

/// Attempts at a change that conflicts with other nodes' changes.
const UPDATE_TRIES_MAX: usize = 8;

/// What the edge needs of one app.
pub(super) struct Held {
    app: String,
    pub(super) hostname: String,
    pub(super) entrances: Vec<Entrance>,
    /// Its own public ports, including those that it only retains.
    pub(super) ports: Vec<u16>,
    pub(super) identities: Vec<(Certificate, Identity)>,
    pub(super) challenges: BTreeMap<String, String>,
    pub(super) home: Vec<Jurisdiction>,
    pub(super) away: Vec<Jurisdiction>,
}

impl Held {
    pub(super) fn find(&self, host: &str) -> Option<&(Certificate, Identity)> {
        self.identities.iter().find(|(certificate, _)| certificate.names.iter().any(|name| name == host))
    }
}

impl Public {
    pub(super) fn held(&self, cell: CellId) -> Option<Arc<Held>> {
        lock(&self.held).get(&cell).cloned()
    }

    pub(super) async fn load(&self, cell: CellId) -> Option<Duration> {
        self.claims_changed.notify_one();
        let (apps, before) = (&self.host.apps, self.held(cell));
        let app = apps.get(cell).await.filter(|app| app.removed.is_none() && app.is_hosted_by(apps.me));
        let held = app.map(|app| Arc::new(self.open(&app, before.as_deref())));
        let labels = [("app", held.as_ref().or(before.as_ref())?.app.clone()), ("cell", cell.short())];
        match held.iter().flat_map(|held| &held.identities).map(|(it, _)| it.not_after).min() {
            Some(expires) => _ = self.expiry.get_or_create(&labels).set((expires.0 / 1_000).cast_signed()),
            None => _ = self.expiry.remove(&labels),
        }
        let has_ports = held.iter().chain(&before).any(|it| !it.ports.is_empty());
        match held {
            Some(held) => lock(&self.held).insert(cell, held),
            None => lock(&self.held).remove(&cell),
        };
        if has_ports {
            self.tcp.changed.notify_one();
        }
        None
    }

    fn open(&self, app: &Description, before: Option<&Held>) -> Held {
        let Certificates { issued, order, .. } = Certificates::of(app);
        let open = |certificate: Certificate| {
            // Reusing an identity keeps its session tickets valid.
            let mut known = before.iter().flat_map(|held| &held.identities);
            let identity = match known.find(|(it, _)| it.pem.body == certificate.pem.body) {
                Some((_, identity)) => identity.clone(),
                None => identity(&certificate, &self.host.apps.keys)?,
            };
            Some((certificate, identity))
        };
        Held {
            app: app.app.clone(),
            hostname: host_of(&app.app, app.tenant, &self.setup.zone.name),
            entrances: Entrance::all_of(app),
            ports: Ports::of(app).numbers().collect(),
            identities: issued.into_iter().filter_map(open).collect(),
            challenges: order.map(|order| order.challenges).unwrap_or_default(),
            home: app.policy.home.clone(),
            away: app.policy.away.clone(),
        }
    }

    pub(super) async fn share(&self, cell: CellId) -> Option<Duration> {
        let apps = &self.host.apps;
        let mut app = self.replicated(cell).await?;
        let mut action = self.handover(&app)?;
        if app.leader != Some(apps.me) {
            sleep(TURN).await;
            app = self.replicated(cell).await?;
            action = self.handover(&app)?;
        }
        let _ = apps.report(&app, action).await;
        Some(TURN)
    }

    fn handover(&self, app: &Description) -> Option<HostAction> {
        let apps = &self.host.apps;
        let needs_voucher = |node: &_| app.authority.as_ref().is_some_and(|it| it.needs_voucher(apps.me, *node));
        if let Some(node) = app.members.iter().map(|member| member.node).find(needs_voucher) {
            return Some(HostAction::Vouch(node));
        }
        let before = Certificates::read(app)?;
        let mut after = before.clone();
        let labels = subdomains::labels(&Network::of(&app.env));
        // A subdomain that was dropped stays until its certificate is replaced, so that a rollback needs no new one.
        let is_current = |name: &str, parent: &str| before.find(name) == before.find(parent);
        after.retain(|name| match subdomains::split(name, &self.setup.zone.name) {
            Some((label, parent)) => labels.contains(label) || is_current(name, parent),
            None => self.setup.is_in_zone(name) || app.domains.contains(name),
        });
        after.retire(&before.issued, time::now());
        share(&mut after, &apps.keys, &holders(app), &remote_caches(app));
        (after != before).then(|| after.replacing(app).action())
    }

    async fn replicated(&self, cell: CellId) -> Option<Arc<Description>> {
        self.host.apps.get(cell).await.filter(|app| are_kept_by(app, self.host.apps.me))
    }

    /// Commits a change to the app's certificates. `change` runs again after a conflict.
    pub(crate) async fn update(
        &self,
        cell: CellId,
        change: impl Fn(&mut Certificates, &Description),
    ) -> Result<(), Refusal> {
        let mut result = Err(Refusal::definite(Code::Unreachable, "the app has no quorum: try again"));
        for _ in 0..UPDATE_TRIES_MAX {
            let Some(app) = self.host.apps.current(cell).await else { break };
            let mut certificates = Certificates::of(&app);
            change(&mut certificates, &app);
            certificates.retire(&Certificates::of(&app).issued, time::now());
            if certificates == Certificates::of(&app) {
                return Ok(());
            }
            result = self.host.apps.write(&app, &certificates.replacing(&app)).await.map(drop);
            if !result.as_ref().is_err_and(|refusal| refusal.code == Code::Conflict) {
                break;
            }
        }
        result
    }
}
