use toml_edit::{Array, value};

use super::{Hoster, eventually, refused};

const ALONE: &str = "voters = 1\nallow_degraded = true\n";

#[test]
fn evicted_and_blocked_work_moves_with_its_data_and_the_tenant_sees_why() {
    let mut a = Hoster::founder("");
    let (b, _c) = (a.recruit("b"), a.recruit("c"));
    let host = a.deploy("book", "voters = 3\n[scale]\nmin = 3");
    a.sign(&host, "first");

    let stuck = a.attempt("node evict book --reason 'too noisy' --wait 1");
    assert_eq!(stuck.code, 7, "no node can take over: {}", stuck.err);
    eventually("the tenant sees why", || a.attempt("status book").out.contains("evicted by a: too noisy"));
    a.start();
    assert_eq!(a.apps()[0]["eviction"], "too noisy");
    a.sign(&host, "second");
    let d = a.recruit("d");
    a.ask("node evict book --reason 'too noisy' --wait 3m");
    assert!(a.attempt("node apps").out.contains("was evicted (too noisy)"));
    assert_eq!(d.apps().len(), 1);
    assert!(a.attempt("status book").out.contains("too noisy"));
    let events = a.attempt("events book").out;
    assert!(events.find("Operator d (").unwrap() < events.find("d in d (FR").unwrap(), "{events}");

    a.ask("node evict book --undo");
    b.ask(&format!("tenant block {} --reason unpaid --wait 3m", &a.tenant()[..8]));
    assert_eq!((a.apps().len(), b.apps().len()), (1, 0));
    assert!(a.attempt("status book").out.contains("evicted by b: unpaid"));
    a.serves(&host, "first");
    a.serves(&host, "second");
    a.deploy("next", "voters = 3");
    assert!(b.apps().is_empty());
}

#[test]
fn blocks_and_quotas_survive_a_restart_and_only_the_operator_lifts_them() {
    let mut a = Hoster::founder("");
    let tenant = a.tenant();
    a.ask(&format!("tenant block {tenant} --reason unpaid"));
    a.ask("tenant quota --default --apps 1");
    a.start();
    refused(&a.try_deploy("one", ALONE), "unpaid");
    for command in ["node apps", "tenant quota --default --unlimited"] {
        refused(&a.attempt(&format!("{command} --node {}", a.control)), "only this node's operator");
    }
    refused(&a.attempt(&format!("tenant block {tenant} --reason ''")), "one line");
    refused(&a.attempt("tenant block nobody"), "no tenant");
    refused(&a.attempt("tenant quota --apps 9"), "--default");

    a.ask(&format!("tenant unblock {tenant}"));
    let host = a.deploy("one", ALONE);
    refused(&a.try_deploy("two", ALONE), "your quota");
    a.ask(&format!("tenant quota {tenant} --apps 2"));
    a.deploy("two", ALONE);
    assert_eq!(a.ask(&format!("tenant quota {tenant} --reset"))["tenants"][0]["apps"], 2);
    a.deploy("one", &format!("{ALONE}[env]\nOVER = 'quota'"));
    refused(&a.try_deploy("one", &format!("{ALONE}[resources]\nmemory = '800MiB'")), "your quota");
    a.sign(&host, "still served");
}

#[test]
fn a_fresh_key_leaves_room_for_other_tenants() {
    let a = Hoster::founder("");
    let (b, c) = (a.recruit("b"), a.recruit("c"));
    let large = "voters = 3\n[scale]\nmin = 3\n[resources]\nmemory = '300MiB'";
    a.deploy("one", large);
    refused(&a.try_deploy("two", large), "your quota");
    b.deploy("theirs", large);
    for hoster in [&a, &b, &c] {
        hoster.ask("offer set --memory 2GiB --overcommit");
    }
    a.deploy("two", large);
}

#[test]
fn a_lone_hoster_and_an_upgraded_node_have_no_quota() {
    let mut a = Hoster::founder("");
    let sized = |memory| format!("{ALONE}[scale]\nmin = 1\n[resources]\nmemory = '{memory}MiB'");
    a.deploy("one", &sized(700));
    let b = a.recruit("b");
    b.ask("offer set --nothing");
    std::fs::remove_file(a.file("conditions.json")).unwrap();
    a.start();
    a.deploy("two", &sized(100));
    assert!(a.attempt("doctor").out.contains("no default quota"));
}

#[test]
fn settings_choose_kinds_and_outbound_access() {
    let mut a = Hoster::new("a");
    a.create("mesh found m");
    a.edit(|settings| settings["accept"]["kinds"] = value(Array::from_iter(["Sites"])));
    a.start();
    refused(&a.try_deploy("one", ALONE), "components");
    a.edit(|settings| settings["accept"] = "{ outbound = false }".parse().unwrap());
    a.start();
    a.deploy("one", ALONE);
    let component = "{ path = 'app.wasm', allowed_outbound_hosts = ['https://api.example'] }";
    for app in ["one", "two"] {
        a.person.has("app.toml", format!("app = '{app}'\ncomponent = {component}\n[place]\nhome = ['FR']\n{ALONE}"));
        refused(&a.attempt("deploy app.toml"), "outbound access");
    }
}
