//! What the daemons and drivers do for replicas of version 4: guards, orders, cuts, snapshots and images.
use std::{cell::Cell, collections::BTreeMap, sync::LazyLock, time::Duration};

use bocage_base::id::ContentHash;
use bocage_membership::{
    attestation::{Attested, Fault, Proof},
    identity::Keypair,
};

use super::{
    SECOND,
    world::{Delivery, Host, NODES, Verdict, World, Written, node},
};
use crate::{
    Deed, Guard, Node, Notice, Order, Result,
    codec::{decode, encode},
    host::millis,
    replica::{
        Event,
        command::{Action, Content},
        control::Control,
    },
};

/// Each public key starts with its node's index.
pub(super) static KEYS: LazyLock<[(Keypair, Guard); NODES]> = LazyLock::new(|| {
    std::array::from_fn(|index| {
        let mut keys = (0..u32::MAX).map(|seed| Keypair::from_secret(blake3::hash(&seed.to_le_bytes()).as_bytes()));
        keys.find(|key| usize::from(key.public().0[0]) == index).map(|key| (key.clone(), Guard::new(&key))).unwrap()
    })
});

thread_local!(static WALL_MS: Cell<u64> = const { Cell::new(0) });

pub(super) fn wall_ms() -> u64 {
    WALL_MS.get()
}

pub(super) fn pass(time: Duration) {
    WALL_MS.set(WALL_MS.get() + millis(time));
}

pub(super) fn root(written: &Written) -> ContentHash {
    ContentHash::of(&encode(written))
}

#[derive(Default)]
pub(super) struct Daemons {
    pub are_guarding: bool,
    /// Every lease that the cell has granted. The last one is current.
    pub leases: Vec<(Node, u64)>,
    /// Every order that the tenant has signed.
    pub orders: Vec<Order>,
    pub outcomes: BTreeMap<u64, Result<u64>>,
    /// By node and index: what lists the snapshot of that node's own cut.
    pub cuts: BTreeMap<(usize, u64), Action>,
    /// By receiver: the source that has yet to send its image, and when to ask again.
    fetches: BTreeMap<usize, (Option<usize>, Duration)>,
    /// The stage that ends with each of these requests, whatever its outcome.
    pub swaps: BTreeMap<u64, u64>,
    pub named: Vec<Fault>,
    /// The link that leads to each index and digest.
    pub links: BTreeMap<(u64, ContentHash), ContentHash>,
    /// Each honest node's last attestation, and the roots that any has signed for a digest.
    pub signed: BTreeMap<usize, Attested>,
    pub roots: BTreeMap<ContentHash, ContentHash>,
}

impl Daemons {
    pub(super) fn new() -> Self {
        WALL_MS.set(1_800_000_000_000);
        Self::default()
    }
}

impl World {
    pub(super) fn guarded(mut self) -> Self {
        self.daemons.are_guarding = true;
        self.heal();
        self
    }

    pub(super) fn guard(&mut self, index: usize) -> Option<Guard> {
        let mut guard = self.daemons.are_guarding.then(|| KEYS[index].1.clone())?;
        self.plan.operators = Some(self.plan.nodes().map(|node| (node, node.0.into())).collect());
        guard.writers.extend(self.daemons.leases.last().map(|&(node, lease)| (node, lease..=lease)));
        let votes = |host: &&Host| {
            let control = host.replica.as_ref().map_or(&host.checkpoint, |replica| replica.control());
            control.recovery == self.plan.recovery && control.voters().any(|id| id == host.me.id)
        };
        guard.holders = self.hosts.values().filter(votes).map(|host| host.me.node).collect();
        Some(guard)
    }

    pub(super) fn grant(&mut self, index: usize, lease: u64) {
        self.daemons.leases.push((node(index), lease));
        for guard in self.hosts.values_mut().filter_map(|host| host.replica.as_mut()?.me.guard.as_mut()) {
            guard.writers = vec![(node(index), lease..=lease)];
        }
    }

    /// The tenant sends a signed request to the node.
    pub(super) fn order(&mut self, index: usize, deed: Deed) -> Order {
        let nonce = (self.daemons.orders.len() as u128).to_le_bytes();
        let order = Order::new(node(index), deed, wall_ms(), nonce, nonce.into());
        self.daemons.orders.push(order.clone());
        if let Some(replica) = self.replica(index).filter(|replica| replica.me.guard.is_some()) {
            replica.authorise(order.clone());
        }
        order
    }

    pub(super) fn heed(&mut self, index: usize, event: &Event) -> Verdict {
        let is_honest = self.is_honest(index);
        match event {
            Event::Done { request, result } => {
                self.daemons.outcomes.insert(*request, result.clone());
                if let Some((stream, replica)) = self.daemons.swaps.remove(request).zip(self.replica(index)) {
                    replica.close(stream);
                }
            }
            Event::Standing(standing) => {
                self.hosts.entry(index).and_modify(|it| it.me.standing = Some(*standing));
            }
            Event::Notice(Notice::Warrant(warrant)) => {
                let order = self.daemons.orders.iter().find(|order| order.warrant == *warrant).cloned();
                self.replica(index).zip(order).into_iter().for_each(|(replica, order)| replica.authorise(order));
            }
            Event::Notice(Notice::Proof(proof)) => {
                let finding = decode::<Proof>(proof).unwrap().verify().unwrap();
                if self.is_honest(finding.node.0[0].into()) {
                    return Err("an honest operator can be named");
                }
                self.daemons.named.push(finding.fault);
            }
            Event::Notice(Notice::Divergence) if self.liar.is_none() => return Err("replicas have diverged"),
            Event::Removed if self.liar.is_some() && is_honest => return Err("a replica gave up its copy"),
            _ => {}
        }
        Ok(())
    }

    pub(super) fn fetch(&mut self, to: usize, sources: &[Node]) {
        let choice = if self.daemons.are_guarding { self.below(sources.len()) } else { 0 };
        let (from, now) = (self.forger().unwrap_or(sources[choice].0[0].into()), self.now);
        let delay = Duration::from_millis(self.below(1500) as u64);
        let Some(source) = self.replica(from) else { return };
        let member = source.me.id;
        if !source.control().is_guarded() || !source.is_quorate() {
            let image = Delivery::Image(
                source.control().clone().into(),
                source.disk().written.clone(),
                if source.me.guard.is_some() { now + 4 * SECOND } else { Duration::MAX },
            );
            self.schedule(delay, to, image);
        } else if self.daemons.fetches.get(&to).is_none_or(|(_, again)| now >= *again) {
            self.daemons.fetches.insert(to, (Some(from), now + 3 * SECOND));
            let id = self.id();
            self.replica(from).unwrap().request(id, Action::Cut { member, reason: None });
        }
    }

    pub(super) fn serve_cuts(&mut self, index: usize) {
        let Some(replica) = self.replica(index) else { return };
        for control in std::mem::take(&mut replica.disk_mut().frozen) {
            self.serve_cut(index, &control);
        }
        if self.daemons.are_guarding {
            self.hold_and_collect(index);
        }
    }

    fn serve_cut(&mut self, index: usize, control: &Control) {
        let Some(Host { replica: Some(replica), blobs, .. }) = self.hosts.get_mut(&index) else { return };
        let (cut, state, member) = (control.cut(), control.fingerprint(), replica.me.id);
        let written: Written = replica.disk().written.iter().copied().filter(|it| it.0 <= control.applied).collect();
        let at = (control.applied, root(&written));
        replica.measured(state, Some(at.1));
        if let Some(reason) = cut.and_then(|cut| cut.reason) {
            let root = ContentHash::of(&encode(&(control.for_snapshot(), at))).0;
            let content = Content { root, bytes: 1, time: wall_ms() / 1000, reason };
            blobs.insert(root, (written, self.now));
            replica.stored(state, Some(content));
            self.daemons.cuts.insert((index, control.applied), Action::AddCut { member, at, content });
            return;
        }
        for to in 0..NODES {
            if self.daemons.fetches.get_mut(&to).and_then(|it| it.0.take_if(|from| *from == index)).is_some() {
                let (written, delay) = (self.forge_image(index, to, state, written.clone()), self.below(1500) as u64);
                let image = Delivery::Image(control.clone().into(), written, self.now + 4 * SECOND);
                self.schedule(Duration::from_millis(delay), to, image);
            }
        }
    }

    /// Like the driver, it copies the listed snapshots, and deletes those that neither the list nor the vault has.
    fn hold_and_collect(&mut self, index: usize) {
        let Some(Host { replica: Some(replica), blobs, .. }) = self.hosts.get_mut(&index) else { return };
        let (member, listed) = (replica.me.id, &replica.control().snapshots);
        let contents = || listed.values().map(|record| record.content).chain(replica.vault().all().map(|it| it.1));
        blobs.retain(|root, (_, since)| self.now < *since + 5 * SECOND || contents().any(|it| it.root == *root));
        let unheld =
            listed.iter().rfind(|(_, record)| !record.holders.contains(&member) && replica.requests.is_empty());
        let Some((snapshot, root)) = unheld.map(|(id, record)| (*id, record.content.root)) else { return };
        let Some(blob) = self.hosts.values().find_map(|host| host.blobs.get(&root).cloned()) else { return };
        let id = self.id();
        self.hosts.get_mut(&index).unwrap().blobs.insert(root, blob);
        self.replica(index).unwrap().request(id, Action::Hold { member, snapshot });
    }
}
