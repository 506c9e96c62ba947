//! A mesh whose charter has been amended, and nodes that have yet to hear of that.
use bocage_protocol::{charter::Matter, identity::Envelope};

use super::world::{World, id, secs};

const FOUNDERS: [&str; 3] = ["alder", "birch", "cornel"];

/// He comes with an invite that `witness` counts, and dials that.
fn comes(world: &mut World, newcomer: &str, witness: &str) {
    let request = world.invited(newcomer, &world.invite(&FOUNDERS[..2], witness, 9));
    world.start(newcomer, Some(witness), Some(request));
}

fn bring(world: &mut World, node: &str, papers: Vec<Envelope>) {
    world.bring(node, papers).expect("they are sound papers");
}

/// Eight versions on. All papers are carried by dogrose, who was admitted under the last.
fn grown_old() -> World {
    let mut world = World::of(&FOUNDERS);
    let amendments: Vec<_> = (0..8).map(|_| world.amend(&FOUNDERS[..2])).collect();
    for amendment in amendments {
        bring(&mut world, "alder", amendment);
    }
    comes(&mut world, "dogrose", "alder");
    world.run(secs(10));
    for case in world.roll("dogrose").cases {
        let late = world.ballot("cornel", case.id);
        bring(&mut world, "dogrose", vec![case.papers.statements[0].clone(), late]);
    }
    world.run(secs(10));
    world
}

/// It looked at a request only as that came.
#[test]
fn a_witness_counts_an_invite_when_it_has_heard_of_its_charter() {
    let mut world = World::of(&FOUNDERS);
    let amendment = world.amend(&FOUNDERS[..2]);
    comes(&mut world, "dogrose", "alder");
    world.run(secs(3));
    bring(&mut world, "birch", amendment);
    world.run(secs(3));
    assert!(world.counts("cornel", "dogrose"));
}

/// He took an amendment out of a stranger's record only if it came after the one before.
#[test]
fn a_newcomer_learns_all_versions_at_once_from_a_member_whom_only_the_last_makes_one() {
    let mut world = grown_old();
    comes(&mut world, "elder", "dogrose");
    world.run(secs(2));
    assert_eq!(["dogrose", "elder"].map(|name| world.counts("elder", name)), [true; 2]);
}

/// Dogrose counted him, so told him nothing; and he asked nobody whom he did not count.
#[test]
fn a_founder_who_comes_back_to_none_but_later_members_learns_that_they_are() {
    let mut world = grown_old();
    let _gone = FOUNDERS.map(|name| world.kill(name));
    world.start("cornel", Some("dogrose"), None);
    world.run(secs(40));
    assert!(world.counts("cornel", "dogrose"));
    assert_eq!(world.status("cornel").neighbours, 1);
}

/// Members kept up for a month whatever anybody had said under a charter of his own making.
#[test]
fn a_motion_is_passed_on_only_under_a_version_that_is_known() {
    let mut world = World::of(&FOUNDERS);
    let amendment = world.amend(&FOUNDERS[..2]);
    let motion = world.motion("alder", Matter::Exclude { operator: id("cornel"), reason: String::new() });
    bring(&mut world, "alder", vec![motion.envelope().clone()]);
    world.run(secs(10));
    assert_eq!(world.roll("birch").cases, []);
    bring(&mut world, "birch", amendment);
    world.run(secs(3));
    assert_eq!(world.roll("birch").cases.len(), 2);
}
