//! Every request that a test makes with `Demo::request` or `through` also checks that `status` is true.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::Command,
    sync::Mutex,
    time::{Duration, Instant},
};

use serde_json::Value;

use super::{BOCAGE, hedge::control, said};

/// An app is not healthy once its requests have failed for this long.
const FAILING_MAX: Duration = Duration::from_secs(15);
/// After a longer pause between requests, nothing is known about the time between them.
const GAP_MAX: Duration = Duration::from_secs(6);

/// By node's directory and hostname.
static OUTAGES: Mutex<BTreeMap<(PathBuf, String), Outage>> = Mutex::new(BTreeMap::new());

struct Outage {
    last_failure: Instant,
    next_check: Instant,
    said_healthy: Option<Instant>,
}

/// A status of "healthy" is wrong if a request that was sent after it fails too.
pub(super) fn check(node: &Value, host: &str, sent: Instant, has_failed: bool) {
    let dir = Path::new(node["dir"].as_str().unwrap());
    let (mut outages, key, now) = (OUTAGES.lock().unwrap(), (dir.to_owned(), host.to_owned()), Instant::now());
    outages.retain(|of, it| *of != key || (has_failed && sent - it.last_failure < GAP_MAX));
    if !has_failed {
        return;
    }
    let new = Outage { last_failure: now, next_check: now + FAILING_MAX, said_healthy: None };
    let outage = outages.entry(key.clone()).or_insert(new);
    assert!(outage.said_healthy.is_none_or(|at| at > sent), "{host} is called healthy, but fails at {}", node["edge"]);
    outage.last_failure = now;
    if now < outage.next_check {
        return;
    }
    outage.next_check = now + Duration::from_secs(3);
    drop(outages);
    let (app, config) =
        (host.split('.').next().unwrap(), dir.ancestors().map(|it| it.join("config")).find(|it| it.is_dir()));
    let mut status = Command::new("timeout");
    status.args(["4", BOCAGE, "status", app, "--allow-stale", "--node", control(node)]);
    let status =
        said(status.env("XDG_CONFIG_HOME", config.expect("a demo is in its tenant's home")).output().unwrap()).out;
    if let Some(outage) = OUTAGES.lock().unwrap().get_mut(&key) {
        outage.said_healthy = status.starts_with(&format!("{app} is healthy")).then(Instant::now);
    }
}

#[test]
#[should_panic(expected = "is called healthy")]
fn an_app_that_is_called_healthy_during_an_outage_fails_the_test() {
    let demo = super::hedge::Demo::bare(3);
    let host = demo.live("mkdir shop; touch shop/index.html; bocage deploy shop");
    super::nodes::eventually("the check fails", || {
        check(&demo.nodes()[0], &host, Instant::now(), true);
        false
    });
}
