//! The records that apply itself reads and writes, from rules 24 on. See `docs/design/rollouts.md`.
//!
//! A tenant's change starts a [`Rollout`], whose [`Intent`] travels with the signed command. Lease holders add their
//! [`Observations`]. Both records appear as annotations in a [`Description`].

mod intent;
mod observation;
mod ceiling;

use bocage_base::codec;
use bocage_membership::identity::PublicKey;
use minicbor::{Decode, Encode};

use super::{Description, Release};
pub use ceiling::Ceiling;
pub use intent::Intent;
pub use observation::{Observation, Observations, Severity, Trouble};

/// A release together with a generation of secrets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[non_exhaustive]
pub struct Revision {
    #[n(0)]
    pub release: u64,
    #[n(1)]
    pub secrets: u64,
}

/// How far the current revision has come.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Rollout {
    #[n(0)]
    pub target: Revision,
    #[n(1)]
    pub phase: Phase,
    /// A failure would restore the last healthy revision.
    #[n(2)]
    pub can_revert: bool,
    /// The secrets changed after the release, so a lease that names the release does not show that the target runs.
    #[n(3)]
    pub needs_observation: bool,
    /// The command had no [`Intent`]. Its client would take a revert for a success unless it sees the failure first.
    #[n(4)]
    pub has_old_client: bool,
    /// No revision of the app has ever started.
    #[n(5)]
    pub is_first: bool,
    /// The latest ones, oldest first.
    #[n(6)]
    pub reverts: Vec<Revert>,
    #[n(7)]
    pub ceiling: Option<Ceiling>,
    /// Secrets that are never set as variables.
    #[n(8)]
    pub file_secrets: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub enum Phase {
    /// A new app waits for its secrets, which can be sealed only once its nodes are known. No instance starts.
    #[n(0)]
    Staged,
    #[n(1)]
    #[default]
    Starting,
    /// An instance has started it.
    #[n(2)]
    Healthy,
    /// It did not start, and there was nothing to return to. It may still become healthy.
    #[n(3)]
    Failed(#[n(0)] String),
}

/// The cell undid every change after `restored`, up to `failed`.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Revert {
    #[n(0)]
    pub failed: Revision,
    #[n(1)]
    pub restored: Revision,
    /// The numbers under which `restored` became current again.
    #[n(2)]
    pub current: Revision,
    #[n(3)]
    pub error: String,
}

/// A retained release in full.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Deployment {
    #[n(0)]
    pub number: u64,
    #[n(1)]
    pub release: Release,
    /// `None` before rules 24.
    #[n(2)]
    pub provenance: Option<Provenance>,
}

/// How a release became current.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Provenance {
    /// `None` for the cell's own revert.
    #[n(0)]
    pub signer: Option<PublicKey>,
    /// The signer's name, if it is a deploy token.
    #[n(1)]
    pub token: Option<String>,
    #[n(2)]
    pub changed_secrets: bool,
    #[n(3)]
    pub was_reverted: bool,
    /// See [`Intent::commit`].
    #[n(4)]
    pub commit: Option<String>,
}

impl Revision {
    #[must_use]
    pub const fn new(release: u64, secrets: u64) -> Self {
        Self { release, secrets }
    }
}

impl Rollout {
    /// A voter ends a rollout by writing it with another phase. Apply ignores the other fields.
    pub const KEY: &str = "rollout/1";

    /// The revert that started this rollout, if one did.
    #[must_use]
    pub fn cause(&self) -> Option<&Revert> {
        self.reverts.last().filter(|revert| revert.current == self.target)
    }
}

impl Deployment {
    /// A `Query::Get` of this key in [`RESPONSES_STORE`](super::state::RESPONSES_STORE) lists them, oldest first.
    pub const KEY: &str = "\0deployments/1";
}

impl Description {
    /// `None` before rules 24, and for nodes outside the app.
    #[must_use]
    pub fn rollout(&self) -> Option<Rollout> {
        self.applied_record(Rollout::KEY)
    }

    #[must_use]
    pub fn observations(&self) -> Observations {
        self.applied_record(Observations::KEY).unwrap_or_default()
    }

    /// Under older rules any of the app's nodes could write these keys.
    fn applied_record<T: for<'b> Decode<'b, ()>>(&self, key: &'static str) -> Option<T> {
        let annotation = self.annotation(key).filter(|_| self.rules >= super::state::RULES_OF_ROLLOUTS)?;
        codec::decode(key, &annotation.value).ok()
    }
}
