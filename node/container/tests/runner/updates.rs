//! A pod that starts within another, and takes over its unchanged services.

use std::fs;

use bocage_container::Update;
use bocage_workload::ReleaseCommand;

use crate::harness::*;

/// Each start of a service appends a line to a file of its own, which lasts as long as its container.
fn counted(name: &str, script: &str) -> Service {
    service(name, &format!("echo start >>/tmp/starts; echo {name} starts; {script}"))
}

/// `web` serves its version, and both it and `worker` use `db`.
fn shop(pod: &str, web: &str, worker: &str) -> PodSpec {
    let mut db = counted("db", "while sleep 0.2; do echo tick; done & nc -ll -p 5432 -e cat; exit 1");
    db.mounts.push(mount(MountSource::Volume("data".into()), "/data"));
    let needs_db = after("db", Condition::Healthy);
    let web =
        Service { depends_on: needs_db.clone(), ..counted("web", &format!("echo {web} >/www/index.html; {SERVE}")) };
    let worker = Service { depends_on: needs_db, ..counted("worker", &format!("echo worker {worker}; {IDLE}")) };
    let pooled = json!({ "pools_memory": true });
    let options = json!({ "services": { "db": pooled, "web": pooled, "worker": pooled } });
    spec(Launch { volumes: Some("key".into()), ..launch(pod, [db, web, worker]) }, options)
}

fn updating(old: &str, has_room: bool, mut spec: PodSpec) -> PodSpec {
    let mut update = Update::default();
    (update.of, update.has_room) = (old.into(), has_room);
    spec.update = Some(update);
    spec
}

fn migrating(script: &str, mut spec: PodSpec) -> PodSpec {
    spec.launch.app.release_command = Some(ReleaseCommand { service: "web".into(), command: sh(script) });
    spec.launch.run_release_command = true;
    spec
}

async fn starts(runner: &Runner, target: &str) -> usize {
    runner.sh(target, "cat /tmp/starts").await.lines().count()
}

async fn page(runner: &Runner, from: &str, host: &str) -> String {
    runner.sh(from, &format!("wget -qO- {host}")).await
}

/// The containers' directories, mounts and links in the holder.
fn leftovers(runner: &Runner) -> String {
    let holder = host(&format!("pgrep -P {} -f 'pod [a-z0-9]+$'", runner.process.id()));
    let root = format!("/proc/{holder}/root/dev/shm");
    let count = |command: String| host(&format!("{command} | wc -l"));
    [
        count(format!("ls -d {root}/c[0-9]*")),
        count(format!("ls -d {root}/scratch/[0-9]*")),
        count(format!("ls -d {root}/net-*")),
        count(format!("grep ' /dev/shm/c[0-9]' /proc/{holder}/mountinfo")),
        count(format!("grep -E 's[0-9]+-' /proc/{holder}/net/dev")),
    ]
    .join(" ")
}

#[tokio::test]
async fn unchanged_services_keep_running_and_a_web_service_keeps_its_address() {
    let runner = Runner::new().await;
    runner.client.launch(shop("p0", "0", "0")).await.unwrap();
    let (at_first, address) = (leftovers(&runner), runner.sh("p0/db", "grep web /etc/hosts | cut -f1").await);
    let mut session = runner.client.connect("p0", Some("db"), 5432).await.unwrap();
    for release in 1..=3 {
        let (old, new, version) = (format!("p{}", release - 1), format!("p{release}"), release.to_string());
        let spec = updating(&old, true, shop(&new, &version, &version));
        let changes = runner.client.compare(spec.clone()).await.unwrap().unwrap();
        assert_eq!((changes.interrupts, changes.extra_memory_total_bytes()), (false, 512 << 20));
        // The old web service has a connection to the database when the new one takes its address.
        let mut client = runner.client.exec(&old, Exec { command: sh("nc db 5432"), ..Exec::default() }).await.unwrap();
        let mut echo = async || {
            Frame::Stdin(b"a".into()).write(&mut client).await.unwrap();
            assert!(matches!(Frame::read(&mut client).await.unwrap(), Some(Frame::Stdout(data)) if data == b"a"));
        };
        echo().await;
        runner.client.launch(spec).await.unwrap();
        echo().await;
        assert_eq!([runner.get(&old).await, runner.get(&new).await], [(release - 1).to_string(), version.clone()]);
        assert_eq!(page(&runner, &format!("{new}/db"), &address).await, version);

        runner.client.stop(&old).await.unwrap();
        for (from, host) in [("db", &address[..]), ("worker", "web"), ("web", "web")] {
            assert_eq!(page(&runner, &format!("{new}/{from}"), host).await, version, "from {from}");
        }
        assert_has(&runner.sh(&format!("{new}/web"), "nslookup db 127.0.0.11").await, &["10.89.0.2"]);
        runner.expect_log(&new, "tick").await;
        session.write_u8(release).await.unwrap();
        assert_eq!(session.read_u8().await.unwrap(), release);
    }
    assert_eq!(starts(&runner, "p3/db").await, 1);
    assert_eq!(leftovers(&runner), at_first);

    // The new pod supervises what it has inherited.
    runner.sh("p3/db", "echo kept >/data/file; (sleep 0.2; killall nc) >/dev/null 2>&1 &").await;
    runner.expect_log("p3", "db starts").await;
    let events = runner.dir.join("volumes/key/events");
    assert_eq!(fs::read_to_string(&events).unwrap(), "seeded\n");
    runner.client.stop("p3").await.unwrap();
    assert_eq!(fs::read_to_string(events).unwrap(), "seeded\ndetached\n");
    assert_eq!(fs::read_to_string(runner.dir.join("volumes/key/data/file")).unwrap(), "kept\n");
}

#[tokio::test]
async fn a_failed_release_command_starts_no_new_code_and_stops_no_old() {
    let runner = Runner::new().await;
    runner.client.launch(shop("old", "1", "1")).await.unwrap();
    let at_first = leftovers(&runner);
    let failing = migrating("echo a | nc -w 1 db 5432; sleep 1; exit 3", updating("old", true, shop("new", "2", "2")));
    let error = runner.client.launch(failing).await.unwrap_err();
    assert_has(&error.message, &["the release command exited with status 3", "\n  a"]);
    for service in ["db", "web", "worker"] {
        assert_eq!(starts(&runner, &format!("old/{service}")).await, 1, "{service}");
    }
    assert_eq!(leftovers(&runner), at_first);

    runner.client.launch(migrating("true", updating("old", true, shop("new", "2", "2")))).await.unwrap();
    runner.client.stop("old").await.unwrap();
    assert_eq!((runner.get("new").await, starts(&runner, "new/db").await), ("2".into(), 1));
}

#[tokio::test]
async fn services_that_made_way_return_if_the_update_fails_or_is_stopped() {
    let runner = Runner::new().await;
    runner.client.launch(shop("old", "1", "1")).await.unwrap();
    let crashing = updating("old", false, shop("new", "2; exit 1", "2"));
    assert!(runner.client.compare(crashing.clone()).await.unwrap().unwrap().interrupts);
    assert_has(&runner.client.launch(crashing).await.unwrap_err().message, &["service \"web\"", "crash loop"]);
    assert_eq!((runner.get("old").await, starts(&runner, "old/web").await), ("1".into(), 2));

    runner.client.launch(updating("old", true, shop("new", "2", "2"))).await.unwrap();
    assert_eq!(page(&runner, "old/db", "web").await, "2");
    let old = runner.client.report_named("old").await.unwrap().remove(0);
    assert_eq!(Vec::from_iter(old.displaced), ["worker"]);
    runner.client.stop("new").await.unwrap();
    assert_eq!(page(&runner, "old/worker", "web").await, "1");
    let counts =
        [starts(&runner, "old/db").await, starts(&runner, "old/web").await, starts(&runner, "old/worker").await];
    assert_eq!(counts, [1, 2, 3]);
}

#[tokio::test]
async fn an_update_that_leaves_data_which_the_old_release_rejects_fails_promptly_and_can_be_repeated() {
    let runner = Runner::new().await;
    let release = |pod, script: &str| {
        let mut web = service("web", script);
        web.mounts.push(mount(MountSource::Volume("data".into()), "/data"));
        let cron =
            Service { depends_on: after("web", Condition::Healthy), ..service("cron", &format!("{IDLE} #{pod}")) };
        let mut launch = Launch { volumes: Some("key".into()), ..launch(pod, [web, cron]) };
        launch.app.start_timeout_ms = 3_600_000;
        PodSpec::from(launch)
    };
    runner.client.launch(release("old", &format!("[ -e /data/migrated ] && exit 1; {SERVE}"))).await.unwrap();
    let mut failing = updating("old", false, release("new", "touch /data/migrated; exit 2"));
    failing.launch.app.services[0].restart = Restart::Never;
    let failed = tokio::time::timeout(PATIENCE, runner.client.launch(failing)).await.expect("it waits for cron");
    assert_has(&failed.unwrap_err().message, &["service \"web\"", "status 2"]);
    let fixed = runner.client.launch(updating("old", false, release("fixed", SERVE)));
    tokio::time::timeout(PATIENCE, fixed).await.expect("it waits for the old cron").unwrap();
    assert_eq!(runner.get("fixed").await, "hello");
}

#[tokio::test]
async fn services_come_and_go_beside_one_that_stays() {
    let runner = Runner::new().await;
    runner.client.launch(shop("old", "1", "1")).await.unwrap();
    let mut renamed = updating("old", true, shop("new", "1", "1"));
    renamed.options.services.remove("worker");
    renamed.launch.app.services.pop();
    renamed.launch.app.services.insert(0, counted("jobs", SERVE));
    runner.client.launch(renamed).await.unwrap();
    runner.expect_log("old", "stopping, because a new release replaces it").await;
    runner.client.stop("old").await.unwrap();
    let names = runner.sh("new/db", "grep 10.89 /etc/hosts").await;
    assert_eq!(names, "10.89.3.2\tjobs\n10.89.0.2\tdb\n10.89.1.2\tweb");
    assert_eq!([page(&runner, "new/web", "jobs").await, page(&runner, "new/jobs", "web").await], ["hello", "1"]);
    assert_eq!([starts(&runner, "new/db").await, starts(&runner, "new/web").await], [1, 1]);
    // The pool has lost the worker's share.
    let limit = "cat /sys/fs/cgroup/memory/memory.limit_in_bytes /sys/fs/cgroup/memory.max 2>/dev/null";
    assert_eq!(runner.sh("new/db", limit).await, (1 << 30).to_string());
}

#[tokio::test]
async fn both_pods_of_an_update_end_together() {
    for signal in ["stop", "fenced"] {
        let runner = Runner::new().await;
        runner.client.launch(shop("old", "1", "1")).await.unwrap();
        let slow = migrating("echo migrating; sleep 600", updating("old", true, shop("new", "2", "2")));
        let ending = async {
            runner.expect_log("new", "migrating").await;
            if signal == "stop" {
                tokio::try_join!(runner.client.stop("old"), runner.client.stop("new")).unwrap();
            } else {
                fs::write(runner.dir.join("volumes/key/fenced"), "").unwrap();
            }
        };
        let (launched, ()) = tokio::join!(runner.client.launch(slow), ending);
        assert_eq!(launched.unwrap_err().kind, ErrorKind::NotFound);
        eventually("both are gone", async || runner.client.list().await.unwrap().is_empty()).await;
        let events = fs::read_to_string(runner.dir.join("volumes/key/events")).unwrap();
        assert_eq!(events.matches("detached").count(), 1, "{signal}: {events}");
    }
}

#[tokio::test]
async fn a_rootless_runner_updates_a_pod_too() {
    let runner = Runner::with("", Some("nobody:100000:65536\n")).await;
    let pair = |pod, page: &str| {
        PodSpec::from(launch(
            pod,
            [counted("cache", IDLE), service("web", &format!("echo {page} >/www/index.html; {SERVE}"))],
        ))
    };
    runner.client.launch(pair("old", "1")).await.unwrap();
    runner.client.launch(updating("old", true, pair("new", "2"))).await.unwrap();
    runner.client.stop("old").await.unwrap();
    assert_eq!((page(&runner, "new/cache", "web").await, starts(&runner, "new/cache").await), ("2".into(), 1));
}
