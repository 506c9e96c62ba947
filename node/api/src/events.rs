//! Events and health as the control API and webhooks publish them.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Event {
    /// Rises with each event of an app, with gaps.
    pub id: u64,
    /// In RFC 3339.
    pub time: String,
    pub time_ms: u64,
    /// Such as `deployed` or `node_lost`. Later versions add kinds.
    pub kind: String,
    /// `info`, `warning` or `error`.
    pub level: String,
    /// For people. The wording may change.
    pub message: String,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct AppHealth {
    /// `healthy`, `idle`, `starting`, `degraded`, `down`, `stopped`, `deleted` or `unknown`.
    pub state: String,
    pub summary: String,
}

impl Default for AppHealth {
    fn default() -> Self {
        Self { state: "unknown".into(), summary: "The node that answered is too old to report health.".into() }
    }
}

/// An app in a list.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct AppSummary {
    pub health: AppHealth,
    /// `component`, `site`, `container` or `bucket`.
    pub kind: String,
    pub release: u64,
    /// The number of instances that are running and reachable.
    pub instances: usize,
    /// The jurisdictions of its replicas and instances.
    pub jurisdictions: Vec<String>,
    pub sites: Vec<String>,
}

/// A replica or instance that has to move. It stays until a qualifying node takes it.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Move {
    /// `replica` or `instance`.
    pub placement: String,
    pub node_id: String,
    pub operator: String,
    pub site: String,
    /// `cap` or `claim`.
    pub cause: String,
    pub reason: String,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Events {
    /// Oldest first.
    pub events: Vec<Event>,
    /// Present if the voter that answered reaches no quorum, so that newer events may exist.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stale: bool,
}
