use bocage_workload::ReleaseCommand;

use crate::harness::*;

async fn expect_failures(runner: &Runner, cases: &[(Launch, &[&str])]) {
    let cases = cases.iter().enumerate().map(async |(index, (launch, parts))| {
        let error = runner.client.start(Launch { pod: format!("p{index}"), ..launch.clone() }).await.unwrap_err();
        assert_has(&error.message, &[*parts, &["service \"web\""]].concat());
        assert_eq!(error.kind, ErrorKind::App, "{error}");
    });
    futures::future::join_all(cases).await;
    assert_eq!(runner.client.list().await.unwrap(), []);
}

fn changed(change: impl FnOnce(&mut Service)) -> Launch {
    let mut launch = web("p", SERVE);
    change(&mut launch.app.services[0]);
    launch
}

#[tokio::test]
async fn a_failed_start_names_its_cause() {
    let runner = Runner::new().await;
    let broken = Tar::new().file("foreign", "\x7fELF????").file("crlf", "#!/bin/sh\r\n");
    let broken = broken.entry(EntryType::Regular, "plain", 0o644, 0, b"").link(EntryType::Symlink, "data", "plain");
    let broken = runner.import(broken).await;
    let program = |name: &str| {
        changed(|it| {
            it.image.layers.push(broken.clone());
            it.command = Some(vec![name.into()]);
        })
    };
    let mut migration = Launch { run_release_command: true, ..web("p", SERVE) };
    migration.app.release_command =
        Some(ReleaseCommand { service: "web".into(), command: sh("echo no table; exit 4") });
    let cases: &[(_, &[_])] = &[
        (web("p", "seq 30; exit 7"), &["status 7", "crash loop", "lines:\n  11\n", "\n  30"]),
        (web("p", "true"), &["status 0", "foreground"]),
        (migration, &["release command exited with status 4", "no table"]),
        (program("nope"), &["\"nope\" is not in the image"]),
        (program("/plain"), &["not executable", "chmod"]),
        (program("/foreign"), &["wrong architecture"]),
        (program("/crlf"), &["line endings"]),
        (changed(|it| it.user = Some("ghost".into())), &["no user \"ghost\""]),
        (changed(|it| it.image.architecture = "s390x".into()), &["s390x", "--platform"]),
        (changed(|it| it.mounts.push(mount(MountSource::Secret("KEY".into()), "/key"))), &["\"KEY\" is not set"]),
        (changed(|it| it.mounts.push(mount(MountSource::Files(broken.clone()), "/x"))), &["not a regular file"]),
        (changed(|it| it.mounts.push(mount(MountSource::Tmpfs, "/www/index.html"))), &["a file on a file"]),
    ];
    expect_failures(&runner, cases).await;
    assert_has(&runner.client.start(web("../p", SERVE)).await.unwrap_err().message, &["invalid pod name"]);
}

#[tokio::test]
async fn a_helper_that_exits_with_status_0_has_completed_and_is_run_again() {
    let runner = Runner::new().await;
    let always = |name, script| Service { restart: Restart::Always, ..service(name, script) };
    runner.start(launch("p", [always("web", SERVE), always("helper", "true")])).await;
    eventually("it has completed twice", async || {
        let report = runner.client.report().await.unwrap().remove(0);
        let helper = &report.status.services[1];
        helper.state == ServiceState::Completed && helper.restarts > 0 && report.repeating.contains("helper")
    })
    .await;
}

#[tokio::test]
async fn a_service_that_exits_with_status_0_and_helps_none_fails_the_start() {
    let runner = Runner::new().await;
    let worker = Service { restart: Restart::Always, ..service("worker", "true") };
    assert_has(&runner.client.start(launch("p", [worker])).await.unwrap_err().message, &["status 0", "foreground"]);
}

#[tokio::test]
async fn a_timeout_says_what_was_missing() {
    let mut cases: [(_, &[_]); _] = [
        (web("p", "httpd -f -p 8080"), &["not listen on port 80", "port to 8080"]),
        (web("p", "httpd -f -p 127.0.0.1:80"), &["127.0.0.1:80 only", "0.0.0.0:80"]),
        (changed(|it| it.healthcheck = Some(check(Probe::Command(sh("echo no; exit 2"))))), &["status 2\n", "\"no\""]),
        (web("p", IDLE), &["not listen on any port"]),
        (changed(|it| it.healthcheck = Some(http("/up"))), &["GET /up returned status 404"]),
    ];
    for (launch, _) in &mut cases {
        launch.app.start_timeout_ms = 6_000;
    }
    expect_failures(&Runner::new().await, &cases).await;
}

#[tokio::test]
#[ignore = "takes 20 s"]
async fn a_wrong_port_fails_before_the_timeout() {
    expect_failures(&Runner::new().await, &[(web("p", "httpd -f -p 8080"), &["\"web\": it does not listen"])]).await;
}
