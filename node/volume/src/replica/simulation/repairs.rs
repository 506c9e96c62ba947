//! Lost founders, moves during failures, wiped disks and recovery.
use super::*;

impl World {
    pub(super) fn desire(&mut self, voters: &[usize]) {
        self.plan.voters = voters.iter().copied().map(node).collect();
        self.plan.revision += 1;
        (0..NODES).for_each(|index| self.start(index));
    }

    /// As node 0 sees them.
    pub(super) fn members(&mut self, voter: bool) -> BTreeSet<u8> {
        let members = self.replica(0).unwrap().control().members.values();
        members.filter(|member| member.voter == voter).map(|member| member.node.0[0]).collect()
    }

    fn act(&mut self, index: usize, action: impl FnOnce(u64) -> Action) -> Verdict {
        let (id, replica) = (self.id(), self.replica(index).unwrap());
        replica.request(id, action(replica.me.id));
        self.run(SECOND)
    }
}

#[test]
fn two_of_three_founders_suffice() -> Verdict {
    for (lost, is_replaced) in (0..3).flat_map(|lost| [(lost, false), (lost, true)]) {
        let (mut world, writer) = (World::new(0, 3), (lost + 1) % 3);
        world.isolate(lost);
        if is_replaced {
            world.desire(&[writer, (lost + 2) % 3, 3]);
        }
        world.attach(writer);
        world.run(8 * SECOND)?;
        assert!(world.is_leased(writer));
        // It founds the group long after the others.
        world.create(lost, true);
        world.converge()?;
    }
    Ok(())
}

#[test]
fn a_healthy_copy_stays_while_a_desired_voter_is_down() -> Verdict {
    let mut world = World::writing(0, 3, 0);
    world.isolate(1);
    world.run(4 * SECOND)?;
    world.desire(&[0, 1, 3]);
    world.run(60 * SECOND)?;
    assert_eq!(world.members(true), [0, 1, 2, 3].into());
    world.desire(&[0, 3, 4]);
    world.run(20 * SECOND)?;
    assert_eq!((world.members(true), world.members(false)), ([0, 3, 4].into(), [].into()));
    assert!(!world.hosts.contains_key(&2));
    world.converge()
}

#[test]
fn a_voter_that_was_shed_while_down_keeps_its_data_until_it_is_replaced() -> Verdict {
    let mut world = World::writing(0, 3, 0);
    world.isolate(3);
    world.desire(&[0, 1, 3]);
    world.crash(2);
    world.run(20 * SECOND)?;
    assert_eq!(world.members(true), [0, 1].into());
    world.start(2);
    world.run(20 * SECOND)?;
    assert!(world.hosts.contains_key(&2));
    world.converge()
}

#[test]
fn a_newcomer_votes_without_snapshots_and_their_holder_stays_until_they_are_copied() -> Verdict {
    let mut world = World::writing(0, 3, 0);
    let content = Content { root: [0; 32], bytes: 1, time: 0, reason: Reason::Manual };
    world.act(0, |member| Action::AddSnapshot { member, content })?;
    world.act(2, |member| Action::Hold { member, snapshot: 1 })?;
    world.desire(&[0, 1, 3]);
    world.run(30 * SECOND)?;
    assert_eq!((world.members(true), world.members(false)), ([0, 1, 3].into(), [2].into()));
    world.act(3, |member| Action::Hold { member, snapshot: 1 })?;
    world.run(5 * SECOND)?;
    assert!(!world.hosts.contains_key(&2));
    Ok(())
}

#[test]
fn a_dead_restorer_bars_writers_only_for_a_while() -> Verdict {
    let mut world = World::writing(0, 3, 0);
    world.act(1, |member| Action::Stage { stream: 9, member, volumes: [("data".into(), 0)].into() })?;
    world.act(1, |_| Action::StopWriter { stream: 9, fence: false })?;
    world.attach(0);
    world.run(60 * SECOND)?;
    assert!(!world.is_leased(0));
    world.crash(1);
    world.run(40 * SECOND)?;
    assert!(world.is_leased(0));
    Ok(())
}

#[test]
fn a_lagging_restorer_keeps_its_stage_while_it_advances() -> Verdict {
    let mut world = World::writing(0, 3, 0);
    world.act(1, |member| Action::Stage { stream: 9, member, volumes: [("data".into(), 0)].into() })?;
    world.slow = Some(1);
    world.run(60 * SECOND)?;
    let leader = world.replica(0).unwrap();
    let stage = leader.control.stage.as_ref().expect("the stage is open");
    assert!(leader.lag(stage.member) > 50 * SECOND);
    world.isolate(1);
    world.run(40 * SECOND)?;
    assert!(world.replica(0).unwrap().control.stage.is_none());
    Ok(())
}

#[test]
fn recovery_continues_from_the_chosen_survivor_even_if_another_is_ahead() -> Verdict {
    for (survivor, loses_writes) in [(3, false), (4, true)] {
        let mut world = World::writing(0, 5, 0);
        world.isolate(4);
        world.run(3 * SECOND)?;
        world.hosts.retain(|index, _| *index > 2);
        world.recover_from(survivor)?;
        assert_eq!(world.write_off(), loses_writes);
        world.converge()?;
    }
    Ok(())
}

/// Returns whether it took a recovery.
fn wipe_at_any_time(seed: u64) -> Result<bool, &'static str> {
    let mut world = World::writing(seed, 3, 0);
    world.lossy = true;
    for _ in 0..30 {
        world.disturb();
        let (index, pause) = (world.below(6 * NODES), [50, 600, 4000][world.below(3)]);
        if world.hosts.contains_key(&index) {
            world.create(index, false);
        }
        world.run(Duration::from_millis(pause))?;
    }
    match world.converge() {
        Err("the group did not recover") => {}
        result => return result.map(|()| false),
    }
    let copies = world.hosts.iter().filter_map(|(index, host)| Some((*index, host.replica.as_ref()?)));
    let best = copies.filter(|(_, replica)| !replica.is_dormant()).max_by_key(|(_, replica)| replica.position());
    let Some((survivor, _)) = best else { return Ok(false) };
    world.recover_from(survivor)?;
    world.write_off();
    world.converge().map(|()| true)
}

pub(super) fn wipe_during(seeds: std::ops::Range<u64>) {
    let outcomes: BTreeSet<_> = seeds.map(|seed| wipe_at_any_time(seed).map_err(|failure| (seed, failure))).collect();
    assert_eq!(outcomes, [Ok(false), Ok(true)].into());
}

#[test]
fn after_wipes_at_any_time_one_copy_and_at_most_one_recovery_suffice() {
    wipe_during(0..12);
}

#[test]
fn the_wait_for_a_lost_writers_lease_overlaps_the_election() -> Verdict {
    for (seed, successor) in (0..8).flat_map(|seed| [(seed, 1), (seed, 2)]) {
        let mut world = World::writing(seed, 3, 0);
        world.run(10 * SECOND)?;
        world.isolate(0);
        world.attach(successor);
        world.run(7 * SECOND)?;
        assert!(world.is_leased(successor) && !world.is_leased(0), "seed {seed}");
    }
    Ok(())
}

#[test]
fn a_successor_that_was_cut_off_does_not_count_from_its_own_last_heartbeat() -> Verdict {
    for seed in 0..8 {
        let mut world = World::writing(seed, 3, 0);
        world.isolate(1);
        world.run(10 * SECOND)?;
        let writer = world.replica(0).unwrap();
        let (term, lost) = (writer.control().term, writer.now);
        world.heal();
        world.isolate(0);
        world.run(10 * SECOND)?;
        let dated = world.replica(1).unwrap().last_renewal(term).unwrap();
        assert!(dated.abs_diff(lost) < 3 * SECOND / 2, "seed {seed}: {dated:?} and {lost:?}");
    }
    Ok(())
}
