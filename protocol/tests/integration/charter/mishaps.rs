//! What kept admissions and exclusions from being known, records that were not taken and clocks; and what strangers could do by linking.
use bocage_protocol::{charter::Matter, id::NodeId};

use super::world::{World, id, node_keys, secs};

const FOUNDERS: [&str; 3] = ["alder", "birch", "cornel"];

/// He comes with an invite that `witness` counts, and dials alder. His motion.
fn comes(world: &mut World, newcomer: &str, witness: &str) -> bocage_protocol::identity::Envelope {
    let request = world.invited(newcomer, &world.invite(&FOUNDERS[..2], witness, 9));
    world.start(newcomer, Some("alder"), Some(request.clone()));
    request[0].clone()
}

fn set_all_ahead(world: &mut World, seconds: i64) {
    for founder in FOUNDERS {
        world.set_ahead(founder, seconds);
    }
}

/// Any member says a motion anew before its record ends. Who came later believed neither record, for he counted neither signer.
#[test]
fn two_members_who_carry_each_others_admission_are_counted_by_a_newcomer() {
    let mut world = World::of(&FOUNDERS);
    let motion = comes(&mut world, "dogrose", "alder");
    world.run(secs(6));
    comes(&mut world, "elder", "dogrose");
    world.run(secs(6));
    let asked = motion_of(&mut world, "dogrose");
    let late = world.ballot("cornel", asked);
    world.bring("elder", vec![motion, late]).expect("cornel is an elector");
    world.run(secs(6));
    // Linked, each would show his own.
    let _away = ["dogrose", "elder"].map(|name| world.kill(name));
    comes(&mut world, "furze", "alder");
    world.run(secs(3));
    assert_eq!(["dogrose", "elder"].map(|name| world.counts("furze", name)), [true; 2]);
}

/// By its clock its admission was yet to come, and an outsider speaks only for itself. It did not look at its papers again.
#[test]
fn what_a_node_was_given_while_it_took_itself_for_an_outsider_it_brings_later() {
    let mut world = World::of(&FOUNDERS);
    comes(&mut world, "dogrose", "alder");
    world.run(secs(6));
    world.set_ahead("dogrose", -20);
    let motion = world.motion("alder", Matter::Exclude { operator: id("cornel"), reason: String::new() });
    world.bring("dogrose", vec![motion.envelope().clone()]).expect("they are sound papers");
    assert!(!world.counts("dogrose", "dogrose"));
    world.run(secs(1));
    world.set_ahead("dogrose", 0);
    world.run(secs(90));
    assert_eq!(world.roll("birch").cases.len(), 2);
}

fn motion_of(world: &mut World, newcomer: &str) -> [u8; 32] {
    world.case_of("alder", newcomer).expect("he has asked").id
}

/// His record of the motion had fewer ballots and the higher version. Others refused it, and theirs seemed older to whoever had it.
#[test]
fn who_is_voted_out_cannot_keep_that_from_a_node_that_was_away() {
    let mut world = World::of(&["alder", "birch", "cornel", "elder", "mallow"]);
    let motion = world.motion("alder", Matter::Exclude { operator: id("mallow"), reason: "floods us".into() });
    let papers =
        [vec![motion.envelope().clone()], FOUNDERS.map(|it| world.ballot(it, motion.hash())).to_vec()].concat();
    let [elder, mallow] = ["elder", "mallow"].map(|name| node_keys(name).node());
    let is_apart = move |node: NodeId| node == elder || node == mallow;
    world.cut = Box::new(move |from, to| is_apart(from) != is_apart(to));
    world.bring("alder", papers.clone()).expect("they are sound papers");
    world.run(secs(3));
    world.bring("mallow", papers[..2].to_vec()).expect("they are sound papers");
    world.run(secs(20));
    assert!(world.counts("elder", "mallow") && world.roll("elder").cases.len() == 1);
    world.cut = Box::new(|_, _| false);
    world.run(secs(40));
    assert!(!world.counts("elder", "mallow"));
}

/// He said his request once on each link, and on this one not at all: he took his own clock for wrong.
#[test]
fn a_newcomer_asks_again() {
    let mut world = World::of(&FOUNDERS);
    set_all_ahead(&mut world, 45);
    comes(&mut world, "dogrose", "alder");
    world.run(secs(10));
    set_all_ahead(&mut world, 0);
    world.run(secs(60));
    assert!(world.counts("birch", "dogrose"));
}

/// The witness's versions were still too far ahead even for himself, and he took his stamp for said.
#[test]
fn what_a_node_could_not_say_it_says_later() {
    let mut world = World::of(&FOUNDERS);
    set_all_ahead(&mut world, 100);
    world.run(secs(5));
    world.bring("alder", world.request("mallow")).expect("anybody may ask");
    world.run(secs(1));
    set_all_ahead(&mut world, 0);
    world.run(secs(5));
    comes(&mut world, "dogrose", "alder");
    world.run(secs(45));
    assert!(world.counts("birch", "dogrose"));
}

/// A record of the future outranked all that was added to its motion until that time had come.
#[test]
fn a_motion_that_was_brought_while_all_clocks_were_ahead_takes_ballots() {
    let mut world = World::of(&FOUNDERS);
    let request = world.request("dogrose");
    set_all_ahead(&mut world, 1_800);
    world.run(secs(5));
    world.bring("alder", request.clone()).expect("anybody may ask");
    world.run(secs(5));
    set_all_ahead(&mut world, 0);
    world.run(secs(5));
    let motion = motion_of(&mut world, "dogrose");
    for elector in ["birch", "cornel"] {
        world.bring(elector, vec![request[0].clone(), world.ballot(elector, motion)]).expect("he is an elector");
    }
    world.run(secs(20));
    assert!(world.counts("alder", "dogrose"));
}

/// An admission takes effect at the time that the stamp says.
#[test]
fn a_witness_whose_clock_is_off_counts_when_it_is_right_again() {
    let mut world = World::of(&FOUNDERS);
    world.set_ahead("cornel", 600);
    world.run(secs(5));
    comes(&mut world, "dogrose", "cornel");
    world.run(secs(10));
    world.set_ahead("cornel", 0);
    world.run(secs(20));
    assert!(world.counts("birch", "dogrose"));
}

/// A few keys made on the spot had a member take its clock for wrong: it signed nothing, and handed its cells over.
#[test]
fn strangers_have_no_say_in_what_time_it_is() {
    let mut world = World::of(&FOUNDERS);
    for number in 0..5 {
        let name = format!("sock puppet {number}");
        world.set_ahead(&name, 600);
        world.start(&name, Some("alder"), None);
    }
    world.run(secs(5));
    assert_eq!(world.peers_of("alder").len(), 7);
    let off_ms = world.status("alder").clock_off_ms;
    assert!(off_ms.abs() < 100, "{off_ms} ms");
}

/// A member kept each for ever and told the mesh: after 16,384 handshakes no node would have taken in that a stolen key is dead.
#[test]
fn changes_of_strangers_keys_are_not_kept() {
    let mut world = World::of(&FOUNDERS);
    world.start_with_a_new_key("mallow", "alder");
    world.run(secs(60));
    assert!(world.peers_of("alder").contains(&node_keys("mallow").node()));
    assert_eq!(FOUNDERS.map(|founder| world.status(founder).keys.words), [0; 3]);
}
