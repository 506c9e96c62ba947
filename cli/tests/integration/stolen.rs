//! Keys that are stolen, on the demo's five processes: from the word of its owner on, how long has the thief? Prints the
//! times: `cargo test --release --workspace --test integration stolen:: -- --nocapture`.
use std::{
    fs, thread,
    time::{Duration, Instant},
};

use crate::common::{Person, hedge::Demo};
use serde_json::Value;

/// The figure: a stolen key has lost its power everywhere by then.
const POWERLESS_WITHIN: Duration = Duration::from_mins(1);

impl Demo {
    fn text(&self, number: usize, name: &str) -> &str {
        self.nodes()[number][name].as_str().unwrap()
    }

    /// What a node says of itself, through its own socket.
    fn node_status(&self, number: usize) -> Value {
        self.person.asks(&["node", "status", "--dir", self.text(number, "dir")])
    }

    fn deals_with(&self, number: usize, peer: &str) -> bool {
        self.node_status(number)["peers"].as_array().unwrap().iter().any(|it| it["node_id"] == peer)
    }

    fn operator_key(&self, number: usize) -> String {
        format!("{}/keys/operator.key", self.text(number, "dir"))
    }
}

/// How long it took until this held.
fn until(what: &str, mut holds: impl FnMut() -> bool) -> Duration {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < POWERLESS_WITHIN, "a minute was not enough: {what}");
        thread::sleep(Duration::from_millis(50));
    }
    began.elapsed()
}

/// Nobody calls its node down, so the cell waited five minutes.
#[test]
fn the_vote_of_an_operator_who_is_excluded_moves_within_a_minute() {
    let demo = Demo::start("outcast");
    let voters = |at: usize| {
        let status = demo.person.types(&["status", "guestbook", "--node", demo.text(at, "control"), "-o", "json"]);
        let status: Value = serde_json::from_str(&status.out).unwrap_or_default();
        let replicas =
            status["cells"][0]["replicas"].as_array().into_iter().flatten().filter(|it| it["role"] == "voter");
        replicas.map(|it| it["node_id"].clone()).collect::<Vec<_>>()
    };
    let before = voters(0);
    let outcast = (0..5).find(|it| before[0] == demo.text(*it, "node_id")).expect("voters are nodes of the demo");
    let electors: Vec<usize> = (0..5).filter(|it| *it != outcast).take(3).collect();
    let name = demo.node_status(outcast)["operator"].as_str().expect("a node says whose it is").to_owned();
    for (heard, elector) in electors.iter().enumerate() {
        let dir = demo.text(*elector, "dir");
        let ballots =
            || demo.person.asks(&["charter", "show", "--dir", dir])["motions"][0]["yes"].as_array().map_or(0, Vec::len);
        until("he hears of the others' ballots", || ballots() == heard);
        demo.person.asks(&["operator", "exclude", &name, "--dir", dir]);
    }
    let took = until("another has the vote", || {
        let now = voters(electors[0]);
        now.len() == 3 && !now.contains(&before[0])
    });
    println!("the vote of an excluded operator has moved after {took:?}");
}

#[test]
fn a_stolen_key_loses_its_power_everywhere_within_a_minute() {
    let demo = Demo::start("hedge");
    an_operator_changes_its_key_and_stays_a_member(&demo);
    a_tenant_changes_its_key_and_the_old_one_opens_nothing(&demo);
    a_node_goes_on_when_only_its_older_certificates_are_void(&demo);
    a_revoked_node_is_dealt_with_by_nobody(&demo);
}

fn an_operator_changes_its_key_and_stays_a_member(demo: &Demo) {
    let (key, control) = (demo.operator_key(1), demo.text(1, "control"));
    let stolen = demo.person.path("stolen.key");
    fs::copy(&key, &stolen).unwrap();
    let set = |key: &str| demo.person.types(&["offer", "set", "--cpu", "2", "--node", control, "--operator-key", key]);
    assert_eq!(set(stolen.to_str().unwrap()).code, 0, "the copy is as good as the key");
    let rotated = demo.person.asks(&["keys", "rotate", &key]);
    assert_eq!(
        (&rotated["serial"], &rotated["certified"], &rotated["told_running"]),
        (&1.into(), &1.into(), &1.into())
    );
    set(stolen.to_str().unwrap()).failed(5, &["a key that was replaced"]);
    assert_eq!(set(&key).code, 0, "the new key is the operator's");
    let took = until("every node knows the operator's new key", || {
        (0..5).all(|number| demo.node_status(number)["keys"]["words"].as_u64().unwrap() >= 1)
    });
    println!("an operator's new key is known to five processes after {took:?}");
    // Peers had some seconds to hang up on it, and did not need to.
    thread::sleep(Duration::from_secs(6));
    let own = demo.node_status(1);
    assert_eq!((&own["keys"]["serial"], &own["keys"]["void"]), (&1.into(), &Value::Null));
    assert!((0..5).filter(|it| *it != 1).any(|it| demo.deals_with(it, demo.text(1, "node_id"))), "{own}");
    demo.person.types(&["keys", "rotate", stolen.to_str().unwrap(), "--node", control]).failed(5, &["replaced"]);
}

fn a_tenant_changes_its_key_and_the_old_one_opens_nothing(demo: &Demo) {
    let control = demo.text(0, "control");
    let stolen = demo.person.path("tenant.stolen");
    fs::copy(demo.person.path("config/bocage/tenant.key"), &stolen).unwrap();
    let by = |key: &str, args: &[&str]| demo.person.types(&[args, &["--node", control, "--key", key]].concat());
    let (stolen, own) = (stolen.to_str().unwrap(), "config/bocage/tenant.key");
    assert_eq!(by(stolen, &["scale", "guestbook", "--min", "1", "--max", "4"]).code, 0);
    let rotated = demo.person.asks(&["keys", "rotate", "--node", control]);
    assert_eq!(rotated["serial"], 1);
    by(stolen, &["status", "guestbook"]).failed(5, &["a key that was replaced"]);
    // The app is the same tenant's as before, and takes the new key's commands as soon as its cell knows it.
    let took = until("the app obeys its tenant's new key", || {
        by(own, &["scale", "guestbook", "--min", "1", "--max", "5"]).code == 0
    });
    println!("an app obeys its tenant's new key after {took:?}");
    assert_eq!(demo.person.asks(&["whoami"])["serial"], 1);
}

fn a_node_goes_on_when_only_its_older_certificates_are_void(demo: &Demo) {
    let (node, dir, key) = (demo.text(2, "node_id"), demo.text(2, "dir"), demo.operator_key(2));
    let renewed = || demo.person.asks(&["node", "renew", "--dir", dir])["certificate_serial"].as_u64();
    let revoke = |below: u64| {
        demo.person.asks(&["keys", "revoke", &node[..8], "--operator-key", &key, "--below", &below.to_string()]);
    };
    let serial = renewed().expect("it says the new serial");
    revoke(serial);
    assert_eq!(demo.node_status(2)["keys"]["void"], Value::Null);
    revoke(serial + 1);
    until("it knows that its own is void", || demo.node_status(2)["keys"]["void"].is_string());
    assert!(renewed() > Some(serial));
    until("it counts again", || demo.node_status(2)["keys"]["void"].is_null() && demo.deals_with(3, node));
}

fn a_revoked_node_is_dealt_with_by_nobody(demo: &Demo) {
    let (node, key) = (demo.text(3, "node_id"), demo.operator_key(3));
    let others: Vec<usize> = (0..5).filter(|it| *it != 3).collect();
    assert!(others.iter().any(|it| demo.deals_with(*it, node)));
    let anothers = ["keys", "revoke", node, "--operator-key", &demo.operator_key(0), "--node", demo.text(3, "dir")];
    demo.person.types(&anothers).failed(5, &["the node belongs to", "nothing was changed"]);
    demo.person.asks(&["keys", "revoke", node, "--operator-key", &key]);
    let took = until("nobody deals with the revoked node", || others.iter().all(|it| !demo.deals_with(*it, node)));
    println!("a revoked node has no link left after {took:?}");
    let own = demo.node_status(3);
    assert!(own["keys"]["void"].as_str().unwrap().contains("revoked"), "it says so itself: {own}");
}

#[test]
fn a_tenant_whose_key_was_taken_takes_it_back_with_his_recovery_keys() {
    let person = Person::new();
    person.asks(&["login", "--recovery", "2"]);
    let demo = Demo::of(person, "hedge", &[]);
    let (person, key) = (&demo.person, "config/bocage/tenant.key");
    person.sh("echo s3cret | bocage secrets set guestbook TOKEN");
    fs::rename(person.path(key), person.path("taken.key")).expect("login has put it there");
    let thief = || person.types(&["kv", "set", "guestbook", "whose", "thief", "--key", "taken.key"]);
    assert_eq!(thief().code, 0);

    let [one, two] = [1, 2].map(|number| format!("{key}.recovery-{number}"));
    assert_ne!(person.types(&["keys", "recover", "--recovery", &one]).code, 0, "one of two is too few");
    person.asks(&["keys", "recover", "--recovery", &one, "--recovery", &two]);
    until("the thief is refused", || thief().code == 5);
    until("the app's cell knows the new key", || person.types(&["kv", "set", "guestbook", "whose", "mine"]).code == 0);
    assert_eq!(person.types(&["kv", "get", "guestbook", "whose"]).out.trim_end(), "mine");
    assert_eq!(person.sh("bocage secrets get guestbook TOKEN"), "s3cret\n", "without the key that set it");
}
