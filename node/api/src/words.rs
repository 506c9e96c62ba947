//! Kinds, states, roles and error codes as types.
//!
//! The released structs hold them as text, and a newer node may send a word that this version lacks. Each such field
//! has a method of the same name that returns the type.

use crate::{
    app::{AppStatus, Instance, Replica},
    buckets::{HolderStatus, ReplicaStatus},
    copies::DataCopy,
    events::{AppHealth, AppSummary},
    plan::Placed,
    problem::Problem,
    rollout::Rollout,
    volumes::VolumeReplica,
};

macro_rules! words {
    ($(#[$doc:meta])* $name:ident { $($variant:ident = $word:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum $name {
            $($variant,)*
            Other,
        }

        impl $name {
            pub fn of(word: &str) -> Self {
                match word {
                    $($word => Self::$variant,)*
                    _ => Self::Other,
                }
            }
        }

        impl AsRef<str> for $name {
            fn as_ref(&self) -> &str {
                match self {
                    $(Self::$variant => $word,)*
                    Self::Other => "other",
                }
            }
        }
    };
}

macro_rules! typed {
    ($($owner:ident.$field:ident: $name:ident,)*) => {$(
        impl $owner {
            #[doc(hidden)]
            pub fn $field(&self) -> $name {
                $name::of(&self.$field)
            }
        }
    )*};
}

words! {
    /// What an app runs.
    AppKind {
        Component = "component",
        Site = "site",
        Container = "container",
        Bucket = "bucket",
    }
}

words! {
    /// An app's health.
    HealthState {
        Healthy = "healthy",
        Idle = "idle",
        Starting = "starting",
        Degraded = "degraded",
        Down = "down",
        Stopped = "stopped",
        Deleted = "deleted",
        Unknown = "unknown",
    }
}

words! {
    /// What one instance does.
    InstanceState {
        Starting = "starting",
        Running = "running",
        Parked = "parked",
        Stopping = "stopping",
        Failed = "failed",
        Unreachable = "unreachable",
    }
}

words! {
    /// The state of one node's copy of an app's data.
    CopyState {
        Current = "current",
        Behind = "behind",
        Copying = "copying",
        Failed = "failed",
        Full = "full",
        Unavailable = "unavailable",
    }
}

words! {
    /// The state of a bucket's replica or shard holder.
    BucketCopyState {
        Complete = "complete",
        Checking = "checking",
        Repairing = "repairing",
        Full = "full",
        Unreachable = "unreachable",
    }
}

words! {
    /// What a node does for an app.
    Role {
        Writer = "writer",
        Voter = "voter",
        Learner = "learner",
        Instance = "instance",
    }
}

words! {
    /// How far a rollout is.
    Phase {
        Staged = "staged",
        Starting = "starting",
        Healthy = "healthy",
        Failed = "failed",
    }
}

words! {
    /// The error codes that some code acts on: first the API's, then the client's. `docs/reference/errors.md` lists all.
    Code {
        NotFound = "not-found",
        Conflict = "conflict",
        Unauthorised = "unauthorised",
        Unplaceable = "unplaceable",
        Fenced = "fenced",
        Full = "full",
        Timeout = "timeout",
        Unreachable = "unreachable",
        Invalid = "invalid",
        Unsupported = "unsupported",
        Expired = "expired",
        NotLeader = "not-leader",
        Lost = "lost",
        NoNode = "no-node",
        NoControl = "no-control",
        TooOld = "too-old",
        Unprotected = "unprotected",
        NotRunning = "not-running",
        Superseded = "superseded",
        Stopped = "stopped",
        Sealed = "sealed",
        NoManifest = "no-manifest",
        Unreadable = "unreadable",
        Port = "port",
        NoBackups = "no-backups",
        Backup = "backup",
        TargetUnreachable = "target-unreachable",
        TargetDenied = "target-denied",
        WrongKey = "wrong-key",
    }
}

typed! {
    AppStatus.kind: AppKind,
    AppSummary.kind: AppKind,
    AppHealth.state: HealthState,
    Instance.state: InstanceState,
    DataCopy.state: CopyState,
    ReplicaStatus.state: BucketCopyState,
    HolderStatus.state: BucketCopyState,
    Replica.role: Role,
    Placed.role: Role,
    VolumeReplica.role: Role,
    Rollout.phase: Phase,
    Problem.code: Code,
}

#[cfg(test)]
mod tests {
    use bocage_protocol::{app::Kind, cell::data::DataState};

    use super::*;

    #[test]
    fn the_words_are_those_that_a_node_sends() {
        let kinds = [Kind::Component, Kind::Site, Kind::Container, Kind::Bucket].map(|kind| AppKind::of(kind.name()));
        assert_eq!(kinds, [AppKind::Component, AppKind::Site, AppKind::Container, AppKind::Bucket]);
        let states = [DataState::Current, DataState::Copying, DataState::Full].map(|state| CopyState::of(state.name()));
        assert_eq!(states, [CopyState::Current, CopyState::Copying, CopyState::Full]);
    }

    #[test]
    fn a_newer_nodes_word_is_no_error() {
        assert_eq!(InstanceState::of("hibernating"), InstanceState::Other);
    }
}
