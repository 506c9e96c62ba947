//! The hosts of apps by the short names of their tenants. What the charter's register says is brought here; while it says
//! nothing, self-certifying hosts route as ever.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{app::subdomains, birth::host_of, id::TenantId};

/// Subdomains of one app that are routed, under all its tenant's names. A manifest cannot ask for more.
const SUBDOMAINS_MAX: usize = 256;

/// See the module.
#[derive(Debug)]
pub(super) struct Names {
    zone: String,
    by_name: BTreeMap<String, TenantId>,
    by_tenant: BTreeMap<TenantId, Vec<String>>,
}

impl Names {
    pub(super) fn new(zone: String) -> Self {
        Self { zone, by_name: BTreeMap::new(), by_tenant: BTreeMap::new() }
    }

    /// Takes new names for the old ones. Tenants that are called otherwise than before.
    pub(super) fn change(&mut self, names: BTreeMap<String, TenantId>) -> BTreeSet<TenantId> {
        let mut by_tenant: BTreeMap<TenantId, Vec<String>> = BTreeMap::new();
        for (name, tenant) in &names {
            by_tenant.entry(*tenant).or_default().push(name.clone());
        }
        let all = self.by_tenant.keys().chain(by_tenant.keys());
        let touched = all.filter(|it| self.by_tenant.get(it) != by_tenant.get(it)).copied().collect();
        (self.by_name, self.by_tenant) = (names, by_tenant);
        touched
    }

    /// The self-certifying host that is meant: `app.tenant.zone` for `app.alias.zone`, any other host as it is.
    pub(super) fn certifying(&self, host: &str) -> String {
        let owner = self.owning(host);
        if let Some((label, _)) = subdomains::split(host, &self.zone) { format!("{label}.{owner}") } else { owner }
    }

    /// The hostname whose binding decides which app has `host`. A subdomain of an app has no binding of its own.
    pub(super) fn owning(&self, host: &str) -> String {
        let host = subdomains::split(host, &self.zone).map_or(host, |(_, parent)| parent);
        let tenant = self.below_zone(host).and_then(|(app, name)| Some((app, *self.by_name.get(name)?)));
        tenant.map_or_else(|| host.to_owned(), |(app, tenant)| host_of(app, tenant, &self.zone))
    }

    /// Under which hosts an app is served: its own, those by its tenant's names, and of those that it claims besides the ones
    /// outside the zone, where nobody is named by his key.
    pub(super) fn hosts(&self, app: &str, tenant: TenantId, claimed: &[String]) -> Vec<Arc<str>> {
        let lawful = claimed.iter().filter(|host| self.may_claim(app, tenant, host));
        let names = self.by_tenant.get(&tenant).into_iter().flatten();
        let named = names.map(|name| format!("{app}.{name}.{}", self.zone).into());
        let mut hosts: Vec<Arc<str>> = lawful.map(|host| host.as_str().into()).chain(named).collect();
        let split = claimed.iter().filter_map(|host| subdomains::split(host, &self.zone));
        let labels = split.filter(|(_, parent)| self.may_claim(app, tenant, parent));
        let parents = hosts.iter().filter(|host| !self.is_outside(host));
        let below = parents.flat_map(|parent| labels.clone().map(move |(label, _)| format!("{label}.{parent}").into()));
        hosts.extend(below.take(SUBDOMAINS_MAX).collect::<Vec<Arc<str>>>());
        hosts.shrink_to_fit();
        hosts
    }

    /// Whether an app may claim a host: its own, and any that is neither the zone nor below it.
    pub(super) fn may_claim(&self, app: &str, tenant: TenantId, host: &str) -> bool {
        self.is_outside(host) || host == host_of(app, tenant, &self.zone)
    }

    /// Whether a host is neither the zone nor below it.
    pub(super) fn is_outside(&self, host: &str) -> bool {
        host.strip_suffix(&self.zone).is_none_or(|above| !above.is_empty() && !above.ends_with('.'))
    }

    pub(super) fn zone(&self) -> &str {
        &self.zone
    }

    /// App and tenant, as `app.tenant.zone` names them.
    fn below_zone<'a>(&self, host: &'a str) -> Option<(&'a str, &'a str)> {
        let (app, name) = host.strip_suffix(&self.zone)?.strip_suffix('.')?.split_once('.')?;
        (!name.contains('.')).then_some((app, name))
    }
}
