//! Each forecast is followed by the real fault, and compared with what an HTTP client then gets.

use std::{process::Command, thread, time::Instant};

use serde_json::Value;

use super::{curl, items, manifest, node, operator_id, settle, text};
use crate::common::hedge::Demo;

/// In the order in which `whatif` lists them.
const APPS: [&str; 3] = ["guestbook", "mirror", "pinned"];

type Outcomes = [&'static str; 3];

#[test]
fn whatif_agrees_with_real_faults() {
    let demo = Demo::start("mesh");
    let place = "place = {home = ['FR', 'DE'], away = ['CN']}";
    manifest(&demo, "mirror", &format!("{place}\ncut.away = 'stale'\nread.max_staleness = '10m'\nscale.min = 3"));
    manifest(&demo, "pinned", &format!("place.voters = 1\nrequire.operators = ['{}']", operator_id(&demo, "birch")));
    demo.ask("deploy mirror.toml");
    demo.ask("deploy pinned.toml");
    demo.attempt("whatif --fire atlantis").failed(3, &["atlantis"]);
    demo.attempt("whatif --leave nobody").failed(3, &["not a member"]);

    // Both victims are in France, so that a repair during a slow step moves no vote to another country.
    for (fault, victim, outcomes) in
        [("--fire lyon", "birch", ["writable", "writable", "down"]), ("--leave alder", "alder", ["writable"; 3])]
    {
        forecast(&demo, fault, "/outcome", outcomes);
        demo.ask(&format!("demo stop-site {victim}"));
        observe(&demo, "cornel", outcomes);
        demo.ask(&format!("demo start-site {victim}"));
        observe(&demo, victim, ["writable"; 3]);
    }

    let (outside_france, inside_china) = (["writable", "read-only", "down"], ["down", "read-only", "down"]);
    let apps = forecast(&demo, "--cut FR", "/outcome", outside_france);
    assert!(apps[1]["advice"].to_string().contains("To keep a quorum"), "{apps}");
    forecast(&demo, "--cut CN", "/inside/outcome", inside_china);
    observe(&demo, "elder", ["writable"; 3]);
    let running = demo.ask("demo --detach --dir mesh");
    let _france = Frozen::new(&running, &["FR"]);
    observe(&demo, "elder", outside_france);
    let _europe = Frozen::new(&running, &["DE", "BE"]);
    observe(&demo, "elder", inside_china);
}

/// Waits for the placement that gives these outcomes, since replicas may still be joining or returning.
#[track_caller]
fn forecast(demo: &Demo, fault: &str, pointer: &str, expected: Outcomes) -> Value {
    let agrees = |apps: &Value| items(apps).iter().filter_map(|app| app.pointer(pointer)?.as_str()).eq(expected);
    settle(|| demo.json(&format!("whatif {fault}"))["apps"].take(), agrees)
}

/// All outcomes must hold together, so a failover that is still under way does not pass for an outage.
#[track_caller]
fn observe(demo: &Demo, operator: &str, expected: Outcomes) {
    let url = demo.url(node(demo, operator), "/entries");
    let suffix = text(&demo.said["app"]["host"]).replacen("guestbook", "", 1);
    let began = Instant::now();
    let probe = |app: &str| {
        // The timeout grows, so that a busy machine gets its answers in the end.
        let timeout = (2 + began.elapsed().as_secs() / 8).to_string();
        let host = format!("Host: {app}{suffix}");
        let works = |more: &[&str]| curl(&[&["--max-time", &timeout, "-H", &host, &url], more].concat()).is_some();
        thread::scope(|scope| {
            let write = scope.spawn(|| works(&["--data", "entry"]));
            match (works(&[]), write.join().unwrap()) {
                (true, true) => "writable",
                (true, false) => "read-only",
                (false, false) => "down",
                (false, true) => "changing",
            }
        })
    };
    let all = || thread::scope(|scope| APPS.map(|app| scope.spawn(move || probe(app))).map(|it| it.join().unwrap()));
    settle(all, |outcomes| *outcomes == expected);
}

/// Stopped processes keep their connections open and never answer, as nodes beyond a partition do.
struct Frozen(Vec<String>);

impl Frozen {
    fn new(demo: &Value, countries: &[&str]) -> Self {
        let nodes = items(&demo["nodes"]).iter().filter(|it| countries.iter().any(|code| it["jurisdiction"] == *code));
        let pids: Vec<_> = nodes.map(|it| it["pid"].to_string()).collect();
        assert!(Command::new("kill").arg("-STOP").args(&pids).status().unwrap().success());
        Self(pids)
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        let _ = Command::new("kill").arg("-CONT").args(&self.0).status();
    }
}
