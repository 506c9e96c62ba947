//! The timeline, health, stored logs, webhooks and evidence.

use std::{fs, time::Duration};

use serde_json::Value;

use super::image;
use crate::common::{
    Person,
    faults::DAEMON,
    hedge::Demo,
    nodes::{PATIENCE, Process, within},
};

/// A webhook that checks signatures as the guide does, and fails its first request.
const RECEIVER: &str = r#"
import hmac, http.server, itertools
count = itertools.count()
class Hook(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        signed = self.headers["bocage-signature"] == "sha256=" + hmac.new(b"sesame", body, "sha256").hexdigest()
        accepted = next(count) > 0 and signed and self.path == "/in?token=1"
        print(body.decode() if accepted else "rejected", flush=True)
        self.send_response(204 if accepted else 500)
        self.end_headers()
http.server.HTTPServer(("", 8000), Hook).serve_forever()
"#;

fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    within(PATIENCE, what, || {
        is_so() || {
            std::thread::sleep(Duration::from_millis(300));
            false
        }
    });
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub(super) fn await_event(mesh: &Demo, kind: &str, text: &str) {
    let is_it = |event: &Value| event["kind"] == kind && event["message"].as_str().unwrap().contains(text);
    until(&format!("a {kind} event says {text:?}"), || list(&mesh.json("events shop")["events"]).iter().any(is_it));
}

fn await_health(mesh: &Demo, node: usize, state: &str) {
    until(&format!("node {node} lists the app as {state}"), || {
        let apps = mesh.json(&format!("apps --node {}", mesh.field(node, "control")));
        list(&apps).iter().any(|app| app["app"] == "shop" && app["summary"]["health"]["state"] == state)
    });
}

/// The events in a file with one document per line.
fn received(mesh: &Demo, file: &str) -> Vec<Value> {
    let text = fs::read_to_string(mesh.path(file)).unwrap_or_default();
    text.lines()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok())
        .flat_map(|it| list(&it["events"]).to_vec())
        .collect()
}

#[test]
fn the_demo_delivers_webhooks_to_loopback() {
    let mesh = Demo::isolated(3);
    mesh.has("hook.py", RECEIVER);
    let _receiver = Process(mesh.shell("exec python3 hook.py >hook.out 2>hook.err").spawn().unwrap());
    mesh.has("bocage.toml", "app = 'shop'\nsite.path = 'www'\nevents.webhook = 'http://localhost:8000/in?token=1'");
    mesh.sh("mkdir www; echo one >www/index.html; bocage deploy");
    mesh.sh("printf sesame | bocage secrets set shop BOCAGE_WEBHOOK_SECRET; echo two >www/index.html; bocage deploy");
    mesh.await_output("cat hook.out", "release 2");
}

#[test]
fn a_lost_site_shows_in_the_timeline_the_webhook_and_the_evidence() {
    let mesh = Demo::isolated(4);
    // This namespace has no way out. The address belongs to the receiver, and at first to the nodes' own machine.
    mesh.sh("ip addr add 11.0.0.1/32 dev lo");
    mesh.has("hook.py", RECEIVER);
    let _receiver = Process(mesh.shell("exec python3 hook.py >hook.out 2>hook.err").spawn().unwrap());
    mesh.has("bocage.toml", "app = 'shop'\nsite.path = 'www'\nevents.webhook = 'http://11.0.0.1:8000/in?token=1'");
    mesh.sh("mkdir www; echo one >www/index.html; bocage deploy");
    mesh.sh("printf sesame | bocage secrets set shop BOCAGE_WEBHOOK_SECRET");
    until("the address is refused", || mesh.tries("bocage status shop").out.contains("this machine itself"));
    assert_eq!(mesh.sh("cat hook.out"), "");
    mesh.sh("ip addr del 11.0.0.1/32 dev lo; ip route add local 11.0.0.1 dev lo src 127.0.0.1");
    mesh.sh("echo two >www/index.html; bocage deploy");

    for node in mesh.indices() {
        await_health(&mesh, node, "healthy");
        assert!(
            mesh.sh(&format!("bocage events shop --since 1h --node {}", mesh.field(node, "control")))
                .contains("Deployed release 1.")
        );
    }
    let status = mesh.json("status shop");
    let votes = |node: &usize| {
        list(&status["cells"][0]["replicas"]).iter().any(|it| it["node_id"] == mesh.field(*node, "node_id"))
    };
    let host = mesh.host_of("shop");
    let lost = [host].into_iter().chain(mesh.indices()).find(votes).unwrap();
    let through = mesh.indices().find(|node| !votes(node)).unwrap_or((lost + 1) % 4);
    let follow = format!("exec bocage -o json events shop -f --node {} >follow.out", mesh.field(through, "control"));
    let _follower = Process(mesh.shell(&follow).spawn().unwrap());

    mesh.burn(lost);
    await_event(&mesh, "node_lost", mesh.field(lost, "operator"));
    await_event(&mesh, "repaired", "three copies again");
    let timeline = mesh.json("events shop");
    for file in ["follow.out", "hook.out"] {
        until(&format!("{file} has every event since the deploy"), || {
            let received = received(&mesh, file);
            list(&timeline["events"])[1..].iter().all(|event| received.contains(event))
        });
    }
    assert!(received(&mesh, "follow.out").is_sorted_by(|a, b| a["id"].as_u64() < b["id"].as_u64()));
    println!("{}", mesh.sh("bocage events shop"));

    until("the new voters sign", || mesh.tries("bocage evidence shop --out shop.json").code == 0);
    check_evidence(&mesh.sh("cat shop.json"), mesh.field(lost, "node_id"));
}

/// As an auditor with no key and no node.
fn check_evidence(file: &str, lost: &str) {
    let auditor = Person::new();
    auditor.has("real.json", file);
    let report = auditor.asks(&["evidence", "verify", "real.json"]);
    assert_eq!(report["origin"], "created");
    let replicas = || list(&report["holders"]).iter().filter(|it| it["role"] == "replica");
    assert!(replicas().any(|it| it["node_id"] == lost && it["until"].is_string()), "{report}");
    assert_eq!(replicas().filter(|it| it["until"].is_null()).count(), 3);
    let verified = auditor.types(&["evidence", "verify", "real.json", "--tenant", report["tenant"].as_str().unwrap()]);
    assert!(verified.out.contains("Complete from"), "{}", verified.err);
    println!("{}", verified.out);
    auditor.types(&["evidence", "verify", "real.json", "--tenant", lost]).failed(1, &["another tenant"]);
    auditor.has("edited.json", file.replacen("\"site\": \"", "\"site\": \"not ", 1));
    auditor.types(&["evidence", "verify", "edited.json"]).failed(1, &["altered"]);
}

#[test]
fn logs_outlive_a_daemon_and_status_marks_it_while_it_is_down() {
    let mesh = Demo::isolated(3);
    mesh.has("bocage.toml", "app = 'shop'\ncomponent.path = 'exerciser.wasm'");
    // A busy machine may take longer to compile it than a deploy waits.
    let deploy = "cp $ROOT/examples/fixtures/exerciser/exerciser.wasm .; bocage deploy || bocage deploy";
    let host = &mesh.live(deploy);
    until("it prints", || mesh.get(0, host, "/log").is_ok());
    until("it crashes", || mesh.get(0, host, "/panic").is_err_and(|response| response.contains(" 500 ")));
    await_event(&mesh, "crashed", "the app failed");
    await_event(&mesh, "certificate", host);
    until("it is healthy", || mesh.tries("bocage status shop").out.starts_with("shop is healthy. "));
    let stores =
        |node: &usize| mesh.tries(&format!("grep -rq 'first line' {}/logs", mesh.field(*node, "dir"))).code == 0;
    until("the line is stored", || mesh.indices().any(|node| stores(&node)));
    let first = mesh.indices().find(stores).unwrap();
    let (second, survivor) = ((first + 1) % 3, (first + 2) % 3);

    mesh.signal("KILL", &[first], &[DAEMON]);
    await_event(&mesh, "node_lost", mesh.field(first, "operator"));
    until("status marks the replica", || {
        let status = mesh.json("status shop");
        let is_lost = |it: &Value| it["node_id"] == mesh.field(first, "node_id");
        status["health"]["state"] == "degraded"
            && list(&status["cells"][0]["replicas"]).iter().all(|it| it["reachable"] == !is_lost(it))
            && !list(&status["instances"]).iter().any(|it| is_lost(it) && it["state"] == "running")
    });
    println!("{}", mesh.sh("bocage status shop; bocage apps"));

    mesh.signal("KILL", &[second], &[DAEMON]);
    await_health(&mesh, survivor, "down");
    let without_quorum = mesh.tries("bocage events shop");
    assert!(without_quorum.out.contains("stopped responding") && without_quorum.err.contains("no quorum"));

    mesh.restart(first, &[DAEMON]);
    await_event(&mesh, "node_returned", mesh.field(first, "operator"));
    for flags in ["", "--since 1h"] {
        until("the line is back", || mesh.tries(&format!("bocage logs shop {flags}")).out.contains("first line"));
    }
    assert!(!mesh.sh("bocage logs shop --since $(date -uIns)").contains("first line"));
    mesh.tries("bocage logs shop --since soon").failed(2, &["10m"]);
    println!("{}", mesh.sh("bocage events shop"));
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn crashes_jobs_a_failover_and_a_recovery_are_recorded() {
    let busybox = image("busybox");
    let mesh = Demo::isolated(3);
    mesh.has(
        "bocage.toml",
        format!(
            "app = 'shop'
        cron = [{{ name = 'sweep', schedule = '*/5 * * * * *', command = 'exit 3' }}]
        [container]\nimage = '{busybox}'
        command = 'echo booted; httpd -h /www; until rm /www/crash 2>/dev/null; do sleep 1; done; exit 9'"
        ),
    );
    mesh.sh("bocage deploy; bocage budget shop '5 EUR'; bocage exec shop -- touch /www/crash");
    await_event(&mesh, "crashed", "status 9");
    await_event(&mesh, "job_failed", "sweep");
    await_event(&mesh, "budget", "EUR");
    let first = mesh.host_of("shop");
    mesh.burn(first);
    await_event(&mesh, "failover", "No committed data was lost.");

    mesh.burn((first + 1) % 3);
    await_health(&mesh, (first + 2) % 3, "down");
    assert!(mesh.tries("bocage status shop").err.contains("shop is down. Only 1 of 3 copies"));
    assert_eq!(mesh.json("status shop --allow-stale")["health"]["state"], "down");
    until("it is recovered", || mesh.tries("bocage recover shop --yes --accept-fork").code == 0);
    await_event(&mesh, "recovered", "are lost");
    until("the survivor cannot sign alone", || mesh.tries("bocage evidence shop").err.contains("--confirm"));
    mesh.sh("bocage evidence shop --confirm -o json >shop.json");
    mesh.tries("bocage evidence verify shop.json").failed(1, &["one operator"]);
    assert_eq!(mesh.json("evidence verify shop.json --allow-single-operator")["origin"], "recovered");
    println!("{}", mesh.sh("bocage events shop"));
}
