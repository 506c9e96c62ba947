use serde_json::json;
use toml_edit::value;

use super::{Hoster, eventually, refused, root};

#[test]
fn a_lone_founder_is_healthy_and_an_isolated_member_is_not() {
    let a = Hoster::founder("");
    assert_eq!(a.ask("doctor")["findings"], json!([]));
    assert_eq!(a.get("/readyz"), "ready\n");
    let mut b = a.recruit("b");
    eventually("the joiner is ready", || b.get("/readyz") == "ready\n");
    b.stop();
    eventually("the founder is isolated", || a.get("/readyz").contains("no peer"));
    refused(&a.attempt("doctor"), "no peer");
    b.start();
    eventually("the founder is ready", || a.get("/readyz") == "ready\n");
}

#[test]
fn doctor_reports_a_missing_runner_and_an_exposed_control_port() {
    let mut a = Hoster::new("a");
    a.create("mesh found m --containers");
    a.edit(|settings| {
        assert!(settings.contains_key("runner"));
        settings["runner"]["socket"] = value("missing.sock");
        settings["listen"]["control"] = value(a.control.replace("127.0.0.1", "0.0.0.0"));
        settings["listen"]["announce"] = format!("['127.0.0.1:{}']", a.port).parse().unwrap();
    });
    a.start();
    refused(&a.attempt("doctor"), "the runner is unavailable");
    refused(&a.attempt("doctor"), "the control port is exposed");
    assert!(a.get("/metrics").contains("\nbocage_runner_down 1\n"));
}

#[test]
fn use_is_measured_and_the_example_alerts_name_real_metrics() {
    let a = Hoster::founder("");
    a.sign(&a.deploy("book", "voters = 1\nallow_degraded = true\n[scale]\nmin = 1"), "first");
    eventually("use is measured", || {
        let used = &a.apps()[0]["used"];
        ["cpu_micros", "memory_bytes", "release_bytes"].iter().all(|key| used[key].as_u64() > Some(0))
    });
    let app = &a.apps()[0];
    assert_eq!(app["tenant_id"], a.tenant());
    assert_eq!(app["reserved"]["memory_bytes"], a.ask("node status")["offer"]["memory_bytes_used"]);

    let metrics = a.get("/metrics");
    let value = |name: &str| -> u64 {
        metrics.lines().find_map(|line| line.strip_prefix(&format!("bocage_{name} "))).expect(name).parse().unwrap()
    };
    for name in ["ready", "raft_replicas{role=\"leader\"}", "instances{state=\"running\"}"] {
        assert_eq!(value(name), 1, "{name}");
    }
    for name in ["raft_entries_applied_total", "disk_sync_duration_seconds_count", "disk_free_bytes"] {
        assert!(value(name) > 0, "{name}");
    }
    let alerts = std::fs::read_to_string(root().join("packaging/alerts.yml")).unwrap();
    let names = alerts.split(|it: char| !it.is_alphanumeric() && it != '_').filter(|it| it.starts_with("bocage_"));
    // This node has no TLS certificate to report on.
    for name in names.filter(|name| !name.starts_with("bocage_certificate_")) {
        assert!(metrics.contains(name), "{name}");
    }
}
