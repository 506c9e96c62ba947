//! A release that does not start takes nothing away from the one that serves, one that names a domain nothing from others, and one with
//! another home moves its app.
use std::fs;

use crate::common::{
    Person, Said,
    hedge::{Demo, control, through},
    nodes::eventually,
    root,
};

const MANIFEST: &str = r#"
app = "exerciser"
[component]
path = "exerciser.wasm"
[place]
home = ["FR", "DE", "BE"]
"#;

/// What an instance may use so little of that it does not come up.
const STARVED: &str = "[resources]\nmemory = \"1 MiB\"\n";

impl Demo {
    fn deploys(&self, manifest: &str) -> crate::common::Said {
        let node = self.nodes()[0]["control"].as_str().unwrap().to_owned();
        let manifest = self.person.has("exerciser/exerciser.toml", manifest);
        let mut command = self.person.command(&["deploy", manifest.to_str().unwrap(), "--node", &node]);
        crate::common::said(command.output().unwrap())
    }

    /// The releases that its instances serve.
    fn serves(&self) -> Vec<u64> {
        let node = self.nodes()[0]["control"].as_str().unwrap().to_owned();
        let status = self.person.asks(&["status", "exerciser", "--node", &node]);
        let instances = status["instances"].as_array().unwrap().iter();
        instances.filter(|it| it["state"] == "running").map(|it| it["release"].as_u64().unwrap()).collect()
    }
}

#[test]
fn an_app_whose_new_release_does_not_start_goes_on_with_the_one_before() {
    let demo = Demo::bare(5);
    let wasm = crate::common::root().join("examples/fixtures/exerciser/exerciser.wasm");
    demo.person.has("exerciser/exerciser.wasm", std::fs::read(wasm).unwrap());
    let first = demo.deploys(MANIFEST);
    assert_eq!(first.code, 0, "{}", first.err);

    let bad = demo.deploys(&format!("{MANIFEST}{STARVED}"));
    assert_eq!(bad.code, 7, "{}", bad.err);
    assert!(bad.err.contains("ran out of memory") && bad.err.contains("release 1 is still serving"), "{}", bad.err);
    assert_eq!(demo.serves(), [3], "the rollback to release 1");

    let good = demo.deploys(MANIFEST);
    assert_eq!(good.code, 0, "{}", good.err);
    assert_eq!(demo.serves(), [4]);
    // Release 2 did not start, and the others equal this one.
    demo.person.types(&["rollback", "exerciser"]).failed(4, &["no earlier release that started and differs", "--to"]);
}

#[test]
fn an_app_moves_with_its_home_and_its_tenant_is_told_what_stays() {
    let demo = Demo::bare(5);
    let node = control(&demo.nodes()[0]);
    let wasm = root().join("examples/fixtures/exerciser/exerciser.wasm");
    demo.person.has("exerciser/exerciser.wasm", fs::read(wasm).expect("the fixture is in the repository"));
    let deploys_to = |home: &str| {
        let said = demo.deploys(&MANIFEST.replace(r#"["FR", "DE", "BE"]"#, home));
        assert_eq!(said.code, 0, "{}", said.err);
        said.err
    };
    // The law of each replica, and whether it is to move.
    let replicas = || {
        let status = demo.person.asks(&["status", "exerciser", "--node", node]);
        let replicas = status["cells"][0]["replicas"].as_array().expect("a cell lists its replicas").iter();
        let shown = |it: &serde_json::Value| {
            format!("{} {}", it["jurisdiction"].as_str().expect("a law is text"), it["misplaced"])
        };
        let mut replicas: Vec<String> = replicas.map(shown).collect();
        replicas.sort();
        replicas
    };
    deploys_to(r#"["FR", "DE"]"#);
    demo.person.asks(&["kv", "set", "exerciser", "motto", "hedges", "--node", node]);

    // France has two hosters for three votes.
    let said = deploys_to(r#"["FR"]"#);
    assert!(said.contains("waiting to move out of DE: 1 replica"), "{said}");
    assert_eq!(replicas(), ["DE true", "FR false", "FR false"]);
    let shown = demo.person.types(&["status", "exerciser", "--node", node]).out;
    assert!(shown.contains("waiting to move out of DE"), "{shown}");

    deploys_to(r#"["FR", "BE"]"#);
    eventually("the vote has left Germany", || replicas() == ["BE false", "FR false", "FR false"]);
    assert_eq!(demo.person.types(&["kv", "get", "exerciser", "motto", "--node", node]).out, "hedges");

    let refused = demo.person.types(&["rollback", "exerciser", "--to", "1", "--node", node]);
    refused.failed(4, &["error[would-move]", "nothing was changed", "--to 1 --move"]);
    let releases = demo.person.types(&["releases", "exerciser", "--node", node]).out;
    assert_eq!(releases.matches("different jurisdictions").count(), 2, "{releases}");
    demo.person.asks(&["rollback", "exerciser", "--to", "1", "--move", "--node", node]);
    eventually("the vote is back in Germany", || replicas() == ["DE false", "FR false", "FR false"]);
}

#[test]
fn the_only_instance_that_an_app_may_have_moves_too() {
    let demo = Demo::bare(5);
    let node = control(&demo.nodes()[0]);
    let wasm = root().join("examples/fixtures/exerciser/exerciser.wasm");
    demo.person.has("exerciser/exerciser.wasm", fs::read(wasm).expect("the fixture is in the repository"));
    for law in ["DE", "BE"] {
        let manifest = MANIFEST.replace(r#"["FR", "DE", "BE"]"#, &format!("[{law:?}]\nvoters = 1\n[scale]\nmax = 1"));
        let said = demo.deploys(&manifest);
        assert_eq!(said.code, 0, "{}", said.err);
        eventually("its one instance serves at home", || {
            let status = demo.person.asks(&["status", "exerciser", "--node", node]);
            let instances = status["instances"].as_array().expect("an app lists its instances");
            matches!(&instances[..], [only] if only["jurisdiction"] == law && only["state"] == "running")
        });
    }
}

/// Deploys the example that counts visits, under these domains too.
fn deploys_visits(person: &Person, node: &str, domains: &[&str]) -> Said {
    let of_example =
        |file| fs::read(root().join("examples/visits").join(file)).expect("the example is in the repository");
    person.has("visits/visits.wasm", of_example("visits.wasm"));
    let named = format!("\n[domains]\nnames = {domains:?}\n");
    person.has("visits/visits.toml", [of_example("visits.toml"), named.into_bytes()].concat());
    person.types(&["deploy", "visits/visits.toml", "--node", node])
}

#[test]
fn a_domain_is_served_at_once_and_no_other_tenant_gets_it_before_it_is_given_up() {
    const DOMAIN: &str = "visits.example.org";
    let demo = Demo::bare(5);
    let node = control(&demo.nodes()[0]);
    let [ann, bob] = [Person::new(), Person::new()];
    let deployed = |person, domains: &[&str]| {
        let said = deploys_visits(person, node, domains);
        assert_eq!(said.code, 0, "{}", said.err);
    };
    deployed(&ann, &[]);
    deployed(&ann, &[DOMAIN]);
    let everywhere = |name: &str| {
        let shows = |node| through(node, DOMAIN, "GET", "/").is_some_and(|page| page.contains(name));
        demo.nodes().iter().all(shows)
    };
    eventually("a later release's domain is served by every edge", || {
        through(&demo.nodes()[0], DOMAIN, "PUT", "/here/ann").is_some()
    });
    eventually("all say who is there", || everywhere("ann"));

    let staging = ["deploy", "visits/visits.toml", "--name", "staging", "--node", node];
    let hosts_of_staging = || ann.asks(&["apps", "--node", node])[0]["hosts"].to_string();
    let copied = ann.types(&staging);
    assert!(copied.code == 0 && copied.err.contains("stays with visits"), "{}", copied.err);
    assert!(everywhere("ann") && !hosts_of_staging().contains(DOMAIN));
    let moved = ann.types(&[&staging[..], &["--move-domains"]].concat());
    assert!(moved.code == 0 && moved.err.contains("moves the domain visits.example.org from visits"), "{}", moved.err);
    eventually("the copy has it", || hosts_of_staging().contains(DOMAIN));
    ann.asks(&["rollback", "staging", "--node", node]);
    eventually("it is back", || everywhere("ann"));

    let refused = deploys_visits(&bob, node, &[DOMAIN]);
    assert_eq!(refused.code, 7, "{}", refused.err);
    assert!(refused.err.contains("another tenant owns"), "{}", refused.err);
    assert!(everywhere("ann"), "it stays hers");
    let bobs = bob.asks(&["apps", "--node", node]);
    assert_eq!(bobs[0]["taken"], serde_json::json!([DOMAIN]));

    deployed(&ann, &[]);
    eventually("it is his now", || {
        through(&demo.nodes()[0], DOMAIN, "PUT", "/here/bob").is_some() && everywhere("bob")
    });
}
