//! Blocked tenants, evicted and refused apps and quotas, and the file that stores them.

use std::{collections::BTreeMap, fs, io, path::Path};

use bocage_protocol::{
    capacity::{Admission, Usage},
    id::{CellId, TenantId},
    resources::Resources,
    text,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{durable, settings::SettingsError};

const VERSION: u32 = 1;
/// Blocks, evictions and quotas on one node. A further one is rejected.
const ENTRIES_MAX: usize = 100_000;
/// The reason for a block or an eviction. A longer one is rejected.
const REASON_BYTES_MAX: usize = 200;

/// Whose work a node accepts, and how much of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Conditions {
    pub version: u32,
    /// For tenants without their own. Null: 60% of the offer, once the mesh has a second operator.
    pub default_quota: Option<Quota>,
    #[schema(value_type = BTreeMap<String, Quota>)]
    pub quotas: BTreeMap<TenantId, Quota>,
    /// The blocked tenants' ids, each with the reason.
    #[schema(value_type = BTreeMap<String, String>)]
    pub blocked: BTreeMap<TenantId, String>,
    /// The evicted apps, by cell id.
    #[schema(value_type = BTreeMap<String, Evicted>)]
    pub evicted: BTreeMap<CellId, Evicted>,
    /// The reasons for refusing apps, by tenant id and app name.
    #[serde(default)]
    #[schema(value_type = BTreeMap<String, BTreeMap<String, String>>)]
    pub refused: BTreeMap<TenantId, BTreeMap<String, String>>,
}

/// Refuses an app, or serves it again if the reason is null.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Refused {
    #[schema(value_type = String)]
    tenant: TenantId,
    app: String,
    reason: Option<String>,
}

impl Refused {
    #[must_use]
    pub const fn new(tenant: TenantId, app: String, reason: Option<String>) -> Self {
        Self { tenant, app, reason }
    }
}

/// What one tenant may reserve on one node. A missing value sets no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Quota {
    pub apps: Option<u64>,
    pub cpu_millis: Option<u64>,
    pub memory_bytes: Option<u64>,
    pub disk_bytes: Option<u64>,
    /// A percentage of the offer, which limits each resource that has no amount of its own.
    pub share_percent: Option<u8>,
}

/// An eviction. It names the app, which the node forgets once it has moved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Evicted {
    pub app: String,
    pub reason: String,
}

/// Sets one condition, or removes it if the value is null.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(tag = "set", rename_all = "snake_case", deny_unknown_fields)]
pub enum Change {
    Block {
        #[schema(value_type = String)]
        tenant: TenantId,
        reason: Option<String>,
    },
    Eviction {
        #[schema(value_type = String)]
        cell: CellId,
        eviction: Option<Evicted>,
    },
    Quota {
        #[schema(value_type = String)]
        tenant: TenantId,
        quota: Option<Quota>,
    },
    DefaultQuota {
        quota: Option<Quota>,
    },
}

impl Quota {
    pub const UNLIMITED: Self =
        Self { apps: None, cpu_millis: None, memory_bytes: None, disk_bytes: None, share_percent: None };
    /// The default quota until the hoster sets one. Half of the default offer would not hold one default container.
    pub const INITIAL: Self = Self { share_percent: Some(60), ..Self::UNLIMITED };

    fn of(self, offer: Resources) -> Usage {
        let share = |total: u64| match self.share_percent {
            // The offer itself then does the refusing, and says so.
            None if self == Self::UNLIMITED => u64::MAX,
            None => total,
            Some(percent) => total.saturating_mul(percent.into()) / 100,
        };
        let resources = Resources {
            cpu_millis: self.cpu_millis.unwrap_or(share(offer.cpu_millis)),
            memory_bytes: self.memory_bytes.unwrap_or(share(offer.memory_bytes)),
            disk_bytes: self.disk_bytes.unwrap_or(share(offer.disk_bytes)),
        };
        Usage { apps: self.apps.unwrap_or(u64::MAX), resources }
    }
}

impl Conditions {
    /// The file's name in the node's directory.
    pub const FILE: &str = "conditions.json";

    /// Those of a new node.
    #[must_use]
    pub fn initial() -> Self {
        let (quotas, blocked, evicted) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        Self { version: VERSION, default_quota: None, quotas, blocked, evicted, refused: BTreeMap::new() }
    }

    /// A node without the file has no quota: one that came with an upgrade could block the repair of running apps.
    pub fn read(folder: &Path) -> Result<Self, SettingsError> {
        let path = folder.join(Self::FILE);
        match fs::read(&path).and_then(|bytes| Self::parse(&bytes)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Ok(Self { default_quota: Some(Quota::UNLIMITED), ..Self::initial() })
            }
            read => read.map_err(|source| SettingsError::Io { path, source }),
        }
    }

    pub fn parse(bytes: &[u8]) -> io::Result<Self> {
        let advice = "repair the file, or delete it to lift all blocks, evictions and quotas";
        let this: Self = serde_json::from_str(&text::decode(bytes)?)
            .map_err(|error| io::Error::other(format!("{error}: {advice}")))?;
        if this.version > VERSION {
            return Err(io::Error::other(format!("version {} needs a newer bocage", this.version)));
        }
        Ok(this)
    }

    pub fn write(&self, folder: &Path) -> Result<(), SettingsError> {
        let (path, text) = (folder.join(Self::FILE), serde_json::to_string_pretty(self).expect("it is plain JSON"));
        durable::write(&path, text + "\n").map_err(|source| SettingsError::Io { path, source })
    }

    pub(crate) fn with(mut self, change: Change) -> Result<Self, String> {
        change.check()?;
        match change {
            Change::Block { tenant, reason } => set(&mut self.blocked, tenant, reason),
            Change::Eviction { cell, eviction } => set(&mut self.evicted, cell, eviction),
            Change::Quota { tenant, quota } => set(&mut self.quotas, tenant, quota),
            Change::DefaultQuota { quota } => self.default_quota = quota,
        }
        self.within_limit()
    }

    pub(crate) fn refusing(mut self, Refused { tenant, app, reason }: Refused) -> Result<Self, String> {
        reason.as_deref().map_or(Ok(()), check_reason)?;
        set(self.refused.entry(tenant).or_default(), app, reason);
        self.refused.retain(|_, apps| !apps.is_empty());
        self.within_limit()
    }

    fn within_limit(self) -> Result<Self, String> {
        let refused: usize = self.refused.values().map(BTreeMap::len).sum();
        if refused + self.blocked.len() + self.evicted.len() + self.quotas.len() > ENTRIES_MAX {
            return Err(format!("a node holds at most {ENTRIES_MAX} blocks, evictions and quotas: remove one first"));
        }
        Ok(self)
    }

    pub(super) fn apply(&self, to: &mut Admission, offer: Option<Resources>, is_only_operator: bool) {
        to.blocked.clone_from(&self.blocked);
        to.evicted = self.evicted.iter().map(|(cell, it)| (*cell, it.reason.clone())).collect();
        let default = self.default_quota.or((!is_only_operator).then_some(Quota::INITIAL));
        to.quota = default.filter(|quota| *quota != Quota::UNLIMITED).zip(offer).map(|(quota, offer)| quota.of(offer));
        let (shard_bytes, remote_caches) = (to.shard_bytes(), to.remote_caches());
        to.quotas = self.quotas.iter().filter_map(|(tenant, quota)| Some((*tenant, quota.of(offer?)))).collect();
        to.set_shard_bytes(shard_bytes);
        to.set_remote_caches(remote_caches);
    }
}

impl Change {
    fn check(&self) -> Result<(), String> {
        match self {
            Self::Block { reason: Some(reason), .. }
            | Self::Eviction { eviction: Some(Evicted { reason, .. }), .. } => check_reason(reason),
            Self::Quota { quota: Some(quota), .. } | Self::DefaultQuota { quota: Some(quota) }
                if quota.share_percent > Some(100) =>
            {
                Err("a share must be from 0% to 100%".into())
            }
            _ => Ok(()),
        }
    }
}

fn check_reason(reason: &str) -> Result<(), String> {
    if reason.trim().is_empty() || reason.len() > REASON_BYTES_MAX || reason.contains(char::is_control) {
        return Err(format!("the reason must be one line of 1 to {REASON_BYTES_MAX} bytes"));
    }
    Ok(())
}

fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}
