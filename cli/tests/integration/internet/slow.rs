//! Key rotation and tenant-wide S3 endpoints, in network namespaces. Needs root, pebble, dig, curl and boto3.

use std::{thread::sleep, time::Duration};

use serde_json::json;

use super::{
    guide::{await_domain, dig, start_node, start_services, write_site},
    text,
};
use crate::common::{
    hoster::Hoster,
    network::Internet,
    nodes::{eventually, within},
};

const DOMAIN: &str = "shop.example.test";

/// The CA, a tenant's machine and four nodes. The CA resolves every name to the second node.
fn start(internet: &mut Internet) -> (Hoster, Hoster, [Hoster; 4]) {
    let [mut services, laptop] = ["ca", "laptop"].map(|it| Hoster::on(internet.public(it), it));
    let mut hosters = ["alder", "birch", "cornel", "dogwood"].map(|it| Hoster::on(internet.public(it), it));
    start_services(&mut services, &hosters[1].host().ip);
    laptop.person.has("issuer.pem", services.sh("cat issuer.pem"));
    start_node(&mut hosters[0], "mesh found test --zone mesh.test", "FR", &services);
    let join = format!("node join {}", text(&hosters[0].json("mesh invite --uses 3")["invite"]));
    for hoster in &mut hosters[1..] {
        start_node(hoster, &join, "FR", &services);
    }
    laptop.sh(&format!("bocage login {}", hosters[0].sh("bocage tenant invite")));
    (services, laptop, hosters)
}

#[test]
#[ignore = "starts four nodes and a CA"]
fn a_tenant_wide_key_works_over_https_at_the_node_that_it_names() {
    let mut internet = Internet::new();
    let (_services, laptop, hosters) = start(&mut internet);
    let (ip, node) = (&hosters[1].host().ip, &hosters[1].json("node status")["node_id"]);
    let key = laptop.json(&format!("bucket keys create --tenant --gateway {node}"));
    let host = format!("s3-{}.mesh.test", text(node));
    assert_eq!(key["endpoint"], format!("https://{host}"));
    eventually("DNS has the node's address", || dig(&laptop, &hosters[3], &host) == [ip.clone()].into());
    laptop.person.has("key.json", key.to_string());
    let clients = crate::common::root().join("cli/tests/buckets");
    laptop.sh(&format!(
        "AWS_EC2_METADATA_DISABLED=true AWS_CA_BUNDLE=issuer.pem no_proxy='*' /usr/bin/python3 -B {}/secure.py {ip}",
        clients.display()
    ));
    assert!(laptop.sh(&format!("curl -s --connect-to ::{ip}: http://{host}/")).contains("needs HTTPS"));
}

#[test]
#[ignore = "waits for a drain and two renewals"]
fn a_departure_replaces_the_account_key_and_keeps_its_uri() {
    let mut internet = Internet::new();
    let (services, laptop, hosters) = start(&mut internet);
    write_site(&laptop, "one", "");
    laptop.sh("bocage deploy");
    let txt = &laptop.json(&format!("domains add shop {DOMAIN}"))["records"][1];
    let record = json!({"host": format!("{}.", text(&txt["name"])), "value": txt["value"]});
    services.sh(&format!("curl -sf -d '{record}' 127.0.0.1:8055/set-txt"));
    laptop.sh("bocage domains check shop");
    let expiry = |after| {
        await_domain(&laptop, DOMAIN, |it| it["certificate"]["expires_ms"].as_u64() > after)["certificate"]["expires_ms"]
            .as_u64()
    };
    expiry(None);
    let (before, members) = (laptop.json("domains list shop"), laptop.json("status shop")["cells"].to_string());
    let leaver = hosters.iter().rfind(|it| members.contains(text(&it.json("node status")["node_id"]))).unwrap();
    leaver.sh("bocage node drain");
    let rollovers = || hosters.iter().map(|it| it.sh("cat log").matches("replaced the key of").count()).sum::<usize>();
    within(Duration::from_mins(2), "the account has a new key", || {
        sleep(Duration::from_secs(1));
        rollovers() > 0
    });
    expiry(expiry(None));
    assert!(before["accounts"][0].is_string() && before["accounts"] == laptop.json("domains list shop")["accounts"]);
    assert_eq!(rollovers(), 1);
}
