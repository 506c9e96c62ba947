//! Deleted apps and volumes whose data is still kept.

use bocage_protocol::{
    app::Kind,
    cell::{Description, Member, deletion::Deletion},
    id::{CellId, NodeId},
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::time;

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct DeletedApp {
    pub app: String,
    #[schema(value_type = String)]
    pub cell: CellId,
    /// `kept`, `erased`, or `unreachable`, in which case the fields below are empty.
    pub state: String,
    pub kind: Option<String>,
    pub deleted_ms: Option<u64>,
    /// While it is kept.
    pub kept_until_ms: Option<u64>,
    /// It was deleted while some of its nodes were too old to keep volumes and objects.
    pub may_be_incomplete: bool,
    /// When it was purged, or expired.
    pub erased_ms: Option<u64>,
    pub nodes: Vec<DeletedCopy>,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct DeletedCopy {
    #[schema(value_type = String)]
    pub node_id: NodeId,
    pub operator: String,
    /// Null until the node has confirmed its erasure.
    pub erased_ms: Option<u64>,
}

impl DeletedApp {
    #[doc(hidden)]
    pub fn new(name: String, cell: CellId, app: Option<&Description>) -> Self {
        let deletion = app.and_then(Description::deletion).unwrap_or_default();
        let until = app.and_then(Description::kept_until);
        let erased = deletion.erased.or(until.filter(|until| *until <= time::passed()));
        let copy = |member: &Member| {
            let report = deletion.confirmations.get(&member.node).and_then(|it| it.open().ok());
            let erased_ms = report.and_then(|it| Deletion::confirmed_at(&it, cell)).map(|at| at.0);
            DeletedCopy { node_id: member.node, operator: member.operator_name.clone(), erased_ms }
        };
        Self {
            app: name,
            cell,
            state: app.map_or("unreachable", |_| if erased.is_some() { "erased" } else { "kept" }).into(),
            kind: app.map(|app| Kind::of_app(app).name().into()),
            deleted_ms: app.and_then(|app| app.removed).map(|at| at.0),
            kept_until_ms: until.filter(|_| erased.is_none()).map(|at| at.0),
            may_be_incomplete: app.is_some_and(|app| app.has_bulk_data() && app.deletion().is_none()),
            erased_ms: erased.map(|at| at.0),
            nodes: app.iter().flat_map(|app| &app.members).map(copy).collect(),
        }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct DeletedVolume {
    pub name: String,
    pub size_bytes: u64,
    pub used_bytes: u64,
    pub deleted_ms: u64,
    pub kept_until_ms: u64,
}
