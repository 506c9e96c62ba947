//! The state of a change to a main app and its tiers, which their cells carry out.

use bocage_protocol::{
    cell::Description,
    internal::group_operation::{Failure, GroupOperation, Kind, Verb},
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wording::plain;

/// The current or last change to a group, as its main app shows it.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct GroupOperationStatus {
    pub id: String,
    /// `deploy`, `rollback`, `secrets`, `configure`, `restart`, `restore`, `delete` or `purge`.
    #[schema(value_type = String)]
    pub kind: Kind,
    pub state: GroupOperationState,
    /// When it was ordered.
    pub since_ms: u64,
    /// The part that it is changing. Null once it has ended.
    pub app: Option<String>,
    /// The step that is running, or at which it failed, counted from 0.
    pub step: Option<u32>,
    /// Null once it has ended.
    pub steps: Option<usize>,
    /// It has been decided, and waits only for parts that do not answer.
    pub is_stalled: bool,
    pub is_cancelled: bool,
    /// Why it was given up.
    pub error: Option<String>,
    /// Why a part could not be undone or deleted.
    pub leftover: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum GroupOperationState {
    /// It can still fail or be cancelled.
    Running,
    Committing,
    Undoing,
    Done,
    Failed,
}

impl GroupOperationStatus {
    pub(crate) fn of(app: &Description) -> Option<Self> {
        let operation = GroupOperation::of(app)?;
        let (next, failure) = (operation.next(), operation.failure.as_ref());
        let order = operation.order.as_ref().and_then(|signed| signed.open().ok());
        let state = match next.map(|stop| stop.verb) {
            Some(Verb::Open | Verb::AwaitData | Verb::Run(_)) => GroupOperationState::Running,
            Some(Verb::Commit) => GroupOperationState::Committing,
            Some(Verb::Undo) => GroupOperationState::Undoing,
            None if failure.is_some() => GroupOperationState::Failed,
            None => GroupOperationState::Done,
        };
        let part = next.zip(order.as_ref()).and_then(|(stop, order)| order.parts.get(stop.part as usize));
        // Once no voter may visit the parts, only a new operation can go on.
        let is_orphaned = order.as_ref().is_some_and(|order| app.voters().all(|node| !order.drivers.contains(&node)));
        Some(Self {
            id: operation.id.to_string(),
            kind: operation.kind,
            state,
            since_ms: operation.since.0,
            app: part.map(|part| plain(&part.name)),
            step: match failure.map(|failure| failure.at).or(next.map(|stop| stop.verb)) {
                Some(Verb::Run(step)) => Some(step),
                _ => None,
            },
            steps: order.as_ref().map(|order| order.steps.len()),
            is_stalled: operation.is_stalled() || is_orphaned,
            is_cancelled: failure.is_some_and(|failure| failure.error == Failure::CANCELLED),
            error: failure.map(|failure| plain(&failure.error)),
            leftover: operation.leftover.as_deref().map(plain),
        })
    }

    pub const fn has_ended(&self) -> bool {
        matches!(self.state, GroupOperationState::Done | GroupOperationState::Failed)
    }
}
