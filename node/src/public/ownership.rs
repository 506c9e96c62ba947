//! Tells the router which claims to domains DNS confirms.
//!
//! The domains that this node routes are checked before anyone contests them, so that a backdated claim never wins
//! for the time of a lookup.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bocage_dns::{Expected, Proof};
use bocage_protocol::{
    birth::host_of,
    command::{Command, Reply},
    id::{CellId, TenantId},
    route::{DomainClaim, Ingress, Table},
};
use futures::future::join_all;
use tokio::time::{Instant, sleep, sleep_until};

use super::Public;

pub use bocage_api::domains::proof_token;

/// The longest time between two checks of a domain.
const RECHECK_MAX: Duration = Duration::from_mins(10);
/// Claims that are looked up at once.
const CHECKS_MAX: usize = 32;
/// Gathers the changes of a busy route table.
const PAUSE: Duration = Duration::from_millis(250);

struct Checked {
    is_proven: bool,
    misses: u32,
    again: Instant,
}

pub(super) fn recheck_after(misses: u32) -> Duration {
    RECHECK_MAX.min(Duration::from_secs(1 << misses.min(16)))
}

impl Public {
    /// Names in the zone need no proof.
    pub(crate) async fn prove(&self, name: &str, tenant: TenantId, app: &str) -> Proof {
        let expected = Expected { token: proof_token(app, tenant), host: host_of(app, tenant, &self.setup.zone.name) };
        match &self.setup.prover {
            _ if self.setup.is_in_zone(name) => Proof::Proven,
            Some(prover) => prover.check(name, &expected).await,
            None => Proof::Unknown("the app's node makes no DNS queries: its hoster must set dns.resolvers".into()),
        }
    }

    pub(super) async fn check_ownership(&self) {
        let (apps, public) = (&self.host.apps, &self.setup.public);
        let is_public = public.https.is_some() || !public.addresses.is_empty() || self.setup.serves_dns;
        if !is_public && self.setup.prover.is_none() {
            return;
        }
        let mut routes = apps.node.table_changed();
        let (mut checks, mut hostnames, mut told) = (BTreeMap::new(), BTreeMap::new(), None);
        loop {
            let routed = self.follow(&routes.borrow_and_update().clone(), &mut hostnames);
            if self.setup.prover.is_some()
                && let Ok(Reply::Contested(contested)) = apps.ask(Command::Contested).await
            {
                self.check(&mut checks, &routed | &contested).await;
            }
            let proven = checks.iter().filter(|(_, it)| it.is_proven).map(|(claim, _)| claim.clone()).collect();
            let ingress = Ingress { is_public, proven };
            let is_told = told.as_ref() == Some(&ingress) || apps.ask(Command::Ingress(ingress.clone())).await.is_ok();
            told = is_told.then_some(ingress);
            sleep(PAUSE).await;
            let next = checks.values().map(|it| it.again).min().unwrap_or(Instant::now() + RECHECK_MAX);
            if is_told {
                tokio::select! {
                    () = sleep_until(next) => {}
                    () = self.claims_changed.notified() => {}
                    Ok(()) = routes.changed() => {}
                }
            }
        }
    }

    /// Returns the routed domains, and wakes the apps here whose hostnames changed: an alias is not in their log.
    fn follow(&self, table: &Table, hostnames: &mut BTreeMap<CellId, Vec<Arc<str>>>) -> BTreeSet<DomainClaim> {
        hostnames.retain(|cell, _| table.of_cell(*cell).is_some());
        let mut claims = BTreeSet::new();
        for route in table.routes().filter(|route| route.hosts.len() > 1) {
            if hostnames.get(&route.cell) != Some(&route.hosts) && self.held(route.cell).is_some() {
                hostnames.insert(route.cell, route.hosts.clone());
                self.host.apps.changed(Some(route.cell));
            }
            for domain in route.hosts.iter().filter(|host| !self.setup.is_in_zone(host)) {
                claims.insert(DomainClaim { domain: domain.to_string(), tenant: route.tenant, app: route.app.clone() });
            }
        }
        claims
    }

    async fn check(&self, checks: &mut BTreeMap<DomainClaim, Checked>, claims: BTreeSet<DomainClaim>) {
        let now = Instant::now();
        checks.retain(|claim, _| claims.contains(claim));
        let new: Vec<_> = claims.into_iter().filter(|claim| !checks.contains_key(claim)).collect();
        let domains: BTreeSet<_> = new.iter().map(|claim| claim.domain.clone()).collect();
        checks.extend(new.into_iter().map(|claim| (claim, Checked { is_proven: false, misses: 0, again: now })));
        // A new claim may mean that the domain has changed hands, so its rivals are checked with it.
        let mut due: Vec<_> =
            checks.iter_mut().filter(|(claim, it)| it.again <= now || domains.contains(&claim.domain)).collect();
        due.sort_by_key(|(_, checked)| checked.again);
        due.truncate(CHECKS_MAX);
        let lookups: Vec<_> = due.iter().map(|(it, _)| self.prove(&it.domain, it.tenant, &it.app)).collect();
        let proofs = join_all(lookups).await;
        for ((_, checked), proof) in due.into_iter().zip(proofs) {
            let misses = checked.misses.saturating_add(1);
            let again = now + recheck_after(misses);
            *checked = match proof {
                Proof::Proven => Checked { is_proven: true, misses: 0, again: now + RECHECK_MAX },
                Proof::Absent(_) => Checked { is_proven: false, misses, again },
                Proof::Unknown(_) => Checked { is_proven: checked.is_proven, misses, again },
            };
        }
    }
}
