//! Autoscaling, parking and scheduled jobs.

use std::{
    collections::BTreeSet,
    net::TcpStream,
    time::{Duration, Instant},
};

use serde_json::Value;

use super::{image, under_load};
use crate::common::{
    faults::DAEMON,
    hedge::Demo,
    nodes::{PATIENCE, Process, eventually, within},
    root,
};

fn deploy_probe(mesh: &Demo, settings: &str) -> String {
    let probe = root().join("examples/fixtures/probe/probe.wasm");
    mesh.has("bocage.toml", format!("app = 'shop'\ncomponent.path = '{}'\n{settings}", probe.display()));
    mesh.live("bocage deploy")
}

fn await_status(mesh: &Demo, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
    let mut status = Value::Null;
    within(PATIENCE, what, || {
        std::thread::sleep(Duration::from_millis(100));
        status = mesh.json("status shop");
        holds(&status)
    });
    status
}

fn states(status: &Value) -> Vec<&Value> {
    status["instances"].as_array().into_iter().flatten().map(|it| &it["state"]).collect()
}

/// Returns the node with the lease.
fn await_parked(mesh: &Demo) -> usize {
    let status = await_status(mesh, "the app is parked", |it| states(it) == ["parked"]);
    mesh.indices().find(|node| status["instances"][0]["node_id"] == mesh.field(*node, "node_id")).unwrap()
}

fn timed<T>(what: &str, work: impl FnOnce() -> T) -> T {
    let (began, result) = (Instant::now(), work());
    println!("{what}: {:?}", began.elapsed());
    result
}

#[test]
fn load_takes_an_app_to_several_operators_and_back_and_the_bill_shows_it() {
    let mesh = &Demo::isolated(4);
    let host = &deploy_probe(mesh, "[scale]\nmax = 4\ntarget_concurrency = 4\ncooldown = '5s'");
    mesh.indices().for_each(|node| mesh.await_page(node, host, "/", "ok"));
    mesh.sh("bocage budget shop 0 EUR");
    // POST, because an edge would repeat a GET that failed.
    let post = |client: usize, path: &str| drop(mesh.request(client % 4, host, &format!("POST {path}"), 90).unwrap());
    let running = |status: &Value| states(status).iter().filter(|it| **it == "running").count();
    let peak = under_load(
        1,
        |_| mesh.indices().for_each(|node| post(node, "/add/0/visits")),
        || {
            let peak = under_load(
                32,
                |client| post(client, "/sleep/500"),
                || {
                    let held = await_status(mesh, "the budget holds it", |it| it["scaling"]["limited_by"] == "budget");
                    assert_eq!(states(&held), ["running"]);
                    mesh.sh("bocage budget shop none");
                    timed("first added instance", || await_status(mesh, "it grows", |it| running(it) > 1));
                    eventually("status names the limit", || mesh.sh("bocage status shop").contains("limited by max"));
                    await_status(mesh, "four instances run", |it| running(it) == 4)
                },
            );
            await_status(mesh, "one instance is left", |it| states(it) == ["running"]);
            peak
        },
    );

    let operator = |it: &Value| it["operator"].as_str().unwrap().to_owned();
    let hosts: BTreeSet<_> = peak["instances"].as_array().unwrap().iter().map(operator).collect();
    let bill = mesh.json("bill shop");
    let lines = bill["lines"].as_array().unwrap().iter();
    let paid = lines.filter(|it| it["item"] == "instance" && it["amount_micros"].as_u64() > Some(0));
    assert_eq!((hosts.len(), paid.map(operator).collect()), (4, hosts), "{bill}");
}

#[test]
fn a_parked_component_wakes_without_a_quorum_and_outlives_its_host() {
    let mesh = &Demo::isolated(4);
    let settings = "[scale]\nmin = 0\ncooldown = '2s'";
    let host = &deploy_probe(mesh, settings);
    for edge in mesh.indices() {
        mesh.await_page(edge, host, "/", "ok");
        await_parked(mesh);
        assert_eq!(
            timed("component wake", || mesh.request(edge, host, "POST /add/0/n", 90)),
            Ok((edge + 1).to_string())
        );
    }
    await_parked(mesh);
    deploy_probe(mesh, &format!("env.WORD = 'new'\n{settings}"));
    assert_eq!(mesh.get(0, host, "/env/0/WORD").unwrap(), "new");
    await_parked(mesh);
    mesh.sh("bocage scale shop --min 1; bocage scale shop --min 0 --max 0; bocage scale shop --max 2");
    let copy = mesh.live("bocage export shop >/dev/null; bocage import shop*.tar --name copy");
    mesh.await_page(0, &copy, "/get/0/n", "4");

    let holder = await_parked(mesh);
    let others: Vec<_> = mesh.indices().filter(|node| *node != holder).collect();
    mesh.signal("STOP", &others, &[DAEMON]);
    let alone = mesh.get(holder, host, "/");
    mesh.signal("CONT", &others, &[DAEMON]);
    assert_eq!(alone.unwrap(), "ok");

    let holder = await_parked(mesh);
    mesh.signal("KILL", &[holder], &[DAEMON]);
    mesh.await_page((holder + 1) % 4, host, "/get/0/n", "4");
}

#[test]
fn each_tick_runs_on_one_instance() {
    let mesh = &Demo::isolated(3);
    let host = &deploy_probe(
        mesh,
        "scale.min = 3\n[[cron]]\nschedule = '*/2 * * * * *'\npath = '/add/0/ticks'\n[[cron]]\nname = 'bad'\nschedule = '*/4 * * * * *'\npath = '/trap'",
    );
    let runs = |node| mesh.get(node, host, "/get/0/ticks").map_or(0, |count| count.parse::<u64>().unwrap());
    within(PATIENCE, "the job runs", || runs(0) >= 6);
    let counted = runs(0);
    let status = await_status(mesh, "a failure shows", |it| {
        it["cron"][1]["result"].as_str().is_some_and(|it| it.starts_with("failed"))
    });
    let tick = |time: &Value| time.as_u64().unwrap() / 2_000;
    assert!(
        counted <= tick(&status["cron"][0]["last_ms"]) - tick(&status["releases"][0]["deployed_ms"]),
        "{counted}: {status}"
    );

    let oldest = mesh.indices().find(|node| status["instances"][0]["node_id"] == mesh.field(*node, "node_id")).unwrap();
    let before = runs(0);
    mesh.signal("KILL", &[oldest], &[DAEMON]);
    within(PATIENCE, "another instance takes over", || runs((oldest + 1) % 3) > before + 2);
}

#[test]
fn requests_sessions_and_jobs_wake_a_parked_container() {
    let busybox = image("busybox");
    let mesh = &Demo::isolated(3);
    let deploy = |script: &str, volume: &str, cron: &str| {
        let service = format!(
            "image: '{busybox}', command: [sh, -c, '{script}'], ports: [80], stop_signal: SIGKILL, volumes: [{volume}]"
        );
        mesh.has("compose.yaml", format!("name: shop\nservices: {{web: {{{service}}}}}\nvolumes: {{data: {{}}}}\nx-bocage: {{scale: {{min: 0, cooldown: 2s}}, cron: [{cron}]}}"));
        "bocage deploy"
    };
    let serve = "test x$$TOKEN != xbad || exit 4; echo up >/www/index.html; exec httpd -f -h /www";
    let host = &mesh.live(deploy(serve, "", ""));
    let parked = || {
        let holder = await_parked(mesh);
        let runner = bocage_container::Client::new(mesh.dir(holder).join("runner.sock"));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        eventually("the pod is gone", || runtime.block_on(runner.list()).unwrap().is_empty());
        holder
    };
    let holder = parked();
    assert_eq!(timed("container wake", || mesh.get(holder, host, "/")).unwrap(), "up");
    parked();
    assert_eq!(mesh.sh("bocage exec shop -- sh -c 'sleep 4; echo still here'"), "still here\n");
    parked();
    mesh.tries("printf bad | bocage secrets set shop TOKEN").failed(7, &["did not restart", "status 4"]);
    assert_eq!(mesh.sh("bocage secrets list shop"), "", "the bad secret was undone");
    parked();
    let _proxy = Process(mesh.shell("exec bocage -q proxy shop 1080:web:80 >proxy.log").spawn().unwrap());
    eventually("the proxy listens", || TcpStream::connect("127.0.0.1:1080").is_ok());
    parked();
    assert_eq!(mesh.sh("curl -sf http://127.0.0.1:1080/"), "up\n");
    parked();
    mesh.tries(deploy("exit 3", "", "")).failed(7, &["is still serving"]);

    // A restarted daemon has no earlier pod to fall back to.
    let holder = parked();
    mesh.signal("KILL", &[holder], &[DAEMON]);
    mesh.restart(holder, &[DAEMON]);
    parked();
    mesh.tries(deploy("exit 3", "", "")).failed(7, &["is a rollback to 3"]);
    mesh.await_page(holder, host, "/", "up");

    mesh.tries(deploy(serve, "", "{schedule: '@daily', command: ls, service: db}")).failed(2, &["no service", "web"]);
    mesh.tries(deploy(serve, "", "{schedule: '@daily', path: /, timezone: Mars/Base}")).failed(2, &["time zone"]);
    let jobs = "{name: count, schedule: '*/10 * * * * *', command: 'echo >>/data/runs; wc -l </data/runs'}, {schedule: '*/10 * * * * *', path: /}";
    mesh.sh(deploy(serve, "'data:/data'", jobs));
    await_status(mesh, "both jobs have run", |it| it["cron"][0]["result"] == "ok" && it["cron"][1]["result"] == "ok");
    parked();
    within(PATIENCE, "a tick wakes the app", || mesh.sh("sleep 0.5; bocage logs shop").contains("cron count | 2"));
}

#[test]
fn an_app_changes_its_kind_and_a_parked_one_falls_back_across_kinds() {
    let container = format!("container.image = '{}'", image("busybox"));
    let mesh = &Demo::isolated(3);
    let deploy = |settings: &str, flags: &str| {
        mesh.has("bocage.toml", format!("app = 'shop'\n{settings}"));
        mesh.sh(&format!("bocage deploy {flags}"));
    };
    mesh.has("www/index.html", "a site");
    let host = &deploy_probe(mesh, "");
    deploy(&container, "");
    mesh.await_page(0, host, "/", "hello");
    deploy_probe(mesh, "");
    mesh.await_page(0, host, "/", "ok");

    let parks = "scale = { min = 0, cooldown = '1s' }";
    deploy(&format!("site.path = 'www'\n{parks}"), "");
    mesh.await_page(0, host, "/", "a site");
    await_parked(mesh);
    deploy(&format!("{container}\ncontainer.command = 'false'\n{parks}"), "--no-wait");
    let status = await_status(mesh, "the release is undone", |it| it["instances"][0]["release"] == 6);
    assert_eq!(status["releases"][5]["rolled_back_to"], 4, "{status}");
    mesh.await_page(0, host, "/", "a site");
}
