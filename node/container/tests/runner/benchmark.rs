use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::*;

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort();
    times[times.len() / 2]
}

/// A cached start until the port accepts, against `runc run` of `true` in the default bundle of `runc spec`.
#[tokio::test]
#[ignore = "a benchmark: run it with --nocapture"]
async fn cached_start_against_runc_run() {
    let (runner, bundle) = (Runner::new().await, tempfile::tempdir().unwrap());
    let runc = |arguments: &[&str]| {
        assert!(
            Command::new("runc").current_dir(&bundle).arg("--root=state").args(arguments).status().unwrap().success()
        );
    };
    tar::Archive::new(&BASE.1[..]).unpack(bundle.path().join("rootfs")).unwrap();
    runc(&["spec"]);
    let path = bundle.path().join("config.json");
    let mut config: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    config["process"]["terminal"] = json!(false);
    config["process"]["args"] = json!(["true"]);
    fs::write(path, config.to_string()).unwrap();
    let [mut bare, mut start, mut connect] = Default::default();
    // The kernel frees namespaces in the background, which would slow the next run.
    let settle = || tokio::time::sleep(Duration::from_millis(200));
    for _ in 0..21 {
        settle().await;
        measure(&mut bare, async { runc(&["run", &format!("benchmark-{}", std::process::id())]) }).await;
        settle().await;
        measure(&mut start, runner.start(web("p", SERVE))).await;
        for _ in 0..5 {
            measure(&mut connect, async { runner.client.connect("p", None, 80).await.unwrap() }).await;
            assert_eq!(runner.get("p").await, "hello");
        }
        runner.client.kill("p").await.unwrap();
    }
    let [bare, start, connect] = [bare, start, connect].map(median);
    println!(
        "runc run {bare:.1?}, start {start:.1?}, ratio {:.2}, connect {connect:.1?}",
        start.div_duration_f64(bare)
    );
}

async fn measure(times: &mut Vec<Duration>, work: impl Future) {
    let started = Instant::now();
    let _output = work.await;
    times.push(started.elapsed());
}
