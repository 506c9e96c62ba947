//! Compose files whose replicas become several apps.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use serde_json::Value;

use super::{image, under_load};
use crate::common::{
    faults::{DAEMON, RUNNER, VOLUMES},
    hedge::{Demo, control},
    nodes::{PATIENCE, Process, within},
};

/// The page `/` is the web version, and the store's version when the web service started.
pub(super) const SHOP: &str = "name: shop
services:
  store:
    image: $IMAGE
    command: sh -c 'echo ${STORE:-1} > /data/version; echo store is up; exec httpd -f -h /data'
    volumes: ['data:/data']
    networks: {default: {aliases: [db]}}
    environment: [SHARED, PRIVATE]
    healthcheck: {test: wget -qO- 127.0.0.1/version, interval: 1s}
  web:
    image: $IMAGE
    command: sh -ec '${BEFORE:-true}; test -z $$BROKEN; echo ${WEB:-1} $$(wget -qO- db/version) > /www/index.html;
      echo web is up; exec httpd -f -h /www'
    ports: [80]
    environment: [SHARED, BOCAGE_URL]
    depends_on: {store: {condition: service_healthy}}
    deploy: {replicas: '${REPLICAS:-2}'}
volumes: {data: {}}
x-bocage:
  secrets: {SHARED: generate, PRIVATE: generate}";

fn shop() -> Demo {
    let (image, mesh) = (image("busybox"), Demo::isolated(3));
    mesh.has("compose.yaml", SHOP.replace("$IMAGE", &image));
    mesh
}

/// A Django app with its database. `scaling` is one more line for its web service.
pub(super) fn django(scaling: &str) -> String {
    format!(
        "name: shop
services:
  db: {{image: '{}', volumes: ['data:/data']}}
  web:
    image: {}
    command: python3 -m gunicorn --preload --threads 16 --bind :8000 orders:application
    volumes: ['./orders.py:/orders.py:ro']
    environment: [BOCAGE_HOST, SECRET_KEY]
    ports: [8000]
    depends_on: [db]
    {scaling}
volumes: {{data: {{}}}}
x-bocage:
  secrets: {{SECRET_KEY: generate}}
  release_command: python3 /orders.py",
        image("postgres"),
        image("django")
    )
}

fn texts<'a>(list: &'a Value, field: &str) -> Vec<&'a str> {
    list.as_array().into_iter().flatten().filter_map(|it| it[field].as_str()).collect()
}

fn store_version(mesh: &Demo) -> String {
    mesh.sh("bocage exec shop -s store -- cat /data/version").trim().into()
}

#[test]
fn an_app_keeps_its_data_and_url_when_it_gets_replicas_and_when_it_loses_them() {
    let mesh = shop();
    let other = mesh.live("mkdir shop-web; echo other > shop-web/index.html; bocage deploy shop-web");
    let host = mesh.live("REPLICAS=1 bocage deploy");
    let identity = "bocage exec shop -- sh -c 'echo $BOCAGE_URL $SHARED; wget -qO- db/kept'";
    mesh.sh("bocage exec shop -s store -- sh -c 'echo kept > /data/kept'");
    let before = mesh.sh(identity);

    mesh.sh("bocage configure shop-web --allow-from shop; bocage budget shop 20 EUR");
    let plan = mesh.ask("plan");
    assert_eq!(plan["parts"][0]["scale_min"], 2);
    assert!(plan["warnings"].to_string().contains("allows shop, but not its new part"), "{plan}");
    assert_eq!(mesh.live("bocage deploy"), host);
    assert_eq!(mesh.sh(identity), before);
    assert_eq!(mesh.sh("bocage exec shop -- sh -c 'wget -qO- $BOCAGE_URL'"), "1 1\n");
    assert_eq!(texts(&mesh.ask("ls"), "part_of"), ["shop"]);
    let tier = &mesh.ask("status shop")["parts"][0];
    assert_eq!(tier["secrets"], serde_json::json!(["SHARED"]));
    assert_eq!(tier["billing"]["budget"]["limit_micros"], 20_000_000);
    mesh.indices().for_each(|node| mesh.await_page(node, &host, "/", "1 1"));

    assert_eq!(mesh.live("REPLICAS=1 bocage deploy"), host);
    assert_eq!(mesh.sh(identity), before);
    assert_eq!(texts(&mesh.ask("ls"), "app"), ["shop", "shop-web"]);
    mesh.await_page(0, &other, "/", "other");
}

#[test]
fn a_failed_or_interrupted_deploy_leads_back_to_the_old_release() {
    let mesh = shop();
    let host = mesh.live("bocage deploy");
    let plan: Value = serde_json::from_str(&mesh.sh("WEB=2 bocage plan -o json")).unwrap();
    assert_eq!([&plan["restarts"]["keep_running"][0], &plan["restarts"]["start_beside"][0]], ["store", "web"]);
    // A restart would lose this file.
    mesh.sh("bocage exec shop -s store -- touch /tmp/a; WEB=2 bocage deploy; bocage exec shop -s store -- ls /tmp/a");

    let said = ["shop-web: the new release did not start", "All of shop is back on release 2"];
    mesh.tries("STORE=3 BEFORE=false bocage deploy").failed(7, &said);
    assert_eq!(store_version(&mesh), "1");
    let releases = mesh.ask("releases shop");
    assert_eq!(texts(&releases[1]["changes"], "setting"), ["content", "content of shop-web"]);
    assert_eq!(releases[2]["reverted"], true);
    assert!(mesh.tries("bocage rollback shop").err.contains("rolled back already"));
    mesh.await_page(0, &host, "/", "2 1");

    let deploy = Process(mesh.shell("STORE='4; sleep 999' exec bocage deploy").spawn().unwrap());
    mesh.await_output("bocage status shop", "A deploy is under way in shop, step 1 of 2");
    drop(deploy);
    mesh.sh("bocage rollback shop");
    assert_eq!(store_version(&mesh), "1");
    mesh.await_output("bocage status shop", "shop is healthy");

    mesh.sh("bocage rollback shop --to 1 --no-wait");
    mesh.await_page(0, &host, "/", "1 1");
}

#[test]
fn a_tier_serves_while_its_database_is_down() {
    let (image, mesh) = (image("busybox"), Demo::isolated(4));
    // The store is not healthy again until the test has ended.
    let hanging = "test ! -e /data/hang || sleep 999; echo store is up";
    mesh.has("compose.yaml", SHOP.replace("$IMAGE", &image).replace("echo store is up", hanging));
    let host = mesh.live("bocage deploy");
    mesh.await_three_copies("shop");
    mesh.sh("bocage exec shop -s store -- sh -c 'touch /data/hang; sync'");
    let database = mesh.host_of("shop");
    let others: Vec<_> = mesh.indices().filter(|node| *node != database).collect();
    for node in &others {
        mesh.await_page(*node, &host, "/", "1 1");
    }

    mesh.burn(database);
    for node in others {
        mesh.await_page(node, &host, "/", "1 1");
    }
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn an_interrupted_split_is_visible_and_rollbacks_cross_a_split() {
    let mesh = shop();
    let host = mesh.live("REPLICAS=1 bocage deploy");
    // Only in one pod is the store in the pod's own subnet.
    let together = "ping -c1 -W1 db | grep -q 10.89";
    mesh.tries(&format!("BEFORE='{together}' bocage deploy")).failed(7, &["back on release 1"]);
    assert_eq!(texts(&mesh.ask("ls"), "app"), ["shop"]);

    let deploy = Process(mesh.shell(&format!("BEFORE='{together} || sleep 999' exec bocage deploy")).spawn().unwrap());
    mesh.await_output("bocage status shop", "A deploy is under way");
    drop(deploy);
    mesh.await_output("bocage status shop", "A deploy is under way in shop-web");
    mesh.await_page(0, &host, "/", "1 1");
    mesh.sh("bocage rollback shop");
    within(PATIENCE, "the tier is gone", || texts(&mesh.ask("ls"), "app") == ["shop"]);

    mesh.sh("WEB=2 bocage deploy; REPLICAS=1 WEB=3 bocage deploy; bocage rollback shop");
    mesh.await_page(0, &host, "/", "2 1");
    mesh.sh("bocage rollback shop");
    mesh.await_page(0, &host, "/", "1 1");
    assert_eq!(texts(&mesh.ask("ls"), "app"), ["shop"]);
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn a_change_ends_although_its_command_and_the_main_apps_node_are_gone() {
    let (image, mesh) = (image("busybox"), Demo::isolated(4));
    mesh.has("compose.yaml", SHOP.replace("$IMAGE", &image));
    let host = mesh.live("bocage deploy");
    mesh.await_three_copies("shop");
    mesh.sh("echo 1 | bocage secrets set shop OTHER; STORE=2 BEFORE=false bocage deploy --no-wait");
    mesh.await_output("bocage events shop", "The deploy failed: shop-web: it did not start");
    assert_eq!(store_version(&mesh), "1");

    // Node 0 is the CLI's.
    let victim = mesh.host_of("shop").max(1);
    mesh.sh("STORE=3 WEB=3 BEFORE='sleep 8' bocage deploy --no-wait");
    mesh.await_output("bocage status shop", "A deploy is under way in shop-web");
    mesh.burn(victim);
    mesh.await_page(0, &host, "/", "3 3");
    within(PATIENCE, "the operation is done", || mesh.ask("status shop")["group_operation"]["state"] == "done");
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn a_deploy_waits_for_every_replica_and_is_undone_if_the_last_one_crashes() {
    // With more nodes than voters, the main app's leader may see only what the tier shows to all.
    let (image, mesh) = (image("busybox"), Demo::isolated(5));
    mesh.has("compose.yaml", SHOP.replace("$IMAGE", &image));
    mesh.live("bocage deploy");
    let releases = || -> Vec<_> {
        let status = mesh.ask("status shop-web");
        let serving = status["instances"].as_array().unwrap().iter().filter(|it| it["state"] == "running");
        serving.map(|it| it["release"].as_u64().unwrap()).collect()
    };
    within(PATIENCE, "both replicas serve", || releases() == [1, 1]);
    let last = mesh.sh("bocage exec shop -- hostname");
    let only_there = |command| format!("BEFORE='if [ `hostname` = {} ]; then {command}; fi'", last.trim());

    mesh.sh(&format!("WEB=2 {} bocage deploy", only_there("sleep 15")));
    assert_eq!(releases(), [2, 2]);

    mesh.tries(&format!("STORE=3 WEB=3 {} bocage deploy", only_there("sleep 5; false")))
        .failed(7, &["shop-web", "All of shop is back on release 2"]);
    assert_eq!(store_version(&mesh), "1");
    within(PATIENCE, "both replicas are back", || releases() == [4, 4]);
    assert!(mesh.sh("bocage exec shop -- cat /www/index.html").starts_with('2'));
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn a_secret_of_the_tier_leaves_the_database_running_and_a_restart_does_not() {
    let (image, mesh) = (image("busybox"), Demo::isolated(3));
    let compose =
        SHOP.replace("BOCAGE_URL]", "KEY]").replace("{SHARED: generate,", "{KEY: generate, SHARED: generate,");
    mesh.has("compose.yaml", compose.replace("$IMAGE", &image));
    mesh.live("bocage deploy");
    let marks = || mesh.sh("bocage exec shop -s store -- ls /tmp");
    mesh.sh("bocage exec shop -s store -- touch /tmp/mark; echo new | bocage secrets set shop KEY");
    assert_eq!(mesh.sh("bocage exec shop -- sh -c 'echo $KEY'"), "new\n");
    assert_eq!(marks(), "mark\n");
    mesh.sh("bocage restart shop");
    assert_eq!(marks(), "");
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn a_node_that_has_just_lost_its_replica_still_finds_the_tier() {
    let (image, mesh) = (image("busybox"), Demo::isolated(5));
    mesh.has("compose.yaml", SHOP.replace("$IMAGE", &image));
    mesh.live("REPLICAS=5 bocage deploy");
    let instances = || mesh.ask("status shop-web")["instances"].as_array().unwrap().len();
    within(PATIENCE, "every node has a replica", || instances() == 5);
    mesh.sh("bocage scale shop --min 1 --max 1");
    let ask_all = || {
        for node in 0..5 {
            let status = mesh.sh(&format!("bocage --node {} status shop", control(&mesh.said["nodes"][node])));
            assert!(!status.contains("no app runs"), "{status}");
        }
    };
    within(PATIENCE, "one is left", || {
        ask_all();
        instances() == 1
    });
    ask_all();
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn commands_treat_a_group_as_one_app() {
    let mesh = shop();
    let host = mesh.live("bocage deploy");
    let in_both =
        |name| mesh.sh(&format!("for s in store web; do bocage exec shop -s $s -- sh -c 'echo ${name}'; done"));
    let logs = mesh.sh("bocage logs shop");
    assert!(logs.contains("store is up") && logs.contains("web is up"), "{logs}");
    mesh.await_output("bocage bill shop", "shop-web");
    assert_eq!(texts(&mesh.ask("bill")["subtotals"], "app"), ["shop"]);
    mesh.ask("budget shop 20EUR");
    assert_eq!(mesh.ask("budget shop-web")["budget"]["limit_micros"], 20_000_000);
    let viewer = mesh.sh("bocage tokens create shop --name ada --role viewer");
    let seen = mesh.sh(&format!("BOCAGE_TOKEN={} bocage ls -o json; bocage tokens revoke shop ada >&2", viewer.trim()));
    assert_eq!(serde_json::from_str::<Value>(&seen).unwrap(), mesh.ask("ls"));
    for command in ["rm shop-web --yes", "rollback shop-web", "deploy --name shop-web"] {
        mesh.attempt(command).failed(4, &["part of shop"]);
    }

    mesh.sh("echo new | bocage secrets set shop-web SHARED");
    assert_eq!(in_both("SHARED"), "new\nnew\n");
    mesh.tries("echo 1 | bocage secrets set shop BROKEN").failed(7, &["shop-web did not restart"]);
    assert_eq!(in_both("BROKEN"), "\n\n");
    mesh.sh("bocage configure shop --env A=b; bocage restart shop");
    assert_eq!(in_both("A"), "b\nb\n");

    let token = mesh.sh("bocage tokens create shop --role deployer");
    mesh.sh(&format!("WEB=2 BOCAGE_TOKEN={} bocage deploy; bocage tokens revoke shop ci", token.trim()));
    mesh.await_page(0, &host, "/", "2 1");
    assert_eq!(mesh.ask("tokens list shop-web"), serde_json::json!([]));

    for (count, expected) in [(0, [0, 0]), (3, [1, 3])] {
        mesh.ask(&format!("scale shop --min {count} --max {count}"));
        let status = mesh.ask("status shop");
        assert_eq!([&status["scale_max"], &status["parts"][0]["scale_max"]], expected);
    }

    mesh.ask("rm shop --yes");
    within(PATIENCE, "no app is left", || texts(&mesh.ask("ls"), "app").is_empty());
    mesh.ask("undelete shop");
    mesh.await_page(0, &host, "/", "2 1");
    mesh.attempt("rollback shop").failed(4, &["no earlier release"]);
    mesh.sh("WEB=3 bocage deploy; bocage rollback shop");
    mesh.await_page(0, &host, "/", "2 1");
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn a_deleted_group_comes_back_from_the_one_node_that_kept_its_disk() {
    let mesh = shop();
    let host = mesh.live("bocage deploy");
    mesh.await_three_copies("shop");
    let first = mesh.ask("status shop")["cells"][0]["cell"].clone();
    mesh.sh("bocage exec shop -s store -- sh -c 'echo kept > /data/note; sync'; bocage rm shop --yes");
    within(PATIENCE, "no app is left", || texts(&mesh.ask("ls"), "app").is_empty());
    for node in [0, 1] {
        mesh.burn(node);
        mesh.restart(node, &[VOLUMES, RUNNER, DAEMON]);
    }
    mesh.await_output("bocage apps --deleted | grep -c 'kept until'", "2");

    mesh.await_output("bocage undelete shop", &host);
    mesh.await_page(0, &host, "/", "1 1");
    assert_eq!(mesh.sh("bocage exec shop -s store -- cat /data/note"), "kept\n");

    let cell = mesh.ask("status shop")["cells"][0]["cell"].clone();
    let purged = mesh.tries(&format!("bocage rm {cell} --purge --yes")).err;
    assert!(purged.contains("the deleted shop-web stays until it expires"), "{purged}");
    within(PATIENCE, "no app is left", || texts(&mesh.ask("ls"), "app").is_empty());

    let refused = mesh.tries(&format!("bocage rm {first} --purge --yes"));
    assert!(refused.code != 0 && refused.err.contains("each erases its copy when it expires"), "{}", refused.err);
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn an_export_holds_the_whole_group_and_its_copy_calls_only_itself() {
    let mesh = shop();
    let production = mesh.live("bocage deploy");
    mesh.sh("bocage configure shop --env A=b; bocage export shop shop.bocage");
    let import = Process(mesh.shell("exec bocage import shop.bocage --name staging").spawn().unwrap());
    mesh.await_output("bocage ls", "staging-web");
    drop(import);
    let staging = mesh.live("bocage import shop.bocage --name staging");
    mesh.await_page(0, &staging, "/", "1 1");
    mesh.await_output("bocage status staging", "staging is healthy");

    let identity = |app| mesh.sh(&format!("bocage exec {app} -- sh -c 'echo $SHARED $A, $PRIVATE'"));
    assert_eq!(identity("staging"), identity("shop"));
    assert!(mesh.sh("bocage exec staging -- sh -c 'echo $BOCAGE_URL'").contains(&staging));
    mesh.sh("bocage exec staging -s store -- sh -c 'echo copy > /data/version'");
    assert_eq!(mesh.sh("bocage exec staging -- wget -qO- db/version"), "copy\n");
    assert_eq!(store_version(&mesh), "1");

    // A copy of the copy has the first names in its files.
    mesh.sh("bocage rm staging --yes");
    within(PATIENCE, "only shop is left", || texts(&mesh.ask("ls"), "app").len() == 2);
    let third = mesh.live("bocage undelete staging --name third");
    mesh.sh("WEB=2 bocage deploy --name third");
    mesh.await_page(0, &third, "/", "2 1");
    mesh.await_page(0, &production, "/", "1 1");
    assert_eq!(texts(&mesh.ask("ls"), "app"), ["shop", "shop-web", "third", "third-web"]);
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn django_grows_to_three_operators_and_no_commit_is_lost_with_the_databases_node() {
    let compose = django("x-bocage: {scale: {max: 3, target_concurrency: 2, cooldown: 10m}}");
    let mesh = &Demo::isolated(4);
    mesh.has("compose.yaml", compose);
    let host = &mesh.live("cp $ROOT/cli/tests/images/orders.py .; bocage deploy");
    let operators = || {
        std::thread::sleep(Duration::from_millis(500));
        let status = mesh.json("status shop");
        let instances = status["parts"][0]["instances"].as_array().into_iter().flatten();
        instances.filter(|it| it["state"] == "running").map(|it| it["operator"].as_str()).collect::<BTreeSet<_>>().len()
    };
    assert_eq!(operators(), 1);
    mesh.await_three_copies("shop");
    let database = mesh.host_of("shop");
    let edge = |client: usize| (database + 1 + client % 3) % 4;

    let (next, may_fail, acknowledged) = (AtomicU64::new(0), AtomicBool::new(false), Mutex::new(BTreeMap::new()));
    let order = |client| {
        let number = next.fetch_add(1, Relaxed);
        match mesh.request(edge(client), host, &format!("POST /order/{number}"), 90) {
            Ok(instance) => drop(acknowledged.lock().unwrap().insert(number, instance)),
            Err(error) => assert!(may_fail.load(Relaxed), "{error}"),
        }
    };
    under_load(9, order, || {
        within(PATIENCE, "three operators run it", || operators() == 3);
        within(PATIENCE, "each has committed", || {
            acknowledged.lock().unwrap().values().collect::<BTreeSet<_>>().len() == 3
        });
        may_fail.store(true, Relaxed);
        mesh.burn(database);
        let lost_at = next.load(Relaxed);
        within(PATIENCE, "commits resume", || acknowledged.lock().unwrap().range(lost_at..).count() >= 50);
    });

    let stored = mesh.get(edge(0), host, "/").unwrap();
    let stored: BTreeSet<u64> = stored.split(' ').map(|it| it.parse().unwrap()).collect();
    let acknowledged = acknowledged.into_inner().unwrap();
    println!("{} of {} orders were acknowledged", acknowledged.len(), next.into_inner());
    assert_eq!(acknowledged.keys().find(|it| !stored.contains(it)), None);
}

#[test]
fn a_container_without_room_for_its_remote_instance_gets_a_warning() {
    let (image, mesh) = (image("busybox"), Demo::isolated(3));
    mesh.has("bocage.toml", format!("app = 'shop'\ncontainer.image = '{image}'\nplace.away = ['NZ']"));
    for command in ["plan", "deploy", "status shop"] {
        let said = mesh.sh(&format!("bocage {command} 2>&1"));
        assert!(said.contains("no instance in NZ") && said.contains("Set scale.max to 2"), "{said}");
    }
    assert!(!mesh.sh("bocage scale shop --max 2; bocage status shop").contains("Set scale.max"));
}
