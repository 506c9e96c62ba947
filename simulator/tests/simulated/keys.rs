//! Stolen keys, in whole worlds: how long they have power, across cuts, and what becomes of liars.
use bocage_protocol::{
    capacity::Offer,
    codec,
    config::Config,
    frame::Frame,
    identity::NodeIdentity,
    io::{Input, Output},
    machine::{Deadline, Machine},
    membership::{Message, Parcel},
    node::Node,
    random::Seed,
    record::{Kind, Known, Record, RecordBody, Shared},
    store::Boot,
    time::Now,
};
use bocage_simulator::{Bug, Daemon, Options, Property, Report, Scenario, Violation, run, run_with};

use crate::common::{count, is_clean, parsed, shipped};

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_stolen_key_has_lost_its_power_everywhere_within_a_minute_and_across_a_cut_when_it_heals() {
    let report = run(&shipped("keys"), 1);
    assert!(report.violations.is_empty(), "{}", report.to_text());
    let (typical, worst) = (report.measures["key_dead_p50_ms"], report.measures["key_dead_max_ms"]);
    println!("known after {typical} ms; behind a cut that healed 40 s later, after {worst} ms");
    assert!(worst > 30_000.0, "somebody was behind the cut: {worst}");
}

#[test]
#[ignore = "twenty seeds: a minute or two; prints the figure"]
fn survey() {
    let (mut typical, mut worst, mut all): (f64, f64, Vec<u64>) = (0.0, 0.0, Vec::new());
    for seed in 0..20 {
        let report = run(&shipped("keys"), seed);
        if !report.violations.is_empty() {
            println!("seed {seed}: {}", report.to_text());
            all.push(seed);
        }
        typical = typical.max(report.measures["key_dead_p50_ms"]);
        worst = worst.max(report.measures["key_dead_max_ms"]);
    }
    println!("20 seeds: worst median {typical} ms, worst of all {worst} ms; violations in {all:?}");
    assert!(all.is_empty());
}

/// A node that offers one thing to every other peer and another to the rest, under one version.
struct Liar {
    node: Node,
    /// Of the one node that lies; the others are honest.
    lies_as: Option<NodeIdentity>,
}

impl Daemon for Liar {
    fn open(config: Config, seed: Seed, boot: Boot, now: Now) -> Self {
        let identity = config.identity.clone();
        let lies = identity.certificate().operator.name == "FR-3";
        Self { node: Node::open(config, seed, boot, now), lies_as: lies.then_some(identity) }
    }
}

impl Machine for Liar {
    type Input = Input;
    type Output = Output;

    fn handle_input(&mut self, now: Now, input: Input) {
        self.node.handle_input(now, input);
    }

    fn handle_timeout(&mut self, now: Now) {
        self.node.handle_timeout(now);
    }

    fn poll_output(&mut self) -> Option<Output> {
        let output = self.node.poll_output()?;
        let (Some(identity), Output::Send { to, .. }) = (&self.lies_as, &output) else { return Some(output) };
        if to.0[0] % 2 == 0 {
            return Some(output);
        }
        let Output::Send { to, wire, frame: Frame::Gossip(Message::Records(parcels)) } = output else {
            return Some(output);
        };
        let parcels = parcels.into_iter().map(|parcel| twisted(identity, parcel)).collect();
        Some(Output::Send { to, wire, frame: Frame::Gossip(Message::Records(parcels)) })
    }

    fn poll_timeout(&self) -> Option<Deadline> {
        self.node.poll_timeout()
    }
}

/// The same record, were the node a hundred times as large.
fn twisted(liar: &NodeIdentity, Parcel(known): Parcel) -> Parcel {
    let own_offer = known.body.kind == Kind::OFFER && known.signer().0 == liar.node().0;
    let Some(mut offer) = codec::decode::<Offer>("offer", &known.body.content).ok().filter(|_| own_offer) else {
        return Parcel(known);
    };
    offer.total.cpu_millis *= 100;
    let body = RecordBody { content: codec::encode(&offer), ..known.body.clone() };
    let record = Record { signed: liar.seal(&body), certificate: known.record.certificate.clone() };
    Parcel(Shared::new(Known::read(record).expect("it was read before")))
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_node_that_offers_two_things_at_once_is_known_to_all_for_a_liar_and_nobody_else_is() {
    let text = r#"
        name = "liar"
        duration_s = 60
        settle_s = 60
        [[population]]
        jurisdiction = "FR"
        operators = 8
        [[population]]
        jurisdiction = "DE"
        operators = 4
        [[app]]
        name = "guestbook"
        [workload]
        clients = 1
    "#;
    let scenario = parsed(text);
    let honest = run(&scenario, 1);
    assert!(!honest.counts.contains_key("notice_contradicted"), "{}", honest.to_text());
    // Whom it lies to is up to their names: where all its children in the tree hear the same, it contradicts nobody.
    let contradicted = |report: &Report| count(report, "notice_contradicted");
    let mut runs = (1..=8).map(|seed| run_with::<Liar>(&scenario, seed, &Options::default()).0);
    // The world takes node 2 for honest, for no scenario names it: that it is blamed is what is asked for.
    let is_wrong = |it: &&Violation| it.property != Property::Blame || !it.what.contains("against node 2,");
    let told_two = |report: &Report| {
        assert_eq!(report.violations.iter().find(is_wrong), None, "{}", report.to_text());
        contradicted(report) > 0
    };
    let report = runs.find(told_two).expect("in one of eight seeds it tells two children two things");
    let known = contradicted(&report);
    assert!(known >= 12, "every node has the proof of each version it came to know: {known}\n{}", report.to_text());
    assert_eq!(report.counts["nodes_running"], 12);
}

/// One of the three was told, and published it. It took no record under its own key that it did not remember (hunts, seed 2673).
#[test]
fn whoever_published_a_revocation_learns_it_again_after_the_loss_of_its_disk() {
    let scenario = parsed(
        r#"name = "forgetful"
        duration_s = 200
        population = [{ jurisdiction = "FR", operators = 4 }]
        fault = [
            { at_s = 5, what = "revoke", who = { node = 3 } },
            { at_s = 20, for_s = 1, what = "wipe", who = { node = 0 } },
            { at_s = 60, for_s = 1, what = "wipe", who = { node = 1 } },
            { at_s = 100, for_s = 1, what = "wipe", who = { node = 2 } },
        ]"#,
    );
    is_clean(&scenario, 1..4);
}

/// The node said that it had taken the word, and had not written it down yet; nor did its operator try again.
#[test]
fn a_revocation_outlives_a_loss_of_power_in_the_same_moment() {
    let scenario = parsed(
        r#"name = "same-moment"
        duration_s = 80
        population = [{ jurisdiction = "FR", operators = 4 }]
        fault = [{ at_s = 5, what = "revoke", who = { node = 3 } }, { at_s = 5, for_s = 1, what = "power" }]"#,
    );
    is_clean(&scenario, 1..=6);
}

/// One of an operator's two nodes was certified by a thief; a minute later an edge starts again.
fn new_key() -> Scenario {
    parsed(
        r#"name = "new-key"
        duration_s = 90
        settle_s = 60
        population = [{ jurisdiction = "FR", operators = 6, nodes = 2 }]
        app = [{ name = "guestbook", count = 12 }]
        workload = { clients = 1, think_ms = 2000 }
        check = { availability = true }
        fault = [
            { at_s = 10, what = "recover", who = { node = 11 } },
            { at_s = 60, for_s = 1, what = "crash", who = { node = 0 } },
        ]"#,
    )
}

/// What the other node had signed counted no more, and it said only its presence anew: edges that had not served the apps that it led said
/// for up to twelve hours that there are none (hunts, seed 12863).
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn apps_are_found_after_their_leaders_operator_has_a_new_key() {
    is_clean(&new_key(), 1..=8);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn an_edge_that_finds_no_app_is_found_though_clients_turn_to_others() {
    let (report, _) = run_with::<Node>(&new_key(), 1, &Options { bug: Some(Bug::LostRoutes), ..Options::default() });
    let found = |it: &Violation| it.property == Property::Availability && it.node == Some(0);
    assert!(report.violations.iter().any(found), "{}", report.to_text());
}
