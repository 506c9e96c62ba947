//! A restore, undelete or import, which the cell finishes without the CLI. From rules 30 on.
//!
//! ```text
//!   first release ─► Staged ─► Copying ─► Done ─► closed by the tenant
//!                      │         ▲ │
//!                      ▼         │ ▼
//!                   expires ◄── Failed
//! ```
//!
//! A restore in place begins at `Copying`, and never expires. See `docs/design/operations.md`.

use std::{fmt, time::Duration};

use bocage_base::{
    codec::{self, Blob},
    id::{CellId, ContentHash, NodeId},
    time::Timestamp,
};
use minicbor::{Decode, Encode};

use super::{
    Description, Secrets, TenantAction, Write,
    state::{RESPONSES_STORE, rules::RULES_OF_OPERATIONS},
};

/// Another voter takes the copy over after this long without a report.
pub const RUNNER_SILENCE_MAX: Duration = Duration::from_secs(20);
/// How long an order's access to its source lasts. Repeating the command renews it.
pub const ORDER_LASTS: Duration = Duration::from_hours(24);
/// A new app that has waited this long for its data is erased.
pub const STAGING_KEPT: Duration = Duration::from_hours(7 * 24);
/// Of an encoded order, which every description carries.
pub const ORDER_BYTES_MAX: usize = 32 << 10;

/// The cell's current or last operation. Only apply changes it.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Operation {
    /// The log index of its first order. Reports name it, so that a late one cannot end a later operation.
    #[n(0)]
    pub id: u64,
    /// Identifies the data. It is the same whenever the command is repeated.
    #[n(1)]
    pub source: ContentHash,
    /// Whether it fills a new app, which does not serve until it is done.
    #[n(2)]
    pub is_new: bool,
    #[n(3)]
    pub phase: Phase,
    /// Cell time of the last order, or of the end.
    #[n(4)]
    pub since: Timestamp,
    /// `None` while it is staged.
    #[n(5)]
    pub order: Option<Order>,
    #[n(6)]
    pub runner: Option<Runner>,
    /// Attempts that have begun, over all orders.
    #[n(7)]
    pub attempts: u32,
    /// The last attempt that failed, and why.
    #[n(8)]
    pub failure: Option<Failure>,
    /// The chain of the volumes' history when the first attempt began. Replacing the volumes starts another.
    #[n(9)]
    pub chain: Option<u64>,
    #[n(10)]
    pub loaded: Loaded,
}

/// What the tenant should know of a copy that has finished.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Loaded {
    /// The snapshot of the data that a restore in place has replaced.
    #[n(0)]
    pub previous: Option<u64>,
    /// Names the objects that the source had lost.
    #[n(1)]
    pub missing: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Phase {
    /// The CLI is still storing the app's release, secrets and settings.
    #[n(0)]
    Staged,
    #[n(1)]
    Copying,
    #[n(2)]
    Done,
    #[n(3)]
    Failed,
}

/// What the tenant signs.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Order {
    #[n(0)]
    pub kind: Kind,
    #[n(1)]
    pub source: ContentHash,
    /// The release that the tenant saw. Apply rejects the order under any other.
    #[n(2)]
    pub release: u64,
    #[n(3)]
    pub data: Data,
    /// The one volume or bucket to take from the source.
    #[n(4)]
    pub only: Option<String>,
    /// The least and most instances of a new app, once its data is complete. `None` restores in place.
    #[n(5)]
    pub scale: Option<(u32, u32)>,
    /// They replace the app's secrets once the data is complete, unless the tenant has set those meanwhile.
    #[n(6)]
    pub secrets: Option<Box<Secrets>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Kind {
    #[n(0)]
    Restore,
    #[n(1)]
    Undelete,
    #[n(2)]
    Import,
}

/// Where the volumes or objects come from.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Data {
    /// The app has none, or the CLI has uploaded them.
    #[n(0)]
    Present,
    /// An S3 service, by an encrypted read plan that the voters store.
    #[n(1)]
    Backup {
        #[n(0)]
        plan: ContentHash,
        #[n(1)]
        key: Blob,
        /// Of the stream that the plan yields.
        #[n(2)]
        size_bytes: u64,
        /// Where the replay of the volumes stops, if that is before its end.
        #[n(3)]
        until_ms: Option<u64>,
        /// The moment that is restored.
        #[n(4)]
        time: Timestamp,
    },
    /// A node's copy of another app of the tenant.
    #[n(2)]
    App {
        #[n(0)]
        cell: CellId,
        #[n(1)]
        node: NodeId,
        /// The time of the volumes, if that is not the present.
        #[n(4)]
        at_ms: Option<u64>,
        /// The path of a request to that node, which names the nodes that may send it.
        #[n(2)]
        path: String,
        /// The tenant's signature on that request.
        #[n(3)]
        signature: String,
    },
}

/// The voter that is copying the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Runner {
    #[n(0)]
    pub node: NodeId,
    /// Cell time of its last report.
    #[n(1)]
    pub heard: Timestamp,
    #[n(2)]
    pub copied_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Failure {
    #[n(0)]
    pub node: NodeId,
    #[n(1)]
    pub at: Timestamp,
    #[n(2)]
    pub error: String,
}

/// A voter's report on the operation with this id.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Report {
    #[n(0)]
    pub id: u64,
    #[n(1)]
    pub step: Step,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Step {
    /// Begins an attempt, unless another voter's is alive.
    #[n(0)]
    Claim {
        #[n(0)]
        chain: Option<u64>,
    },
    #[n(1)]
    Progress {
        #[n(0)]
        copied_bytes: u64,
    },
    #[n(2)]
    Finish(#[n(0)] Loaded),
    /// Unless it `is_final`, another attempt follows.
    #[n(3)]
    Fail {
        #[n(0)]
        error: String,
        #[n(1)]
        is_final: bool,
    },
    /// The order or the staging has outlived its time.
    #[n(4)]
    Expire,
}

impl Operation {
    pub const KEY: &str = "operation/1";

    /// `None` before rules 30, and for nodes outside the app.
    #[must_use]
    pub fn of(app: &Description) -> Option<Self> {
        let annotation = app.annotation(Self::KEY).filter(|_| app.rules >= RULES_OF_OPERATIONS)?;
        codec::decode(Self::KEY, &annotation.value).ok()
    }

    /// What the tenant signs to commit an order. `None` cancels a restore in place, or closes one that has ended.
    #[must_use]
    pub fn action(order: Option<&Order>) -> TenantAction {
        let (store, key) = (RESPONSES_STORE.into(), Self::KEY.into());
        TenantAction::Write(vec![Write::Set { store, key, value: codec::encode(&order) }])
    }

    /// The encoded argument of [`Self::action`].
    pub(super) fn order_in(action: &TenantAction) -> Option<&Blob> {
        let TenantAction::Write(writes) = action else { return None };
        let [Write::Set { store, key, value }] = &writes[..] else { return None };
        (store == RESPONSES_STORE && key == Self::KEY).then_some(value)
    }

    /// Whether the app still lacks the data with which it was meant to start.
    #[must_use]
    pub fn is_incomplete(&self) -> bool {
        self.is_new && self.phase != Phase::Done
    }

    /// When [`Step::Expire`] takes effect.
    #[must_use]
    pub fn expires(&self) -> Option<Timestamp> {
        match self.phase {
            Phase::Copying => Some(self.since + ORDER_LASTS),
            Phase::Staged | Phase::Failed => self.is_new.then(|| self.since + STAGING_KEPT),
            Phase::Done => None,
        }
    }

    /// One that has no order yet is called a restore.
    #[must_use]
    pub fn kind(&self) -> Kind {
        self.order.as_ref().map_or(Kind::Restore, |order| order.kind)
    }
}

impl Report {
    /// Apply takes a report under this key, and stores none.
    pub const KEY: &str = "operation-step/1";
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Restore => "restore",
            Self::Undelete => "undelete",
            Self::Import => "import",
        })
    }
}
