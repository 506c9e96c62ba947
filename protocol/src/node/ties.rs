//! Which nodes a cell needs, told to the parts that keep links and ask for verdicts.
use std::collections::BTreeSet;

use super::{HandOver, Node};
use crate::{
    cell,
    id::{CellId, NodeId},
    internal::cache::Cache,
    membership,
    reach::{self, Wanter},
    record::Subject,
    ties::Change,
};

impl Node {
    /// A host keeps links to the members of its cell, and a member to the hosts too: it may lead, and a leader relies on them.
    pub(super) fn want_members(&mut self, description: &cell::Description) {
        let members: BTreeSet<NodeId> = description.members.iter().map(|member| member.node).collect();
        let me = self.identity.node();
        let home = self.identity.certificate().jurisdiction;
        let leases = || description.leases.iter();
        let abroad = leases().filter(|lease| lease.jurisdiction != home).map(|lease| lease.node);
        let watched = abroad.chain(members.iter().copied()).collect();
        let hosts = leases().map(|lease| lease.node).filter(|_| members.contains(&me));
        // A member reads shards at any time, and pays a holder or a remote cache only while it is linked.
        let shards = description.shards().filter(|_| members.contains(&me)).unwrap_or_default();
        let cache = Cache::of(description).filter(|_| members.contains(&me)).unwrap_or_default();
        let outsiders = || shards.holders.iter().map(|it| &it.at).chain(cache.remotes.iter().map(|it| &it.at));
        let holders = || outsiders().map(|at| (at.node, at.jurisdiction));
        let needed: BTreeSet<NodeId> = hosts.chain(members.iter().copied()).chain(holders().map(|it| it.0)).collect();
        // Whoever has to be looked for is asked for where he stands.
        let laws = description.members.iter().map(|member| (member.node, member.jurisdiction));
        for (peer, law) in laws.chain(leases().map(|lease| (lease.node, lease.jurisdiction))).chain(holders()) {
            if law != home && needed.contains(&peer) && !self.reach.admits(peer) {
                self.hand(HandOver::Reach(reach::Input::Stands { peer, law }));
            }
        }
        self.want_nodes(description.cell, &needed, &watched);
    }

    /// Nothing of a cell is here any more.
    pub(super) fn need_nobody(&mut self, cell: CellId) {
        self.want_nodes(cell, &BTreeSet::new(), &BTreeSet::new());
    }

    fn want_nodes(&mut self, cell: CellId, needed: &BTreeSet<NodeId>, watched: &BTreeSet<NodeId>) {
        for Change { node: peer, needed: wanted, sole } in self.ties.keep(cell, needed) {
            if wanted || sole {
                self.want(Wanter::Cells, peer, wanted);
            }
        }
        for Change { node: peer, needed: wanted, sole } in self.watched.keep(cell, watched) {
            // Verdicts and presences stay in a node's jurisdiction: whoever depends on a node elsewhere asks for them.
            if sole {
                let subject = Subject(peer.0);
                self.hand(HandOver::Membership(membership::Input::Subscribe { subject, wanted }));
            }
        }
    }
}
