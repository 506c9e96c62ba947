//! Nodes behind NATs, in network namespaces with nft masquerade, as real processes: through a relay at once, directly where
//! both NATs allow it, and on without the relay. Needs root, iproute2 and nftables; without them it fails and says so.
mod fallback;
mod hosters;

use std::time::{Duration, Instant};

use crate::common::{
    hoster::Hoster,
    network::{Host, Internet, Nat},
};
use hosters::{Plan, found, until};

/// Long enough for any loaded machine: no test depends on its speed. The figures are printed.
const PATIENT: Duration = Duration::from_secs(90);

const APP: &str = "app = \"guestbook\"\n[component]\npath = \"guestbook.wasm\"\n";

fn plan(name: &'static str, jurisdiction: &'static str, host: Host) -> Plan {
    Plan { name, jurisdiction, host, relay: false }
}

/// Deploys the guestbook through a node, and says where it is served.
fn deploy(through: &Hoster, place: &str) -> String {
    let wasm = crate::common::root().join("examples/guestbook/guestbook.wasm");
    std::fs::copy(wasm, through.path("guestbook.wasm")).expect("the example is there");
    through.has("guestbook.toml", format!("{APP}{place}"));
    let began = Instant::now();
    loop {
        let said = through.types(&["deploy", "guestbook.toml", "--node", "n", "--output", "json"]);
        if said.code == 0 {
            let value: serde_json::Value = serde_json::from_str(&said.out).expect("it is JSON");
            return value["host"].as_str().expect("it names the host").to_owned();
        }
        assert!(began.elapsed() < PATIENT, "{}{}\n{}", said.out, said.err, through.log());
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// One relay, and three hosters who can only dial out.
fn three_homes(internet: &mut Internet, nat: Nat) -> Vec<Hoster> {
    let mut plans = vec![Plan { relay: true, ..plan("relay", "FR", internet.public("relay")) }];
    for name in ["alder", "birch", "cornel"] {
        plans.push(plan(name, "FR", internet.at_home(name, nat)));
    }
    let mut hosters = found(plans);
    hosters.iter_mut().for_each(Hoster::starts);
    hosters
}

const THREE_VOTERS: &str = "[place]\nhome = [\"FR\"]\nvoters = 3\n[scale]\nmin = 3\nmax = 3\n";

/// Everybody at home reaches everybody else at home by one of these paths.
fn all_reach(hosters: &[Hoster], paths: &[&str]) -> bool {
    let homes = &hosters[1..];
    homes.iter().all(|one| {
        let Some(health) = one.health() else { return false };
        homes.iter().filter(|other| other.id() != one.id()).all(|other| {
            health.peers.iter().any(|peer| peer.node_id == other.id() && paths.contains(&peer.path.as_str()))
        })
    })
}

#[test]
fn three_nodes_that_can_only_dial_out_form_a_cell_through_a_relay_and_then_directly() {
    let mut internet = Internet::new();
    let mut hosters = three_homes(&mut internet, Nat::Steady);
    let began = Instant::now();
    until(&hosters, "all reach each other", PATIENT, || all_reach(&hosters, &["relay", "quic", "tcp"]));
    eprintln!("figure: from start until all three reach each other: {:?}", began.elapsed());
    until(&hosters, "all reach each other directly", PATIENT, || all_reach(&hosters, &["quic"]));
    eprintln!("figure: from start until all three reach each other directly: {:?}", began.elapsed());

    let host = deploy(&hosters[1], THREE_VOTERS);
    for hoster in &hosters[1..] {
        until(&hosters, "it serves", PATIENT, || hoster.http(&host, "/entries").0 == 200);
    }

    // The relay, which is the only bootstrap node too, dies: nothing that ran stops.
    hosters[0].stop();
    for _ in 0..20 {
        for hoster in &hosters[1..] {
            assert_eq!(hoster.http(&host, "/entries").0, 200, "{}{}", hoster.name, hoster.log());
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    assert!(all_reach(&hosters, &["quic"]), "holes stay open without the relay");
}

#[test]
fn behind_nats_that_cannot_be_punched_the_cell_stands_through_the_relay_and_doctor_says_why() {
    let mut internet = Internet::new();
    let mut hosters = three_homes(&mut internet, Nat::Shifting);
    let began = Instant::now();
    until(&hosters, "all reach each other", PATIENT, || all_reach(&hosters, &["relay"]));
    eprintln!("figure: from start until all three reach each other through the relay: {:?}", began.elapsed());
    let host = deploy(&hosters[1], THREE_VOTERS);
    for hoster in &hosters[1..] {
        until(&hosters, "it serves", PATIENT, || hoster.http(&host, "/entries").0 == 200);
    }
    until(&hosters, "doctor says why", PATIENT, || {
        hosters[1].reaches(&hosters[2]).is_some_and(|peer| {
            peer.path == "relay"
                && peer.relay.as_deref() == Some(hosters[0].id().as_str())
                && peer.why.is_some_and(|why| {
                    ["hole punching failed", "direct addresses are unreachable", "symmetric NAT"]
                        .iter()
                        .any(|it| why.contains(it))
                })
                && peer.advice.is_some_and(|advice| advice.contains("forward UDP port 4001"))
        })
    });
    let relaying = hosters[0].health().and_then(|health| health.relaying).expect("it relays");
    assert!(relaying.circuits >= 3 && relaying.bytes > 10_000, "the relay's bytes are counted: {relaying:?}");

    // The relay is away for long enough to be dialled in vain.
    hosters[0].stop();
    std::thread::sleep(Duration::from_secs(25));
    hosters[0].starts();
    let serve = || hosters[1..].iter().all(|hoster| hoster.http(&host, "/entries").0 == 200);
    let took = until(&hosters, "all serve again", PATIENT, || all_reach(&hosters, &["relay"]) && serve());
    eprintln!("figure: from the relay's start until all serve again: {took:?}");
}

#[test]
fn a_node_that_can_only_dial_out_serves_an_app_through_a_relay_and_then_directly() {
    let mut internet = Internet::new();
    let plans = vec![
        Plan { relay: true, ..plan("relay", "FR", internet.public("relay")) },
        plan("alder", "DE", internet.at_home("alder", Nat::Steady)),
        plan("birch", "FR", internet.at_home("birch", Nat::Steady)),
    ];
    let mut hosters = found(plans);
    hosters.iter_mut().for_each(Hoster::starts);
    let only_alder = "[place]\nhome = [\"DE\"]\nvoters = 1\nallow_degraded = true\n[scale]\nmin = 1\nmax = 1\n";
    let host = deploy(&hosters[1], only_alder);
    until(&hosters, "birch's edge finds it", PATIENT, || hosters[2].http(&host, "/entries").0 == 200);

    // Alder's machine restarts: how long until a request that enters at birch is answered by it again?
    hosters[1].stop();
    until(&hosters, "birch notices", PATIENT, || hosters[2].http(&host, "/entries").0 != 200);
    hosters[1].starts();
    let began = Instant::now();
    until(&hosters, "it serves again", PATIENT, || {
        let (status, by) = hosters[2].http(&host, "/entries");
        status == 200 && (by.is_empty() || hosters[1].id().starts_with(&by) || by == hosters[1].id())
    });
    let path = hosters[2].reaches(&hosters[1]).map(|peer| peer.path);
    eprintln!("figure: from the start of its process until it serves: {:?} ({path:?})", began.elapsed());
    until(&hosters, "directly", PATIENT, || hosters[2].reaches(&hosters[1]).is_some_and(|peer| peer.path == "quic"));
    eprintln!("figure: from the start of its process until it is reached directly: {:?}", began.elapsed());
    assert_eq!(hosters[2].http(&host, "/entries").0, 200);
}

#[test]
fn every_bootstrap_and_relay_dies_and_members_find_each_other_again_by_their_caches() {
    let mut internet = Internet::new();
    let mut plans = vec![Plan { relay: true, ..plan("relay", "FR", internet.public("relay")) }];
    plans.push(plan("alder", "FR", internet.public("alder")));
    plans.push(plan("birch", "FR", internet.public("birch")));
    plans.push(plan("cornel", "FR", internet.at_home("cornel", Nat::Shifting)));
    let mut hosters = found(plans);
    hosters.iter_mut().for_each(Hoster::starts);
    let host = deploy(&hosters[1], THREE_VOTERS);
    let serve = |hosters: &[Hoster]| hosters[1..].iter().all(|hoster| hoster.http(&host, "/entries").0 == 200);
    until(&hosters, "all serve", PATIENT, || serve(&hosters));
    until(&hosters, "all reach each other directly", PATIENT, || all_reach(&hosters, &["quic"]));
    // What is known of peers is on disk within five seconds.
    std::thread::sleep(Duration::from_secs(6));

    hosters[0].stop();
    for _ in 0..20 {
        assert!(serve(&hosters), "nothing that ran stops: {}", hosters[1].log());
        std::thread::sleep(Duration::from_millis(100));
    }
    for at in [1, 3] {
        hosters[at].stop();
        std::thread::sleep(Duration::from_secs(1));
        hosters[at].starts();
        let began = Instant::now();
        until(&hosters, "it is back without any bootstrap node", PATIENT, || {
            all_reach(&hosters, &["quic"]) && serve(&hosters)
        });
        eprintln!("figure: {} is back by its cache and serves: {:?}", hosters[at].name, began.elapsed());
    }
}

#[test]
fn apps_behind_two_nats_reach_each_other_through_the_relay() {
    let mut internet = Internet::new();
    let mut hosters = found(vec![
        Plan { relay: true, ..plan("relay", "FR", internet.public("relay")) },
        plan("alder", "DE", internet.at_home("alder", Nat::Shifting)),
        plan("birch", "NL", internet.at_home("birch", Nat::Shifting)),
    ]);
    hosters.iter_mut().for_each(Hoster::starts);
    let (tenant, wasm) = (&hosters[0], crate::common::root().join("examples/fixtures/exerciser/exerciser.wasm"));
    tenant.has("site/index.html", "a private page");
    let workloads = [
        ("site", "DE", "site.path = 'site'".into()),
        ("caller", "NL", format!("component.path = '{}'", wasm.display())),
    ];
    let [_, caller] = workloads.map(|(app, home, workload)| {
        let place = format!("place = {{ home = ['{home}'], voters = 1 }}");
        tenant.has("app.toml", format!("app = '{app}'\nallow_from = ['caller']\n{workload}\n{place}"));
        until(&hosters, "it has a plan", PATIENT, || tenant.attempt("plan app.toml --node n").code == 0);
        tenant.ask("deploy app.toml --node n")["host"].as_str().unwrap().to_owned()
    });
    let fetch = format!("curl -s -H 'Host: {caller}' '127.0.0.1:8080/fetch?http://site.internal/'");
    until(&hosters, "the page arrives", PATIENT, || hosters[2].tries(&fetch).out.contains("a private page"));
    assert!(all_reach(&hosters, &["relay"]));
}
