//! Replicated volumes: a FUSE file system whose changes are committed by one Raft group per app.
//!
//! The [`Service`] runs in a [`Sandbox`], and the runner mounts through a [`Mounter`]. The daemon configures groups and
//! carries their traffic through a [`Client`]. `docs/design/volumes.md` explains the design and the stored formats.
#![cfg_attr(not(feature = "fuse"), allow(dead_code, unused_imports, reason = "mounts use much of the rest"))]
mod types;
mod condition;
mod guard;
mod notices;
mod service;
#[cfg(feature = "fuse")]
mod attachment;
#[cfg(feature = "fuse")]
mod remote;
mod client;
mod calls;
mod socket;
mod links;
mod pieces;
mod fair;
mod group;
mod space;
mod aside;
mod replica;
mod batch;
mod store;
mod syncs;
mod overlay;
mod fs;
#[cfg(feature = "fuse")]
mod fuse;
mod history;
mod replay;
mod archive;
mod codec;
mod host;
#[doc(hidden)]
pub mod internal;

#[cfg(feature = "fuse")]
pub use attachment::Attachment;
pub use client::{Client, Dials, Export};
pub use condition::{Condition, ReplicaState};
pub use guard::{Deed, Guard, Notice, Order, WARRANT_BYTES_MAX};
#[cfg(feature = "fuse")]
#[doc(hidden)]
pub use remote::wire::fuzz as fuzz_mounts;
#[cfg(feature = "fuse")]
pub use remote::{Mounter, Mounts, Sandbox};
pub use replay::{History, Position, REPLAY_END, Replay, Source, Span};
#[doc(hidden)]
pub use replica::memory::{fuzz, fuzz_seeds};
pub use service::Service;
pub use types::{
    DeletedVolume, Desired, Epoch, Error, GroupId, MEMBERS_MAX, NAME_BYTES_MAX, Node, ReplicaStatus, Result,
    SNAPSHOTS_MAX, Snapshot, Status, VOLUMES_MAX, VolumeStatus,
};
