//! Follows `docs/operators/https.md` in network namespaces. Needs root, pebble, dig, curl and nftables.

use std::{
    collections::BTreeSet,
    thread::sleep,
    time::{Duration, Instant},
};

use bocage_tls::LocalCa;
use serde_json::{Value, json};

use super::{domain, text};
use crate::common::{hoster::Hoster, network::Internet, nodes::eventually};

const DOMAIN: &str = "shop.example.test";
const INTERNATIONAL: &str = "xn--bcher-kva.example.test";
pub(super) const EXTERNAL_KEY: &str = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";
/// Renewal is due after two thirds of it.
const VALIDITY_SECONDS: u32 = 54;

/// The CA, and the DNS of the rest of the world.
pub(super) fn start_services(services: &mut Hoster, every_name: &str) {
    let (ip, ca) = (services.host().ip.clone(), LocalCa::generate().unwrap());
    let identity = ca.issue(std::slice::from_ref(&ip)).unwrap();
    let config = json!({"pebble": {
        "listenAddress": format!("{ip}:14000"), "managementListenAddress": format!("{ip}:15000"), "httpPort": 80,
        "certificate": "cert.pem", "privateKey": "key.pem", "certificateValidityPeriod": VALIDITY_SECONDS,
        "externalAccountMACKeys": {"kid": EXTERNAL_KEY},
    }});
    services.person.has("root.pem", ca.certificate_pem());
    services.person.has("cert.pem", identity.chain_pem());
    services.person.has("key.pem", identity.key_pem());
    services.person.has("pebble.json", config.to_string());
    let unused = "-http01= -https01= -tlsalpn01= -defaultIPv6=";
    services.spawn(&format!("pebble-challtestsrv {unused} -dns01 {ip}:53 -defaultIPv4 {every_name}"));
    let faults = "PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=30 PEBBLE_AUTHZREUSE=0";
    services.spawn(&format!("env {faults} pebble -strict -config pebble.json -dnsserver {ip}:53"));
    let fetch = format!("curl -sf --cacert root.pem -o issuer.pem https://{ip}:15000/roots/0");
    eventually("the CA is up", || services.tries(&fetch).code == 0);
}

pub(super) fn start_node(hoster: &mut Hoster, command: &str, jurisdiction: &str, services: &Hoster) {
    let (name, ip, ca, root) = (hoster.name, &hoster.host().ip, &services.host().ip, services.person.path("root.pem"));
    hoster.sh(&format!(
        r#"bocage {command} --name {name} --jurisdiction {jurisdiction} --site {name} \
            --cpu 2 --memory 1GiB --disk 4GiB --public {ip} --dns {ip}:53 --acme https://{ca}:14000/dir
        sed -i -e '/^\[acme]/a root = "{}"' -e '/^\[dns]/a resolvers = ["{ca}"]' data/bocage/node/bocage.toml"#,
        root.display()
    ));
    hoster.spawn("bocage node run");
    eventually("the node is ready", || hoster.tries("curl -sf 127.0.0.1:4080/readyz").code == 0);
}

pub(super) fn write_site(machine: &Hoster, page: &str, settings: &str) {
    machine.person.has("www/index.html", page);
    machine.person.has("bocage.toml", format!("app = 'shop'\nsite.path = 'www'\n{settings}"));
}

pub(super) fn dig(laptop: &Hoster, server: &Hoster, name: &str) -> BTreeSet<String> {
    laptop.tries(&format!("dig +short +tries=1 @{} {name}", server.host().ip)).out.lines().map(Into::into).collect()
}

fn addresses(hosters: &[Hoster]) -> BTreeSet<String> {
    hosters.iter().map(|hoster| hoster.host().ip.clone()).collect()
}

fn curl(laptop: &Hoster, edge: &Hoster, arguments: &str) -> String {
    laptop.tries(&format!("curl -sm 10 --cacert issuer.pem --connect-to ::{}: {arguments}", edge.host().ip)).out
}

fn await_page<'a>(laptop: &Hoster, edges: impl IntoIterator<Item = &'a Hoster>, name: &str, page: &str) {
    for edge in edges {
        let fetch = || curl(laptop, edge, &format!("-Lw ' %{{url_effective}} %{{http_version}}' http://{name}/?a=b"));
        eventually(&format!("{} serves {name}", edge.name), || fetch() == format!("{page} https://{name}/?a=b 2"));
    }
}

pub(super) fn await_domain(laptop: &Hoster, name: &str, is_reached: impl Fn(&Value) -> bool) -> Value {
    let began = Instant::now();
    loop {
        let state = domain(&laptop.json("status shop"), name);
        if is_reached(&state) {
            return state;
        }
        assert!(began.elapsed() < Duration::from_secs(90), "{name} stays at {state}");
        sleep(Duration::from_millis(500));
    }
}

#[test]
fn a_custom_domain_serves_https_through_the_loss_of_a_hoster_and_the_ca() {
    let mut internet = Internet::new();
    let [mut services, laptop, mut outsider] =
        ["ca", "laptop", "dogwood"].map(|it| Hoster::on(internet.public(it), it));
    let mut hosters = Vec::from(["alder", "birch", "cornel"].map(|it| Hoster::on(internet.public(it), it)));
    // The CA validates through the edge outside the app, which has to fetch the challenges.
    start_services(&mut services, &outsider.host().ip);
    laptop.person.has("issuer.pem", services.sh("cat issuer.pem"));
    start_node(&mut hosters[0], "mesh found test --zone mesh.test", "FR", &services);
    let join = format!("node join {}", text(&hosters[0].json("mesh invite --uses 3")["invite"]));
    for hoster in &mut hosters[1..] {
        start_node(hoster, &join, "FR", &services);
    }
    start_node(&mut outsider, &join, "DE", &services);

    // Another member claims the domain first, and has it until its owner proves it.
    let squatting =
        format!("place = {{ home = ['DE'], voters = 1, allow_degraded = true }}\ndomains.names = ['{DOMAIN}']");
    write_site(&outsider, "rival", &squatting);
    outsider.sh("bocage deploy");
    eventually("the rival is served", || curl(&laptop, &hosters[0], &format!("http://{DOMAIN}/")) == "rival");

    laptop.sh(&format!("bocage login {}", hosters[0].sh("bocage tenant invite")));
    write_site(&laptop, "one", "place.home = ['FR']");
    let url = laptop.sh("bocage deploy");
    let host = url.trim().strip_prefix("https://").expect(&url).trim_end_matches('/');
    eventually("DNS lists the app's nodes", || dig(&laptop, &outsider, host) == addresses(&hosters));
    await_page(&laptop, &hosters, host, "one");

    let added = laptop.json(&format!("domains add shop {DOMAIN}"));
    assert_eq!(laptop.tries("bocage domains check shop").code, 4);
    assert!(await_domain(&laptop, DOMAIN, |it| it["proven"] == false)["certificate"].is_null());
    let publish = |kind, record: Value| services.sh(&format!("curl -sf -d '{record}' 127.0.0.1:8055/set-{kind}"));
    let txt = &added["records"][1];
    publish("txt", json!({"host": format!("{}.", text(&txt["name"])), "value": txt["value"]}));
    publish("cname", json!({"host": format!("{INTERNATIONAL}."), "target": added["records"][0]["value"]}));
    laptop.sh("bocage domains add shop Bücher.example.test && bocage domains check shop");
    // If the rival's edge has yet to see the proof, the first validation fails and is repeated a minute later.
    await_domain(&laptop, DOMAIN, |it| !it["certificate"].is_null());
    for name in [DOMAIN, INTERNATIONAL] {
        await_page(&laptop, hosters.iter().chain([&outsider]), name, "one");
    }
    let rejected = outsider.tries("bocage deploy");
    assert!(rejected.code == 7 && rejected.err.contains("another tenant owns"), "{}", rejected.err);
    assert!(domain(&outsider.json("domains list shop"), DOMAIN)["certificate"].is_null());

    // The outside edge loads no key and reads no request.
    let metrics =
        |node: &Hoster, name: &str| node.tries(&format!("curl -s 127.0.0.1:4080/metrics | grep '{name}'")).out;
    let expiry = format!("certificate_expiry.*{:.8}", text(&laptop.json("status shop")["cells"][0]["cell"]));
    assert_eq!([&hosters[0], &outsider].map(|node| metrics(node, &expiry).lines().count()), [1, 0]);
    let read = metrics(&outsider, "http_requests.*4xx");
    assert_eq!(curl(&laptop, &outsider, &format!("-o page -w '%{{http_code}}' https://{DOMAIN}/absent")), "404");
    assert_eq!((read.lines().count(), metrics(&outsider, "http_requests.*4xx")), (1, read.clone()));

    // The node that ordered the certificate dies. It is also the first endpoint of an unused invite.
    let first = await_domain(&laptop, DOMAIN, |it| it["certificate"].is_object())["certificate"].clone();
    let ordered = hosters.iter().position(|it| it.json("node status")["node_id"] == first["node_id"]).unwrap();
    let invite = hosters[ordered].sh("bocage tenant invite");
    hosters.remove(ordered).stop();
    let died = Instant::now();
    eventually("DNS drops the dead edge", || dig(&laptop, &outsider, host) == addresses(&hosters));
    println!("the dead edge left DNS after {:?}", died.elapsed());
    await_page(&laptop, hosters.iter().chain([&outsider]), DOMAIN, "one");
    laptop.sh(&format!("bocage login --forget && bocage login {invite}"));
    assert_eq!(laptop.sh("printf two >www/index.html && bocage deploy").trim(), format!("https://{DOMAIN}/"));
    await_domain(&laptop, DOMAIN, |it| it["certificate"]["expires_ms"].as_u64() > first["expires_ms"].as_u64());

    services.stop();
    let failing = await_domain(&laptop, DOMAIN, |it| it["failures"].as_u64() >= Some(1));
    await_page(&laptop, hosters.iter().chain([&outsider]), DOMAIN, "two");
    let status = laptop.sh("bocage status shop");
    assert!(status.contains("renewal failing") && status.contains("cannot reach the CA"), "{status}");
    let later = await_domain(&laptop, DOMAIN, |it| it["failures"].as_u64() > failing["failures"].as_u64());
    assert!(later["retry_ms"].as_u64().unwrap() - failing["retry_ms"].as_u64().unwrap() >= 4_000, "{failing} {later}");

    let drop_peers = format!("ip saddr != {{ {}, 127.0.0.1 }} drop;", laptop.host().ip);
    hosters[0].sh(&format!("nft 'table ip cut {{ chain in {{ type filter hook input priority 0; {drop_peers} }}; }}'"));
    for side in hosters.chunks(1) {
        eventually("each side answers with its own edge", || dig(&laptop, &side[0], host) == addresses(side));
    }
}
