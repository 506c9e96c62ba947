//! A release and its secrets take effect together or not at all, whatever happens to the CLI and the host.

use std::io::{BufRead as _, BufReader};

use super::{events::await_event, fire::MACHINE, image};
use crate::common::{
    faults::DAEMON,
    hedge::Demo,
    nodes::{PATIENCE, Process, within},
};

/// Serves its version and its secret. It starts only with a secret that begins with "good".
fn shop(image: &str, web: &str, rest: &str) -> String {
    format!(
        "name: shop
services:
  web:
    image: {image}
    command: [sh, -c, 'sleep 1; grep -q ^good /run/secrets/key || exit 4;
      echo ${{V:-1}} $$(cat /run/secrets/key) >/www/index.html; exec httpd -f -h /www']
    ports: [80]
    stop_signal: SIGKILL
    secrets: [key]
    {web}
{rest}
secrets: {{key: {{environment: KEY}}, root: {{environment: HOME}}}}"
    )
}

fn await_rollout(mesh: &Demo, what: &str, is_so: impl Fn(&serde_json::Value) -> bool) {
    within(PATIENCE, what, || is_so(&mesh.json("status shop")));
}

#[test]
fn an_interrupted_deploy_that_fails_leaves_the_old_release_and_secrets() {
    let file = shop(&image("busybox"), "volumes: [data:/data]", "volumes: {data: }");
    let mesh = Demo::isolated(3);
    mesh.has("compose.yaml", file);
    let host = &mesh.live("KEY=good bocage deploy");
    // The CLI is killed when it prints the text. In the last round, only the daemon restarts.
    for (text, processes) in [
        ("the secrets are staged", MACHINE),
        ("is committed", MACHINE),
        ("s elapsed", MACHINE),
        ("returning to release", MACHINE),
        ("s elapsed", &[DAEMON]),
    ] {
        mesh.await_three_copies("shop");
        let node = mesh.host_of("shop");
        let mut deploy = mesh.shell("V=2 KEY=bad exec bocage -v deploy");
        let mut deploy = Process(deploy.stderr(std::process::Stdio::piped()).spawn().unwrap());
        assert!(BufReader::new(deploy.0.stderr.take().unwrap()).lines().any(|it| it.unwrap().contains(text)), "{text}");
        drop(deploy);
        mesh.signal("KILL", &[node], processes);
        if processes != MACHINE {
            mesh.restart(node, processes);
        }
        mesh.await_page((node + 1) % 3, host, "/", "1 good");
        await_rollout(&mesh, text, |status| status["rollout"]["phase"] == "healthy");
        if processes == MACHINE {
            mesh.restart(node, processes);
        }
    }
    mesh.sh("bocage restart shop");
    assert_eq!(mesh.get(0, host, "/").unwrap(), "1 good");
}

#[test]
fn bad_secrets_are_undone_and_reach_only_their_services() {
    let busybox = image("busybox");
    let db = format!("  db: {{image: '{busybox}', profiles: [db], secrets: [root], stop_signal: SIGKILL}}");
    let mesh = Demo::isolated(3);
    mesh.has("compose.yaml", shop(&busybox, "", &format!("{db}\nx-bocage: {{scale: {{cooldown: 1s}}}}")));
    let host = &mesh.live("COMPOSE_PROFILES=db KEY=good bocage deploy");
    mesh.sh("KEY=good2 bocage deploy; bocage exec shop -- touch /www/mark");
    for change in ["KEY=bad bocage deploy", "echo bad | bocage secrets set shop key"] {
        mesh.tries(change).failed(7, &["status 4", "is still serving"]);
        assert!(mesh.get(0, host, "/mark").is_ok(), "the old container was never replaced");
    }
    let releases = mesh.json("releases shop");
    assert!(releases[2]["reverted"] == true && releases[2]["changes"][0]["setting"] == "secrets", "{releases}");
    assert!(releases[2]["by"].as_str().unwrap().starts_with("tenant key") && releases[3]["by"] == "automatic");
    await_event(&mesh, "rollout_failed", "Returning to release 2");

    mesh.sh("bocage scale shop --min 0");
    await_rollout(&mesh, "it parks", |status| status["health"]["state"] == "idle");
    mesh.sh("V=2 KEY=bad bocage deploy --no-wait");
    await_rollout(&mesh, "it parks again", |it| {
        it["health"]["state"] == "idle" && it["rollout"]["target"]["release"] == 6
    });
    assert_eq!(mesh.get(0, host, "/").unwrap(), "1 good2");

    mesh.sh("bocage export shop shop.tar; bocage import shop.tar --name copy");
    for app in ["shop", "copy"] {
        assert_eq!(mesh.sh(&format!("bocage exec {app} -- sh -c 'echo ${{root-unset}}'")), "unset\n");
    }
}

#[test]
fn a_failing_job_runs_as_often_as_its_policy_says() {
    let busybox = image("busybox");
    let mesh = Demo::isolated(3);
    let setup = "command: [mkdir, /data/admin], restart: 'no', volumes: [data:/data]";
    let web = "ports: [80], stop_signal: SIGKILL, depends_on: {setup: {condition: service_completed_successfully}}";
    let services = format!("web: {{image: '{busybox}', {web}}}, setup: {{image: '{busybox}', {setup}}}");
    mesh.has("compose.yaml", format!("volumes: {{data: }}\nservices: {{{services}}}"));
    mesh.sh("bocage deploy --name served");
    mesh.sh("bocage restart served");
    let jobs = [("once", "", 1), ("often", "restart: 'on-failure:7'", 8)];
    for (app, policy, _) in jobs {
        let web = "ports: [80], depends_on: {job: {condition: service_completed_successfully}}";
        let job = format!("command: [sh, -c, 'echo ran; exit 3'], {policy}");
        mesh.has(
            "compose.yaml",
            format!("services: {{web: {{image: '{busybox}', {web}}}, job: {{image: '{busybox}', {job}}}}}"),
        );
        mesh.tries(&format!("bocage deploy --name {app}")).failed(7, &["status 3"]);
    }
    // The last deploy took longer than the others' back-off.
    for (app, _, runs) in jobs {
        assert_eq!(mesh.sh(&format!("bocage logs {app}")).matches("job | ran").count(), runs);
        assert_eq!(mesh.json(&format!("status {app}"))["health"]["state"], "down");
    }
    assert_eq!(mesh.sh("bocage logs served").matches("File exists").count(), 1, "the restart");
    let health = &mesh.json("status served")["health"];
    assert!(health["state"] == "degraded" && health.to_string().contains("setup exited with status 1"), "{health}");
    mesh.tries("bocage restart once").failed(7, &["status 3"]);
    assert_eq!(mesh.sh("bocage logs once").matches("job | ran").count(), 2);
}

#[test]
fn a_deploy_that_is_overtaken_does_not_report_success() {
    let container = format!("app = 'shop'\n[container]\nimage = '{}'\n", image("busybox"));
    let mesh = Demo::isolated(3);
    mesh.has("never.toml", format!("{container}command = 'sleep 999'"));
    mesh.has("bocage.toml", container);
    std::thread::scope(|scope| {
        scope.spawn(|| mesh.tries("bocage deploy never.toml").failed(7, &["superseded", "by release 2"]));
        await_rollout(&mesh, "it is starting", |status| status["rollout"]["phase"] == "starting");
        mesh.sh("bocage deploy");
    });
}
