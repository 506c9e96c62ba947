//! The hunt finds a planted bug, shrinks the run that shows it, and a capsule plays it back.
use std::{num::NonZero, sync::Mutex};

use bocage_simulator::{
    Bug, Capsule, Property, Scenario, View,
    hunt::{Hunt, Hunted, Load, ailing, breakdowns, hunt, lowland, sedentary},
    replay, replay_run, run,
};

use crate::common::{fault, five, is_clean, parsed, small};

const TWO: NonZero<usize> = NonZero::new(2).expect("two is not zero");

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_planted_bug_is_found_shrunk_and_played_back() {
    let hunted = hunt(&Hunt { within: None, seeds: 1..5, threads: TWO, bug: Some(Bug::CorruptDigest) }, &|_| {});
    assert!(hunted.violations > 0 && hunted.seeds == 4, "{}", hunted.to_text());
    let failed = hunted.failed.iter().find(|failed| failed.property == Property::Agreement).expect("digests differ");
    let capsule = failed.capsule.as_deref().unwrap();
    assert_eq!(capsule.scenario.fault.len(), 0, "the digest is wrong without any fault");
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("capsule.toml");
    std::fs::write(&file, capsule.to_toml()).unwrap();
    let read = Capsule::load(&file).unwrap();
    let replayed = replay(&read, View::default());
    assert_eq!((replayed.same, &replayed.trace_hash), (Some(true), &capsule.trace_hash));
    assert!(!replayed.frames.is_empty() && replayed.node.as_ref().is_some_and(|node| node.state == "up"));
    let node = replayed.node.unwrap().node;
    assert!(replayed.frames.iter().all(|frame| frame.at_s <= replayed.stopped_at_s && frame.sent_s <= frame.at_s));
    assert!(replayed.frames.last().is_some_and(|frame| frame.to == node), "the last one came to the node itself");
    let last = replayed.causes.last().expect("something showed it");
    assert!(last.node == capsule.node && (last.at_s - capsule.at_s).abs() < 1e-3, "{last:?}");
    assert!(replayed.causes.len() > 2 && replayed.causes.is_sorted_by(|cause, effect| cause.at_s <= effect.at_s));
    let of_another_build = Capsule { trace_hash: "0".into(), ..read.clone() };
    assert_eq!(replay(&of_another_build, View::default()).same, Some(false));
    let before = replay(&read, View { until_s: Some(capsule.at_s - 1.0), node: Some(0), ..View::default() });
    assert_eq!((before.same, before.violations.len()), (None, 0));
    assert!((before.stopped_at_s - (capsule.at_s - 1.0)).abs() < 1e-6);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_seed_that_fails_is_in_a_capsule_before_anything_is_shrunk() {
    let told = Mutex::new(Vec::new());
    let bug = Some(Bug::CorruptDigest);
    let hunted = hunt(&Hunt { within: None, seeds: 1..3, threads: TWO, bug }, &|ran| {
        told.lock().expect("nobody panics with it").extend(ran.capsule.cloned());
    });
    let told = told.into_inner().expect("nobody panics with it");
    assert!(!told.is_empty() && told.len() == hunted.failed.len(), "{}", hunted.to_text());
    for capsule in told {
        assert_eq!(capsule.scenario.fault.len(), capsule.faults_before);
        assert_eq!(replay(&capsule, View::default()).same, Some(true));
    }
}

/// It was not held against the run without liars, and was told that it had not measured what it expects.
#[test]
fn a_run_with_liars_is_played_back_as_it_ran_and_says_what_befell_it() {
    let scenario = parsed(
        r#"name = "lies"
        duration_s = 20
        population = [{ jurisdiction = "FR", operators = 6 }]
        workload = { offer_changes_per_minute = 60 }
        liar = [{ what = "stale", who = { node = 5 } }]
        fault = [{ at_s = 3, for_s = 2, what = "crash", who = { node = 1 } }]
        expect = [{ measure = "honest_offers_in_time", at_least = 0.1 }]"#,
    );
    let (report, replayed) =
        (run(&scenario, 1), replay_run(&scenario, 1, View::default()).expect("they are whole nodes"));
    assert_eq!((&replayed.violations[..], &replayed.trace_hash), (&[][..], &report.trace_hash));
    let began = report.stood_s.expect("the mesh stands") + 3.0;
    let told = format!("fault from {began:.3} s to {:.3} s: crash of node = 1", began + 2.0);
    assert!(replayed.to_text().contains(&told), "{told}\n{}", replayed.to_text());
}

#[test]
fn the_steps_of_a_node_are_shown_over_its_restart_and_change_nothing() {
    let scenario = parsed(
        r#"name = "steps"
        duration_s = 10
        population = [{ jurisdiction = "FR", operators = 4 }]
        fault = [{ at_s = 3, for_s = 2, what = "crash", who = { node = 1 } }]"#,
    );
    let report = run(&scenario, 1);
    let since_s = report.stood_s.expect("the mesh stands");
    let view = View { until_s: None, node: Some(1), since_s: Some(since_s), about: None };
    let replayed = replay_run(&scenario, 1, view).expect("they are whole nodes");
    assert_eq!(replayed.trace_hash, report.trace_hash);
    assert!(replayed.steps[0].at_s >= since_s && replayed.steps.is_sorted_by(|one, next| one.at_s <= next.at_s));
    let opens = replayed.steps.iter().position(|step| step.input == "it opens").expect("it starts again");
    assert!((replayed.steps[opens].at_s - since_s - 5.0).abs() < 0.5, "{:?}", replayed.steps[opens]);
    let mut asked_for = replayed.steps[opens..].iter().flat_map(|step| &step.outputs);
    assert!(asked_for.any(|output| output.starts_with("Dial { peer: #0,")), "{}", replayed.to_text());
    assert!(replayed.steps.iter().any(|step| step.input.starts_with("a deadline: ")));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn in_an_experiment_of_ones_own_nothing_is_violated_and_a_planted_bug_is() {
    let experiment = parsed(&small(""));
    let at = |bug| Hunt { within: Some(experiment.clone()), seeds: 1..9, threads: TWO, bug };
    let well = hunt(&at(None), &|_| {});
    assert_eq!((well.violations, well.seeds, well.busy_seeds), (0, 8, 0), "{}", well.to_text());
    assert!(well.passed() && well.never_seen.contains(&"app-recovered".to_owned()), "{}", well.to_text());
    let blind = Hunted { exhaustive: true, ..well };
    assert!(!blind.passed() && blind.to_text().contains("FAILED"), "with seeds enough, what was never seen fails it");
    let hunted = hunt(&at(Some(Bug::CorruptDigest)), &|_| {});
    let capsule = hunted.failed.iter().find_map(|failed| failed.capsule.as_deref()).expect("digests differ");
    assert_eq!((capsule.scenario.name.as_str(), capsule.scenario.fault.len()), ("small", 0));
    assert!(capsule.faults_before > experiment.fault.len());
}

/// A node that stood still was missed for ever (562, 924), a newcomer took itself for the replica before it (360), a failed disk was told as
/// a wrong state (142), who was wrongly counted as down did not hear of it (59), who asked about a node again was told of its last life (1002),
/// words against a living node that were long taken back made a quorum (1010), and whoever took over a vote waited for a member that had left long ago (1742).
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn what_hunts_found_is_mended() {
    for seed in [59, 142, 360, 562, 924, 1_002, 1_010, 1_742] {
        for load in [Load::Light, Load::Busy] {
            let report = run(&breakdowns(seed, load), seed);
            assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
        }
    }
}

/// All clocks were set at once, and who had started meanwhile or lost frames took its own for wrong ever after (183, 1546, 1859); hosts that were put to
/// sleep and woken again and again renewed no lease (3308); cell time was an hour ahead, and then entries that one of two voters refused (373); all clocks
/// leapt by an hour, and a write that was repeated across that was done twice (638); who had stood still was never shown what nodes abroad, dead by then,
/// had said of him (79); a store did not open whose oldest frame had rotted (224, 717); who had refuted verdicts never said so again to a node abroad that had
/// lost his answer (289); who had stood still read introductions late, and took his clock for ahead (360); the checker took a node for well whose handshakes a
/// delay still held up (417).
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn what_hunts_found_among_ailments_is_mended() {
    for seed in [79, 183, 224, 289, 360, 373, 417, 638, 717, 1_546, 1_859, 3_308] {
        let report = run(&ailing(seed, Load::Light), seed);
        assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
    }
}

/// By 100 s, and the leaders of new apps refused their own bindings (hunts, seed 2801); by a day, and these ended when clocks were right again.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn an_app_that_is_deployed_after_all_clocks_were_set_back_is_found_at_every_edge() {
    for by_ms in [-100_000, -86_400_000] {
        let faults = format!(
            "[[fault]]\nat_s = 5\nwhat = \"clock-jump\"\nby_ms = {by_ms}\n[[fault]]\nat_s = 25\nwhat = \"launch\"\ntenants = 4\n"
        );
        is_clean(&Scenario { settle_s: 150, ..five(80, &faults) }, 1..=3);
    }
}

/// It asked the app's binding who votes, of which nothing is kept once that has ended; and ran the instance for ever (hunts, seed 4132).
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_host_that_was_dark_while_its_app_ended_ends_the_instance() {
    let dark = fault(10, 15, "power", "who = { nodes = [3, 4] }");
    is_clean(
        &five(40, &format!("[[app]]\nname = \"a\"\nmin = 5\n{dark}[[fault]]\nat_s = 15\nwhat = \"remove\"\n")),
        1..=8,
    );
}

/// The checker held it against a cell that it took the vote of a wiped disk more than a minute later, when it had a majority again.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_vote_that_was_lost_with_its_disk_may_be_taken_late() {
    let report = run(&ailing(17, Load::Busy), 17);
    assert_eq!(report.violations, [], "{}", report.to_text());
}

/// Replicas that had left memory were not told of their link to a former member that came back, missed it, and took its vote five minutes later
/// (152, 1623). Checkers took a dark home for one that can be reached (249, 1335), held against a converging store what a lost disk had acknowledged
/// in a blackout (1053) or as a silent liar's (2106), and wanted a liar named for what was outdated when it came (766, 1124).
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn what_hunts_found_among_apps_liars_and_upheavals_is_mended() {
    for seed in [152, 249, 766, 1_053, 1_124, 1_335, 1_623, 2_106] {
        let report = run(&sedentary(seed, Load::Light), seed);
        assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
    }
}

/// Who came back to a converging store and left again was a stranger to it (3808); verdicts outlasted the wrong clocks that they were signed by (4307, 5744,
/// 5805); who asked about a node again counted what had been taken back meanwhile (399).
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn what_hunts_found_among_calamities_is_mended() {
    for seed in [399, 3_808, 4_307, 5_744, 5_805] {
        let report = run(&sedentary(seed, Load::Light), seed);
        assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
    }
}

/// Votes stayed where a release without a home was away (16); an app could not leave a country whose only hoster was gone (384); a move waited five minutes for
/// a learner that had lost its disk in the country that was left (91), or beyond the side that was to keep the quorum (25941); a simulated tenant whose node died never deployed again (24474);
/// a voter that was down meanwhile knew no leader (1377).
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn what_hunts_found_among_moves_is_mended() {
    let light = [16, 91, 384, 24_474, 25_941].map(|seed| (seed, Load::Light));
    for (seed, load) in light.into_iter().chain([(1_377, Load::Busy)]) {
        let report = run(&lowland(seed, load), seed);
        assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
        assert!(report.faults.iter().any(|fault| fault.what.name() == "move"), "seed {seed} draws others now");
    }
}

/// A node that was shown what it had signed by a wrong clock signed one version twice (5700). The checker held it against others that they did
/// not hear one whose clock had been 100 s ahead (9330). An operator told a revocation to a node that stood still, and to no other (10653). Once a leader's
/// operator had a new key its bindings were void, and an edge that started did not find the app (12863). A presence that was signed while all clocks were
/// ahead outranked all later ones, and outlived its node (15339). An edge that had lost an update knew no instance for minutes (16202).
/// A binding that was signed while all clocks were ahead was not said anew when they were set back (18963).
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn what_hunts_found_among_clocks_and_keys_is_mended() {
    for seed in [5_700, 9_330, 10_653, 12_863, 15_339, 16_202, 18_963] {
        let report = run(&lowland(seed, Load::Light), seed);
        assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
    }
}

/// Replicas on disk were roused by the loss of their leader's link, found it linked again when they were back, and slept on without one.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_leader_that_is_back_at_once_without_its_disk_is_replaced() {
    let report = run(&lowland(20_042, Load::Light), 20_042);
    assert_eq!(report.violations, [], "{}", report.to_text());
}

/// A liar's alarms hurried an observer that was late, or lost a frame, into the second voice (7354, 10047, 10989). Who had started an hour behind said nothing anew when
/// his clock was set (31223). The checker took voters for well that had lost their disks (32898). After a cut observers did not dial one whom others heard again (15081).
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn what_hunts_found_among_verdicts_is_mended() {
    for seed in [7_354, 10_047, 10_989, 15_081, 31_223, 32_898] {
        let report = run(&lowland(seed, Load::Light), seed);
        assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
    }
}

/// A tenant who was answered asked again amid the outputs of that step: the later write overtook the earlier, and the store gave up.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn no_step_overtakes_the_outputs_of_the_one_before() {
    let report = run(&lowland(118, Load::Light), 118);
    assert_eq!(report.violations, [], "{}", report.to_text());
}
