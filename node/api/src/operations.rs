//! The state of an operation that an app's cell carries out.

use bocage_protocol::{
    cell::Description,
    id::CellId,
    internal::operation::{Data, Operation, Phase},
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wording::plain;

/// Where a node serves an app's volumes or objects to the nodes that the tenant's signed request names.
pub const PEER_PATH: &str = "/v1/cells/{cell}/copy";

/// An app's restore, undelete or import, until the command that began it has seen it end.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct OperationStatus {
    /// `restore`, `undelete` or `import`.
    pub kind: String,
    pub state: OperationState,
    /// Identifies the data that is copied.
    pub source: String,
    /// It replaces the volumes of an app that is running.
    pub in_place: bool,
    /// When it was ordered, or ended.
    pub since_ms: u64,
    /// The node that is copying the data.
    pub node_id: Option<String>,
    pub copied_bytes: u64,
    /// Null if it is unknown.
    pub total_bytes: Option<u64>,
    /// Why it failed, or why its last attempt did.
    pub error: Option<String>,
    /// The snapshot of the data that was replaced.
    pub previous_snapshot: Option<u64>,
    /// Names the objects that the source had lost.
    pub missing: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum OperationState {
    Staged,
    Copying,
    Done,
    Failed,
}

impl OperationStatus {
    #[doc(hidden)]
    pub fn of(app: &Description) -> Option<Self> {
        let operation = Operation::of(app)?;
        Some(Self {
            kind: operation.kind().to_string(),
            state: match operation.phase {
                Phase::Staged => OperationState::Staged,
                Phase::Copying => OperationState::Copying,
                Phase::Done => OperationState::Done,
                Phase::Failed => OperationState::Failed,
            },
            source: operation.source.to_string(),
            in_place: !operation.is_new,
            since_ms: operation.since.0,
            node_id: operation.runner.map(|runner| runner.node.to_string()),
            copied_bytes: operation.runner.map_or(0, |runner| runner.copied_bytes),
            total_bytes: match operation.order.map(|order| order.data) {
                Some(Data::Backup { size_bytes, .. }) => Some(size_bytes),
                _ => None,
            },
            error: operation.failure.map(|failure| plain(&failure.error)),
            previous_snapshot: operation.loaded.previous,
            missing: operation.loaded.missing.as_deref().map(plain),
        })
    }
}

/// The path that a tenant signs to let these nodes copy an app's data.
#[must_use]
pub fn copy_path(cell: CellId, readers: &[String], at_ms: Option<u64>) -> String {
    let path = PEER_PATH.replace("{cell}", &cell.to_string());
    let at = at_ms.map(|at_ms| format!("&at_ms={at_ms}")).unwrap_or_default();
    format!("{path}?readers={}{at}", readers.join(","))
}
