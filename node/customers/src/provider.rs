//! What this crate needs from the daemon.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use bocage_billing::{Report, Seller};
use bocage_protocol::{
    cell::billing::{Clauses, Month, Trial},
    id::{CellId, ContentHash, OperatorId, TenantId},
    refusal::Refusal,
    resources::Currency,
    time::Timestamp,
};
use serde::{Deserialize, Serialize};

use crate::settings::{CustomerSettings, MailSettings};

/// Every method but `invite` is idempotent.
#[async_trait::async_trait]
pub trait Provider: Send + Sync {
    fn now(&self) -> Timestamp;
    /// The current settings, so that the page shows what the next invite will state.
    async fn config(&self) -> Result<Config, Refusal>;
    /// The name and id of each member of the mesh, and when it joined.
    async fn operators(&self) -> Result<Vec<(String, OperatorId, Timestamp)>, Refusal>;

    /// Returns the invite's id and text.
    async fn invite(&self, lifetime: Duration, trial: Option<Trial>) -> Result<(ContentHash, String), Refusal>;
    /// Fails with `Conflict` if the invite was used.
    async fn withdraw(&self, invite: ContentHash) -> Result<(), Refusal>;
    async fn tenant_of(&self, invite: ContentHash) -> Result<Option<TenantId>, Refusal>;

    async fn contract(&self, tenant: TenantId) -> Result<Contract, Refusal>;
    async fn end_trial(&self, tenant: TenantId) -> Result<(), Refusal>;
    /// A second notice changes only the reason.
    async fn suspend(&self, tenant: TenantId, reason: String) -> Result<(), Refusal>;
    async fn resume(&self, tenant: TenantId) -> Result<(), Refusal>;
    /// Fails with `Conflict` unless the tenant was given notice.
    async fn terminate(&self, tenant: TenantId) -> Result<(), Refusal>;
    /// What this hoster invoices, with its margin and before VAT.
    async fn usage(&self, tenant: TenantId, month: Month, currency: Option<Currency>) -> Result<Report, Refusal>;

    /// The apps that this node bills. `None` stands for an app whose nodes are all unreachable.
    async fn apps(&self, tenant: TenantId, seen: Positions) -> BTreeMap<CellId, Option<AppReport>>;
}

/// The recovery epoch and the id of the newest event that was read, for each app.
pub type Positions = BTreeMap<CellId, (u64, u64)>;

#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Config {
    /// Relative paths in the settings start here.
    pub directory: PathBuf,
    /// The scheme, hostname and port of the sign-up page.
    pub origin: String,
    pub customers: CustomerSettings,
    pub mail: Option<MailSettings>,
    pub seller: Seller,
    pub clauses: Clauses,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Contract {
    pub is_trial: bool,
    /// The reason for a suspension or a rejection.
    pub reason: Option<String>,
    /// When the apps stop, or stopped.
    pub suspension_ms: Option<u64>,
    pub deletion_ms: Option<u64>,
}

/// What one of an app's voters tells its billing hoster. Nodes exchange it as JSON.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct AppReport {
    pub app: String,
    pub has_quorum: bool,
    /// As in [`Positions`].
    pub position: (u64, u64),
    /// The state that `bocage status` shows.
    pub health: String,
    pub summary: String,
    pub backup_problem: Option<String>,
    /// This month's spending and its limit, in millionths, and their currency.
    pub budget: Option<(u64, u64, Currency)>,
    /// The time in milliseconds, id and message of each event that the tenant must be told of. Oldest first.
    pub events: Vec<(u64, u64, String)>,
}
