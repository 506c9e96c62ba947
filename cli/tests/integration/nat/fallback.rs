//! A firewall that drops UDP for a while.

use std::{thread::sleep, time::Duration};

use super::{
    PATIENT, Plan, all_reach,
    hosters::{found, until},
    plan,
};
use crate::common::{
    hedge::{Demo, through},
    hoster::Hoster,
    network::{Internet, Nat},
    nodes::within,
};

const BLOCK_UDP: &str =
    "nft 'table inet wall { chain in { type filter hook input priority 0; ip protocol udp drop; }; }'";
const ALLOW_UDP: &str = "nft delete table inet wall";
/// Longer than a QUIC handshake may take. A dial that began under the block could otherwise succeed after it.
const QUIC_DIALS_END: Duration = Duration::from_secs(6);

impl Demo {
    fn all_links_use(&self, path: &str) -> bool {
        self.indices().all(|node| {
            let said = self.tries(&format!("bocage doctor --node {} -o json", self.field(node, "control")));
            let health: serde_json::Value = serde_json::from_str(&said.out).unwrap();
            (0..2).all(|peer| health["peers"][peer]["path"] == path)
        })
    }

    fn has_tcp_links(&self) -> bool {
        self.indices().any(|node| {
            let status = self.json(&format!("node status --node {}", self.field(node, "control")));
            let mut addresses = status["addresses"].as_array().unwrap().iter();
            let port = addresses.find_map(|it| Some(it.as_str()?.split_once("/tcp/")?.1)).unwrap();
            !self.sh(&format!("ss -tnH state established sport = :{port}")).is_empty()
        })
    }
}

#[test]
fn links_return_from_tcp_to_quic_and_no_request_fails() {
    let mesh = Demo::isolated(3);
    mesh.sh("cp $ROOT/examples/guestbook/guestbook.wasm .");
    mesh.has("app.toml", "app = 'guestbook'\ncomponent.path = 'guestbook.wasm'\nscale = { min = 1, max = 1 }");
    let deployed = mesh.json("deploy app.toml");
    let all_serve = || {
        mesh.nodes().iter().all(|node| through(node, deployed["host"].as_str().unwrap(), "GET", "/entries").is_some())
    };

    mesh.sh(BLOCK_UDP);
    within(PATIENT, "the links fall back", || all_serve() && mesh.all_links_use("tcp") && all_serve());
    sleep(QUIC_DIALS_END);
    assert!(mesh.has_tcp_links());

    mesh.sh(ALLOW_UDP);
    within(PATIENT * 3, "only QUIC is left", || {
        assert!(all_serve());
        sleep(Duration::from_millis(200));
        mesh.all_links_use("quic") && !mesh.has_tcp_links()
    });
}

/// `found` gives out only the relay's QUIC address.
fn add_tcp_address(hoster: &Hoster, table: &str, key: &str) {
    hoster.edit(|settings| {
        let addresses = settings[table][key].as_array_mut().unwrap();
        let tcp = addresses.get(0).unwrap().as_str().unwrap().replace("/udp/", "/tcp/").replace("/quic-v1", "");
        addresses.push(tcp);
    });
}

#[test]
fn nodes_behind_nats_stay_reachable_after_their_relay_links_move_to_quic() {
    let mut internet = Internet::new();
    let relay = internet.public("relay");
    let at_relay = |script: &str| {
        let output = relay.command("sh").args(["-c", script]).output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
        output.stdout
    };
    let mut hosters = found(vec![
        Plan { relay: true, ..plan("relay", "FR", relay.clone()) },
        plan("alder", "FR", internet.at_home("alder", Nat::Shifting)),
        plan("birch", "FR", internet.at_home("birch", Nat::Shifting)),
    ]);
    add_tcp_address(&hosters[0], "listen", "announce");
    hosters[1..].iter().for_each(|it| add_tcp_address(it, "mesh", "bootstrap"));
    let relay_links_use =
        |all: &[Hoster], path: &str| all[1..].iter().all(|it| it.reaches(&all[0]).is_some_and(|it| it.path == path));

    at_relay(BLOCK_UDP);
    hosters.iter_mut().for_each(Hoster::starts);
    until(&hosters, "TCP is used", PATIENT, || relay_links_use(&hosters, "tcp") && all_reach(&hosters, &["relay"]));
    sleep(QUIC_DIALS_END);

    at_relay(ALLOW_UDP);
    until(&hosters, "only QUIC is left", PATIENT * 3, || {
        relay_links_use(&hosters, "quic") && at_relay("ss -tnH state established not src 127.0.0.1").is_empty()
    });
    // Circuits on the closed connections are gone, so this needs a new reservation.
    sleep(Duration::from_secs(1));
    let took = until(&hosters, "they reach each other again", PATIENT, || all_reach(&hosters, &["relay"]));
    eprintln!("figure: from the close of TCP until the relayed link is back, less 1 s: {took:?}");
}
