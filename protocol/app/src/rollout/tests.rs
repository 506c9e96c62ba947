use bocage_cell::cell::{
    Served,
    rollout::{Observation, Observations},
};

use super::*;
use crate::testing::{Case, World};

fn edit(world: &mut World, change: fn(&mut Rollout)) {
    let mut rollout = world.app.rollout().unwrap_or_default();
    change(&mut rollout);
    world.put(&rollout);
}

fn stick(world: &mut World, count: usize) {
    for lease in &mut world.app.leases[..count] {
        lease.served = Some(Served { release: 1, stuck: Some("no room".into()) });
    }
}

fn crash(world: &mut World) {
    let by = world.node(1);
    failure::add(&world.app, 2, 0, "it exited\nlog").apply(&mut world.app, by, 1);
}

fn keep_working(world: &mut World) {
    let (mut all, mut observation) = (Observations::default(), Observation::default());
    observation.starting = Some(Revision::new(2, 0));
    all.instances.insert(1, (1, observation));
    world.put(&all);
}

/// The second at which the verdict comes, and how it begins.
#[test]
#[rustfmt::skip]
fn verdicts() {
    let cases: [Case<Option<(u64, &str)>>; _] = [
        ("the app is at fault", crash, Some((0, "Failed(\"it exited\")"))),
        ("an older CLI", |it| { crash(it); edit(it, |it| it.has_old_client = true) }, Some((5, "Failed"))),
        ("a follower", |it| { crash(it); it.app.leader = None }, None),
        ("a stopped app", |it| { crash(it); it.app.policy.scale.max = 0 }, None),
        ("every node failed", |it| stick(it, 3), Some((0, "Failed(\"no room"))),
        ("one may still succeed", |it| { stick(it, 2); keep_working(it) }, Some((1_200, "Failed(\"no room"))),
        ("stale failures", |it| { stick(it, 3); edit(it, |it| it.needs_observation = true) }, Some((10, "Failed"))),
        ("no way back", |it| { stick(it, 3); edit(it, |it| it.can_revert = false) }, None),
        ("no instance", |it| it.app.leases.clear(), Some((45, "Failed(\"no node"))),
        ("it hangs", |_| {}, Some((1_200, "Failed(\"no instance"))),
        ("a long migration", keep_working, None),
        ("an older node", |it| {
            it.app.leases.truncate(1);
            (it.app.leases[0].node.0, it.app.current) = ([9; 32], 1);
            edit(it, |it| it.needs_observation = true);
        }, Some((1_200, "Healthy"))),
    ];
    for (name, change, expected) in cases {
        let (mut world, mut judge) = (World::new(), Judge::default());
        world.app.current = 2;
        edit(&mut world, |it| (it.target, it.can_revert) = (Revision::new(2, 0), true));
        change(&mut world);
        let found = (0..2_000).find_map(|second| {
            world.second = second;
            world.settle(&mut judge, &());
            world.app.rollout().filter(|it| it.phase != Phase::Starting).map(|it| (second, format!("{:?}", it.phase)))
        });
        assert_eq!(found.as_ref().map(|it| it.0), expected.map(|it| it.0), "{name}");
        assert!(found.iter().zip(expected).all(|(it, expected)| it.1.starts_with(expected.1)), "{name}: {found:?}");
    }
}
