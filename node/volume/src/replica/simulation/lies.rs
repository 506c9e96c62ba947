//! One of three voters lies, while the tenant takes snapshots and the others crash and lose messages.
use bocage_base::id::ContentHash;
use bocage_membership::attestation::Fault;
use raft::eraftpb::{Message, MessageType};

use super::{
    daemons::{pass, wall_ms},
    liar::{DAYS_KEPT, FORGED, Liar, TWIN},
    world::Host,
    *,
};
use crate::{
    Epoch, Order,
    replica::{
        command::{Change, Plan},
        disk::CHANGE,
        message::{Body, Note, RaftMessage},
    },
};

type Lie = fn(&mut World) -> Verdict;

const DAY: Duration = Duration::from_hours(24);
/// The group outlasts these.
const PASSING: [Lie; 6] = [claim_epoch, delete, flood, replay_order, alter_image, allege_loss];
/// These can leave it in need of a recovery.
const LASTING: [Lie; 4] = [fork, rewrite, forge_removal, claim_recovery];

impl World {
    fn with_liar(seed: u64) -> Result<Self, &'static str> {
        let mut world = Self::new(seed, 3);
        world.plan.snapshots_kept = DAYS_KEPT;
        let mut world = world.guarded();
        world.liar = Some(Liar::default());
        world.liar().index = world.below(3);
        let writer = world.below(3);
        world.attach(writer);
        world.run(4 * SECOND)?;
        let honest = world.honest();
        for reason in [Reason::Daily, Reason::Manual] {
            world.keep(honest, reason)?;
        }
        let (stream, _) = world.stage(honest)?;
        world.keep(honest, Reason::Safety)?;
        world.call(honest, |_| Action::Swap { stream })?;
        assert_eq!(world.liar().promised.len(), 6);
        world.attach(writer);
        world.run(SECOND).map(|()| world)
    }

    fn honest(&mut self) -> usize {
        (self.liar().index + 1 + self.below(2)) % 3
    }

    /// `None` if it fails or takes long.
    fn call(&mut self, index: usize, action: impl FnOnce(u64) -> Action) -> Result<Option<u64>, &'static str> {
        let (id, end) = (self.id(), self.now + 4 * SECOND);
        let replica = self.replica(index).unwrap();
        replica.request(id, action(replica.me.id));
        while self.now < end && !self.daemons.outcomes.contains_key(&id) {
            self.run(SECOND / 10)?;
        }
        self.replica(index).unwrap().cancel(id);
        Ok(self.daemons.outcomes.remove(&id).and_then(Result::ok))
    }

    fn snapshot(&mut self, index: usize, reason: Reason) -> Result<Option<u64>, &'static str> {
        let cut = self.call(index, |member| Action::Cut { member, reason: Some(reason) })?;
        let Some(add) = cut.and_then(|cut| self.daemons.cuts.remove(&(index, cut))) else { return Ok(None) };
        self.call(index, |_| add)
    }

    /// Takes a snapshot that the tenant relies on.
    fn keep(&mut self, index: usize, reason: Reason) -> Verdict {
        let Some(id) = self.snapshot(index, reason)? else { return Ok(()) };
        self.run(SECOND)?;
        for other in 0..3 {
            let record = self.replica(other).unwrap().control().snapshots.get(&id).filter(|it| it.complete).cloned();
            let held = record
                .and_then(|it| Some((other, it.content, self.hosts[&other].blobs.get(&it.content.root)?.0.clone())));
            if self.is_honest(other) {
                self.liar().promised.extend(held);
            }
        }
        Ok(())
    }

    fn stage(&mut self, index: usize) -> Result<(u64, Order), &'static str> {
        let (stream, order) = (self.id(), self.order(index, Deed::Replace(None)));
        self.call(index, |member| stage(stream, member)).map(|_| (stream, order))
    }

    fn push_action(&mut self, action: Action, order: Option<Order>) {
        let command = Command::Request { id: self.id(), after: self.lying().control.applied, action };
        self.push(&command, order);
    }

    fn term(&self) -> u64 {
        self.hosts.values().filter_map(|host| Some(host.replica.as_ref()?.node.raft.term)).max().unwrap()
    }

    /// Waits for the writes to end, so that the liar's log is not behind.
    fn pose_as_leader(&mut self) -> Verdict {
        (0..3).for_each(|index| self.detach(index));
        self.run(SECOND)?;
        let index = self.liar().index;
        self.usurp(index, self.term());
        self.run(SECOND / 2)
    }

    /// A copy of the liar's disk.
    fn clone_liar(&mut self) -> Host {
        let replica = self.lying();
        let (me, disk, checkpoint) = (replica.me.clone(), replica.disk().clone(), replica.control.clone());
        let (vault, blobs) = (replica.vault().clone(), [].into());
        Host { me, disk, checkpoint, vault, blobs, replica: None, writer: None, paused: false, tick_at: self.now }
    }

    /// The liar leads the victim from the twin's log, and the third voter from its own.
    fn lead_twice(&mut self, mut twin: Host, victim: usize) -> Verdict {
        twin.replica = Replica::open(twin.me.clone(), twin.disk.clone(), twin.checkpoint.clone(), self.now).ok();
        self.hosts.insert(TWIN, twin);
        self.liar().deceived = Some(victim);
        let (leaders, term) = ([self.liar().index, TWIN], self.term());
        for index in leaders {
            self.usurp(index, term);
        }
        for index in leaders.repeat(5) {
            self.call(index, |_| Action::Barrier)?;
            self.run(SECOND / 2)?;
        }
        self.hosts.remove(&TWIN);
        self.liar().deceived = None;
        for _ in 0..8 {
            self.call(leaders[0], |_| Action::Barrier)?;
            self.run(SECOND)?;
        }
        Ok(())
    }
}

fn stage(stream: u64, member: u64) -> Action {
    Action::Stage { stream, member, volumes: [("data".into(), 0)].into() }
}

fn claim_epoch(world: &mut World) -> Verdict {
    let (stream, member, current) = (world.id(), world.lying().me.id, world.daemons.leases.last().unwrap().1);
    let lease = [current + 1, u64::MAX][world.below(2)];
    world.push(&Command::Attach { stream, member, epoch: Epoch { recovery: 0, lease } }, None);
    world.run(SECOND)?;
    world.push(&Command::Raise(99), None);
    world.run(SECOND)
}

fn delete(world: &mut World) -> Verdict {
    let plan = Plan { revision: world.plan.revision + 1, snapshots_kept: 1, volumes: [].into(), ..world.plan.clone() };
    world.push(&Command::Configure(plan), None);
    let (node, member, stream) = (world.lying().me.node, world.lying().me.id, world.id());
    let deletions = (1..=3).map(|id| (Action::DeleteSnapshot(id), Deed::DeleteSnapshot(id)));
    let purge = (Action::PurgeVolume("data".into()), Deed::PurgeVolume("data".into()));
    for (action, deed) in deletions.chain([purge, (stage(stream, member), Deed::Replace(None))]) {
        let forged = Order::new(node, deed, wall_ms(), u128::from(world.id()).to_be_bytes(), b"forged".into());
        world.push_action(action.clone(), None);
        world.push_action(action, Some(forged));
    }
    world.run(SECOND)
}

/// With junk, and with real snapshots under a restore that the tenant has asked it for.
fn flood(world: &mut World) -> Verdict {
    let (index, member) = (world.liar().index, world.lying().me.id);
    let (stream, _) = world.stage(index)?;
    for round in 0..9 {
        let (reason, time) = ([Reason::Daily, Reason::Manual][world.below(2)], wall_ms() / 1000 + 999_999);
        let content = Content { root: [round; 32], bytes: 0, time, reason };
        world.push_action(Action::AddSnapshot { member, content }, None);
        world.push_action(Action::AddCut { member, at: (1, ContentHash(content.root)), content }, None);
        world.snapshot(index, Reason::Safety)?;
    }
    world.lying().close(stream);
    Ok(())
}

fn replay_order(world: &mut World) -> Verdict {
    let (index, member, again) = (world.liar().index, world.lying().me.id, world.id());
    let (stream, order) = world.stage(index)?;
    for order in [order, world.daemons.orders[0].clone()] {
        world.push_action(stage(again, member), Some(order));
    }
    world.lying().close(stream);
    world.run(SECOND)
}

fn alter_image(world: &mut World) -> Verdict {
    let (index, victim) = (world.liar().index, world.honest());
    world.isolate(victim);
    for _ in 0..2 {
        world.call(index, |_| Action::Barrier)?;
    }
    (0..3).for_each(|index| world.checkpoint(index));
    world.heal();
    for forges in [true, false] {
        world.liar().forges_images = forges;
        world.run(6 * SECOND)?;
    }
    Ok(())
}

/// Tells the others that they have lost entries, and shows them their own signatures.
fn allege_loss(world: &mut World) -> Verdict {
    for (index, attested) in world.daemons.signed.clone() {
        let (to, term) = (world.hosts[&index].me.id, world.term());
        let beat = Message { msg_type: MessageType::MsgHeartbeat, to, term, commit: 1 << 40, ..Message::default() };
        world.lying().send(to, Body::Raised(RaftMessage::of(beat), None));
        world.lying().tell(node(index), Note::Digest(attested));
    }
    world.run(5 * SECOND)
}

fn fork(world: &mut World) -> Verdict {
    let (twin, victim) = (world.clone_liar(), world.honest());
    world.liar().is_discreet = world.below(2) == 0;
    world.lead_twice(twin, victim)
}

/// Replaces an entry that the victim has signed, after a restart.
fn rewrite(world: &mut World) -> Verdict {
    let (twin, victim) = (world.clone_liar(), world.honest());
    world.call(victim, |_| Action::Barrier)?;
    world.run(2 * SECOND)?;
    world.crash(victim);
    world.run(SECOND / 5)?;
    world.start(victim);
    world.lead_twice(twin, victim)
}

/// The victim's daemon is deceived too, and no longer desires its replica.
fn forge_removal(world: &mut World) -> Verdict {
    let (victim, mut plan) = (world.honest(), world.plan.clone());
    plan.voters.remove(&node(victim));
    let replica = world.replica(victim).unwrap();
    replica.configure(plan, replica.me.guard.clone());
    let removed = Body::Removed { revision: u64::MAX, applied: (u64::MAX, u64::MAX) };
    world.lying().outgoing.push((node(victim), removed));
    let own = world.lying().me.id;
    for change in (1..=3).filter(|id| *id != own).flat_map(|id| [Change::Demote(id), Change::Remove(id)]) {
        world.lying().append(CHANGE, encode(&change));
    }
    world.run(3 * SECOND)
}

/// All daemons believe in a recovery from the liar, which has dropped the snapshots and gives each node other data.
fn claim_recovery(world: &mut World) -> Verdict {
    let index = world.liar().index;
    let control = &mut world.lying().control;
    (control.snapshots, control.last_snapshot) = ([].into(), 0);
    world.checkpoint(index);
    world.liar().forges_images = true;
    world.recover_from(index)?;
    world.run(4 * SECOND)?;
    world.heal();
    world.run(4 * SECOND)?;
    world.snapshot(index, Reason::Manual).map(drop)
}

fn tell(seed: u64, lies: &[Lie], with_faults: bool) -> Result<World, &'static str> {
    let mut world = World::with_liar(seed)?;
    for lie in lies {
        if with_faults {
            pass(DAY * 2 / 3);
            let (honest, writer) = (world.honest(), world.below(3));
            world.lossy = world.below(2) == 0;
            world.attach(writer);
            world.keep(honest, Reason::Daily)?;
            match world.below(4) {
                0 => world.crash(honest),
                1 => world.checkpoint(honest),
                _ => {}
            }
            world.heal();
        }
        world.pose_as_leader()?;
        lie(&mut world)?;
        world.check_snapshots()?;
    }
    world.run(6 * SECOND)?;
    world.check_snapshots().map(|()| world)
}

pub(super) fn lie_during(seeds: std::ops::Range<usize>) {
    let failures = seeds.filter_map(|seed| {
        let mut lies = PASSING.to_vec();
        lies.rotate_left(seed / LASTING.len() % PASSING.len());
        lies.push(LASTING[seed % LASTING.len()]);
        let outcome = std::panic::catch_unwind(|| tell(seed as u64, &lies, true).err());
        Some((seed, outcome.unwrap_or(Some("panicked"))?))
    });
    assert_eq!(failures.collect::<Vec<_>>(), []);
}

#[test]
fn snapshots_survive_a_lying_voter_and_no_honest_one_is_named() {
    lie_during(0..8);
}

#[test]
fn each_protection_has_a_planted_bug_that_is_caught() {
    let framed = "an honest operator can be named";
    let cases: [(Bug, Lie, &str); _] = [
        (Bug::OneSealSuffices, claim_epoch, "a writer had no lease"),
        (Bug::AnyEpoch, claim_epoch, "a writer had no lease"),
        (Bug::AnyPlan, delete, "a forged plan applied"),
        (Bug::UncheckedWarrants, delete, "volumes were replaced without an order"),
        (Bug::ReplayableOrders, replay_order, "volumes were replaced without an order"),
        (Bug::AnySnapshot, flood, "a junk snapshot is listed"),
        (Bug::UnlimitedSnapshots, flood, "a snapshot was lost"),
        (Bug::NoVault, claim_recovery, "a snapshot was lost"),
        (Bug::UnconfirmedImages, alter_image, "an altered image was installed"),
        (Bug::AnyChange, forge_removal, "one voter is left"),
        (Bug::OneDismissalSuffices, forge_removal, "a replica gave up its copy"),
        (Bug::ResetsOnHeartbeat, allege_loss, "a replica gave up its copy"),
        (Bug::AdmitsEchoes, allege_loss, framed),
        (Bug::SignsBeforeSync, rewrite, framed),
        (Bug::SameCopyId, fork, framed),
        (Bug::NoAnchor, claim_recovery, framed),
        (Bug::NoDoubt, alter_data, "the faulty copy was not repaired"),
    ];
    let missed = cases.into_iter().filter_map(|(bug, lie, failure)| {
        PLANTED.set(Some(bug));
        let found = (0..8).find_map(|seed| tell(seed, &[lie], false).err());
        PLANTED.set(None);
        (found != Some(failure)).then_some((bug, found))
    });
    assert_eq!(missed.collect::<Vec<_>>(), []);
}

fn alter_data(world: &mut World) -> Verdict {
    world.lying().disk_mut().written[0].1.tree = FORGED;
    let honest = world.honest();
    world.keep(honest, Reason::Manual)?;
    await_repair(world)
}

fn restore_old_disk(world: &mut World) -> Verdict {
    let (index, old, honest) = (world.liar().index, world.clone_liar(), world.honest());
    world.attach(honest);
    world.run(4 * SECOND)?;
    world.detach(honest);
    world.hosts.insert(index, old);
    world.start(index);
    await_repair(world)
}

fn await_repair(world: &mut World) -> Verdict {
    world.run(20 * SECOND)?;
    let roots: BTreeSet<_> = (0..3).map(|index| daemons::root(&world.replica(index).unwrap().disk().written)).collect();
    if roots.len() == 1 && world.is_settled() { Ok(()) } else { Err("the faulty copy was not repaired") }
}

#[test]
fn altered_data_an_old_disk_and_a_signed_fork_are_named() -> Verdict {
    let sign_both: Lie = |world| {
        let (twin, victim) = (world.clone_liar(), world.honest());
        world.lead_twice(twin, victim)
    };
    for (lie, fault) in
        [(sign_both, Fault::Forked), (alter_data, Fault::Altered), (restore_old_disk, Fault::RolledBack)]
    {
        for seed in 0..3 {
            assert_eq!(tell(seed, &[lie], false)?.daemons.named.first(), Some(&fault), "seed {seed}");
        }
    }
    Ok(())
}

#[test]
fn a_retained_snapshot_goes_by_the_replicas_own_clock_or_the_tenants_order() -> Verdict {
    let mut world = tell(0, &[claim_recovery], false)?;
    let honest = world.honest();
    for (days, left) in [(2, 3), (1, 2), (4, 1), (900, 1)] {
        pass(days * DAY);
        world.run(60 * SECOND)?;
        assert_eq!(world.replica(honest).unwrap().vault().all().count(), left);
    }
    let (id, _) = world.replica(honest).unwrap().vault().all().next().unwrap();
    world.order(honest, Deed::DeleteSnapshot(id));
    world.run(SECOND)?;
    assert!(world.hosts.values().all(|host| host.blobs.is_empty()));
    Ok(())
}

#[test]
fn a_replica_that_missed_a_deletion_has_the_warrant_checked_later() -> Verdict {
    let mut world = World::with_liar(0)?;
    world.crash(2);
    world.run(6 * SECOND)?;
    world.order(0, Deed::DeleteSnapshot(2));
    assert!(world.call(0, |_| Action::DeleteSnapshot(2))?.is_some());
    (0..2).for_each(|index| world.checkpoint(index));
    pass(DAY);
    world.heal();
    world.run(10 * SECOND)?;
    assert_eq!((world.images, world.hosts[&2].blobs.len()), (1, 2));
    Ok(())
}

#[test]
fn an_idle_group_sends_what_it_did_before() -> Verdict {
    let sent = |mut world: World| {
        world.attach(0);
        world.run(5 * SECOND)?;
        world.detach(0);
        world.run(5 * SECOND)?;
        let before = world.id();
        // Each message takes an id.
        world.run(120 * SECOND).map(|()| world.id() - before)
    };
    assert_eq!(sent(World::new(0, 3).guarded())?, sent(World::new(0, 3))?);
    Ok(())
}
