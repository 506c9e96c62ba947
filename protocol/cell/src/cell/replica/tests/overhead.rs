//! What the audit costs, in simulated time and messages. The simulation does not charge for CPU.

use std::time::Duration;

use super::world::{Knobs, STORE, World};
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

/// One writer at the leader, with round trips of 16 to 24 ms, and then an idle minute.
fn measure(rules: u32, quiet: Duration) -> Cost {
    SUPPORTED.set(rules);
    let config = CellConfig { quiet, ..CellConfig::default() };
    let knobs = Knobs { delay_us: (8_000, 12_000), config, rules: Some(rules), ..Knobs::default() };
    let mut world = World::new(1, 3, 0, knobs);
    world.run(20 * SECOND);
    world.sent = 0;
    let commit = |seq: u32| {
        let write = world.write(seq.into(), vec![fixture::set(STORE, "key", "value")]);
        let request = world.propose(world.leading(), write, SECOND);
        let time = world.run_until(SECOND, |world| world.outcomes.contains_key(&request)).unwrap();
        assert!(matches!(&world.outcomes[&request], Reached::Yes(it) if matches!(it.outcome, Outcome::Written { .. })));
        time
    };
    let mut times: Vec<_> = (1..=COMMITS).map(commit).collect();
    times.sort_unstable();
    world.run(10 * SECOND);
    let busy_messages = std::mem::take(&mut world.sent);
    world.run(60 * SECOND);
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
        assert!(after.idle_messages <= before.idle_messages);
    }
}
