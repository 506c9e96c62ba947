use super::*;
use crate::testing::{Case, World, at, wait};

const EVERY_MINUTE: NextTick = |_, after| Some(Timestamp((after.0 / 60_000 + 1) * 60_000));
const FACTS: Facts = Facts::new(EVERY_MINUTE, Some(0));

/// At the second tick.
fn world() -> World {
    let mut world = World::new();
    world.second = 120;
    world.app.policy.cron.push(Job {
        name: "report".into(),
        schedule: "* * * * *".into(),
        timezone: None,
        timeout: Duration::from_secs(100),
        path: Some("/".into()),
        method: None,
        command: Vec::new(),
        service: None,
    });
    world
}

fn claimed(world: &mut World, tick: u64, instance: u64, deadline: u64) {
    world.put(&Runs::from([("report".into(), Run { tick: at(tick), instance, deadline: at(deadline), result: None })]));
}

fn tick(second: u64) -> Tick {
    let app = world().app;
    Tick { job: app.policy.cron[0].clone(), instance: app.leases[0].instance, time: at(second) }
}

fn standby(world: &mut World, second: u64) {
    world.app.leases.reverse();
    world.second = second;
}

#[test]
fn a_tick_runs_when_it_is_due_and_free() {
    let cases: &[Case<Action<Tick>>] = &[
        ("due", |_| {}, Action::Run(tick(120))),
        ("not yet", |it| it.second = 45, wait(15)),
        ("missed ticks become one", |it| it.second = 330, Action::Run(tick(300))),
        ("claimed by another", |it| claimed(it, 120, 1, 220), wait(60)),
        ("claimed before a restart", |it| claimed(it, 120, 0, 220), wait(60)),
        ("claimed by an ended lease", |it| claimed(it, 120, 9, 220), wait(60)),
        ("the last run continues", |it| claimed(it, 60, 1, 160), wait(60)),
        ("the last run has timed out", |it| claimed(it, 60, 1, 100), Action::Run(tick(120))),
        ("the last run's lease has ended", |it| claimed(it, 60, 9, 160), Action::Run(tick(120))),
        ("a standby waits", |it| standby(it, 61), wait(4)),
        ("a standby steps in", |it| standby(it, 65), Action::Run(tick(60))),
        ("an old release serves", |it| it.app.current = 2, Action::Idle),
        ("no instance here", |it| drop(it.app.leases.remove(0)), Action::Idle),
        ("no jobs", |it| it.app.policy.cron.clear(), Action::Idle),
        ("no quorum", |it| it.has_quorum = false, Action::Read),
    ];
    for (name, change, expected) in cases {
        let mut world = world();
        change(&mut world);
        assert_eq!(world.settle(&mut Cron::default(), &FACTS), *expected, "{name}");
    }
}

#[test]
fn a_doubtful_clock_claims_nothing() {
    for off_ms in [None, Some(60_001), Some(-60_001)] {
        assert_eq!(world().settle(&mut Cron::default(), &Facts::new(EVERY_MINUTE, off_ms)), Action::Wait(RETRY));
    }
}

#[test]
fn the_record_settles_a_claim_whose_answer_was_lost() {
    for (name, winner, second, expected) in [
        ("committed", Some(0), 130, Action::Run(tick(120))),
        ("not committed", None, 130, Action::Run(tick(120))),
        ("beaten", Some(1), 130, wait(50)),
        ("confirmed too late", Some(0), 150, wait(30)),
    ] {
        let (mut world, mut cron) = (world(), Cron::default());
        assert!(matches!(cron.step(&world.view(true), &FACTS), Action::Write(_)));
        if let Some(instance) = winner {
            claimed(&mut world, 120, instance, 220);
        }
        world.second = second;
        assert_eq!(world.settle(&mut cron, &FACTS), expected, "{name}");
        assert_eq!(world.settle(&mut cron, &FACTS), wait(180 - second), "{name}");
    }
}

#[test]
fn a_result_is_stored_in_the_released_format() {
    for (result, text) in [(Ok(()), "ok"), (Err("HTTP 500".to_owned()), "failed: HTTP 500")] {
        let (mut world, mut cron, has_failed) = (world(), Cron::default(), result.is_err());
        world.settle(&mut cron, &FACTS);
        assert_eq!(last_runs(&world.app, at(121))["report"].result, "running");
        assert_eq!(last_runs(&world.app, at(220))["report"].result, "interrupted");
        cron.finished((tick(120), result));
        assert_eq!(world.settle(&mut cron, &FACTS), wait(60));
        assert_eq!(
            world.text("cron"),
            format!(r#"{{"report":{{"tick":1800000120000,"instance":0,"deadline":1800000220000,"result":"{text}"}}}}"#)
        );
        assert_eq!(last_runs(&world.app, at(121))["report"].has_failed, has_failed);
    }
}

#[test]
fn a_long_run_delays_the_next_and_never_overwrites_a_later_claim() {
    let (mut world, mut cron) = (world(), Cron::default());
    world.settle(&mut cron, &FACTS);
    world.second = 240;
    assert_eq!(world.settle(&mut cron, &FACTS), wait(60));
    claimed(&mut world, 240, 1, 340);
    cron.finished((tick(120), Ok(())));
    world.settle(&mut cron, &FACTS);
    assert_eq!(last_runs(&world.app, at(240))["report"].result, "running");
}
