//! Routes by path and hostname, in an app without a default port.

use super::{image, under_load};
use crate::common::{
    faults::DAEMON,
    hedge::Demo,
    nodes::{PATIENCE, within},
};

/// Answers with its port and the path, and echoes on a WebSocket at `/socket`. It starts after `$DELAY` seconds.
const SERVER: &str = "import asyncio, http, os, sys, websockets
async def page(path, headers):
    if path != '/socket':
        return http.HTTPStatus.OK, [], f'{sys.argv[1]} {path}'.encode()
async def echo(socket):
    await socket.send(await socket.recv())
async def main():
    await asyncio.sleep(int(os.getenv('DELAY', 0)))
    await (await websockets.serve(echo, '0.0.0.0', int(sys.argv[1]), process_request=page)).serve_forever()
asyncio.run(main())";

const CLIENT: &str = "import asyncio, sys, websockets
async def main():
    async with websockets.connect(sys.argv[1], close_timeout=0) as socket:
        await socket.send('echo')
        print(await socket.recv(), end='')
asyncio.run(main())";

#[test]
fn routes_reach_their_services_through_a_deploy_and_a_restart() {
    let (python, mesh) = (image("python"), Demo::isolated(4));
    mesh.has("code/server.py", SERVER);
    mesh.has("code/client.py", CLIENT);
    let deploy = |delay: u8| {
        let common = format!("image: '{python}', volumes: ['./code:/code:ro'], environment: [DELAY={delay}]");
        let file = format!(
            "name: shop\nservices:
  api: {{{common}, command: python3 /code/server.py 9000}}
  admin: {{{common}, command: [sh, -c, 'python3 /code/server.py 81 & exec python3 /code/server.py 80']}}
x-bocage:\n  routes:
    - {{path: /api, to: 'api:9000'}}
    - {{path: /api/v2, to: 'admin:81', strip_prefix: true}}
    - {{host: admin, to: 'admin:80'}}
    - {{host: api.example.test, to: 'api:9000'}}"
        );
        mesh.has("compose.yaml", file);
        let live = mesh.json("deploy");
        assert!(live["url"].as_str().unwrap().ends_with("/api"), "{live}");
        live["host"].as_str().unwrap().to_owned()
    };
    let host = deploy(0);
    let admin = format!("admin.{host}");
    for node in mesh.indices() {
        mesh.await_page(node, &admin, "/api", "80 /api");
        mesh.await_page(node, &host, "/api/v2/a", "81 /a");
        mesh.await_page(node, &host, "/api/v22", "9000 /api/v22");
        mesh.await_page(node, "api.example.test", "/a", "9000 /a");
        let (edge, dns) = (mesh.field(node, "edge_tls"), mesh.field(node, "dns").replace(':', " -p "));
        mesh.await_output(&format!("curl -s --cacert demo/ca.pem --connect-to ::{edge} https://{admin}/"), "80 /");
        mesh.await_output(&format!("dig +short @{dns} {admin}"), "127.0.0.1");
    }
    let unrouted = mesh.sh(&format!("curl -s -H 'Host: {host}' {}/apiary", mesh.field(0, "edge")));
    assert!(unrouted.contains("no route"), "{unrouted}");
    let hairpin = format!("bocage exec shop --service api -- python3 /code/client.py ws://{admin}/socket");
    assert_eq!(mesh.sh(&hairpin), "echo");

    under_load(1, |_| assert_eq!(mesh.get(0, &host, "/api").as_deref(), Ok("9000 /api")), || deploy(2));

    let node = mesh.host_of("shop");
    mesh.sh("bocage exec shop --service admin -- sh -c \"kill \\$(ps -o pid,args | awk '\\$4 == 81 { print \\$1 }')\"");
    mesh.signal("KILL", &[node], &[DAEMON]);
    mesh.restart(node, &[DAEMON]);
    mesh.await_page(node, &admin, "/", "80 /");
    // Only the adopted pod has lost that port.
    mesh.await_output("bocage status shop", "/api/v2: admin:81 accepts no connections");
    mesh.await_output("bocage status shop", "is degraded");
}

#[test]
#[ignore = "waits for a port that never opens"]
fn a_release_whose_routed_service_crashes_is_rolled_back() {
    let (busybox, mesh) = (image("busybox"), Demo::isolated(3));
    let write = |command: &str| {
        let file = format!(
            "name: shop\nx-bocage: {{routes: [{{host: api, to: 'api:80'}}]}}\nservices:
  web: {{image: '{busybox}', ports: [80]}}
  api: {{image: '{busybox}', command: [sh, -c, '{command}']}}"
        );
        mesh.has("compose.yaml", file);
    };
    write("httpd -f -h /www");
    let host = mesh.live("bocage deploy");
    write("sleep 5; exit 3");
    let failed = mesh.tries("bocage deploy");
    assert!(failed.code != 0 && failed.err.contains("exited with status 3"), "{}", failed.err);
    assert_eq!(mesh.get(0, &format!("api.{host}"), "/").as_deref(), Ok("hello"));
}

#[test]
fn a_sticky_route_keeps_a_visitor_with_one_instance_of_an_app_or_a_tier() {
    let (busybox, mesh) = (image("busybox"), Demo::isolated(3));
    let store = format!("  store: {{image: '{busybox}', volumes: ['data:/data']}}\nvolumes: {{data: }}");
    for (name, others) in [("alone", ""), ("group", &*store)] {
        let file = format!(
            "name: {name}\nx-bocage: {{routes: [{{to: 'web:80', sticky: true}}], cache: {{paths: {{/assets: 1h}}}}}}\nservices:
  web: {{image: '{busybox}', command: [sh, -c, 'hostname >/www/index.html; httpd -f -h /www'], deploy: {{replicas: 2}}}}
{others}"
        );
        mesh.has("compose.yaml", file);
        let host = mesh.live("bocage deploy");
        let get = |node, cookie: &str| {
            mesh.sh(&format!("curl -si -H 'Host: {host}' -H 'Cookie: {cookie}' {}", mesh.field(node, "edge")))
        };
        let first = get(0, "a=1");
        let cell = first.split_once("bocage_instance=").and_then(|(_, rest)| rest.split_once('-')).expect(&first).0;
        for number in [1, 2] {
            let cookie = format!("a=1; bocage_instance={cell}-{number}");
            for node in mesh.indices() {
                within(PATIENCE, "the edge knows the instance", || !get(node, &cookie).contains("set-cookie"));
                assert!(get(node, &cookie).ends_with(&format!("web-{number}\n")), "{name}, through node {node}");
            }
        }
        assert!(get(0, &format!("bocage_instance={cell}-9")).contains("set-cookie: bocage_instance="));
        if name == "group" {
            let newcomers = [(); 4].map(|()| get(0, "a=1"));
            let reaches = |instance| newcomers.iter().any(|response| response.ends_with(instance));
            assert!(reaches("web-1\n") && reaches("web-2\n"), "new visitors take turns: {newcomers:?}");
        }
    }
    // Only the main app has a cache.
    mesh.sh("bocage cache purge group-web");
}
