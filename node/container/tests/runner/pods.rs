use bocage_workload::ReleaseCommand;
use futures::StreamExt;

use crate::harness::*;

#[tokio::test]
async fn two_releases_serve_side_by_side_and_are_adopted() {
    let runner = Runner::new().await;
    runner.start(web("old", SERVE)).await;
    let switching =
        format!("chown -R app /www && su app -c 'echo new >/www/index.html; echo hi >/dev/stdout; {SERVE}'");
    tokio::join!(runner.expect_log("new", "hi"), runner.start(web("new", &switching)));
    runner.start(web("old", "exit 1")).await;
    for _ in 0..20 {
        assert_eq!([runner.get("old").await, runner.get("new").await], ["hello", "new"]);
    }
    runner.expect_log("old", "10.89.0.1").await;
    assert_eq!(runner.client.connect("old", None, 81).await.unwrap_err().kind, ErrorKind::Refused);
    let named = runner.client.report_named("ol").await.unwrap();
    assert!(named.iter().map(|it| &it.status.pod).eq(["old"]));
    runner.client.stop("old").await.unwrap();
    assert_eq!(runner.client.connect("old", None, 80).await.unwrap_err().kind, ErrorKind::NotFound);
    let [pod] = &runner.client.list().await.unwrap()[..] else { panic!("one pod is left") };
    assert_eq!((&*pod.pod, &*pod.label, pod.ready), ("new", "label", true));
    assert!(pod.services[0].memory_bytes > 0 && pod.services[0].cpu_micros > 0);
}

#[tokio::test]
async fn the_description_is_honoured() {
    let runner = Runner::new().await;
    let pairs = |names: &str, value: &str| names.split(' ').map(|name| (name.into(), value.into())).collect();
    let mut app = service("web", "httpd -h /www; cat");
    app.image.config.env = pairs("A B C D", "image");
    app.image.config.user = Some("app".into());
    app.image.config.working_dir = Some("/created".into());
    app.image.layers.push(runner.import(Tar::new().file("src/modules/lib", "image ")).await);
    app.limits.shm_bytes = 1 << 20;
    app.mounts = vec![
        mount(MountSource::Scratch, "/src/modules"),
        mount(MountSource::Files(runner.import(Tar::new().file("data/main", "tree ")).await), "/src"),
        mount(MountSource::Files(runner.import(Tar::new().file("data", "file ")).await), "/etc/app.conf"),
        mount(MountSource::Secret("KEY".into()), "/run/secrets/key"),
        mount(MountSource::Tmpfs, "/run"),
        mount(MountSource::Scratch, "/cache"),
    ];
    let app = Service { env: pairs("B C D", "service"), hostname: Some("box".into()), read_only: true, ..app };
    let app = Service { stdin_open: true, cap_drop: vec!["ALL".into()], cap_keep: vec!["CHOWN".into()], ..app };
    let secrets = vec![("D".into(), b"secret".into()), ("KEY".into(), b"hunter2".into())];
    runner.start(Launch { env: pairs("C D", "app"), secrets, ..launch("p", [app]) }).await;
    for (script, expected) in [
        ("echo $A $B $C $D $PORT $HOME [$KEY]", "image service app secret 80 /home []"),
        ("echo $(id -u) $(id -G) $(hostname) $PWD", "1000 1000 7 box /created"),
        ("cat /src/modules/lib /src/main /etc/app.conf /run/secrets/key", "image tree file hunter2"),
        ("stat -fc %T /run/secrets/key; echo $(($(stat -fc %b*%S /dev/shm)))", "tmpfs\n1048576"),
        ("touch /src/a /run/a /cache/a /tmp/a", "touch: /tmp/a: Read-only file system"),
        ("grep CapBnd /proc/1/status", "CapBnd:\t0000000000000001"),
    ] {
        assert_eq!(runner.sh("p", script).await, expected);
    }
}

#[tokio::test]
async fn services_start_in_dependency_order_and_stop_in_reverse() {
    let runner = Runner::new().await;
    let job = Service { depends_on: after("db", Condition::Healthy), ..service("job", "wget -qO- db; sleep 0.2") };
    let app = Service { depends_on: after("job", Condition::Completed), ..graceful("web", "TERM", "0.2") };
    let mut launch = Launch { run_release_command: true, ..launch("p", [app, job, graceful("db", "USR1", "0")]) };
    launch.app.release_command = Some(ReleaseCommand { service: "web".into(), command: sh("echo migrated") });
    runner.start(launch).await;
    assert_eq!(runner.client.list().await.unwrap()[0].services[1].state, ServiceState::Completed);
    let lines = runner.client.logs("p").await.unwrap();
    runner.client.stop("p").await.unwrap();
    let lines: Vec<_> = lines.filter_map(async |line| (!line.stderr).then_some(line.text)).collect().await;
    assert_eq!(lines, ["hello", "migrated", "web stopped", "db stopped"]);
}

#[tokio::test]
async fn an_app_may_crash_until_its_database_is_up() {
    let runner = Runner::new().await;
    let mut db = service("db", &format!("until [ -e /tmp/go ]; do sleep 0.1; done; {SERVE}"));
    db.image.config.exposed_ports = vec![80];
    let app = service("web", &format!("echo >>/n; echo attempt $(wc -l </n); wget -qO- db && {SERVE}"));
    tokio::join!(runner.start(launch("p", [app, db])), async {
        runner.expect_log("p", "attempt 6").await;
        runner.sh("p/db", "sleep 0.2; touch /tmp/go").await;
    });
    assert_eq!(runner.get("p").await, "hello");
}

#[tokio::test]
async fn crashed_and_unhealthy_services_restart_by_policy() {
    let runner = Runner::new().await;
    let mut app = service("web", "touch /well; httpd -h /www; until rm /crash 2>&-; do sleep 0.1; done; exit 3");
    app.image.config.healthcheck =
        Some(Healthcheck { probe: Probe::Command(sh("cat /well")), ..Healthcheck::default() });
    app.healthcheck = Some(Healthcheck { retries: 2, ..check(Probe::Inherit) });
    runner.start(launch("p", [Service { restart: Restart::OnFailure(Some(2)), ..app }])).await;
    for (script, line, expected) in [
        ("touch /crash", "exited with status 3; restarting", (ServiceState::Running, 1)),
        ("rm /well", "was unhealthy: its health check failed: exit status 1", (ServiceState::Running, 2)),
        ("touch /crash", "exited with status 3; not restarting", (ServiceState::Failed, 2)),
    ] {
        runner.sh("p", script).await;
        runner.expect_log("p", line).await;
        eventually(line, async || {
            let status = &runner.client.list().await.unwrap()[0].services[0];
            (status.state, status.restarts) == expected
        })
        .await;
    }
}

#[tokio::test]
async fn a_start_survives_its_client_but_not_a_stop() {
    let runner = Runner::new().await;
    let never = web("p", "echo waiting; sleep 600");
    tokio::select! {
        () = runner.start(never.clone()) => panic!("it never listens"),
        () = runner.expect_log("p", "waiting") => {}
    }
    assert!(!runner.client.list().await.unwrap()[0].ready);
    let (started, ()) = tokio::join!(runner.client.start(Launch { pod: "q".into(), ..never }), async {
        let _exists = runner.client.logs("q").await.unwrap();
        runner.client.stop("q").await.unwrap();
    });
    assert_eq!(started.unwrap_err().kind, ErrorKind::NotFound);
    runner.sh("p", "httpd -h /www").await;
    eventually("it is ready", async || runner.client.list().await.unwrap()[0].ready).await;
}
