//! The tasks of the certificate controller: DNS proofs, orders from an ACME or local CA, and renewal advice.

use std::{collections::BTreeMap, time::Duration};

use bocage_dns::Proof;
use bocage_protocol::{
    app::{
        certificates::{Advice, Certificates, Facts, Issuer, ORDER_AGE_MAX, Outcome, Source, Stage, TURN, Task},
        subdomains,
    },
    birth::host_of,
    cell::Description,
    id::CellId,
    network::Network,
};
use bocage_tls::{Account, Acme, AcmeError, Challenge, Identity, ORDER_NAMES_MAX, ORDER_TIME_MAX, Order};
use futures::future::join_all;
use tokio::time::{sleep, timeout};

use super::{
    Ca, Public, Sealed,
    accounts::AcmeCa,
    certificates::{holders, identity, seal, stamp},
    ownership::recheck_after,
};
use crate::{apps::Executor, settings::wall};

const _: () = assert!(ORDER_TIME_MAX.as_secs() * 2 <= ORDER_AGE_MAX.as_secs(), "an order ends before its lock lapses");
/// The wait for renewal advice, during which this node orders nothing for the app.
const ADVICE_TIME_MAX: Duration = Duration::from_mins(1);

impl Executor<Issuer> for Public {
    async fn facts(&self, app: &Description) -> Facts {
        let names = self.hostnames(app).into_iter().filter(|name| self.can_certify(name));
        let (mut in_zone, custom): (Vec<_>, _) = names.partition(|name| self.setup.is_in_zone(name));
        in_zone.truncate(ORDER_NAMES_MAX);
        Facts::new(in_zone, custom, Certificates::of(app).order.is_some_and(|order| self.host.mesh.is_up(order.by)))
            .acme_cas(self.setup.acme_cas().len())
    }

    async fn execute(&self, app: &Description, task: Task) -> Outcome {
        if task == Task::Advise {
            let advised = timeout(ADVICE_TIME_MAX, Box::pin(self.advise(app))).await;
            return advised.unwrap_or(Outcome::Advised(Vec::new(), Some(Duration::ZERO)));
        }
        let _turn = self.orders.acquire().await;
        let (names, ca) = match task {
            Task::Prove(names) => return self.prove_all(app, &names).await,
            Task::Revoke(pem) => return Box::pin(self.revoke(app, pem)).await,
            Task::Order(names) => (names, 0),
            Task::Fallback(names) => (names, 1),
            _ => unreachable!("the daemon executes every task"),
        };
        let outcome = Box::pin(self.obtain(app.cell, &names, ca)).await;
        outcome.unwrap_or(Outcome::Failed { failures: BTreeMap::new(), lost_account: None })
    }
}

impl Public {
    /// The app's own hostname, its aliases, their subdomains and its domains.
    pub(crate) fn hostnames(&self, app: &Description) -> Vec<String> {
        let own = host_of(&app.app, app.tenant, &self.setup.zone.name);
        let table = self.host.apps.node.table();
        let routed = table.of_cell(app.cell).into_iter().flat_map(|route| &route.hosts).map(ToString::to_string);
        let aliases = routed.filter(|host| self.setup.is_in_zone(host) && *host != own);
        let is_parent = |host: &String| subdomains::split(host, &self.setup.zone.name).is_none();
        let parents: Vec<_> = [own.clone()].into_iter().chain(aliases.filter(is_parent)).collect();
        // From the release and not the route table, which may lag and so cause a second order.
        let labels = subdomains::labels(&Network::of(&app.env));
        let below = parents.iter().flat_map(|parent| labels.iter().map(move |label| format!("{label}.{parent}")));
        let domains = app.domains.iter().filter(|domain| !self.setup.is_in_zone(domain)).cloned();
        parents.iter().cloned().chain(below).chain(domains).collect()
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

    async fn prove_all(&self, app: &Description, names: &[String]) -> Outcome {
        let proofs = join_all(names.iter().map(|name| self.prove(name, app.tenant, &app.app))).await;
        let (stored, now) = (Certificates::of(app), wall());
        let failures = names.iter().zip(proofs).filter_map(|(name, proof)| match proof {
            Proof::Proven => None,
            Proof::Absent(why) | Proof::Unknown(why) => {
                Some(stored.failure(name, Stage::Proof, &why, |count| now + recheck_after(count)))
            }
        });
        let mut failures: BTreeMap<_, _> = failures.collect();
        failures.extend(self.spend_budget(app, names).await);
        Outcome::Checked(failures)
    }

    /// A CA knows only its own certificates, so each is asked in turn.
    async fn advise(&self, app: &Description) -> Outcome {
        let _turn = self.enquiries.acquire().await;
        let (mut advice, mut pauses) = (Vec::new(), Vec::new());
        for certificate in Certificates::of(app).issued {
            let opened = identity(&certificate, &self.host.apps.keys);
            let Some(opened) = opened.filter(|_| certificate.source == Source::Acme) else { continue };
            for ca in self.setup.acme_cas() {
                match ca.acme.renewal_info(&opened).await {
                    Ok(Some(info)) => {
                        advice.push(Advice::new(&certificate, stamp(info.window.start)..stamp(info.window.end)));
                        pauses.extend(info.retry_after);
                        break;
                    }
                    Ok(None) => {}
                    Err(error) => tracing::debug!(app = app.app, %error, "cannot get renewal information"),
                }
            }
        }
        Outcome::Advised(advice, pauses.into_iter().min())
    }

    /// `None` if the node may have lost the lock while it waited for its turn.
    async fn obtain(&self, cell: CellId, names: &[String], ca: usize) -> Option<Outcome> {
        let (me, app) = (self.host.apps.me, self.host.apps.current(cell).await?);
        let stored = Some(Certificates::of(&app)).filter(|it| it.is_ordered_by(me))?;
        let issued = |identity, source| Outcome::Issued(seal(&identity, names, source, me, &holders(&app)));
        Some(match self.setup.ca.as_ref()? {
            Ca::Local(ca) => match ca.issue(names) {
                Ok(identity) => issued(identity, Source::Local),
                Err(error) => {
                    let retry = wall() + Duration::from_hours(1);
                    let failures = names.iter().map(|it| stored.failure(it, Stage::Ca, &error.to_string(), |_| retry));
                    Outcome::Failed { failures: failures.collect(), lost_account: None }
                }
            },
            Ca::Acme(cas) => match self.order(cas.get(ca)?, cell, &stored, names).await {
                Ok(identity) => {
                    tracing::info!(app = app.app, ?names, "obtained a certificate");
                    issued(identity, Source::Acme)
                }
                Err(error) => {
                    tracing::warn!(app = app.app, ?names, %error, "a certificate order failed");
                    self.failures.inc();
                    back_off(&cas[ca].acme, &stored, names, &error)
                }
            },
        })
    }

    async fn order(
        &self,
        ca: &AcmeCa,
        cell: CellId,
        stored: &Certificates,
        names: &[String],
    ) -> Result<Identity, AcmeError> {
        let (acme, keys) = (&ca.acme, &self.host.apps.keys);
        let old = names.iter().filter_map(|name| stored.find(name)).find(|it| it.source == Source::Acme);
        let old = old.and_then(|it| identity(it, keys));
        let publish = |challenges| self.publish(cell, challenges);
        let mut order = Order::new(names);
        order.replaces = old.as_ref();
        for other in self.setup.acme_cas().iter().filter(|it| it.acme.directory != acme.directory) {
            // An account that is seldom used needs its new key too, but must not hold this order up.
            let _ = timeout(ADVICE_TIME_MAX, Box::pin(self.account(&other.acme, cell, stored))).await;
        }
        if let Some(account) = Box::pin(self.account(acme, cell, stored)).await? {
            return acme.submit(&account, order, publish).await;
        }
        // A tenant's CAA records can only name an account that moves with the app.
        if acme.external_account.is_none() && names.iter().any(|name| !self.setup.is_in_zone(name)) {
            match self.register(acme, cell).await {
                Ok(account) => return acme.submit(&account, order, publish).await,
                Err(error) => tracing::debug!(%error, "cannot register an account for the app; using the node's"),
            }
        }
        order.deactivates = true;
        let account = ca.account(None).await?;
        match acme.submit(&account, order, publish).await {
            Err(error) if error.is_account_gone() => {
                acme.submit(&ca.account(Some(&account)).await?, order, publish).await
            }
            result => result,
        }
    }

    async fn register(&self, acme: &Acme, cell: CellId) -> Result<Account, AcmeError> {
        let account = acme.register().await?;
        let stored = self.update(cell, |certificates, app| {
            let Sealed(secret) = Sealed::new(account.to_secret_string().as_bytes(), &holders(app));
            certificates.add_account(&acme.directory, account.uri(), secret);
        });
        // Without a quorum the challenges fail too, and report it.
        let _ = stored.await;
        Ok(account)
    }

    /// Returns once this node serves the challenges. Any edge that lacks them asks the app's nodes.
    async fn publish(&self, cell: CellId, challenges: Vec<Challenge>) -> Result<(), String> {
        let challenges: BTreeMap<_, _> = challenges.into_iter().map(|it| (it.token, it.response)).collect();
        let (me, now) = (self.host.apps.me, wall());
        self.update(cell, |all, _| all.set_order(me, now, challenges.clone()))
            .await
            .map_err(|refusal| refusal.detail)?;
        let loaded = async {
            while self.held(cell).is_none_or(|held| held.challenges != challenges) {
                sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(TURN * 5, loaded).await.map_err(|_| "another node took over the order".to_owned())
    }
}

/// A name that failed validation waits alone, so that the others can be ordered without it.
fn back_off(acme: &Acme, stored: &Certificates, names: &[String], error: &AcmeError) -> Outcome {
    let (now, reason) = (wall(), error.to_string());
    let at_fault: Vec<_> = error.failed_names().filter(|(name, _)| names.iter().any(|it| it == name)).collect();
    let (failed, stage) = if at_fault.is_empty() {
        (names.iter().map(|name| (name.as_str(), reason.as_str())).collect(), Stage::Ca)
    } else {
        (at_fault, Stage::Validation)
    };
    let failures =
        failed.iter().map(|(name, why)| stored.failure(name, stage, why, |count| now + error.retry_delay(count)));
    Outcome::Failed {
        failures: failures.collect(),
        lost_account: error.is_account_gone().then(|| acme.directory.clone()),
    }
}
