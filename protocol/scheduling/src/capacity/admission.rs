//! Whose work a host accepts, and how much of it.

use std::collections::BTreeMap;

use bocage_base::{
    id::{CellId, TenantId},
    refusal::{Code, Refusal},
    resources::Resources,
};
use minicbor::{Decode, Encode};

use super::Capabilities;

/// No key can sign for this tenant either.
const CACHES: TenantId = TenantId([0xff; 32]);

/// A hoster's conditions. Only the capabilities are published.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Admission {
    #[n(0)]
    pub capabilities: Capabilities,
    /// With the reason that the tenant is given.
    #[n(1)]
    pub blocked: BTreeMap<TenantId, String>,
    /// With the reason that the tenant is given.
    #[n(2)]
    pub evicted: BTreeMap<CellId, String>,
    /// Of each tenant that is not in `quotas`. `None`: unlimited.
    #[n(3)]
    pub quota: Option<Usage>,
    #[n(4)]
    pub quotas: BTreeMap<TenantId, Usage>,
}

/// What a tenant holds on one node, or may hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Usage {
    #[n(0)]
    pub apps: u64,
    #[n(1)]
    pub resources: Resources,
}

impl Admission {
    /// The hoster's reason for not wanting this app, if any.
    #[must_use]
    pub fn objection(&self, tenant: TenantId, cell: CellId) -> Option<&str> {
        self.evicted.get(&cell).or(self.blocked.get(&tenant)).map(String::as_str)
    }

    /// The disk space that shards take on this node. They belong to no replica or lease here, so only the driver knows
    /// it. This type can gain no field, so it travels as the quota of the zero tenant, which no key can sign for.
    #[must_use]
    pub fn shard_bytes(&self) -> u64 {
        self.quotas.get(&TenantId::default()).map_or(0, |it| it.resources.disk_bytes)
    }

    pub fn set_shard_bytes(&mut self, disk_bytes: u64) {
        self.quotas.remove(&TenantId::default());
        let usage = Usage { apps: 0, resources: Resources { disk_bytes, ..Resources::default() } };
        self.quotas.extend((disk_bytes > 0).then_some((TenantId::default(), usage)));
    }

    /// What remote caches reserve on this node. It travels as [`Self::shard_bytes`] does.
    #[doc(hidden)]
    #[must_use]
    pub fn remote_caches(&self) -> Resources {
        self.quotas.get(&CACHES).map(|usage| usage.resources).unwrap_or_default()
    }

    #[doc(hidden)]
    pub fn set_remote_caches(&mut self, resources: Resources) {
        self.quotas.remove(&CACHES);
        self.quotas.extend((resources != Resources::default()).then_some((CACHES, Usage { apps: 0, resources })));
    }

    /// What shards and remote caches use together.
    #[doc(hidden)]
    #[must_use]
    pub fn outside_cells(&self) -> Resources {
        self.remote_caches().plus(&Resources { disk_bytes: self.shard_bytes(), ..Resources::default() })
    }

    #[must_use]
    pub fn quota_of(&self, tenant: TenantId) -> Option<Usage> {
        self.quotas.get(&tenant).copied().or(self.quota)
    }

    /// Checks what the tenant would hold in all.
    pub fn check_quota(&self, tenant: TenantId, usage: &Usage) -> Result<(), Refusal> {
        let limit = match self.quota_of(tenant) {
            Some(quota) if usage.apps > quota.apps => format!("{} apps", quota.apps),
            Some(quota) if !quota.resources.covers(&usage.resources) => quota.resources.to_string(),
            _ => return Ok(()),
        };
        let detail = format!(
            "your quota on this node is {limit}: delete or shrink an app, purge a deleted one, or ask its hoster for more"
        );
        Err(Refusal::definite(Code::Full, detail))
    }
}
