//! Divides the disk among the groups, so that one tenant cannot fill it under another.
use std::{collections::BTreeMap, io, path::PathBuf, sync::Mutex};

use bocage_task::lock;

use crate::{Error, GroupId, host::free_bytes};

/// Kept free for each group's log, and for the blocks that it overwrites between two checkpoints.
const LOG_BYTES: u64 = 128 << 20;
/// Multiples of the size of a group's volumes.
const RESERVED_SIZES: u64 = 2;
const QUOTA_SIZES: u64 = 3;
/// For the metadata and the partly used packs of small volumes.
const QUOTA_SLACK_BYTES: u64 = 32 << 20;

pub(crate) struct Space {
    directory: PathBuf,
    claims: Mutex<BTreeMap<GroupId, Claim>>,
}

/// In bytes.
#[derive(Clone, Copy, Default)]
pub(crate) struct Claim {
    /// Of the volumes in the plan.
    pub size: u64,
    /// File data on the disk.
    pub live: u64,
    /// The log, the history and the blobs.
    pub other: u64,
}

/// The bytes that a group may still write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Room {
    /// For a repair or a restore.
    pub urgent: u64,
    /// For snapshots and exports, which also leave room for the group's own volumes to fill.
    pub spare: u64,
}

impl Space {
    pub(crate) fn new(directory: PathBuf) -> Self {
        Self { directory, claims: Mutex::default() }
    }

    pub(crate) fn claim(&self, group: GroupId, claim: Claim) {
        lock(&self.claims).insert(group, claim);
    }

    pub(crate) fn release(&self, group: GroupId) {
        lock(&self.claims).remove(&group);
    }

    /// One group's part of `bytes`, if all groups write at once.
    pub(crate) fn equal_share(&self, bytes: u64) -> u64 {
        bytes / lock(&self.claims).len().max(1) as u64
    }

    pub(crate) fn room(&self, group: GroupId) -> io::Result<Room> {
        let free = free_bytes(&self.directory)?;
        Ok(room(&lock(&self.claims), group, free))
    }
}

fn room(claims: &BTreeMap<GroupId, Claim>, group: GroupId, free: u64) -> Room {
    let capacity = free + claims.values().map(|claim| claim.live + claim.other).sum::<u64>();
    let logs = (LOG_BYTES * claims.len() as u64).min(capacity / 4);
    let wanted = |claim: &Claim| claim.size.saturating_mul(RESERVED_SIZES);
    let cap = reservation_max(claims.values().map(wanted).collect(), capacity - logs);
    let unused = |claim: &Claim| wanted(claim).min(cap).saturating_sub(claim.live + claim.other);
    let own = claims.get(&group).copied().unwrap_or_default();
    let (available, promised) = (free.saturating_sub(logs), claims.values().map(unused).sum::<u64>());
    let urgent = match available.checked_sub(promised) {
        Some(unreserved) => unused(&own) + unreserved,
        // Space was taken before it was reserved. All groups share the shortfall.
        None => u64::try_from(u128::from(available) * u128::from(unused(&own)) / u128::from(promised)).unwrap_or(0),
    };
    let growth = own.size.min(cap / RESERVED_SIZES).saturating_sub(own.live);
    Room { urgent, spare: urgent.saturating_sub(growth) }
}

/// On an overcommitted disk, reservations are max-min fair shares of three quarters of the pool. A large, empty volume
/// therefore takes neither a small one's reservation nor all unreserved space.
fn reservation_max(mut wanted: Vec<u64>, pool: u64) -> u64 {
    if wanted.iter().copied().fold(0, u64::saturating_add) <= pool {
        return u64::MAX;
    }
    wanted.sort_unstable_by(|a, b| b.cmp(a));
    let mut left = pool / 4 * 3;
    loop {
        let share = left / wanted.len().max(1) as u64;
        let Some(smallest) = wanted.pop_if(|smallest| *smallest <= share) else { return share };
        left -= smallest;
    }
}

/// For the snapshots of volumes of this size, together with the data that they hold beyond it.
pub(crate) fn quota(size: u64) -> u64 {
    size.saturating_mul(QUOTA_SIZES).saturating_add(QUOTA_SLACK_BYTES)
}

/// Space runs short only in ways that a tenant can remedy, so these errors are all [`Error::Invalid`].
pub(crate) fn no_room(what: &str) -> Error {
    Error::Invalid(format!(
        "the node's disk has no room for {what}\nDelete snapshots, or ask the node's operator for space."
    ))
}

pub(crate) fn over_quota(what: &str, quota: u64) -> Error {
    Error::Invalid(format!(
        "{what} would exceed the app's quota of {} MiB for snapshots and data beyond its volumes' sizes\n\
         Delete snapshots, purge unused volumes, or deploy with larger volumes.",
        quota >> 20
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In MiB: each group's size, live data and other data, and the first group's urgent and spare room.
    fn check(groups: &[(u64, u64, u64)], free: u64, expected: (u64, u64)) {
        let claims = (0..).zip(groups).map(|(id, (size, live, other))| {
            (GroupId([id; 32]), Claim { size: size << 20, live: live << 20, other: other << 20 })
        });
        let Room { urgent, spare } = room(&claims.collect(), GroupId([0; 32]), free << 20);
        assert_eq!((urgent >> 20, spare >> 20), expected, "{groups:?}");
    }

    #[test]
    fn a_group_uses_its_own_reservation_and_what_nobody_has_reserved() {
        check(&[(1000, 0, 0), (1000, 0, 0)], 5256, (3000, 2000));
        check(&[(1000, 1000, 2000), (1000, 0, 0)], 2256, (0, 0));
        check(&[(1000, 0, 0), (1000, 1000, 2000)], 2256, (2000, 1000));
    }

    #[test]
    fn an_overcommitted_disk_leaves_room_for_small_and_large_volumes() {
        check(&[(100, 100, 0), (200_000, 0, 0)], 4156, (1100, 1100));
        check(&[(200_000, 0, 0), (100, 100, 0)], 4156, (3800, 2400));
        check(&[(500, 0, 0), (500, 0, 0), (1000, 1000, 3000)], 1384, (500, 0));
        check(&[(200_000, 900, 0)], 100, (0, 0));
    }
}
