//! One cell's share in a group's operation, and what the main app's nodes ask of it.

use std::time::Duration;

use bocage_base::{
    codec,
    id::{CellId, ContentHash},
    time::Timestamp,
};
use bocage_membership::identity::Signed;
use minicbor::{Decode, Encode};

use super::Order;
use crate::cell::{Command, Description, HostAction, HostReport, state::rules::RULES_OF_OPERATIONS};

/// Staged commands are dropped unless an order opens them within this time, and so is an app that was created for them.
pub const STAGING_LASTS: Duration = Duration::from_hours(2);

/// In a command's intent: the cell holds the command back until the operation runs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Staging {
    #[n(0)]
    pub operation: ContentHash,
    /// An earlier operation that the signer gives up, because it has ended or stalled in the main app.
    #[n(1)]
    pub replaces: Option<ContentHash>,
}

/// What a cell shows of its share. Every node can read it, so it holds no error text.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Part {
    #[n(0)]
    pub operation: ContentHash,
    /// Of its last step, or of the undo.
    #[n(1)]
    pub progress: Progress,
    /// `None` once the share has ended.
    #[n(2)]
    pub expires: Option<Timestamp>,
    /// What its staged releases name. The app's nodes keep it.
    #[n(3)]
    pub contents: Vec<ContentHash>,
    /// How many instances still serve an earlier revision, although one has started this.
    #[n(4)]
    pub stragglers: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Progress {
    #[n(0)]
    Starting,
    /// It serves, or is not meant to.
    #[n(1)]
    Settled,
    /// It did not start, or another change has replaced it.
    #[n(2)]
    Failed,
}

/// A driver's request to a part. Repeating it has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Visit {
    #[n(0)]
    pub order: Signed<Order>,
    #[n(1)]
    pub verb: Verb,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Verb {
    /// Checks the staged commands and the revision, and refuses other changes from then on.
    #[n(0)]
    Open,
    /// Only on the agenda: the driver watches its own cell.
    #[n(1)]
    AwaitData,
    /// With an index into the order's steps.
    #[n(2)]
    Run(#[n(0)] u32),
    #[n(3)]
    Commit,
    #[n(4)]
    Undo,
}

impl Part {
    pub const KEY: &str = "group-part/1";

    /// `None` before rules 30.
    #[must_use]
    pub fn of(app: &Description) -> Option<Self> {
        let annotation = app.annotation(Self::KEY).filter(|_| app.rules >= RULES_OF_OPERATIONS)?;
        codec::decode(Self::KEY, &annotation.value).ok()
    }
}

impl Visit {
    /// Apply takes a visit under this key, and stores none.
    pub const KEY: &str = "group-visit/1";

    /// What the driver signs. It names no recovery epoch, which a node outside the app does not know.
    #[must_use]
    pub fn report(&self, cell: CellId) -> HostReport {
        let action = HostAction::Annotate { key: Self::KEY.into(), expected: 0, value: codec::encode(self) };
        HostReport { cell, line: 0, action }
    }

    pub(in crate::cell) fn is_carried_by(command: &Command) -> bool {
        let Command::Report(signed) = command else { return false };
        signed.open().is_ok_and(|report| matches!(report.action, HostAction::Annotate { key, .. } if key == Self::KEY))
    }
}
