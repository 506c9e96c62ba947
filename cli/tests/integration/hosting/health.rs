//! Health, events and logs follow what really happens to an app's services.

use super::{events::await_event, fire::MACHINE, image, under_load};
use crate::common::{
    faults::RUNNER,
    hedge::Demo,
    nodes::{PATIENCE, eventually, within},
};

/// Its start is slow if `/data/slow` exists, and it exits when `/www/exit` appears.
fn shop() -> (Demo, String) {
    let busybox = image("busybox");
    let mesh = Demo::isolated(3);
    let script =
        "rm /data/slow && sleep 10; httpd -h /www; until [ -e /www/exit ]; do sleep 1; done; echo last words; exit 1";
    mesh.has(
        "compose.yaml",
        format!(
            "name: shop\nvolumes: {{data: {{x-bocage: {{size: 64 MiB}}}}}}\nservices:
  web: {{image: '{busybox}', restart: 'no', command: [sh, -c, '{script}'], ports: [80], volumes: [data:/data],
    mem_limit: 32m, stop_signal: SIGKILL}}"
        ),
    );
    let host = mesh.live("bocage deploy");
    (mesh, host)
}

fn await_status(mesh: &Demo, state: &str, text: &str) {
    within(PATIENCE, &format!("it is {state}: {text}"), || {
        let health = &mesh.json("apps")[0]["summary"]["health"];
        health["state"] == state && health["summary"].as_str().unwrap().contains(text)
    });
}

#[test]
fn every_view_agrees_on_a_hung_and_a_dead_service() {
    let (mesh, host) = &shop();
    let (node, visit) = (mesh.host_of("shop"), |edge| drop(mesh.request(edge, host, "GET /", 3)));
    under_load(1, visit, || {
        // killall fails if one of the server's children has just exited.
        mesh.sh("bocage exec shop -- sh -c 'killall -STOP httpd || pidof httpd'");
        await_status(mesh, "degraded", "requests have failed");
        mesh.sh("bocage exec shop -- sh -c 'killall -CONT httpd || pidof httpd'");
        mesh.signal("STOP", &[node], &[RUNNER]);
        await_status(mesh, "down", "runner is not responding");
        mesh.signal("CONT", &[node], &[RUNNER]);
        await_status(mesh, "healthy", "");
        mesh.sh("bocage exec shop -- touch /www/exit");
        await_status(mesh, "down", "service web exited with status 1");
    });
    await_event(mesh, "health", "The app is down");
    for command in ["status shop", "metrics shop"] {
        assert_eq!(mesh.json(command)["health"]["state"], "down");
    }
    let scrape = |node| mesh.sh(&format!("curl -s http://{}/metrics", mesh.field(node, "control")));
    eventually("its leader counts it", || {
        mesh.indices().any(|it| scrape(it).contains("bocage_apps{health=\"down\"} 1"))
    });
    let other = (mesh.host_of("shop") + 1) % 3;
    let page =
        mesh.sh(&format!("curl -s -H 'Accept: text/html' -H 'Host: {host}' http://{}/", mesh.field(other, "edge")));
    assert!(page.contains("<h1>503") && page.contains("has stopped"), "{page}");

    let node = mesh.host_of("shop");
    assert_eq!(mesh.sh("bocage logs shop").matches("last words").count(), 1);
    mesh.burn(node);
    let logs = mesh.tries("bocage logs shop");
    assert_eq!(logs.out.matches("last words").count(), 1, "{}", logs.out);
    assert!(logs.err.contains(mesh.field(node, "operator")) && logs.err.contains("did not answer"), "{}", logs.err);

    mesh.signal("KILL", &[other], MACHINE);
    let read = mesh.tries("bocage releases shop");
    assert!(read.code != 0 && !read.err.contains("applied"), "{}", read.err);
}

#[test]
fn restores_imports_resizes_and_memory_kills_have_their_own_events() {
    let (mesh, _) = &shop();
    mesh.tries("bocage exec shop -- tail /dev/zero");
    await_event(mesh, "out_of_memory", "32 MiB");
    mesh.sh("bocage volumes extend shop data 128MiB; bocage volumes export shop data data.tar; bocage restart shop");
    await_event(mesh, "resized", "from 64 MiB to 128 MiB");
    await_event(mesh, "restarted", "");
    assert!(!mesh.sh("bocage events shop").contains("Deployed release 2"));
    mesh.sh("bocage exec shop -- sh -c 'touch /data/slow; sync /data/slow /data'");
    mesh.sh(&format!("bocage volumes restore shop {} --yes", mesh.json("volumes snapshot shop")["id"]));
    await_status(mesh, "starting", "");
    await_event(mesh, "restored", "all volumes");
    await_status(mesh, "healthy", "");
    mesh.sh("bocage volumes import shop data data.tar --yes");
    await_event(mesh, "imported", "volume data");
}
