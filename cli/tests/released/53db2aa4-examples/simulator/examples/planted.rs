//! Has hunts look for each planted bug, in an experiment that it can show in, and shrinks what they find:
//! `cargo run --release -p bocage-simulator --features planted --example planted`. Each is held against the same run without the bug,
//! and its capsule is played back from its file. It fails if one is not found, not shrunk enough or in time, or not the same again.
#[path = "../tests/common/mod.rs"]
mod common;

use std::{num::NonZero, process::ExitCode, thread};

use bocage_protocol::planted::Planted;
use bocage_simulator::{
    Bug, Capsule, Property, View,
    hunt::{Failed, Hunt, hunt},
    replay,
};
use common::ground;

/// No bug may need more seeds.
const SEEDS_MAX: u64 = 5_000;

/// Of 1,000 faults so many may be left.
const LEFT_PER_MILLE: usize = 100;

/// Shrinking a seed may take so long.
const SHRINKING_S_MAX: f64 = 120.0;

/// If more are left, other seeds are looked at, up to this one.
const SEEDS_FOR_FEWER: u64 = 62;

/// So many are run before it is looked whether one failed.
const STEP_MAX: u64 = 256;

/// What came of a hunt for a bug.
struct Caught {
    /// Seeds that were run until it was.
    seeds: u64,
    failed: Failed,
}

/// The bugs, and the properties that each breaks.
const BUGS: [(Planted, &[Property]); 19] = {
    use Property::{
        Agreement, Always, Attribution, Converge, Convergence, Crash, Eventually, Eviction, ExactlyOnce, Fencing,
        Strangers,
    };
    [
        (Planted::SkippedSync, &[ExactlyOnce, Agreement, Convergence, Crash]),
        (Planted::HastyAnswer, &[ExactlyOnce, Agreement, Convergence, Crash]),
        (Planted::DoubleVote, &[ExactlyOnce, Agreement, Crash]),
        (Planted::StaleRead, &[ExactlyOnce]),
        (Planted::UnsignedCommand, &[ExactlyOnce]),
        (Planted::ForgottenFence, &[Fencing]),
        (Planted::ClockAtApply, &[Agreement]),
        (Planted::LostSession, &[ExactlyOnce]),
        (Planted::OneVoice, &[Eviction]),
        (Planted::ForgottenProof, &[Attribution]),
        (Planted::NoRepair, &[Convergence, Eviction]),
        (Planted::UnseenLease, &[Convergence]),
        (Planted::SummedCounter, &[Converge]),
        (Planted::UnfencedLine, &[ExactlyOnce, Fencing, Convergence]),
        (Planted::OpenDoor, &[Strangers]),
        (Planted::ForgottenCall, &[Always]),
        (Planted::EndlessErrand, &[Eventually]),
        (Planted::UnheededHeirs, &[Eventually]),
        (Planted::SkippedEntry, &[Crash]),
    ]
};

fn main() -> ExitCode {
    let only = std::env::args().nth(1);
    let mut all_kept = true;
    println!("bug, seeds run, what it broke, faults, faults left, seconds to shrink them, played back");
    for (bug, breaks) in
        BUGS.into_iter().filter(|(bug, _)| only.as_ref().is_none_or(|only| *only == format!("{bug:?}")))
    {
        let Some(Caught { seeds, failed }) = look_for(bug, breaks) else {
            all_kept = false;
            println!("{bug:?}, not found in {SEEDS_MAX}");
            continue;
        };
        let left = failed.left.unwrap_or(failed.faults);
        let (shrinking_s, again) = (failed.shrunk_in_s.unwrap_or(f64::INFINITY), plays_back(&failed));
        println!("{bug:?}, {seeds}, {:?}, {}, {left}, {shrinking_s:.0}, {again}", failed.property, failed.faults);
        all_kept &= share(&failed) <= LEFT_PER_MILLE && shrinking_s <= SHRINKING_S_MAX && again;
    }
    u8::from(!all_kept).into()
}

/// Of 1,000 faults so many are left.
fn share(failed: &Failed) -> usize {
    failed.left.unwrap_or(failed.faults) * 1_000 / failed.faults.max(1)
}

fn plays_back(failed: &Failed) -> bool {
    let Some(capsule) = &failed.capsule else { return false };
    let file = tempfile::NamedTempFile::new().expect("there is a place for files");
    std::fs::write(&file, capsule.to_toml()).expect("a capsule is small");
    Capsule::load(file.path()).is_ok_and(|read| replay(&read, View::default()).same == Some(true))
}

/// Hunts with ever more seeds until one breaks what the bug breaks, is well without it, and needs few of its faults for that; or the one
/// that needs fewest, if there is none soon.
fn look_for(bug: Planted, breaks: &[Property]) -> Option<Caught> {
    let threads = thread::available_parallelism().unwrap_or(NonZero::<usize>::MIN);
    let within = |seeds, planted| Hunt { within: Some(ground(bug, "")), seeds, threads, bug: planted };
    let (mut seed, mut step, mut best): (_, _, Option<Caught>) = (1, threads.get() as u64, None);
    while seed <= if best.is_some() { SEEDS_FOR_FEWER } else { SEEDS_MAX } {
        let hunted = hunt(&within(seed..seed + step, Some(Bug::Protocol(bug))), &|_| {});
        (seed, step) = (seed + step, (step * 2).min(STEP_MAX));
        let is_it = |failed: &Failed| {
            let well = || hunt(&within(failed.seed..failed.seed + 1, None), &|_| {}).violations == 0;
            breaks.contains(&failed.property) && well()
        };
        if let Some(failed) = hunted.failed.into_iter().filter(is_it).min_by_key(share)
            && best.as_ref().is_none_or(|best| share(&failed) < share(&best.failed))
        {
            best = Some(Caught { seeds: seed - 1, failed });
        }
        if best.as_ref().is_some_and(|best| share(&best.failed) <= LEFT_PER_MILLE) {
            break;
        }
    }
    best
}
