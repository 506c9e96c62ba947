//! Every setting of an app either comes back with a restore or undelete, or is listed as left out.
//!
//! `Capture`, and `Extras` and `Settings` in `node/src/backups`, carry those that come back. The table in
//! `docs/apps/deleting.md` tells tenants of the others.

use std::{collections::BTreeSet, fs, path::Path};

use super::{State, Story};

/// Records that a tenant sets and that come back.
const CAPTURED: [&str; 3] = ["backup-plan/1", "bucket-retention/1", "ports/1"];
/// Records that a tenant sets or relies on, and that a new app gets anew.
const LEFT_OUT: [&str; 2] = ["contract/1", "tls/1"];
/// Records that the nodes keep about their own work, or derive from the data.
const NO_SETTINGS: [&str; 31] = [
    "\\0deployments/1",
    "\\0volume-recovery/1",
    "archive-lag/1",
    "archive/1",
    "backup/1",
    "cache-report/1",
    "cache/1",
    "cron",
    "data/1",
    "deletion/1",
    "failure",
    "group-operation/1",
    "group-part/1",
    "group-report/1",
    "group-visit/1",
    "instance-budget/1",
    "integrity/1",
    "object-lock/1",
    "observations/1",
    "operation-step/1",
    "operation/1",
    "pause/1",
    "release-command",
    "restoring/1",
    "rollout/1",
    "shard-holders/1",
    "shards/1",
    "successor/1",
    "waits/1",
    "webhook/1",
    "health/1",
];

/// A new field does not compile until it is placed here.
#[test]
fn every_part_of_the_state_is_captured_or_left_out() {
    let story = Story::of(3);
    #[rustfmt::skip]
    let State {
        // In a capture. Only the current release is.
        releases, policy, secrets, keys: _,
        // In the extras: the added domains, the budget, and the retention. Deploy tokens are left out.
        authority: _, scaling: _, bucket_retention: _,
        // Records, which the next test lists.
        hosting: _,
        // Left out: the new app gets its own contract, price ceiling, events and stored responses.
        contract: _, rollouts: _, approved_disk: _, history: _, responses: _,
        // No settings.
        format: _, cell: _, mesh: _, tenant: _, tenant_key: _, tenant_lineage: _, line: _, writer: _, rules: _,
        applied: _, time: _, round_trip: _, digest: _, removed: _, members: _, leases: _, tenant_sessions: _,
        data_sessions: _, recovered: _, charter: _, set_backs: _, leap: _, data: _, deletion: _, guard: _, shards: _,
        operation: _, pauses: _, group_operation: _, share: _, cache: _,
    } = &story.state;
    let capture = story.state.capture();
    assert_eq!((&capture.release.workload, &capture.release.policy), (&releases.current().release.workload, policy));
    assert_eq!(capture.secrets.values, secrets.values);
}

#[test]
fn every_record_is_captured_or_left_out() {
    let mut found = BTreeSet::new();
    for sources in ["src", "../app/src"] {
        collect_keys(&Path::new(env!("CARGO_MANIFEST_DIR")).join(sources), &mut found);
    }
    let listed: BTreeSet<_> = [&CAPTURED[..], &LEFT_OUT, &NO_SETTINGS].concat().into_iter().map(String::from).collect();
    let differing: Vec<_> = found.symmetric_difference(&listed).collect();
    assert!(differing.is_empty(), "decide whether a restore brings these back, and list them here: {differing:?}");
}

/// The literal keys of `record!` invocations, and of constants named `KEY`, `PORTS_KEY` or `HEALTH_KEY`.
fn collect_keys(path: &Path, keys: &mut BTreeSet<String>) {
    if path.is_dir() {
        return fs::read_dir(path).unwrap().for_each(|entry| collect_keys(&entry.unwrap().path(), keys));
    }
    if path.ends_with(Path::new(file!()).file_name().unwrap()) {
        return;
    }
    let markers = ["record!(", "const KEY: &str", "const PORTS_KEY: &str", "const HEALTH_KEY: &str"];
    let text = fs::read_to_string(path).unwrap_or_default();
    let declarations = text.lines().filter(|line| markers.iter().any(|marker| line.contains(marker)));
    keys.extend(declarations.filter_map(|line| Some(line.split('"').nth(1).filter(|key| !key.contains(' '))?.into())));
}
