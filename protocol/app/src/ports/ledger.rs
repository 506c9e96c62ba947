//! The ports that one node has given out. An entry outlives the node's part in its app.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    time::Duration,
};

use bocage_base::{
    id::{CellId, NodeId, TenantId},
    time::Timestamp,
};
use bocage_cell::{cell::Description, network::TCP_PORTS_MAX};
use minicbor::{Decode, Encode};

use super::{Ports, Request, version};

/// A released port goes to no other app for this long, because old clients still connect to it.
pub const QUARANTINE: Duration = Duration::from_hours(30 * 24);
/// One tenant may use one in so many of a node's ports, including those in quarantine.
const TENANT_SHARE: usize = 4;

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Ledger {
    #[n(0)]
    entries: BTreeMap<u16, Entry>,
    /// Ports of this node's range that another node claims. They are remembered, so that a partition hides none.
    #[n(1)]
    contested: BTreeMap<u16, NodeId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
struct Entry {
    #[n(0)]
    cell: CellId,
    #[n(1)]
    tenant: TenantId,
    /// Until the app's record is past this version, a write that adds the port may still commit.
    #[n(2)]
    version: u64,
    #[n(3)]
    released: Option<Timestamp>,
    /// The app cannot return, and its cell will stop answering.
    #[n(4)]
    is_erased: bool,
    /// The endpoint that the port led to in the deleted app from which this one has it.
    #[n(5)]
    inherited_for: Option<String>,
}

/// Ports by the endpoint that they lead to.
pub type Inherited = BTreeMap<String, u16>;

/// The tenant's apps that have ports in the ledger.
#[must_use]
pub fn port_holders(ledger: &Ledger, tenant: TenantId) -> BTreeSet<CellId> {
    ledger.entries.values().filter(|entry| entry.tenant == tenant).map(|entry| entry.cell).collect()
}

/// Moves to `heir` the ports of those `others` that are deleted and had its name, for these `endpoints`. All
/// descriptions are linearizable reads. It returns the same ports when it is repeated.
pub fn inherit_ports(
    ledger: &mut Ledger,
    heir: &Description,
    others: &[Description],
    endpoints: &[String],
) -> Inherited {
    let is_predecessor =
        |app: &&Description| app.removed.is_some() && (app.tenant, &app.app) == (heir.tenant, &heir.app);
    let mut predecessors: Vec<_> = others.iter().filter(is_predecessor).filter(|_| heir.removed.is_none()).collect();
    predecessors.sort_by_key(|app| std::cmp::Reverse(app.removed));
    let mut inherited = Inherited::new();
    for target in endpoints {
        let is_its = |entry: &Entry| entry.cell == heir.cell && entry.inherited_for.as_ref() == Some(target);
        let earlier = ledger.entries.iter().find(|(_, entry)| is_its(entry)).map(|(port, _)| *port);
        let is_held_by = |port: &u16, cell| ledger.entries.get(port).is_some_and(|entry| entry.cell == cell);
        let offered = |app: &&Description| Ports::of(app).find(target).filter(|port| is_held_by(port, app.cell));
        let Some(port) = earlier.or_else(|| predecessors.iter().find_map(offered)) else { continue };
        let (cell, tenant, inherited_for) = (heir.cell, heir.tenant, Some(target.clone()));
        let entry = Entry { cell, tenant, version: version(heir), released: None, is_erased: false, inherited_for };
        ledger.entries.insert(port, entry);
        inherited.insert(target.clone(), port);
    }
    inherited
}

/// What a node tells its peers, to reveal overlapping ranges and lost ledgers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Claim {
    #[n(0)]
    pub range: Option<RangeInclusive<u16>>,
    /// The ports that it has allotted or whose apps it hosts.
    #[n(1)]
    pub used: BTreeMap<u16, CellId>,
}

impl Ledger {
    /// Returns fewer ports than requested once the range or the tenant's share is used up. A repeated request gets the
    /// same ones.
    pub fn allot(&mut self, range: RangeInclusive<u16>, request: &Request, is_free: impl Fn(u16) -> bool) -> Vec<u16> {
        let &Request { cell, tenant, version, ref held, count } = request;
        let share = (range.len() / TENANT_SHARE).max(TCP_PORTS_MAX);
        let left = share.saturating_sub(self.entries.values().filter(|it| it.tenant == tenant).count());
        let usable = range.filter(|port| !held.contains(port) && !self.contested.contains_key(port));
        let earlier = usable
            .clone()
            .filter(|port| self.entries.get(port).is_some_and(|it| it.cell == cell && it.inherited_for.is_none()));
        let fresh = usable.filter(|port| !self.entries.contains_key(port) && is_free(*port));
        let ports: Vec<_> = earlier.chain(fresh.take(left)).take(count).collect();
        for port in &ports {
            let version = self.entries.get(port).map_or(version, |it| it.version.max(version));
            self.entries
                .insert(*port, Entry { cell, tenant, version, released: None, is_erased: false, inherited_for: None });
        }
        ports
    }

    /// Takes the result of a linearizable read of one of the [apps](Self::apps). Silence never releases a port.
    pub fn review(&mut self, cell: CellId, app: Option<&Description>, now: Timestamp, quarantine: Duration) {
        self.entries.retain(|port, entry| {
            if entry.cell != cell {
                return true;
            }
            entry.is_erased |= app.is_some_and(Description::is_erased);
            let is_held = |app| version(app) <= entry.version || Ports::of(app).held.contains_key(port);
            match if entry.is_erased { Some(false) } else { app.map(is_held) } {
                Some(false) => return now.since(*entry.released.get_or_insert(now)) < quarantine,
                Some(true) => entry.released = None,
                None => {}
            }
            true
        });
    }

    /// Replaces what a node has claimed of this node's `range`.
    pub fn observe(&mut self, range: RangeInclusive<u16>, node: NodeId, claim: &Claim) {
        self.contested.retain(|port, by| *by != node && range.contains(port));
        for port in range {
            let is_foreign = |cell: &CellId| self.entries.get(&port).is_none_or(|it| it.cell != *cell);
            if claim.range.as_ref().is_some_and(|it| it.contains(&port))
                || claim.used.get(&port).is_some_and(is_foreign)
            {
                self.contested.entry(port).or_insert(node);
            }
        }
    }

    #[must_use]
    pub fn apps(&self) -> BTreeSet<CellId> {
        self.used().map(|(_, cell)| cell).collect()
    }

    /// Including the ports in quarantine.
    pub fn used(&self) -> impl Iterator<Item = (u16, CellId)> {
        self.entries.iter().map(|(port, it)| (*port, it.cell))
    }

    /// The nodes that claim a part of this node's range.
    #[must_use]
    pub fn rivals(&self) -> BTreeSet<NodeId> {
        self.contested.values().copied().collect()
    }

    #[must_use]
    pub fn available(&self, range: RangeInclusive<u16>) -> usize {
        range.filter(|port| !self.entries.contains_key(port) && !self.contested.contains_key(port)).count()
    }
}
