//! Orders and renews certificates. The leader goes first, and another member steps in if it is down or has no CA.

use std::{collections::BTreeMap, time::Duration};

use bocage_dns::Proof;
use bocage_protocol::{birth::host_of, cell::Description, codec, id::CellId, refusal::Refusal};
use bocage_tls::{Acme, AcmeError, Challenge, Identity, ORDER_TIME_MAX};
use futures::future::join_all;
use tokio::time::{sleep, timeout};

use super::{
    Ca, Public, Sealed,
    certificates::{ANNOTATION, Account, Certificate, Certificates, Order, Source, Stage, holders},
    custody::TURN,
    ownership::recheck_after,
};
use crate::settings::wall;

/// Timers follow the monotonic clock, so the wall clock is read again at least this often.
const WAIT_MAX: Duration = Duration::from_hours(1);
/// Attempts to commit a new certificate, which is too costly to lose to an election.
const COMMIT_TRIES_MAX: usize = 10;
/// The pause after the cell refused a new certificate, which keeps the orders within a CA's limits.
const UNSTORED_PAUSE: Duration = Duration::from_hours(1);

impl Public {
    pub(super) async fn renew(&self, cell: CellId) -> Option<Duration> {
        let ca = self.setup.ca.as_ref()?;
        let app = self.replicated(cell).await?;
        if let Err(wait) = self.next_order(&app) {
            return Some(wait);
        }
        if app.leader != Some(self.host.apps.me) {
            sleep(TURN).await;
        }
        let _turn = self.orders.acquire().await;
        let app = self.replicated(cell).await?;
        let names = match self.next_order(&app) {
            Ok(names) => names,
            Err(wait) => return Some(wait),
        };
        if let Err(refusal) = Box::pin(self.attempt(ca, &app, &names)).await {
            tracing::debug!(%refusal, app = app.app, "cannot commit a certificate order");
        }
        Some(TURN)
    }

    /// The app's own hostname, its aliases and its domains.
    pub(crate) fn hostnames(&self, app: &Description) -> Vec<String> {
        let own = host_of(&app.app, app.tenant, &self.setup.zone.name);
        let table = self.host.apps.node.table();
        let routed = table.of_cell(app.cell).into_iter().flat_map(|route| &route.hosts).map(ToString::to_string);
        let aliases = routed.filter(|host| self.setup.is_in_zone(host) && *host != own);
        let domains = app.domains.iter().filter(|domain| !self.setup.is_in_zone(domain)).cloned();
        [own.clone()].into_iter().chain(aliases).chain(domains).collect()
    }

    /// Whether this node would order a certificate for the name.
    pub(crate) fn can_certify(&self, name: &str) -> bool {
        match &self.setup.ca {
            None => false,
            Some(_) if !self.setup.is_in_zone(name) => self.setup.prover.is_some(),
            Some(Ca::Acme(_)) => !name.ends_with(".localhost"),
            Some(Ca::Local(_)) => true,
        }
    }

    /// The names to order now, or how long to wait. Names in the zone and custom domains get separate certificates,
    /// so that the zone's rate limit never holds up a tenant's own domain.
    fn next_order(&self, app: &Description) -> Result<Vec<String>, Duration> {
        let (certificates, now) = (Certificates::of(app), wall());
        let mut names = self.hostnames(app);
        names.retain(|name| self.can_certify(name));
        let (due, first) = names.iter().map(|name| (certificates.due(name), name)).min().ok_or(WAIT_MAX)?;
        if due > now {
            return Err(due.since(now).min(WAIT_MAX));
        }
        let is_running = |order: &Order| {
            let age = now.since(order.started).max(order.started.since(now));
            self.host.mesh.is_up(order.by) && app.is_hosted_by(order.by) && age < ORDER_TIME_MAX * 2
        };
        if certificates.order.as_ref().is_some_and(is_running) {
            return Err(TURN);
        }
        let in_zone = self.setup.is_in_zone(first);
        names.retain(|name| self.setup.is_in_zone(name) == in_zone && certificates.may_order(name, now));
        Ok(names)
    }

    async fn attempt(&self, ca: &Ca, app: &Description, names: &[String]) -> Result<(), Refusal> {
        let (apps, mut certificates) = (&self.host.apps, Certificates::of(app));
        let commit = |certificates: &Certificates| apps.annotate(app, ANNOTATION, codec::encode(certificates).to_vec());
        let names = self.proven(app, names, &mut certificates).await;
        if names.iter().all(|name| certificates.due(name) > wall()) {
            return commit(&certificates).await;
        }
        match ca {
            Ca::Local(ca) => {
                match ca.issue(&names) {
                    Ok(it) => {
                        certificates.install(Certificate::new(&it, &names, Source::Local, apps.me, &holders(app)));
                    }
                    Err(error) => pause(&mut certificates, &names, &error.to_string()),
                }
                commit(&certificates).await
            }
            Ca::Acme(acme) => {
                certificates.order = Some(Order { by: apps.me, started: wall(), challenges: BTreeMap::new() });
                commit(&certificates).await?;
                match self.order(acme, app.cell, &certificates, &names).await {
                    Ok(identity) => self.store(app, &names, &identity).await,
                    Err(error) => self.back_off(acme, app, &names, &error).await,
                }
            }
        }
    }

    /// Returns the names that DNS assigns to the app, and records why the others must wait.
    async fn proven(&self, app: &Description, names: &[String], certificates: &mut Certificates) -> Vec<String> {
        let proofs = join_all(names.iter().map(|name| self.prove(name, app.tenant, &app.app))).await;
        let (mut proven, now) = (Vec::new(), wall());
        for (name, proof) in names.iter().zip(proofs) {
            match proof {
                Proof::Proven => proven.push(name.clone()),
                Proof::Absent(why) | Proof::Unknown(why) => {
                    certificates.fail(name, Stage::Proof, &why, |count| now + recheck_after(count));
                }
            }
        }
        certificates.failures.retain(|name, failure| failure.stage != Stage::Proof || !proven.contains(name));
        proven
    }

    async fn order(
        &self,
        acme: &Acme,
        cell: CellId,
        stored: &Certificates,
        names: &[String],
    ) -> Result<Identity, AcmeError> {
        let secret = stored.accounts.get(&acme.directory).and_then(|it| it.secret.open(&self.host.apps.keys));
        let account = match secret {
            Some(secret) => String::from_utf8_lossy(&secret).parse()?,
            None => self.register(acme, cell).await?,
        };
        acme.order(&account, names, |challenges| self.publish(cell, challenges)).await
    }

    async fn register(&self, acme: &Acme, cell: CellId) -> Result<bocage_tls::Account, AcmeError> {
        let account = acme.register().await?;
        let stored = self.update(cell, |certificates, app| {
            let secret = Sealed::new(account.to_secret_string().as_bytes(), &holders(app));
            // An account that this node cannot open yet may be named in the tenant's CAA records.
            certificates
                .accounts
                .entry(acme.directory.clone())
                .or_insert(Account { uri: account.uri().into(), secret });
        });
        // Without a quorum the challenges fail too, and report it.
        let _ = stored.await;
        Ok(account)
    }

    /// Returns once this node serves the challenges. Any edge that lacks them asks the app's nodes.
    async fn publish(&self, cell: CellId, challenges: Vec<Challenge>) -> Result<(), String> {
        let challenges = challenges.into_iter().map(|it| (it.token, it.response)).collect();
        let order = Order { by: self.host.apps.me, started: wall(), challenges };
        self.update(cell, |all, _| all.order = Some(order.clone())).await.map_err(|refusal| refusal.detail)?;
        let loaded = async {
            while self.held(cell).is_none_or(|held| held.challenges != order.challenges) {
                sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(TURN * 5, loaded).await.map_err(|_| "another node took over the order".to_owned())
    }

    async fn store(&self, ordered: &Description, names: &[String], identity: &Identity) -> Result<(), Refusal> {
        let (me, before) = (self.host.apps.me, Certificates::of(ordered));
        let install = |all: &mut Certificates, app: &Description| {
            all.order.take_if(|order| order.by == me);
            // The tenant may have uploaded a certificate meanwhile.
            let expiry = |all: &Certificates, name| all.find(name).map(|it| it.not_after);
            let names: Vec<_> = names.iter().filter(|it| expiry(all, *it) == expiry(&before, *it)).cloned().collect();
            all.install(Certificate::new(identity, &names, Source::Acme, me, &holders(app)));
            if names.iter().any(|name| all.due(name) <= wall()) {
                pause(all, &names, "the new certificate is already due for renewal: a node's clock may be wrong");
            }
        };
        let mut reason = String::new();
        for _ in 0..COMMIT_TRIES_MAX {
            let Err(refusal) = self.update(ordered.cell, install).await else {
                tracing::info!(app = ordered.app, ?names, "obtained a certificate");
                return Ok(());
            };
            reason = format!("cannot store the new certificate: {}", refusal.detail);
            sleep(TURN).await;
        }
        self.update(ordered.cell, |all, _| pause(all, names, &reason)).await
    }

    async fn back_off(
        &self,
        acme: &Acme,
        app: &Description,
        names: &[String],
        error: &AcmeError,
    ) -> Result<(), Refusal> {
        tracing::warn!(app = app.app, ?names, %error, "a certificate order failed");
        self.failures.inc();
        let (failed, stage) = match names.iter().find(|name| Some(name.as_str()) == error.failed_name()) {
            Some(name) => (std::slice::from_ref(name), Stage::Validation),
            None => (names, Stage::Ca),
        };
        let now = wall();
        let recorded = self.update(app.cell, |all, _| {
            all.order.take_if(|order| order.by == self.host.apps.me);
            if error.is_account_gone() {
                all.accounts.remove(&acme.directory);
            }
            for name in failed {
                all.fail(name, stage, &error.to_string(), |count| now + error.retry_delay(count));
            }
        });
        recorded.await
    }
}

fn pause(certificates: &mut Certificates, names: &[String], reason: &str) {
    let retry = wall() + UNSTORED_PAUSE;
    for name in names {
        certificates.fail(name, Stage::Ca, reason, |_| retry);
    }
}
