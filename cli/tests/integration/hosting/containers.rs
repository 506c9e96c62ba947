use std::{net::TcpStream, time::Instant};

use super::{image, under_load};
use crate::common::{
    faults::DAEMON,
    hedge::{Demo, REGISTRY},
    nodes::{Process, eventually},
};

#[test]
fn the_examples_deploy_and_outlive_their_host_and_registry() {
    let busybox = image("busybox");
    let mesh = Demo::isolated(4);
    let registry = mesh.registry(&busybox, &["busybox"]);
    mesh.has(
        "registries.conf",
        format!(
            "unqualified-search-registries = ['docker.io']
            registry = [{{prefix = 'docker.io', location = '{REGISTRY}', insecure = true}}]"
        ),
    );
    mesh.has(
        "storage.conf",
        format!(
            "[storage]\ndriver = 'vfs'\ngraphroot = '{0}/graph'\nrunroot = '{0}/run'",
            mesh.path("buildah").display()
        ),
    );
    let built = mesh.live(
        "export BOCAGE_BUILDER=buildah CONTAINERS_REGISTRIES_CONF=~/registries.conf CONTAINERS_STORAGE_CONF=~/storage.conf
        bocage deploy $ROOT/examples/dockerfile",
    );
    assert!(mesh.get(0, &built, "/").unwrap().contains("Hello from a Dockerfile"));
    let host = &mesh.live("GREETING=Salut bocage deploy $ROOT/examples/compose/compose.yaml");
    drop(registry);
    for node in mesh.indices() {
        mesh.await_page(node, host, "/", "The other service says: Salut");
        let through = format!("bocage --node {}", mesh.field(node, "control"));
        let exec = mesh.tries(&format!("head -c 3000000 /dev/zero | {through} exec greeter -s greetings -- sh -c 'wc -c; echo $GREETING >&2; exit 9'"));
        assert_eq!((exec.code, &exec.out[..], &exec.err[..]), (9, "3000000\n", "Salut\n"));
    }
    let _proxy = Process(mesh.shell("exec bocage -q proxy greeter 1080:greetings:80 >proxy.log").spawn().unwrap());
    eventually("the proxy listens", || TcpStream::connect("127.0.0.1:1080").is_ok());
    assert_eq!(mesh.sh("curl -sf http://127.0.0.1:1080/"), "Salut\n");

    let (lost, began) = (mesh.host_of("greeter"), Instant::now());
    mesh.burn(lost);
    mesh.await_page((lost + 1) % 4, host, "/", "The other service says: Salut");
    println!("serving again after {:?}", began.elapsed());

    let traces = "{ pgrep -af \"$HOME/[d]emo\"; grep -hs \"$HOME/demo\" /proc/[0-9]*/mountinfo; losetup -a | grep \"$HOME\"; true; } || true";
    let cgroups = mesh.sh("cat $(grep -lsz '^GREETING=Salut' /proc/[0-9]*/environ | sed s/environ/cgroup/) | grep -o '/.*bocage[^/]*' | sort -u");
    assert_ne!(mesh.sh(traces), "");
    mesh.sh("bocage demo stop");
    assert_eq!(mesh.sh(traces), "");
    for cgroup in cgroups.lines() {
        assert_eq!(mesh.tries(&format!("ls -d /sys/fs/cgroup{{,/*}}{cgroup}")).out, "");
    }
}

#[test]
fn rolling_deploys_fail_no_request_and_bad_releases_say_why() {
    let busybox = image("busybox");
    let mesh = Demo::isolated(3);
    let deploy = |script: &str, more: &str| {
        mesh.has(
            "bocage.toml",
            format!("app = 'shop'\n[scale]\nmin = 2\n[container]\nimage = '{busybox}'\ncommand = '{script}'\n{more}"),
        );
        "bocage deploy"
    };
    let serving = |text: &str| {
        format!(
            "sleep 1; [ x$TOKEN != xbad ] || exit 4; chown app /www; echo {text}$TOKEN >/www/index.html; exec httpd -f -h /www"
        )
    };
    let host = &mesh.live(deploy(&serving("one"), ""));
    let everywhere = |text| mesh.indices().for_each(|node| mesh.await_page(node, host, "/", text));
    everywhere("one");
    under_load(
        3,
        |node| drop(mesh.get(node, host, "/").unwrap()),
        || {
            mesh.sh(deploy(&serving("two"), "release_command = 'echo migrated'"));
            everywhere("two");
            mesh.tries("echo bad | bocage secrets set shop TOKEN").failed(7, &["did not restart", "status 4"]);
            mesh.sh("echo -n -secret | bocage secrets set shop TOKEN");
            everywhere("two-secret");
            assert_eq!(mesh.sh("bocage logs shop | grep -c migrated$"), "1\n");
            let hog = ("tail /dev/zero", "[resources]\nmemory = '32 MiB'", ["memory", "32 MiB"]);
            for (script, more, words) in [
                ("echo no database >&2; exit 3", "", ["no database", "status 3"]),
                ("httpd -f", "port = 81\nstart_timeout = '10s'", ["81", "80"]),
                ("httpd -f", "release_command = 'echo bad schema; false'", ["bad schema", "release command"]),
                hog,
            ] {
                mesh.tries(deploy(script, more)).failed(7, &[&words[..], &["is still serving"]].concat());
            }
            mesh.tries(deploy("httpd -f", "platform = 'linux/arm64'")).failed(1, &["amd64", "platform"]);
            everywhere("two-secret");
        },
    );

    let node = mesh.host_of("shop");
    mesh.sh("bocage exec shop -- sh -c 'echo kept >/www/mark'");
    // Without a quorum nothing is replaced meanwhile.
    mesh.signal("KILL", &[0, 1, 2], &[DAEMON]);
    mesh.restart(node, &[DAEMON]);
    mesh.await_page(node, host, "/mark", "kept");
}

#[test]
fn websockets_and_grpc_work_through_every_edge() {
    let python = image("python");
    let mesh = Demo::isolated(3);
    mesh.sh("cp $ROOT/cli/tests/images/streams.py .");
    for kind in ["websocket", "grpc"] {
        let service = format!(
            "image: '{python}', command: python3 /s.py {kind}, ports: [8080], volumes: ['./streams.py:/s.py:ro']"
        );
        mesh.has("compose.yaml", format!("name: {kind}\nservices: {{echo: {{{service}}}}}"));
        let host = mesh.live("bocage deploy");
        for node in mesh.indices() {
            let port = mesh.field(node, "edge").rsplit(':').next().unwrap();
            mesh.sh(&format!("timeout 100 /usr/bin/python3 streams.py {kind} {host} {port}"));
        }
    }
}
