use bocage_cell::cell::history::HistoryHead;

use super::*;
use crate::testing::{Case, World, at, wait};

const URL: &str = "https://hook.test/";

/// Nine events, of which three are delivered.
fn world() -> World {
    let mut world = World::new();
    world.app.policy.webhook = Some(URL.into());
    let head =
        HistoryHead { newest: 9, ledger: ContentHash::default(), unreachable: Vec::new(), endorsers: Vec::new() };
    world.app.hosting.get_or_insert_default().history = Some(head);
    delivered(&mut world, URL, 3);
    world
}

fn delivered(world: &mut World, url: &str, id: u64) {
    let url = ContentHash::of(url.as_bytes());
    world.put_text("webhook/1", &format!(r#"{{"url":"{url}","delivered":{id},"error":null}}"#));
}

fn delivery(delivered: Option<u64>) -> Delivery {
    Delivery { url: URL.into(), delivered, release: 1 }
}

/// Event 6 deploys release 1.
fn events(ids: impl Iterator<Item = u64>) -> Vec<Event> {
    let change = |id| Change::Deployed { release: u64::from(id == 6), rolled_back_to: None };
    ids.map(|id| Event { id, time: at(0), change: change(id) }).collect()
}

#[test]
fn the_leader_sends_what_follows_the_cursor() {
    let cases: &[Case<Action<Delivery>>] = &[
        ("a backlog", |_| {}, Action::Run(delivery(Some(3)))),
        ("a new URL", |it| delivered(it, "https://old.test/", 9), Action::Run(delivery(None))),
        ("all delivered", |it| delivered(it, URL, 9), Action::Idle),
        ("no webhook", |it| it.app.policy.webhook = None, Action::Idle),
        ("a follower", |it| it.app.leader = Some(it.node(1)), wait(45)),
        ("a learner", |it| it.app.members[0].votes = false, Action::Idle),
        ("no quorum", |it| it.has_quorum = false, Action::Read),
    ];
    for (name, change, expected) in cases {
        let mut world = world();
        change(&mut world);
        assert_eq!(world.settle(&mut Webhook::default(), &()), *expected, "{name}");
    }
}

#[test]
fn a_follower_steps_in_only_if_the_cursor_stands_still() {
    for (id, expected) in [(3, Action::Run(delivery(Some(3)))), (4, wait(45))] {
        let (mut world, mut webhook) = (world(), Webhook::default());
        world.app.leader = Some(world.node(1));
        world.settle(&mut webhook, &());
        world.second = 45;
        delivered(&mut world, URL, id);
        assert_eq!(world.settle(&mut webhook, &()), expected);
    }
}

#[test]
fn the_cursor_never_moves_back() {
    let cases: &[Case<Option<u64>>] = &[
        ("unchanged", |_| {}, Some(7)),
        ("another voter sent less", |it| delivered(it, URL, 5), Some(7)),
        ("another voter sent more", |it| delivered(it, URL, 9), Some(9)),
        ("the URL changed", |it| it.app.policy.webhook = Some("https://new.test/".into()), None),
    ];
    for (name, change, expected) in cases {
        let (mut world, mut webhook) = (world(), Webhook::default());
        world.settle(&mut webhook, &());
        change(&mut world);
        webhook.finished(delivery(Some(3)).cursor(&events(4..=7), Ok(())));
        assert_eq!(world.settle(&mut webhook, &()), Action::Wait(PAUSE), "{name}");
        assert_eq!(Cursor::of(&world.app).map(|it| it.delivered), *expected, "{name}");
    }
}

#[test]
fn failures_back_off_and_skip_nothing() {
    let (mut world, mut webhook, mut attempts) = (world(), Webhook::default(), Vec::new());
    while world.second < 20 {
        if let Action::Run(task) = world.settle(&mut webhook, &()) {
            attempts.push((world.second, task.after()));
            webhook.finished(task.cursor(&events(4..=9), Err("it answered 500".into())));
        } else {
            world.second += 1;
        }
    }
    assert_eq!(attempts, [(0, 3), (1, 3), (3, 3), (7, 3), (15, 3)]);
    assert_eq!(error(&world.app).unwrap(), "it answered 500");
}

#[test]
fn a_batch_is_bounded_and_a_new_url_starts_at_its_deploy() {
    for (after, ids, expected) in [(None, 1..10, 6..10), (Some(3), 4..10, 4..10), (Some(3), 4..99, 4..54)] {
        assert_eq!(delivery(after).batch(&events(ids)).unwrap(), events(expected));
    }
    assert_eq!(delivery(None).batch(&[]), None);
}
