//! Services that are slow or unhealthy.

use crate::harness::*;

async fn unhealthy(runner: &Runner) -> Vec<String> {
    let services = runner.client.services("p").await.unwrap();
    assert!(services.iter().all(|it| it.status.restarts == 0 && it.status.last_exit.is_none()));
    services.into_iter().filter(|it| it.unhealthy.is_some()).map(|it| it.status.name).collect()
}

#[tokio::test]
async fn an_unhealthy_service_fails_a_start_only_if_something_needs_it() {
    let runner = Runner::new().await;
    let side = Service { healthcheck: Some(http("/")), ..service("side", IDLE) };
    runner.start(launch("p", [service("web", SERVE), side.clone()])).await;
    assert_eq!(unhealthy(&runner).await, ["side"]);
    runner.sh("p/side", "httpd -h /www").await;
    eventually("it recovers", async || unhealthy(&runner).await.is_empty()).await;

    let waiting = Service { depends_on: after("side", Condition::Healthy), ..service("web", SERVE) };
    for other in [waiting, Service { name: "side2".into(), ..side.clone() }] {
        let mut launch = launch("q", [side.clone(), other]);
        launch.app.start_timeout_ms = 2_000;
        assert_has(&runner.client.start(launch).await.unwrap_err().message, &["service \"side", "not ready after"]);
    }
}

#[tokio::test]
async fn an_unhealthy_service_that_would_not_restart_keeps_running() {
    let runner = Runner::new().await;
    let healthcheck = Some(check(Probe::Command(sh("[ ! -e /sick ]"))));
    runner.start(launch("p", [Service { healthcheck, restart: Restart::Never, ..service("web", SERVE) }])).await;
    for (script, expected) in [("touch /sick", 1), ("rm /sick", 0)] {
        runner.sh("p", script).await;
        eventually(script, async || unhealthy(&runner).await.len() == expected).await;
        assert_eq!(runner.get("p").await, "hello");
    }
}

#[tokio::test]
async fn the_start_timeout_grows_along_dependencies() {
    let healthcheck = Some(Healthcheck { start_period_ms: 500, ..http("/") });
    let db = Service { healthcheck, ..service("db", IDLE) };
    let app = Service { name: "web".into(), depends_on: after("db", Condition::Healthy), ..db.clone() };
    let mut launch = launch("p", [app, db]);
    launch.app.start_timeout_ms = 100;
    assert_has(&Runner::new().await.client.start(launch).await.unwrap_err().message, &["not ready after 2 s"]);
}

/// `sleep` as PID 1 reaps nothing, so an orphan would stay.
#[tokio::test]
async fn a_killed_check_or_command_leaves_no_orphans_and_does_not_go_on() {
    let runner = Runner::new().await;
    let hang = "(tail -f /dev/null; touch /went-on) | cat; touch /went-on";
    let probe = Probe::Command(sh(&format!("rm /hang || exit 0; {hang}")));
    let healthcheck = Some(Healthcheck { timeout_ms: 2_000, retries: 100, ..check(probe) });
    runner.start(launch("p", [Service { healthcheck, ..service("db", IDLE) }])).await;
    let left = async || runner.sh("p", "ps -o comm | grep -cE 'tail|cat'; ls / | grep -E 'hang|went-on'").await;
    runner.sh("p", "touch /hang").await;
    eventually("nothing is left of the check", async || left().await == "0").await;
    let command = session(&runner, hang, None).await;
    eventually("the command hangs", async || left().await == "2").await;
    drop(command);
    eventually("nothing is left of the command", async || left().await == "0").await;
    assert_eq!(runner.sh("p", "ps -o ppid | grep -cx ' *1'").await, "0");
}

mod slow {
    use super::*;

    #[tokio::test]
    #[ignore = "takes 25 s"]
    async fn declared_ports_may_open_long_before_the_public_one() {
        let runner = Runner::new().await;
        let mut launch = web("p", &format!("httpd -p 22; httpd -p 9000; sleep 25; {SERVE}"));
        launch.app.services[0].image.config.exposed_ports = vec![22];
        runner.start_with(launch, json!({ "services": { "web": { "ports": [9000] } } })).await;
        assert_eq!(runner.get("p").await, "hello");
    }
}
