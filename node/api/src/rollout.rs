//! An app's full status, with its rollout, and the settings that are stored with a release's files.

use bocage_protocol::{
    app::{backup::Restoring, failure, rollout::is_unobservable},
    cell::{
        Description,
        rollout::{Phase, Revision},
    },
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{
    app::AppStatus,
    backups::BackupStatus,
    copies::DataCopy,
    health::{self, View, room::Failover},
};

/// An app's status with its rollout.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct FullStatus {
    #[serde(flatten)]
    pub status: AppStatus,
    /// Absent if the node or some of the app's voters are too old.
    #[serde(default)]
    pub rollout: Option<Rollout>,
    /// The most that an instance may cost in a month while the app has no `max_price`, such as `4.20 EUR`.
    #[serde(default)]
    pub price_ceiling: Option<String>,
    /// The same for an hour, in millionths of the currency's minor unit.
    #[serde(default)]
    pub price_ceiling_per_hour_micro: Option<u64>,
    /// What the reachable members last reported about the app's volumes, or the bucket's objects.
    #[serde(default)]
    pub copies: Vec<DataCopy>,
    #[serde(default)]
    pub backups: Option<BackupStatus>,
    /// Names the source of a restore or import that has not finished.
    #[serde(default)]
    pub restoring: Option<String>,
    /// Null unless a restore, undelete or import is open, and for an app with a voter before 0.4.0.
    #[serde(default)]
    pub operation: Option<crate::operations::OperationStatus>,
    /// The current or last change to the group whose main app this is. Null for an app with a voter before 0.4.0.
    #[serde(default)]
    #[doc(hidden)]
    pub group_operation: Option<crate::group_operations::GroupOperationStatus>,
    #[serde(default)]
    pub contract: crate::contracts::AppContract,
    /// Null unless the app runs containers in one instance.
    #[serde(default)]
    #[doc(hidden)]
    pub failover: Option<Failover>,
}

/// How far the current release and secrets have come.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Rollout {
    /// `staged`, `starting`, `healthy` or `failed`.
    pub phase: String,
    pub target: Version,
    /// A failure would restore the last healthy release and secrets.
    pub can_revert: bool,
    /// No release of the app has started yet.
    #[serde(default)]
    pub is_first: bool,
    /// Its instances' nodes have not reported on it, and may be too old to.
    pub is_unobserved: bool,
    /// The latest ones, oldest first.
    pub reverts: Vec<Revert>,
}

/// A release's number and a generation of secrets. Both only rise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Version {
    pub release: u64,
    pub secrets: u64,
}

/// The cell undid every change after `restored`, up to `failed`, which resulted in `current`.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Revert {
    pub failed: Version,
    pub restored: Version,
    pub current: Version,
    /// Advice and log lines may follow the first line.
    pub error: String,
}

/// The settings that are stored with the current release's files.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Contents {
    /// It is a single-page site.
    pub spa: bool,
    /// Its services, if it runs containers.
    #[schema(value_type = Option<Object>)]
    pub containers: Option<bocage_workload::App>,
    /// Their further settings, if the release has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub options: Option<bocage_workload::Options>,
}

impl FullStatus {
    #[doc(hidden)]
    pub fn seen(view: &View<'_>) -> Self {
        let price_ceiling = health::ceiling(view.app).map(|it| it.to_string());
        let price_ceiling_per_hour_micro = view.app.rollout().and_then(|it| it.ceiling?.limit(&view.app.policy));
        Self {
            status: AppStatus::seen(view),
            rollout: Rollout::of(view.app),
            price_ceiling,
            price_ceiling_per_hour_micro,
            copies: DataCopy::reported(view),
            contract: crate::contracts::AppContract::of(view.app),
            failover: view.failover(),
            backups: BackupStatus::of(view.app),
            operation: crate::operations::OperationStatus::of(view.app),
            group_operation: crate::group_operations::GroupOperationStatus::of(view.app),
            restoring: Restoring::source_of(view.app).map(|it| it.to_string()),
        }
    }
}

impl Rollout {
    fn of(app: &Description) -> Option<Self> {
        let rollout = app.rollout()?;
        let version = |it: Revision| Version { release: it.release, secrets: it.secrets };
        let phase = match rollout.phase {
            Phase::Staged => "staged",
            Phase::Healthy => "healthy",
            Phase::Failed(_) => "failed",
            _ => "starting",
        };
        let reverts = rollout.reverts.iter().map(|it| Revert {
            failed: version(it.failed),
            restored: version(it.restored),
            current: version(it.current),
            error: failure::message_of(app, it.failed).unwrap_or_else(|| it.error.clone()),
        });
        Some(Self {
            phase: phase.into(),
            target: version(rollout.target),
            can_revert: rollout.can_revert,
            is_first: rollout.is_first,
            is_unobserved: is_unobservable(app, &rollout),
            reverts: reverts.collect(),
        })
    }

    /// The revert that started this rollout, if one did.
    #[must_use]
    pub fn cause(&self) -> Option<&Revert> {
        self.reverts.last().filter(|revert| revert.current == self.target)
    }
}
