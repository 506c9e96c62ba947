//! What the audit costs, in simulated time and messages. The simulation does not charge for CPU.

use std::time::Duration;

use super::{
    sleeping::renew,
    world::{Knobs, STORE, World},
};
use crate::cell::{
    CellConfig, Outcome, Reached,
    replica::announce::SUPPORTED,
    state::{RULES_OF_INTEGRITY, fixture},
};

const SECOND: Duration = Duration::from_secs(1);
/// Enough to pass a checkpoint.
const COMMITS: u32 = 5_000;

#[derive(Debug)]
struct Cost {
    mean: Duration,
    p99: Duration,
    busy_messages: u64,
    idle_messages: u64,
}

fn renew_lease(world: &mut World) {
    renew(world, world.clock().wall.0);
}

/// A host renews its lease until the cell is quiescent.
fn idle(world: &mut World, seconds: u32) {
    for _ in 0..seconds / 4 {
        world.run(2 * SECOND);
        if !world.replica(0).is_asleep() {
            renew_lease(world);
        }
        world.run(2 * SECOND);
    }
}

/// One writer at the leader, with round trips of 16 to 24 ms, and then an idle minute.
fn measure(rules: u32, quiet: Duration) -> Cost {
    SUPPORTED.set(rules);
    let config = CellConfig { quiet, ..CellConfig::default() };
    let knobs = Knobs { delay_us: (8_000, 12_000), config, rules: Some(rules), ..Knobs::default() };
    let mut world = World::new(1, 3, 0, knobs);
    idle(&mut world, 20);
    world.sent = 0;
    let commit = |seq: u32| {
        if seq % 100 == 1 {
            renew_lease(&mut world);
        }
        let write = world.write(seq.into(), vec![fixture::set(STORE, "key", "value")]);
        let request = world.propose(world.leading(), write, SECOND);
        let time = world.run_until(SECOND, |world| world.outcomes.contains_key(&request)).unwrap();
        assert!(matches!(&world.outcomes[&request], Reached::Yes(it) if matches!(it.outcome, Outcome::Written { .. })));
        time
    };
    let mut times: Vec<_> = (1..=COMMITS).map(commit).collect();
    times.sort_unstable();
    idle(&mut world, 20);
    let busy_messages = std::mem::take(&mut world.sent);
    let for_audit = world.sent_for_audit;
    idle(&mut world, 60);
    assert_eq!(world.sent_for_audit, for_audit, "the audit sends nothing while the cell is idle");
    assert_eq!(world.replica(0).is_asleep(), quiet < 60 * SECOND);
    assert_eq!((world.state(0).rules(), world.replica(0).is_guarded()), (rules, rules == RULES_OF_INTEGRITY));
    let (mean, p99) = (times.iter().sum::<Duration>() / COMMITS, times[times.len() * 99 / 100]);
    Cost { mean, p99, busy_messages, idle_messages: world.sent }
}

#[test]
#[ignore = "a measurement"]
fn the_audit_adds_under_five_percent_to_a_commit_and_nothing_when_idle() {
    for (cell, quiet) in [("quiescent", CellConfig::default().quiet), ("kept awake", 3_600 * SECOND)] {
        let [before, after] = [RULES_OF_INTEGRITY - 1, RULES_OF_INTEGRITY].map(|rules| measure(rules, quiet));
        println!("{cell}\n  without the audit: {before:?}\n  with it: {after:?}");
        assert!(after.mean < before.mean * 105 / 100 && after.p99 < before.p99 * 105 / 100);
        assert!(after.busy_messages < before.busy_messages * 105 / 100);
        // The number of Raft's own messages varies with their delays.
        assert!(after.idle_messages <= before.idle_messages * 102 / 100);
    }
}
