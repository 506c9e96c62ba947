//! A group of log version 4, for fuzzing.
use std::{sync::LazyLock, time::Duration};

use bocage_base::id::ContentHash;
use bocage_membership::identity::Keypair;
use raft::eraftpb::HardState;

use super::{
    Identity, Replica, TICK,
    command::{Action, Plan},
    control::Control,
    memory::Memory,
};
use crate::{Deed, Guard, Node, Order, codec::encode};

struct Sample {
    /// Just after the raise.
    follower: (Identity, Memory, Control),
    leader: Node,
    seeds: Vec<Vec<u8>>,
}

static SAMPLE: LazyLock<Sample> = LazyLock::new(|| record().expect("sound replicas form a group"));

/// Also returns its leader.
pub(super) fn follower() -> (Replica<Memory>, Node) {
    let (me, disk, control) = SAMPLE.follower.clone();
    (Replica::open(me, disk, control, Duration::ZERO).expect("the disk is sound"), SAMPLE.leader)
}

/// What the leader then sends, and a sealed entry.
pub(super) fn seeds() -> Vec<Vec<u8>> {
    SAMPLE.seeds.clone()
}

fn record() -> Option<Sample> {
    let mut keys = [1, 2, 3].map(|byte| Keypair::from_secret(&[byte; 32]));
    keys.sort_by_key(Keypair::node);
    let nodes = keys.each_ref().map(|key| Node(key.public().0));
    let operators = Some(nodes.map(|node| (node, node.0.into())).into());
    let plan = Plan { founders: nodes.into(), voters: nodes.into(), operators, ..Plan::default() };
    let open = |(node, key)| {
        let me = Identity { guard: Some(Guard::new(key)), ..Identity::new(node, plan.clone(), true, 0) };
        let empty = Control::default();
        Replica::open(me, Memory::after(&empty, HardState::default()), empty, Duration::ZERO).ok()
    };
    let mut replicas = nodes.into_iter().zip(&keys).map(open).collect::<Option<Vec<_>>>()?;
    let (mut follower, mut messages) = (None, Vec::new());
    for (round, from) in (0..24).flat_map(|round| (0..3).map(move |from| (round, from))) {
        if follower.is_none() && replicas[1].control.is_guarded() {
            follower = Some((replicas[1].me.clone(), replicas[1].disk().clone(), replicas[1].control.clone()));
            for replica in &mut replicas {
                replica.authorise(Order::new(nodes[0], Deed::DeleteSnapshot(1), 1, [1; 16], vec![1]));
            }
            replicas[0].request(1, Action::Cut { member: 1, reason: None });
            replicas[0].request(2, Action::DeleteSnapshot(1));
        }
        let (replica, now, mut sent) = (&mut replicas[from], round * TICK, Vec::new());
        if let Some(control) = replica.disk_mut().frozen.pop() {
            replica.measured(control.fingerprint(), Some(ContentHash([1; 32])));
        }
        replica.tick(now);
        replica.advance(now, &mut |to, envelope| sent.push((to, envelope))).ok()?;
        for (to, envelope) in sent {
            if follower.is_some() && (from, to) == (0, nodes[1]) {
                messages.extend(encode(&envelope));
            }
            replicas.iter_mut().find(|it| it.me.node == to)?.receive(now, nodes[from], envelope);
        }
    }
    let entry = replicas[0].disk().log.last()?.data.to_vec();
    Some(Sample { follower: follower?, leader: nodes[0], seeds: vec![messages, entry] })
}
