use std::collections::BTreeMap;

use super::*;
use crate::{
    Action, Controller,
    testing::{Case, World, at, wait},
};

const DAY: u64 = 86_400;

/// Node 0 runs no instance, so it has the first turn.
fn world() -> World {
    let (mut world, day) = (World::new(), Duration::from_secs(DAY));
    world.app.leases.remove(0);

    let access = SealedKey::new(Blob::default(), BTreeMap::new());
    world.put(&Some(Plan { set: at(0), ..Plan::new("s3://a".into(), day, day, access, Blob::default()) }));
    world
}

impl World {
    fn plan(&self) -> Plan {
        Plan::of(&self.app).unwrap()
    }

    fn progress(&self) -> Progress {
        Progress::of(&self.app, &self.plan())
    }

    fn archive(&self) -> Archive {
        Archive::of(&self.app, &self.plan()).unwrap()
    }

    /// Lets time pass until node 0 starts a task, for at most two days.
    fn next<C: Controller>(&mut self, controller: &mut C, facts: &C::Facts) -> Option<(u64, C::Task)> {
        while self.second < 2 * DAY {
            match self.settle(controller, facts) {
                Action::Run(task) => return Some((self.second, task)),
                Action::Wait(time) => self.second += time.as_secs(),
                _ => break,
            }
        }
        None
    }

    /// The next backup, which takes 10 s. Its id is also its position.
    fn back_up(&mut self, result: Result<&str, &str>) -> Attempt {
        let mut scheduler = Scheduler::default();
        let (_, attempt) = self.next(&mut scheduler, &true).unwrap();
        self.second += 10;
        let made = |id: &str| Made { id: id.into(), time: attempt.began, position: Some(id.into()), ..Made::default() };
        scheduler.finished(result.map(made).map_err(Into::into));
        self.settle(&mut scheduler, &true);
        attempt
    }

    /// Returns when it began, and from which position.
    fn ship(&mut self, shipped: Shipped) -> (u64, Blob) {
        let (mut archiver, ahead) = (Archiver::default(), Some("z".into()));
        let task = self.next(&mut archiver, &ahead).unwrap();
        archiver.finished(shipped);
        self.settle(&mut archiver, &ahead);
        task
    }

    fn claim(&mut self, node: usize, second: u64) {
        self.put(&Progress { running: Some((self.node(node), at(second))), ..self.progress() });
    }
}

#[test]
fn the_next_backup_begins_on_time() {
    let cases: [Case<Option<u64>>; _] = [
        ("on schedule", |_| {}, Some(DAY)),
        ("on request", |it| it.put(&Some(Plan { requested: at(5), ..it.plan() })), Some(10)),
        ("under a new plan", |it| it.put(&Some(Plan { set: at(5), ..it.plan() })), Some(10)),
        ("after a deploy and a rest", |it| it.app.current += 1, Some(60)),
        ("after new secrets", |it| it.app.secrets.key_generation += 1, Some(60)),
        ("after the chain broke", |it| _ = it.ship(Shipped::Gone), Some(60)),
        ("after a restart during an upload", |it| it.claim(0, 10), Some(10)),
        ("unset", |it| it.put(&None::<Plan>), None),
        ("deleted", |it| it.app.removed = Some(at(1)), None),
        ("half restored", |it| it.put(&Restoring { source: Some(ContentHash::default()) }), None),
        ("no longer a voter", |it| it.app.members[0].votes = false, None),
        ("without a quorum", |it| it.has_quorum = false, None),
    ];
    for (name, change, expected) in cases {
        let mut world = world();
        assert_eq!(world.back_up(Ok("a")).began, at(0));
        change(&mut world);
        assert_eq!(world.next(&mut Scheduler::default(), &true).map(|it| it.0), expected, "{name}");
    }
}

#[test]
fn a_voter_steps_in_for_a_silent_one_whatever_its_clock_and_an_unfit_one_tries_last() {
    for (confirmed, expected) in [(0, 50..=55), (100 * DAY, 0..=5)] {
        let mut world = world();
        world.claim(1, confirmed);
        assert!(expected.contains(&world.next(&mut Scheduler::default(), &true).unwrap().0));
    }
    assert_eq!(world().next(&mut Scheduler::default(), &false).unwrap().0, 15);
}

#[test]
fn a_long_upload_keeps_its_claim_and_one_that_lost_it_records_nothing() {
    let (mut world, mut scheduler) = (world(), Scheduler::default());
    world.next(&mut scheduler, &true).unwrap();
    world.second = 20;
    world.settle(&mut scheduler, &true);
    assert_eq!(world.progress().running, Some((world.node(0), at(20))));
    world.claim(1, 20);
    let before = world.progress();
    scheduler.finished(Err("cancelled".into()));
    world.settle(&mut scheduler, &true);
    assert_eq!(world.progress(), before);
}

#[test]
fn failures_back_off_and_become_overdue_until_a_success() {
    let mut world = world();
    world.put(&Some(Plan { requested: at(0), requested_full: at(0), ..world.plan() }));
    // Each pause is followed by the turns of the two other voters.
    assert_eq!([(); 4].map(|()| world.back_up(Err("full")).began), [0, 80, 220, 480].map(at));
    assert_eq!((world.progress().failure.unwrap().1, world.progress().is_overdue), ("full".into(), true));
    assert!(world.back_up(Ok("a")).is_full);
    assert_eq!((world.progress().failure, world.progress().is_overdue), (None, false));
    assert!(!world.back_up(Ok("b")).is_full);
}

#[test]
fn the_chain_goes_on_through_failures_and_backups_and_starts_again_once_broken() {
    let mut world = world();
    let through = |position: &str, second| Shipped::Through { position: position.into(), until: at(second) };
    assert_eq!(world.next(&mut Archiver::default(), &Some("z".into())), None);
    world.back_up(Ok("a"));
    assert_eq!(world.ship(through("b", 25)), (25, "a".into()));
    assert_eq!(world.ship(Shipped::Failed("full".into())), (40, "b".into()));
    assert_eq!((world.archive().error, world.archive().until), (Some("full".into()), at(25)));
    world.back_up(Ok("c"));
    assert_eq!(world.ship(through("d", DAY)).1, "b".into());
    assert_eq!(world.archive().error, None);
    world.ship(Shipped::Gone);
    assert!(world.archive().is_broken());
    world.back_up(Ok("e"));
    assert_eq!(world.ship(through("f", DAY)).1, "e".into());
    assert_eq!(world.next(&mut Archiver::default(), &Some("f".into())), None, "an idle app ships nothing");
}

#[test]
fn the_window_is_the_manifests_or_else_a_day_with_backups() {
    let cases: [Case<u64>; _] = [
        ("with backups", |_| {}, DAY),
        ("without", |it| it.put(&None::<Plan>), 0),
        ("set", |it| it.app.env.push((RESTORE_WINDOW_VARIABLE.into(), "60".into())), 60),
        ("switched off", |it| it.app.env.push((RESTORE_WINDOW_VARIABLE.into(), "0".into())), 0),
    ];
    for (name, change, expected) in cases {
        let mut world = world();
        change(&mut world);
        assert_eq!(window(&world.app).as_secs(), expected, "{name}");
    }
}

#[test]
fn a_new_plan_continues_the_chain_only_at_the_same_target() {
    for (target, plans, expected) in [("s3://a", 1, "b"), ("s3://a", 2, "b"), ("s3://other", 1, "c")] {
        let mut world = world();
        world.back_up(Ok("a"));
        world.ship(Shipped::Through { position: "b".into(), until: at(25) });
        for _ in 0..plans {
            let mut plan = Plan { target: target.into(), ..world.plan() };
            succeed(&mut plan, &world.app, at(0));
            assert!(plan.set > world.plan().set, "a clock that is behind still makes a new plan");
            world.put(&Some(plan));
        }
        world.back_up(Ok("c"));
        assert_eq!(world.ship(Shipped::Gone).1, expected.into(), "{target}, {plans}");
    }
}

#[test]
fn writes_that_wait_five_minutes_are_reported_once_until_the_archive_catches_up() {
    use super::lag::{Lag, LagWatch};
    let (mut world, mut watch) = (world(), LagWatch::default());
    world.back_up(Ok("a"));
    world.second = 3_600;
    assert_eq!(world.settle(&mut watch, &Some("a".into())), wait(10), "an idle app is not behind");

    let ahead = Some("z".into());
    assert_eq!(world.next(&mut watch, &ahead), Some((3_900, at(3_600))));
    assert_eq!(Lag::since(&world.app), Some(at(3_600)));
    assert_eq!(world.settle(&mut watch, &ahead), wait(10));
    assert_eq!(world.settle(&mut LagWatch::default(), &None), wait(10), "a stale replica changes nothing");

    for (position, until, expected) in [("b", 3_700, Some(at(3_700))), ("c", 3_890, None)] {
        world.ship(Shipped::Through { position: position.into(), until: at(until) });
        world.settle(&mut watch, &ahead);
        assert_eq!(Lag::since(&world.app), expected);
    }
}

#[test]
fn an_archive_that_keeps_up_with_steady_writes_is_never_behind() {
    let (mut world, mut watch) = (world(), super::lag::LagWatch::default());
    world.back_up(Ok("a"));
    for round in 0..60 {
        assert_eq!(world.settle(&mut watch, &Some("z".into())), wait(10));
        assert_eq!(super::lag::Lag::since(&world.app), None);
        world.ship(Shipped::Through { position: vec![round].into(), until: at(world.second) });
    }
    assert!(world.second > 600);
}
