//! The history of an app's metrics, as the CLI and a real Prometheus read it.

use std::time::Duration;

use serde_json::Value;

use super::{groups::SHOP, image};
use crate::common::{
    hedge::Demo,
    nodes::{Process, within},
};

/// A sample covers a whole minute, and is then copied to the voters.
const SAMPLED: Duration = Duration::from_mins(3);
const REQUESTS: u64 = 40;
const PROMETHEUS: &str = "scrape_configs:
  - job_name: shop
    scrape_interval: 2s
    static_configs: [{targets: ['127.0.0.1:9464']}]";

/// The minutes in which the database and the web tier were both measured.
fn minutes(report: &Value) -> Vec<&Value> {
    let is_whole = |point: &&Value| ["store", "web"].iter().all(|it| point["services"][it]["memory_bytes"] != 0);
    let has_both = |point: &&Value| point["services"].as_object().unwrap().len() == 2;
    report["usage"]["points"].as_array().unwrap().iter().filter(has_both).filter(is_whole).collect()
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn a_projects_metrics_outlive_its_node_and_prometheus_reads_them_with_a_viewers_token() {
    let (image, mesh) = (image("busybox"), Demo::isolated(4));
    mesh.has("compose.yaml", SHOP.replace("$IMAGE", &image));
    let host = mesh.live("bocage deploy");
    mesh.await_three_copies("shop");
    let token = mesh.sh("bocage tokens create shop --role viewer");
    for _ in 0..REQUESTS {
        mesh.get(0, &host, "/").unwrap();
    }
    let sent = mesh.ask("metrics shop");
    let last_ms = sent["points"].as_array().unwrap().last().unwrap()["time_ms"].as_u64().unwrap();
    let is_complete = |it: &&Value| it["time_ms"].as_u64().unwrap() + 60_000 > last_ms && it["commit_ms"].is_f64();
    within(SAMPLED, "the last request and a commit are sampled", || {
        mesh.sh("bocage exec shop -s store -- dd if=/dev/zero of=/data/file bs=64k count=1 conv=fsync; sleep 2");
        minutes(&mesh.ask("metrics shop")).iter().any(is_complete)
    });
    let before = mesh.ask("metrics shop");
    assert!((REQUESTS..2 * REQUESTS).contains(&before["total"]["requests"].as_u64().unwrap()), "{before}");
    assert!(minutes(&before)[0]["volume_written_bytes_per_second"].is_u64(), "{before}");
    let requests = |service: &str| -> u64 {
        let points = before["usage"]["points"].as_array().unwrap().iter();
        points.filter_map(|it| it["services"][service]["requests"].as_u64()).sum()
    };
    assert!(requests("web") > REQUESTS / 2 && requests("store") == 0, "{before}");
    assert_eq!(before["points"][0]["measured"], false, "the app did not exist yet");

    let database = mesh.host_of("shop");
    mesh.burn(database);
    mesh.await_output("bocage exec shop -s store -- echo back", "back");
    let after = mesh.ask("metrics shop");
    assert_eq!(after["total"]["requests"], before["total"]["requests"]);
    assert!(minutes(&after).starts_with(&minutes(&before)), "{before}\n{after}");

    let viewer = format!("export BOCAGE_TOKEN={}", token.trim());
    mesh.sh(&format!("{viewer}; bocage metrics shop --openmetrics > shop.txt"));
    mesh.sh("promtool tsdb create-blocks-from openmetrics shop.txt data");
    mesh.has("prometheus.yml", PROMETHEUS);
    let _servers = [
        &format!("{viewer}; exec bocage metrics shop --listen 127.0.0.1:9464")[..],
        "exec prometheus --config.file prometheus.yml --storage.tsdb.path data --web.listen-address 127.0.0.1:9090",
    ]
    .map(|script| Process(mesh.shell(script).spawn().unwrap()));
    for query in [
        r#"bocage_app_up{app="shop", job="shop"}"#,
        r#"bocage_service_memory_bytes{service="web", job="shop"} > 0"#,
        r#"max_over_time(bocage_app_commit_seconds{job=""}[1h]) > 0"#,
    ] {
        mesh.await_output(&format!("promtool query instant http://127.0.0.1:9090 '{query}'"), "=>");
    }
}
