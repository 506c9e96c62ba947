//! Counting, throttling, the limit per client and the access log on the demo.

use std::fs;

use serde_json::Value;

use crate::common::{
    Person,
    hedge::{self, Demo},
    nodes::eventually,
};

const FILE_BYTES: usize = 300_000;

#[test]
fn a_download_is_throttled_counted_and_logged_and_a_busy_client_gets_429() {
    let demo = Demo::bare(3);
    let (edge, host, dir) = (&demo.nodes()[0], &demo.nodes()[2], demo.field(2, "dir"));
    let set = demo.ask(&format!("offer set --bandwidth 1Mbit/s --dir {dir}"));
    assert_eq!(set["bandwidth_bytes_per_second"], 125_000);
    let path = demo.dir(2).join("bocage.toml");
    let added = "[edge]\nrequests_per_second = 1\ntrusted_proxies = ['127.0.0.1']\n[control]\nmetrics_by_app = true\n";
    fs::write(&path, fs::read_to_string(&path).unwrap() + added).unwrap();
    hedge::kill(host);
    let _again = demo.start_again(host);

    demo.has("shop/public/index.html", "open");
    demo.has("shop/public/file.bin", "x".repeat(FILE_BYTES));
    demo.has("shop/bocage.toml", "app = 'shop'\n[site]\npath = 'public'\n[place]\nhome = ['DE']\nvoters = 1");
    eventually("another node's plan shows the rate", || {
        demo.attempt("plan shop").out.contains("throttled above 1 Mbit/s")
    });
    let name = demo.ask("deploy shop")["host"].as_str().unwrap().to_owned();
    assert_eq!(hedge::through(edge, &name, "GET", "/file.bin?token=secret").unwrap().len(), FILE_BYTES);

    let total = demo.ask("metrics shop")["total"].take();
    let sent = total["sent_bytes"].as_u64().unwrap();
    assert!((300_000..305_000).contains(&sent) && total["throttled_bytes"].as_u64() > Some(0), "{total}");
    assert_eq!(demo.ask(&format!("node apps --dir {dir}"))[0]["traffic"]["sent_bytes"], sent);
    let scrape = |node| demo.sh(&format!("curl -s {}/metrics", hedge::control(node)));
    let is_series = |it: &str| it.starts_with("bocage_app_sent_bytes_total{") && it.ends_with(&format!(" {sent}"));
    eventually("the counter has it", || scrape(host).lines().any(is_series));
    assert!(!scrape(edge).contains("bocage_app_sent"));

    let log = demo.sh("bocage logs shop --access --since 1h -o json");
    let last: Value = serde_json::from_str(log.lines().last().unwrap()).unwrap();
    assert!(last["path"] == "/file.bin" && last["client"] == "127.0.0.1" && last["sent_bytes"] == FILE_BYTES, "{log}");
    let has_log = |node| {
        let mut files = fs::read_dir(demo.dir(node).join("logs/1")).into_iter().flatten();
        files.any(|it| it.unwrap().path().extension().is_some_and(|it| it == "access"))
    };
    assert_eq!([0, 1, 2].map(has_log), [false, false, true]);
    let stranger = Person::new();
    stranger.ask("login");
    let lift = format!("offer set --bandwidth unlimited --node {}", hedge::control(host));
    stranger.attempt(&lift).failed(5, &["operator"]);

    let heads = |client: &str, count: u32| {
        let url = format!("{}/?[1-{count}]", demo.field(2, "edge"));
        demo.sh(&format!("curl -sI -H 'Host: {name}' -H 'X-Forwarded-For: {client}' '{url}'"))
    };
    let busy = heads("2001:db8::1", 50);
    assert!(busy.starts_with("HTTP/1.1 200") && busy.contains("HTTP/1.1 429") && busy.contains("retry-after: 1"));
    assert!(heads("2001:db8:0:1::1", 1).starts_with("HTTP/1.1 200"));

    demo.ask("rm shop --purge --yes");
    eventually("the access log is erased", || !has_log(2));
}
