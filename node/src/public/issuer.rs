//! The tasks of the certificate controller: DNS proofs, and orders from an ACME or local CA.

use std::{collections::BTreeMap, time::Duration};

use bocage_dns::Proof;
use bocage_protocol::{
    app::certificates::{Certificates, Facts, Issuer, ORDER_AGE_MAX, Outcome, Source, Stage, TURN, Task},
    birth::host_of,
    cell::Description,
    id::CellId,
};
use bocage_tls::{Acme, AcmeError, Challenge, Identity, ORDER_TIME_MAX};
use futures::future::join_all;
use tokio::time::{sleep, timeout};

use super::{
    Ca, Public, Sealed,
    certificates::{holders, seal, unseal},
    ownership::recheck_after,
};
use crate::{apps::Executor, settings::wall};

const _: () = assert!(ORDER_TIME_MAX.as_secs() * 2 <= ORDER_AGE_MAX.as_secs(), "an order ends before its lock lapses");

impl Executor<Issuer> for Public {
    async fn facts(&self, app: &Description) -> Facts {
        let names = self.hostnames(app).into_iter().filter(|name| self.can_certify(name));
        let (in_zone, custom) = names.partition(|name| self.setup.is_in_zone(name));
        Facts::new(in_zone, custom, Certificates::of(app).order.is_some_and(|order| self.host.mesh.is_up(order.by)))
    }

    async fn execute(&self, app: &Description, task: Task) -> Outcome {
        let _turn = self.orders.acquire().await;
        match task {
            Task::Prove(names) => self.prove_all(app, &names).await,
            Task::Order(names) => {
                let outcome = Box::pin(self.obtain(app.cell, &names)).await;
                outcome.unwrap_or(Outcome::Failed { failures: BTreeMap::new(), lost_account: None })
            }
            _ => unreachable!("the daemon executes every task"),
        }
    }
}

impl Public {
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

    async fn prove_all(&self, app: &Description, names: &[String]) -> Outcome {
        let proofs = join_all(names.iter().map(|name| self.prove(name, app.tenant, &app.app))).await;
        let (stored, now) = (Certificates::of(app), wall());
        let failures = names.iter().zip(proofs).filter_map(|(name, proof)| match proof {
            Proof::Proven => None,
            Proof::Absent(why) | Proof::Unknown(why) => {
                Some(stored.failure(name, Stage::Proof, &why, |count| now + recheck_after(count)))
            }
        });
        Outcome::Checked(failures.collect())
    }

    /// `None` if the node may have lost the lock while it waited for its turn.
    async fn obtain(&self, cell: CellId, names: &[String]) -> Option<Outcome> {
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
            Ca::Acme(acme) => match self.order(acme, cell, &stored, names).await {
                Ok(identity) => {
                    tracing::info!(app = app.app, ?names, "obtained a certificate");
                    issued(identity, Source::Acme)
                }
                Err(error) => {
                    tracing::warn!(app = app.app, ?names, %error, "a certificate order failed");
                    self.failures.inc();
                    back_off(acme, &stored, names, &error)
                }
            },
        })
    }

    async fn order(
        &self,
        acme: &Acme,
        cell: CellId,
        stored: &Certificates,
        names: &[String],
    ) -> Result<Identity, AcmeError> {
        let secret = stored.accounts.get(&acme.directory).and_then(|it| unseal(&it.secret, &self.host.apps.keys));
        let account = match secret {
            Some(secret) => String::from_utf8_lossy(&secret).parse()?,
            None => self.register(acme, cell).await?,
        };
        acme.order(&account, names, |challenges| self.publish(cell, challenges)).await
    }

    async fn register(&self, acme: &Acme, cell: CellId) -> Result<bocage_tls::Account, AcmeError> {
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
    let (failed, stage) = match names.iter().find(|name| Some(name.as_str()) == error.failed_name()) {
        Some(name) => (std::slice::from_ref(name), Stage::Validation),
        None => (names, Stage::Ca),
    };
    let (now, reason) = (wall(), error.to_string());
    let failures =
        failed.iter().map(|name| stored.failure(name, stage, &reason, |count| now + error.retry_delay(count)));
    Outcome::Failed {
        failures: failures.collect(),
        lost_account: error.is_account_gone().then(|| acme.directory.clone()),
    }
}
