//! Which apps a tenant has, as far as bindings and the cells here say. No order for all makes a name his only once: hosts refuse a second cell of
//! a name that they know, and where there are two all the same, both are shown (`docs/design/placement.md`).
use std::collections::BTreeMap;

use super::Router;
use crate::{
    birth::host_of,
    command::AppShown,
    id::{CellId, NodeId, TenantId},
    refusal::{Code, Refusal},
    route::DELETED_APPS,
};

impl Router {
    /// A tenant's apps by name, or the one of this name; of one name first the cell that answers for it.
    #[must_use]
    pub fn apps(&self, tenant: TenantId, app: Option<&str>) -> Vec<AppShown> {
        if app == Some(DELETED_APPS) {
            return self.deleted_apps(tenant);
        }
        let wanted = |name: &str| app.is_none_or(|app| app == name);
        let mut found: BTreeMap<CellId, AppShown> = BTreeMap::new();
        for (binding, has) in self.bindings.of_tenant(tenant).iter().filter(|(binding, _)| wanted(&binding.app)) {
            for cell in self.bindings.claimants(&host_of(&binding.app, tenant, &self.zone)) {
                found.entry(cell).or_insert_with(|| AppShown::new(&binding.app, cell));
            }
            let shown = found.entry(binding.cell).or_insert_with(|| AppShown::new(&binding.app, binding.cell));
            shown.replicas = binding.voters.iter().map(|(node, _)| *node).collect();
            let hosts = if *has { &mut shown.hosts } else { &mut shown.taken };
            hosts.push(binding.host.clone());
        }
        for (cell, known) in self.apps.iter().filter(|(_, known)| known.tenant == tenant && wanted(&known.app)) {
            let Some(update) = self.update(known).filter(|update| !self.is_unborn(update)) else { continue };
            if update.removed {
                found.remove(cell);
                continue;
            }
            let holder = |host: &str| self.bindings.of_host(&self.names.owning(host));
            let is_its = |host: &String| holder(host).is_none_or(|holder| holder.cell == *cell);
            let is_taken = |host: &String| holder(host).is_some_and(|holder| holder.tenant != tenant);
            let hosts = self.names.hosts(&known.app, tenant, &update.hosts).into_iter().map(|host| (*host).to_owned());
            let hosts = hosts.filter(is_its).collect();
            let taken = update.hosts.into_iter().filter(is_taken).collect();
            let replicas = found.remove(cell).map(|shown| shown.replicas).unwrap_or_default();
            found.insert(*cell, AppShown { hosts, taken, replicas, ..AppShown::new(&known.app, *cell) });
        }
        let mut apps: Vec<AppShown> = found.into_values().collect();
        for shown in &mut apps {
            let holder = self.bindings.of_host(&host_of(&shown.app, tenant, &self.zone));
            shown.shadowed = holder.is_some_and(|holder| holder.cell != shown.cell);
        }
        apps.sort();
        apps
    }

    /// The voters that a cell's binding names, if it is this tenant's.
    pub(crate) fn voters_of(&self, tenant: TenantId, cell: CellId) -> Vec<NodeId> {
        let binding = self.bindings.of_cell(cell).find(|binding| binding.tenant == tenant);
        binding.iter().flat_map(|binding| &binding.voters).map(|(node, _)| *node).collect()
    }

    fn deleted_apps(&self, tenant: TenantId) -> Vec<AppShown> {
        let bound = self.bindings.deleted.of_tenant(tenant).map(|binding| (binding.cell, &binding.app));
        let here = self.apps.iter().filter(|(_, known)| {
            known.tenant == tenant && known.believed().is_some_and(|told| told.read().removed.is_some())
        });
        let all: BTreeMap<_, _> = bound.chain(here.map(|(cell, known)| (*cell, &known.app))).collect();
        all.into_iter().map(|(cell, app)| AppShown::new(app, cell)).collect()
    }

    /// Whether a tenant may have a cell founded for an app of this name.
    ///
    /// # Errors
    /// `Conflict` if a binding, or a replica here, says that he has one that has begun and not ended.
    pub fn is_unused(&self, tenant: TenantId, app: &str) -> Result<(), Refusal> {
        let bound = self.bindings.claimants(&host_of(app, tenant, &self.zone));
        let named = self.apps.iter().filter(|(_, known)| known.tenant == tenant && known.app == app);
        let begun = named.filter_map(|(_, known)| Some(known.believed()?.read())).filter(|here| here.has_begun());
        let here = begun.map(|here| (here.cell, here.removed.is_none()));
        // A replica hears of an end before gossip does.
        let lives: BTreeMap<CellId, bool> = bound.into_iter().map(|cell| (cell, true)).chain(here).collect();
        lives.into_iter().find(|(_, lives)| *lives).map_or(Ok(()), |(cell, _)| {
            let detail = format!("this tenant already has an app with that name, in cell {}", cell.short());
            Err(Refusal::definite(Code::Conflict, detail))
        })
    }
}
