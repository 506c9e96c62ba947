//! What becomes of a deleted app, from rules 26 on.
//!
//! Its data is kept for [`REMOVAL_GRACE`], or until its tenant purges it. The cell then erases its own state, and stays
//! for [`CONFIRMATIONS_KEPT`] to collect each member's signed confirmation.

use std::{collections::BTreeMap, time::Duration};

use bocage_base::{
    codec::{self, Blob},
    id::{CellId, NodeId},
    time::Timestamp,
};
use bocage_membership::identity::Signed;
use minicbor::{Decode, Encode};

use super::{Description, HostAction, HostReport, REMOVAL_GRACE, state::RULES_OF_DELETION};

/// How long a cell outlives its data.
pub const CONFIRMATIONS_KEPT: Duration = Duration::from_hours(30 * 24);

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Deletion {
    /// When the cell erased its state.
    #[n(0)]
    pub erased: Option<Timestamp>,
    /// By member. See [`Deletion::confirmation`].
    #[n(1)]
    pub confirmations: BTreeMap<NodeId, Signed<HostReport>>,
}

/// Of a bucket's objects that are locked in compliance mode, the one whose lock ends last.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct ObjectLock {
    #[n(0)]
    pub bucket: String,
    #[n(1)]
    pub key: String,
    #[n(2)]
    pub until: Timestamp,
}

impl Deletion {
    pub const KEY: &str = "deletion/1";

    /// A member's request to erase the state, which succeeds once cell time is past the grace period.
    #[must_use]
    pub fn expiry() -> HostAction {
        HostAction::Annotate { key: Self::KEY.into(), expected: 0, value: Blob::default() }
    }

    /// A member's statement that it had erased all of its copy by this time.
    #[must_use]
    pub fn confirmation(at: Timestamp) -> HostAction {
        HostAction::Annotate { key: Self::KEY.into(), expected: 0, value: codec::encode(&at) }
    }

    /// The time in a [confirmation](Self::confirmation) for this cell. `None` for any other report.
    #[must_use]
    pub fn confirmed_at(report: &HostReport, cell: CellId) -> Option<Timestamp> {
        let HostAction::Annotate { key, value, .. } = &report.action else { return None };
        codec::decode(Self::KEY, value).ok().filter(|_| key == Self::KEY && report.cell == cell)
    }
}

impl ObjectLock {
    /// A read of this key in [`RESPONSES_STORE`](super::state::RESPONSES_STORE) returns it, expired or not.
    pub const KEY: &str = "object-lock/1";
}

impl std::fmt::Display for ObjectLock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let ((year, month, day), minutes) = (self.until.civil(), self.until.0 / 60_000);
        write!(f, "{}/{} is locked in compliance mode until ", self.bucket.escape_debug(), self.key.escape_debug())?;
        write!(f, "{year}-{month:02}-{day:02} {:02}:{:02} UTC", minutes / 60 % 24, minutes % 60)
    }
}

impl Description {
    /// `None` unless the app was deleted or purged under rules 26 or later.
    #[must_use]
    pub fn deletion(&self) -> Option<Deletion> {
        self.removed.filter(|_| self.rules >= RULES_OF_DELETION)?;
        codec::decode(Deletion::KEY, &self.annotation(Deletion::KEY)?.value).ok()
    }

    /// Whether the cell has erased its state, so that each member must erase all that it has of the app.
    #[must_use]
    pub fn is_erased(&self) -> bool {
        self.deletion().is_some_and(|it| it.erased.is_some())
    }

    /// When a deleted app's data is erased, unless it is purged earlier.
    #[must_use]
    pub fn kept_until(&self) -> Option<Timestamp> {
        Some(self.removed? + REMOVAL_GRACE)
    }

    /// Whether a node whose clock shows `now` must not keep the app's data.
    #[must_use]
    pub fn is_due_for_erasure(&self, now: Timestamp) -> bool {
        self.kept_until().is_some_and(|until| until <= now) || self.is_erased()
    }
}
