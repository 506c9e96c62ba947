//! A node's folder was copied to another machine, and both run: two nodes with one key, which undo each other. Each is named within
//! seconds, on both machines, with what to do.
use std::{
    path::Path,
    time::{Duration, Instant},
};

use crate::common::{
    Person,
    nodes::{Running, eventually, free_port, members, node, run, with, within},
};

/// As long as a person looks at a node that he has just started.
const SOON: Duration = Duration::from_secs(15);

fn copy(from: &Path, to: &Path) {
    let status = std::process::Command::new("cp").arg("-a").args([from, to]).status();
    assert!(status.unwrap().success());
}

/// A node that runs and answers.
fn up(person: &Person) -> Running {
    let running = run(person);
    eventually("its node runs", || person.types(&["operator", "list", "--dir", "n"]).code == 0);
    running
}

fn named(person: &Person) -> bool {
    let said = person.types(&["doctor", "--node", "n", "--output", "json"]);
    let names = said.out.contains("another process runs with this node's key");
    assert!(!names || said.out.contains("recreate it with bocage node init"), "{}", said.out);
    names
}

#[test]
fn a_copied_folder_that_runs_too_is_named_on_both_machines_within_seconds() {
    let alder = Person::new();
    alder.asks(&with(&["mesh", "found", "hedge"], &node("alder")));
    let _alder_runs = up(&alder);
    let invite = alder.asks(&["mesh", "invite", "--dir", "n"])["invite"].as_str().unwrap().to_owned();

    let (birch, other) = (Person::new(), Person::new());
    let flags = node("birch");
    assert_eq!(birch.asks(&with(&["node", "join", &invite], &flags))["member"], true);
    let mut runs = up(&birch);
    eventually("birch's node is a member", || members(&birch).len() == 2);
    // Copied while it stands still: the same disk, which both start from as often.
    runs.stop();
    copy(&birch.path("n"), &other.path("n"));
    let _birch_runs = up(&birch);
    eventually("birch's node runs again", || members(&birch).len() == 2);
    std::thread::sleep(Duration::from_secs(3));
    assert!(!named(&birch), "it is alone with its key so far");

    // The other machine has another port, because it is this one.
    let at = flags.iter().position(|flag| flag == "--port").unwrap() + 1;
    let settings = other.path("n/bocage.toml");
    let text = std::fs::read_to_string(&settings).unwrap();
    std::fs::write(&settings, text.replace(&flags[at], &free_port())).unwrap();
    let began = Instant::now();
    let _other_runs = up(&other);
    within(SOON, "the first one is told", || named(&birch));
    println!("the first one was told after {:?}", began.elapsed());
    within(SOON, "the copy is told", || named(&other));
    println!("both were told after {:?}", began.elapsed());
}
