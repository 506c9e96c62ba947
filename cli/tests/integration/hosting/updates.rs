//! Deploys that restart only the services that changed.

use std::{
    collections::BTreeSet,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use serde_json::json;

use super::{groups::django, image, under_load};
use crate::common::{faults::DAEMON, hedge::Demo, nodes::Process};

/// The store appends a line to `/data/starts` whenever it starts.
const SHOP: &str = "name: shop
x-app: &app
  image: $IMAGE
  depends_on: [store]
  stop_signal: SIGKILL
services:
  store:
    image: $IMAGE
    command: sh -c 'echo ${STORE:-1} >> /data/starts; exec httpd -f -h /data'
    stop_signal: SIGKILL
    volumes: ['data:/data']
    environment: [DELAY=$BOCAGE_COMMIT_DELAY]
  web:
    <<: *app
    command: sh -c 'echo web ${CODE:-1}; echo ${CODE:-1} > /www/index.html; exec httpd -f -h /www'
    ports: [80]
    environment: [WEB_KEY]
    mem_limit: 64m
    deploy: {replicas: '${REPLICAS:-1}'}
  worker:
    <<: *app
    command: sh -c 'echo worker ${CODE:-1}; exec sleep 600'
volumes: {data: {}}
x-bocage:
  secrets: {WEB_KEY: generate}
  release_command: sh -c 'echo migrating; ${MIGRATE:-true}'";

fn shop() -> Demo {
    let (image, mesh) = (image("busybox"), Demo::isolated(3));
    mesh.has("compose.yaml", SHOP.replace("$IMAGE", &image));
    mesh
}

fn store_starts(mesh: &Demo) -> String {
    mesh.sh("bocage exec shop -s store -- cat /data/starts").split_whitespace().collect()
}

fn lines_of(mesh: &Demo, service: &str) -> Vec<String> {
    let logs = mesh.sh(&format!("bocage logs shop --service {service}"));
    logs.lines()
        .filter_map(|line| Some(line.split_once(&format!(" {service} "))?.1.rsplit(' ').next()?.into()))
        .collect()
}

#[test]
fn a_deploy_restarts_only_what_changed_and_drops_no_request() {
    let mesh = &shop();
    let host = &mesh.live("bocage deploy");
    let plan: serde_json::Value = serde_json::from_str(&mesh.sh("CODE=2 bocage plan -o json")).unwrap();
    let expected = json!({
        "keep_running": ["store"], "start_beside": ["web"], "stop_first": ["worker"],
        "requests_wait": false, "lacking_memory_bytes": 0,
    });
    assert_eq!(plan["restarts"], expected);

    mesh.indices().for_each(|node| mesh.await_page(node, host, "/", "1"));
    let visit = |node| drop(mesh.request(node, host, "GET /", 60).unwrap());
    under_load(3, visit, || {
        mesh.sh("CODE=2 bocage deploy");
        mesh.tries("CODE=3 MIGRATE=false bocage deploy").failed(7, &["the release command exited with status 1"]);
        mesh.sh("echo new | bocage secrets set shop WEB_KEY");
        assert_eq!(mesh.sh("bocage exec shop -- sh -c 'echo $WEB_KEY'"), "new\n");
        assert_eq!(store_starts(mesh), "1");
        mesh.sh("STORE=2 CODE=2 bocage deploy");
    });
    assert_eq!(store_starts(mesh), "12");
    let worker = mesh.sh("bocage logs shop --service worker");
    assert_eq!(
        worker.lines().filter_map(|line| line.split("| worker ").nth(1)).collect::<Vec<_>>(),
        ["1", "2"],
        "{worker}"
    );
    assert!(!worker.contains("web"), "{worker}");
    mesh.tries("bocage logs shop --service wbe").failed(3, &["choose one of: store, web, worker"]);

    mesh.sh("bocage restart shop");
    assert_eq!(store_starts(mesh), "122");
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn an_update_survives_its_daemon_and_gives_way_to_the_next() {
    let mesh = &shop();
    let host = &mesh.live("bocage deploy");
    let node = mesh.host_of("shop");
    let migrating = |code: u8, command: &str| {
        let script = format!("CODE={code} MIGRATE='echo step {code}; {command}' exec bocage deploy");
        let deploy = Process(mesh.shell(&script).spawn().unwrap());
        mesh.await_output("bocage logs shop", &format!("step {code}"));
        drop(deploy);
    };
    migrating(2, "sleep 8");
    mesh.signal("KILL", &[node], &[DAEMON]);
    mesh.restart(node, &[DAEMON]);
    mesh.await_page(node, host, "/", "2");
    mesh.await_output("bocage status shop", "shop is healthy");

    migrating(3, "sleep 600");
    under_load(3, |node| drop(mesh.request(node, host, "GET /", 60).unwrap()), || mesh.sh("CODE=4 bocage deploy"));
    mesh.await_page(node, host, "/", "4");
    assert_eq!(store_starts(mesh), "1");
    assert!(!mesh.sh("bocage logs shop").contains("worker 3"));
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn without_spare_memory_the_web_service_stops_first_and_requests_wait() {
    let mesh = &shop();
    let host = &mesh.live("bocage deploy");
    let node = mesh.host_of("shop");
    assert!(mesh.sh("CODE=2 bocage plan").contains("starts beside its old self: web"));
    mesh.sh(&format!("bocage offer set --dir {} --memory 1GiB", mesh.field(node, "dir")));
    mesh.await_output("CODE=2 bocage plan", "Requests wait until the new release is ready");
    under_load(3, |node| drop(mesh.request(node, host, "GET /", 60).unwrap()), || mesh.sh("CODE=2 bocage deploy"));
    mesh.await_page(node, host, "/", "2");
    assert!(mesh.sh("bocage logs shop").contains("so web must stop before the new release starts"));
    assert_eq!(store_starts(mesh), "1");
}

#[test]
fn no_part_of_a_group_runs_new_code_before_the_release_command_has_succeeded() {
    let mesh = &shop();
    let host = &mesh.live("REPLICAS=2 bocage deploy");
    let hostnames = mesh.json("status shop")["parts"][0]["instances"]
        .as_array()
        .unwrap()
        .iter()
        .map(|instance| mesh.sh(&format!("bocage exec shop-web --instance {} -- hostname", instance["number"])))
        .collect::<BTreeSet<_>>();
    assert_eq!(hostnames.len(), 2, "{hostnames:?}");
    assert_eq!(mesh.sh("bocage exec shop -s store -- hostname"), "store\n");

    mesh.tries("REPLICAS=2 CODE=2 MIGRATE=false bocage deploy").failed(7, &["the release command exited"]);
    assert!(mesh.tries("bocage rollback shop").err.contains("rolled back already"));
    mesh.sh("REPLICAS=2 CODE=3 bocage deploy");
    mesh.await_page(0, host, "/", "3");
    assert_eq!(store_starts(mesh), "1");
    // The command needs the new store, so that starts first.
    mesh.tries("REPLICAS=2 STORE=4 CODE=4 MIGRATE=false bocage deploy").failed(7, &["All of shop is back"]);
    assert_eq!(store_starts(mesh), "141");
    for service in ["web", "worker"] {
        let versions: BTreeSet<_> = lines_of(mesh, service).into_iter().filter(|it| it.parse::<u8>().is_ok()).collect();
        assert_eq!(Vec::from_iter(versions), ["1", "3"], "{service}");
    }
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn twenty_deploys_of_django_fail_no_request_and_never_restart_postgresql() {
    let compose = django("deploy: {replicas: '${REPLICAS}'}");
    let mesh = &Demo::isolated(3);
    mesh.has("compose.yaml", compose);
    for replicas in [1, 2] {
        let deploy = |edit: &str| {
            format!(
                "(cat $ROOT/cli/tests/images/orders.py; echo '{edit}') >orders.py; REPLICAS={replicas} bocage deploy --name shop{replicas}"
            )
        };
        let host = &mesh.live(&deploy(""));
        let started = format!("bocage exec shop{replicas} -s db -- sh -c 'head -3 $(find /data -name postmaster.pid)'");
        let started_at_first = mesh.sh(&started);
        mesh.indices().for_each(|node| mesh.await_page(node, host, "/", ""));
        let (next, failures) = (AtomicU64::new(0), Mutex::new(Vec::new()));
        let order = |client: usize| {
            let line = format!("POST /order/{}", next.fetch_add(1, Relaxed));
            let result = mesh.request(client % 3, host, &line, 90);
            failures.lock().unwrap().extend(result.err());
        };
        under_load(6, order, || {
            for number in 1..=20 {
                if number == 10 {
                    let failing =
                        deploy("if __name__ == \"__main__\": connection.cursor().execute(\"SELECT missing\")");
                    mesh.tries(&failing).failed(7, &["the release command exited", "missing"]);
                } else {
                    mesh.sh(&deploy(&format!("RELEASE = {number}")));
                }
            }
        });
        let sent = next.into_inner();
        println!("{replicas} replicas: {sent} requests");
        assert_eq!(failures.into_inner().unwrap(), [""; 0]);
        assert_eq!(mesh.get(0, host, "/").unwrap().split(' ').count() as u64, sent);
        assert_eq!(mesh.sh(&started), started_at_first);
    }
}
