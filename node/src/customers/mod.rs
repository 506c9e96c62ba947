//! Connects `bocage-customers` to the daemon. See `docs/operators/customers.md`.
//!
//! `provider` gives it settings, contracts and usage, and `reports` the state of apps on other nodes. `portal` serves
//! its pages at the edge.

mod portal;
mod provider;
pub(crate) mod reports;

use std::{path::Path, sync::Arc, time::Duration};

use bocage_customers::Customers;
use bocage_task::internal::Interval;
use futures::future::OptionFuture;
use prometheus_client::{metrics::gauge::Gauge, registry::Registry};

use self::{
    portal::{Address, Portal},
    provider::Node,
};
use crate::{
    billing::Billing,
    contracts::Contracts,
    public::{Public, own_certificate},
    settings::Hosting,
};

const MEASURE_EVERY: Duration = Duration::from_secs(10);

pub(crate) struct CustomerService {
    pub(crate) customers: Arc<Customers>,
    portal: Option<Arc<Portal>>,
    mail_waiting: Gauge,
    mail_failing: Gauge,
}

/// Checks `[customers]` and `[mail]`, and the files that they name.
pub(crate) fn check(folder: &Path, settings: &Hosting) -> Result<(), String> {
    settings.customers.check(settings.mail.as_ref(), &settings.billing)?;
    settings.mail.iter().try_for_each(|mail| mail.check(folder))?;
    if let Some((address, file)) = Address::of(settings, 0)?.zip(settings.customers.certificate.as_ref()) {
        own_certificate::read(&folder.join(file), &address.hostname)
            .map_err(|why| format!("customers.certificate: {why}"))?;
    }
    Ok(())
}

impl CustomerService {
    pub(crate) fn open(
        settings: &Hosting,
        http_port: u16,
        public: Arc<Public>,
        contracts: Arc<Contracts>,
        billing: Arc<Billing>,
        registry: &mut Registry,
    ) -> Result<Self, String> {
        let (host, address) = (public.host.clone(), Address::of(settings, http_port)?);
        let directory = host.folder.join("customers");
        let origin = address.as_ref().map(|it| it.origin.clone()).unwrap_or_default();
        let node = Arc::new(Node { host, contracts, billing, origin });
        let customers = Arc::new(Customers::open(&directory, node).map_err(|refusal| refusal.detail)?);
        let portal = address.map(|address| {
            let own = settings.customers.certificate.clone();
            let certificate = own_certificate::Certificate::new(public, address.hostname.clone(), own, "customers");
            Arc::new(Portal { address, certificate, router: customers.clone().public_router() })
        });
        let (mail_waiting, mail_failing) = (Gauge::default(), Gauge::default());
        registry.register("bocage_mail_waiting", "Customers with unsent mail", mail_waiting.clone());
        registry.register("bocage_mail_failing", "Customers whose mail could not be sent", mail_failing.clone());
        Ok(Self { customers, portal, mail_waiting, mail_failing })
    }

    pub(crate) fn portal(&self) -> Option<Arc<dyn bocage_edge::Portal>> {
        Some(self.portal.clone()?)
    }

    /// What the hoster should fix, and how.
    pub(crate) async fn problems(&self) -> Vec<(String, &'static str)> {
        let mut problems = self.customers.problems().await;
        problems.extend(self.portal.as_ref().and_then(|it| it.certificate.problem()));
        problems
    }

    /// The background work, which never ends.
    pub(crate) async fn run(self: Arc<Self>) {
        let renewal = self.portal.as_ref().filter(|it| it.address.terminates_tls).map(|it| it.certificate.maintain());
        tokio::join!(Box::pin(self.customers.clone().run()), OptionFuture::from(renewal), self.measure());
    }

    async fn measure(&self) {
        let round = || async {
            let (waiting, failing) = self.customers.mail_backlog();
            self.mail_waiting.set(waiting.try_into().unwrap_or(i64::MAX));
            self.mail_failing.set(failing.try_into().unwrap_or(i64::MAX));
        };
        Interval::every(MEASURE_EVERY).run(round).await;
    }
}
