//! One app's Raft group: its replicated state, its replicas, its client, and the manifest that describes a release.
#![forbid(unsafe_code)]

pub mod cell;
pub mod caller;
pub mod text;
mod paste;
pub mod quantity;
pub mod network;
pub mod manifest;

/// For Bocage's own crates. It may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::cell::{
        contract::signer::{Orphaned, Signer},
        state::rules::{RULES_OF_OPERATORS, RULES_OF_RECORDED_RUNS},
        successor::{InstanceBudget, Promise, Successor},
        waits::{Wait, Waits, Wanted},
    };

    /// The edge cache's settings, generation and remote nodes.
    pub mod cache {
        pub use crate::cell::{cache::*, state::rules::RULES_OF_CACHES};
    }

    /// Whether an entry of a release's environment holds settings for its nodes, and is no variable of its containers.
    #[must_use]
    pub fn is_setting(name: &str) -> bool {
        [crate::network::NETWORK_VARIABLE, cache::CACHE_VARIABLE].contains(&name)
    }

    /// Damage to a file that was copied from a web page.
    pub mod paste {
        pub use crate::paste::*;
    }

    /// Voters that are absent for a reboot.
    pub mod pause {
        pub use crate::cell::{pause::*, state::rules::RULES_OF_PAUSES};
    }

    /// Changes to a main app and its tiers.
    pub mod group_operation {
        pub use crate::cell::group_operation::*;
    }

    /// Restores, undeletes and imports.
    pub mod operation {
        pub use crate::cell::{operation::*, state::rules::RULES_OF_OPERATIONS};
    }
}
