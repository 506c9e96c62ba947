//! The ended bindings of apps' own hostnames, by which a tenant finds its deleted apps through any node.

use std::{collections::BTreeMap, sync::Arc};

use super::{signed::is_signed, wire::Binding};
use crate::{
    id::{CellId, TenantId},
    record::Shared,
};

/// As the name in `Command::Apps`, which no app can have: lists the tenant's deleted apps instead.
pub const DELETED_APPS: &str = "/deleted";

/// Only signed bindings count. Otherwise any node could offer a tenant its own code and data to undelete.
#[derive(Debug, Default)]
pub(super) struct Deleted(BTreeMap<(CellId, TenantId), (Shared, Arc<Binding>)>);

impl Deleted {
    pub(super) fn learn(&mut self, record: &Shared, binding: &Arc<Binding>) {
        let key = (binding.cell, binding.tenant);
        if is_signed(record) {
            self.0.remove(&key);
            self.0.extend(binding.has_ended().then(|| (key, (record.clone(), binding.clone()))));
        }
    }

    pub(super) fn forget(&mut self, record: &Shared, binding: &Binding) -> Option<CellId> {
        let key = (binding.cell, binding.tenant);
        self.0.get(&key).filter(|(held, _)| held.hash == record.hash)?;
        self.0.remove(&key).map(|_| binding.cell)
    }

    pub(super) fn of_cell(&self, cell: CellId) -> Option<Arc<Binding>> {
        let mut claims = self.0.range((cell, TenantId([0; 32]))..=(cell, TenantId([u8::MAX; 32])));
        claims.next().map(|(_, (_, binding))| binding.clone())
    }

    pub(super) fn of_tenant(&self, tenant: TenantId) -> impl Iterator<Item = &Binding> {
        self.0.values().map(|(_, binding)| &**binding).filter(move |binding| binding.tenant == tenant)
    }
}
