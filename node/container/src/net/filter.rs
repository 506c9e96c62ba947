//! The gateway's packet filter: which services reach each other, and where their addresses lead.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use super::topology::{Link, OUTBOUND_PORT, SUBNET, peers};
use crate::holder::Plan;

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Filter {
    /// From a slot to the slots that it may reach.
    allowed: BTreeMap<u8, BTreeSet<u8>>,
    /// The slots with another link than their first.
    moved: BTreeSet<u8>,
    /// The link that takes a slot's new connections.
    targets: BTreeMap<u8, Link>,
}

impl Filter {
    /// Admits a release's services. They take over from those added earlier only if `is_open` says so.
    pub(crate) fn add(&mut self, plan: &Plan, is_open: impl Fn(usize) -> bool) {
        for owner in plan.link_owners() {
            let link = plan.link_of(owner);
            self.allowed.entry(link.slot).or_default().extend(peers(plan, owner).iter().map(|peer| peer.slot));
            self.moved.extend((!link.is_first()).then_some(link.slot));
            if is_open(owner) || !self.targets.contains_key(&link.slot) {
                self.targets.insert(link.slot, link);
            }
        }
    }

    pub(crate) fn of(plan: &Plan) -> Self {
        let mut filter = Self::default();
        filter.add(plan, |_| true);
        filter
    }

    /// For `nft -f`, which replaces the earlier rules in one step. Connections keep their translation.
    pub(crate) fn script(&self) -> String {
        let network = |slot: &u8| format!("10.89.{slot}.0/24");
        let (mut allowed, mut tracked, mut translated) = (String::new(), String::new(), String::new());
        for (slot, peers) in &self.allowed {
            let peers: Vec<_> = peers.iter().map(network).collect();
            let _ = writeln!(allowed, "ip saddr {} ip daddr {{ {} }} accept", network(slot), peers.join(", "));
        }
        for network in self.moved.iter().map(network) {
            let _ = writeln!(tracked, "ip saddr {network} return\nip daddr {network} return");
        }
        for link in self.targets.values().filter(|link| !link.is_first()) {
            let (from, to) = (link.service_address(), link.address());
            // Any later packet belongs to a connection from before the tracking began, and so to the old self.
            let _ = writeln!(translated, "ip daddr {from} tcp flags & (syn | ack) == syn dnat to {to}");
            let _ = writeln!(translated, "ip daddr {from} ip protocol != tcp dnat to {to}");
        }
        // Only redirected and translated traffic needs connection tracking, whose table a busy app could fill.
        // The gateway has the first address of each /30.
        format!(
            "add table ip pod
            flush table ip pod
            table ip pod {{
                chain received {{
                    type filter hook prerouting priority -300
                    ip daddr {SUBNET} ip daddr & 0.0.0.3 == 0.0.0.1 notrack
                    {tracked}
                    ip daddr {SUBNET} notrack
                }}
                chain sent {{
                    type filter hook output priority -300
                    tcp sport != {OUTBOUND_PORT} notrack
                }}
                chain outbound {{
                    type nat hook prerouting priority -100
                    {translated}
                    ip daddr {SUBNET} return
                    ip protocol tcp redirect to :{OUTBOUND_PORT}
                    udp dport 53 redirect
                }}
                chain between {{
                    type filter hook forward priority 0
                    {allowed}
                    reject
                }}
            }}\n"
        )
    }
}
