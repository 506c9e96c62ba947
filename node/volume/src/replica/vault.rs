//! The snapshots that this replica keeps, whatever becomes of the group's list.
//!
//! One that the list has lost is *retained* until this node's daemon has verified its deletion, or its time has passed
//! by this node's clock. A wrong clock alone deletes nothing, because the list still has the snapshot.
use std::collections::BTreeMap;

use minicbor::{Decode, Encode};

use super::{
    Replica,
    command::{Content, Reason},
    control::Control,
    disk::Disk,
    planted,
    retention::DAY_SECONDS,
};
use crate::{Deed, Order, SNAPSHOTS_MAX, codec::number};

/// A full vault takes no more, so a flood displaces nothing.
const KEPT_MAX: usize = 4 * SNAPSHOTS_MAX;
const SAFETY_DAYS: u64 = 7;
/// Between the clocks of a tenant and a node.
const SKEW_SECONDS: u64 = 300;
/// A retained snapshot gets a number from here on if the group may give its own to another.
const FIRST_ALIAS: u64 = 1_000_000_000;

/// By root.
#[derive(Clone, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Vault(#[n(0)] BTreeMap<[u8; 32], Kept>);

/// Times are in Unix seconds.
#[derive(Clone, Copy, PartialEq, Eq, Encode, Decode)]
struct Kept {
    #[n(0)]
    id: u64,
    #[n(1)]
    content: Content,
    #[n(2)]
    taken: u64,
    /// The retention at that time.
    #[n(3)]
    days: u64,
    /// When the group's list lost it.
    #[n(4)]
    lost: Option<u64>,
}

impl Kept {
    fn has_expired(&self, now: u64, days: u64) -> bool {
        let age = |since: u64| now.saturating_sub(since) / DAY_SECONDS;
        match self.content.reason {
            Reason::Manual => false,
            Reason::Daily => age(self.taken) >= self.days.max(days).max(1),
            Reason::Safety => self.lost.is_some_and(|lost| age(lost) >= SAFETY_DAYS),
        }
    }

    fn is_deleted_by(&self, order: &Order) -> bool {
        self.lost.is_some()
            && order.deed == Deed::DeleteSnapshot(self.id)
            && order.time_ms / 1000 + SKEW_SECONDS >= self.content.time.min(self.taken)
    }
}

impl Vault {
    /// With their numbers.
    pub(crate) fn all(&self) -> impl Iterator<Item = (u64, Content)> {
        self.0.values().map(|kept| (kept.id, kept.content))
    }

    pub(super) fn retains_any(&self) -> bool {
        self.0.values().any(|kept| kept.lost.is_some())
    }

    /// `by_entry`: the state follows from the last one by an entry, not by an image or a restart.
    fn follow(&mut self, control: &Control, now: u64, days: u64, by_entry: bool) {
        let mut listed = BTreeMap::new();
        for (&id, record) in control.snapshots.iter().filter(|(_, record)| record.complete) {
            let content = record.content;
            // A record that misdescribes a kept snapshot does not count as listing it.
            if self.0.get(&content.root).is_some_and(|kept| kept.content != content) {
                continue;
            }
            listed.insert(content.root, id);
            if self.0.len() < KEPT_MAX {
                // Before version 4, no other replica has checked its time.
                let taken = if by_entry && !control.is_guarded() { now } else { content.time };
                let days = days.max(record.days_kept.unwrap_or(0)).min(SNAPSHOTS_MAX as u64);
                self.0.entry(content.root).or_insert(Kept { id, content, taken, days, lost: None });
            }
        }
        self.0.retain(|root, kept| {
            if let Some(id) = listed.get(root) {
                (kept.id, kept.lost) = (*id, None);
                return true;
            }
            // From version 4 on, only the tenant's later orders displace a safety snapshot.
            let is_displaced =
                kept.content.reason == Reason::Safety && kept.lost.is_none() && by_entry && control.is_guarded();
            kept.lost.get_or_insert(now);
            if control.snapshots.contains_key(&kept.id) || (kept.id > control.last_snapshot && control.applied > 0) {
                kept.id = FIRST_ALIAS + number(root) % FIRST_ALIAS;
            }
            !(is_displaced || kept.has_expired(now, days) || planted!(NoVault))
        });
    }
}

impl<D: Disk> Replica<D> {
    /// The driver stores it before it deletes any snapshot.
    pub(crate) fn vault(&self) -> &Vault {
        &self.vault
    }

    /// Call this after opening the replica and setting its clock.
    pub(crate) fn load_vault(&mut self, vault: Vault) {
        self.vault = vault;
        self.review_vault(false);
    }

    pub(super) fn review_vault(&mut self, by_entry: bool) {
        if self.me.guard.is_none() {
            return;
        }
        self.vault.follow(&self.control, (self.wall_clock)() / 1000, self.me.plan.snapshots_kept.into(), by_entry);
        self.vault.0.retain(|_, kept| !self.approvals.orders.iter().any(|order| kept.is_deleted_by(order)));
        let spent = self.control.integrity.iter().flat_map(|integrity| &integrity.spent);
        let unchecked = spent.filter(|order| self.vault.0.values().any(|kept| kept.is_deleted_by(order)));
        for order in unchecked.cloned().collect::<Vec<_>>() {
            self.check_warrant(&order.warrant);
        }
        self.has_reviewed_vault = true;
    }

    /// Whether this replica would give up the listed snapshot without an order.
    pub(crate) fn has_expired(&self, id: u64) -> bool {
        let (now, days) = ((self.wall_clock)() / 1000, self.me.plan.snapshots_kept.into());
        self.me.guard.is_none() || self.vault.0.values().any(|kept| kept.id == id && kept.has_expired(now, days))
    }
}
