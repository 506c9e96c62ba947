//! Releases that have served before, and volumes that stall or are replaced.

use std::fs;
use std::time::Duration;

use futures::StreamExt;

use crate::harness::*;
use crate::volumes::stateful;

const RECOVER: &str = "until [ -e /data/recovered ]; do sleep 0.1; done";

async fn state(runner: &Runner, service: usize) -> (ServiceState, u32) {
    let pods = runner.client.list().await.unwrap();
    pods.first().map(|pod| (pod.services[service].state, pod.services[service].restarts)).unwrap_or_default()
}

fn touch(runner: &Runner, file: &str) {
    fs::write(runner.dir.join("volumes/key").join(file), "").unwrap();
}

#[tokio::test]
async fn only_a_new_release_times_out_while_it_recovers() {
    let runner = Runner::new().await;
    let script = format!("{RECOVER}; sleep 1; httpd -h /www; until rm /data/crash 2>&-; do sleep 0.1; done");
    let mut launch = stateful(Service { healthcheck: Some(http("/")), ..service("web", &script) });
    launch.app.start_timeout_ms = 100;
    assert_has(&runner.client.start(launch.clone()).await.unwrap_err().message, &["not ready after 0.5 s"]);
    let (resumed, ()) = tokio::join!(runner.client.resume(launch), async {
        runner.expect_log("p", "may be recovering").await;
        touch(&runner, "data/recovered");
    });
    resumed.unwrap();
    touch(&runner, "data/crash");
    eventually("it recovers in one attempt", async || state(&runner, 0).await == (ServiceState::Running, 1)).await;

    let mut stateless = web("q", IDLE);
    stateless.app.start_timeout_ms = 100;
    assert_has(&runner.client.resume(stateless).await.unwrap_err().message, &["not ready after"]);
}

#[tokio::test]
async fn a_crashing_client_does_not_interrupt_its_databases_recovery() {
    let runner = Runner::new().await;
    let mut launch = stateful(service("db", &format!("{RECOVER}; {SERVE}")));
    let client = web("p", &format!("wget -qO- db && {SERVE}")).app;
    launch.app.services.extend(client.services);
    launch.app.ingress = client.ingress;
    let (resumed, ()) = tokio::join!(runner.client.resume(launch), async {
        eventually("it is a crash loop", async || state(&runner, 1).await.1 > 9).await;
        touch(&runner, "data/recovered");
    });
    resumed.unwrap();
    assert_eq!(state(&runner, 0).await, (ServiceState::Running, 0));
}

#[tokio::test]
async fn a_resumed_pod_serves_without_its_failing_side_services() {
    let runner = Runner::new().await;
    let setup = Service { restart: Restart::Never, ..service("setup", "exit 3") };
    let missing = Service { command: Some(vec!["nope".into()]), ..setup.clone() };
    let waiting = |condition| Service { depends_on: after("setup", condition), ..service("web", SERVE) };
    for services in [
        [setup.clone(), service("web", SERVE)],
        [missing, service("web", SERVE)],
        [setup.clone(), waiting(Condition::Completed)],
        [setup.clone(), service("worker", SERVE)],
    ] {
        assert_has(&runner.client.start(launch("p", services.clone())).await.unwrap_err().message, &["setup"]);
        runner.client.resume(launch("p", services)).await.unwrap();
        assert_eq!((state(&runner, 0).await.0, &*runner.get("p").await), (ServiceState::Failed, "hello"));
        runner.client.stop("p").await.unwrap();
    }
    let named = |name: &str| Service { name: name.into(), ..setup.clone() };
    for services in
        [[named("web"), service("side", IDLE)], [named("a"), named("b")], [named("setup"), waiting(Condition::Healthy)]]
    {
        assert_has(&runner.client.resume(launch("p", services)).await.unwrap_err().message, &["status 3"]);
    }

    let mut launch = stateful(service("web", SERVE));
    launch.app.services.push(Service { healthcheck: Some(http("/")), ..service("hung", IDLE) });
    launch.app.start_timeout_ms = 100;
    runner.client.resume(launch).await.unwrap();
    assert_eq!(runner.get("p").await, "hello");
}

#[tokio::test]
async fn checks_that_fail_before_and_during_a_lapse_restart_nothing() {
    let runner = Runner::new().await;
    let dir = runner.dir.join("volumes/key");
    let probe = sh("cd /data; if [ -e sick ]; then touch failed; exit 1; fi; touch passed");
    runner.start(stateful(Service { healthcheck: Some(check(Probe::Command(probe))), ..service("web", SERVE) })).await;
    touch(&runner, "data/sick");
    eventually("a check fails under the lease", async || dir.join("data/failed").exists()).await;
    tokio::time::sleep(Duration::from_millis(500)).await;
    touch(&runner, "unleased");
    tokio::time::sleep(Duration::from_secs(15)).await;
    for file in ["data/passed", "data/sick", "unleased"] {
        fs::remove_file(dir.join(file)).unwrap();
    }
    eventually("a check passes", async || dir.join("data/passed").exists()).await;
    assert_eq!(state(&runner, 0).await, (ServiceState::Running, 0));

    touch(&runner, "data/sick");
    runner.expect_log("p", "was unhealthy").await;
}

#[tokio::test]
async fn a_restore_stops_the_pod_in_order_and_fencing_is_logged() {
    for (cause, log, events) in [
        ("replaced", ["a restore or import", "web stopped"], "seeded\ndetached\n"),
        ("fenced", ["was fenced", "without a grace period"], "aborted\ndetached\n"),
    ] {
        let runner = Runner::new().await;
        runner.start(stateful(graceful("web", "TERM", "1"))).await;
        let lines = runner.client.logs("p").await.unwrap();
        touch(&runner, cause);
        assert_has(&lines.map(|line| line.text).collect::<String>().await, &log);
        assert_has(&fs::read_to_string(runner.dir.join("volumes/key/events")).unwrap(), &[events]);
    }
}

#[tokio::test]
async fn a_stop_ends_the_wait_for_volumes() {
    let runner = Runner::new().await;
    fs::create_dir_all(runner.dir.join("volumes/key")).unwrap();
    touch(&runner, "absent");
    let (resumed, ()) = tokio::join!(runner.client.resume(stateful(service("web", SERVE))), async {
        eventually("it is attaching", async || runner.dir.join("volumes/key/data").exists()).await;
        runner.client.stop("p").await.unwrap();
    });
    assert_eq!(resumed.unwrap_err().kind, ErrorKind::NotFound);
}

mod slow {
    use super::*;

    #[tokio::test]
    #[ignore = "takes over a minute"]
    async fn the_runners_shutdown_honours_a_long_grace_period() {
        let mut runner = Runner::new().await;
        runner.start(stateful(Service { stop_grace_ms: Some(120_000), ..graceful("web", "TERM", "65") })).await;
        let lines = runner.client.logs("p").await.unwrap();
        assert!(runner.signal(Signal::SIGTERM));
        assert!(lines.any(async |line| line.text == "web stopped").await);
    }
}
