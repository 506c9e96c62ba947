//! What a node can and will run.

use std::{fmt, ops::BitOr};

use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

const LOWER_HALF: u64 = 0xffff_ffff;
const KILOBIT_BYTES: u64 = 125;

/// A set of capabilities. Unknown bits are kept, so that a node can plan for kinds that it does not run.
///
/// In an offer, the upper 32 bits are its [bandwidth](Self::bandwidth) in kbit/s. No app needs those bits, so older
/// nodes ignore them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
#[cbor(transparent)]
#[serde(transparent)]
pub struct Capabilities(#[n(0)] u64);

impl Capabilities {
    pub const NONE: Self = Self(0);
    pub const COMPONENT: Self = Self(1);
    pub const OUTBOUND: Self = Self(1 << 1);
    /// It stores blob trees, and so knows the rules that came with them.
    pub const BLOBS: Self = Self(1 << 2);
    pub const SITE: Self = Self(1 << 3);
    pub const AMD64: Self = Self(1 << 4);
    pub const ARM64: Self = Self(1 << 5);
    pub const VOLUME: Self = Self(1 << 6);
    pub const WASI_0_3: Self = Self(1 << 7);
    pub const PUBLIC_EDGE: Self = Self(1 << 8);
    /// Stores buckets and runs their S3 gateways.
    pub const BUCKET: Self = Self(1 << 9);
    /// Connects an instance to its attached bucket.
    pub const BUCKET_ACCESS: Self = Self(1 << 10);
    /// Applies a container release's options, such as seeded volumes and generated secrets.
    pub const CONTAINER_OPTIONS: Self = Self(1 << 11);
    /// Applies routes, and connects a tenant's apps to each other.
    pub const NETWORK: Self = Self(1 << 12);
    /// Its operator allows public TCP ports.
    pub const PUBLIC_TCP: Self = Self(1 << 13);
    /// Stores shards of other nodes' buckets.
    pub const SHARDS: Self = Self(1 << 14);

    /// Reserves room for the failovers of other nodes' apps. For Bocage's own crates.
    #[doc(hidden)]
    pub const RESERVES: Self = Self(1 << 15);
    /// Caches the pages of apps in other countries. For Bocage's own crates.
    #[doc(hidden)]
    pub const REMOTE_CACHE: Self = Self(1 << 16);

    const NAMES: [(Self, &str); 17] = [
        (Self::COMPONENT, "components"),
        (Self::OUTBOUND, "outbound access"),
        (Self::BLOBS, "blob storage"),
        (Self::SITE, "static sites"),
        (Self::AMD64, "amd64 containers"),
        (Self::ARM64, "arm64 containers"),
        (Self::VOLUME, "volumes"),
        (Self::WASI_0_3, "WASI 0.3"),
        (Self::PUBLIC_EDGE, "a public edge"),
        (Self::BUCKET, "buckets"),
        (Self::BUCKET_ACCESS, "attached buckets"),
        (Self::CONTAINER_OPTIONS, "compose features newer than 0.2.0"),
        (Self::NETWORK, "routes and the private network"),
        (Self::PUBLIC_TCP, "public TCP ports"),
        (Self::SHARDS, "shards"),
        (Self::RESERVES, "failover reserves"),
        (Self::REMOTE_CACHE, "remote caches"),
    ];

    /// Containers of an architecture, as OCI names it.
    #[must_use]
    pub fn containers(architecture: &str) -> Option<Self> {
        match architecture {
            "amd64" => Some(Self::AMD64),
            "arm64" => Some(Self::ARM64),
            _ => None,
        }
    }

    #[must_use]
    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    #[must_use]
    pub const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// The bytes per second that each app may send, and as many that it may receive. `None`: unlimited.
    #[must_use]
    pub fn bandwidth(self) -> Option<u64> {
        Some((self.0 >> 32) * KILOBIT_BYTES).filter(|it| *it > 0)
    }

    /// Rounds up to whole kbit/s.
    #[must_use]
    pub fn with_bandwidth(self, bytes_per_second: Option<u64>) -> Self {
        let kilobits = bytes_per_second.map_or(0, |it| it.div_ceil(KILOBIT_BYTES).clamp(1, LOWER_HALF));
        Self((self.0 & LOWER_HALF) | (kilobits << 32))
    }

    /// This set if `condition` holds, and the empty one otherwise.
    #[must_use]
    pub const fn when(self, condition: bool) -> Self {
        if condition { self } else { Self::NONE }
    }
}

/// Such as `100 Mbit/s`, rounded up as in an offer.
#[must_use]
pub fn bandwidth_text(bytes_per_second: u64) -> String {
    match bytes_per_second.div_ceil(KILOBIT_BYTES) {
        kilobits if kilobits.is_multiple_of(1_000) => format!("{} Mbit/s", kilobits / 1_000),
        kilobits => format!("{kilobits} kbit/s"),
    }
}

impl Default for Capabilities {
    /// What an offer that lists none stands for.
    fn default() -> Self {
        Self::COMPONENT | Self::OUTBOUND
    }
}

impl BitOr for Capabilities {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl fmt::Display for Capabilities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut names: Vec<_> =
            Self::NAMES.iter().filter(|(bit, _)| self.contains(*bit)).map(|(_, name)| *name).collect();
        names.extend(((self.0 & LOWER_HALF) >> Self::NAMES.len() != 0).then_some("newer features"));
        f.pad(&names.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bandwidth_and_the_set_do_not_affect_each_other() {
        let rated = Capabilities::default().with_bandwidth(Some(u64::MAX)).with_bandwidth(Some(12_500_000));
        let changed = (rated | Capabilities::SITE).without(Capabilities::default());
        assert_eq!((changed.bandwidth(), changed.to_string()), (Some(12_500_000), "static sites".into()));
        assert_eq!((changed.with_bandwidth(None), Capabilities::SITE.bandwidth()), (Capabilities::SITE, None));
    }
}
