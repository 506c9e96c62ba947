//! Public TCP ports, used by real clients.

use std::{
    io::{Read as _, Write as _},
    net::{Shutdown, TcpStream},
};

use bocage_links::Namespace;
use serde_json::Value;

use super::image;
use crate::common::{faults::DAEMON, hedge::Demo, nodes::eventually};

const SSHD: &str = "git init -q --bare /data/repo; git -C /data/repo config core.fsync all; \
    umask 77; cat /keys/host >/tmp/host; \
    exec /usr/sbin/sshd -De -f /dev/null -h /tmp/host -o StrictModes=no -o AuthorizedKeysFile=/keys/user.pub";

fn address(node: usize) -> String {
    format!("198.51.100.{}", node + 1)
}

/// Gives each node its own address and the default ports, and connects a client's machine to them.
fn spread(mesh: &Demo) -> Namespace {
    let client = Namespace::new("client").unwrap();
    mesh.sh(&format!(
        "ip link add wan up type veth peer name eth0 netns {0}; ip addr add 198.51.100.99/24 dev wan
        ip -n {0} addr add 198.51.100.100/24 dev eth0; ip -n {0} link set eth0 up",
        client.name()
    ));
    for node in mesh.indices() {
        let (ip, dns, dir) = (address(node), mesh.field(node, "dns"), mesh.field(node, "dir"));
        mesh.signal("TERM", &[node], &[DAEMON]);
        mesh.sh(&format!(
            r#"ip addr add {ip}/32 dev wan
            sed -i -e '/^addresses/s/127.0.0.1/{ip}/; s/{dns}/{ip}:53/; /^tls_port/d; /^postgres_port/d' \
                -e '/^\[tcp]/a listen = "{ip}"' -e '/^\[dns]/a resolvers = ["{ip}"]' {dir}/bocage.toml"#
        ));
        mesh.restart(node, &[DAEMON]);
        eventually("it is ready", || mesh.tries(&format!("curl -sf {}/readyz", mesh.field(node, "control"))).code == 0);
    }
    client
}

fn ports(status: &Value) -> Vec<u64> {
    status["addresses"].as_array().unwrap().iter().map(|it| it["port"].as_u64().unwrap()).collect()
}

#[test]
#[ignore = "waits for a failover"]
fn git_psql_and_mqtt_reconnect_after_the_apps_node_is_destroyed() {
    let (daemons, postgres, mesh) = (image("daemons"), image("postgres"), Demo::isolated(4));
    let client = spread(&mesh);
    mesh.has("keys/mosquitto.conf", "listener 1883\nallow_anonymous true\n");
    mesh.sh(
        "for key in host user; do ssh-keygen -qt ed25519 -N '' -f keys/$key; done; mv keys/user .; chmod a+r keys/*",
    );
    mesh.sh("echo \"* $(cat keys/host.pub)\" >known; git init -q repo");
    let file = format!(
        "name: hub\nvolumes: {{git: , db: }}\nservices:
  forge: {{image: '{daemons}', command: [sh, -c, '{SSHD}'], volumes: ['git:/data', './keys:/keys:ro']}}
  broker: {{image: '{daemons}', command: mosquitto -c /keys/mosquitto.conf, volumes: ['./keys:/keys:ro']}}
  db: {{image: '{postgres}', volumes: ['db:/data']}}
x-bocage:
  tcp: ['forge:22', {{to: 'db:5432', allow: 198.51.100.100}}, {{to: 'broker:1883', tls: true}}]"
    );
    mesh.has("compose.yaml", file);
    let host = mesh.live("bocage deploy");
    let before = ports(&mesh.json("status hub"));
    assert_eq!(before[1..], [5_432, 8_883]);

    let voters = mesh.members("hub", "voter");
    let outsider = address(mesh.indices().find(|it| !voters.contains(it)).unwrap());
    mesh.has("resolv.conf", format!("nameserver {outsider}\n"));
    let from_client = |script: &str, expected: &str| {
        mesh.has("client.sh", format!("mount --bind resolv.conf /etc/resolv.conf\n{script}"));
        let command =
            format!("ip netns exec {} unshare --mount timeout 20 sh -e client.sh 2>&1 || true", client.name());
        mesh.await_output(&command, expected);
    };
    let psql = |more: &str, sql: &str| {
        format!(
            "psql 'host={host} user=app dbname=postgres sslmode=verify-full \
             sslrootcert=demo/ca.pem {more}' -Atc \"{sql}\""
        )
    };
    let use_all = |round: u8, pushed: &str| {
        let git = "git -C repo -c user.name=a -c user.email=a@example.test \
                   -c core.sshCommand='ssh -F none -i ../user -o UserKnownHostsFile=../known -o BatchMode=yes'";
        let remote = format!("ssh://app@{host}:{}/data/repo", before[0]);
        let push = format!("{git} commit -qm {round} --allow-empty; {git} push -q {remote} HEAD:refs/heads/{round}");
        from_client(&format!("{push}; {git} ls-remote {remote} | cut -f2 | xargs"), pushed);
        let write = format!("create table if not exists t (n int); insert into t values ({round})");
        from_client(&psql("", &format!("{write}; select 'rows', count(distinct n) from t")), &format!("rows|{round}"));
        let mqtt = format!("-h {host} -p 8883 --cafile demo/ca.pem -t news");
        let message = format!("message-{round}");
        from_client(&format!("mosquitto_pub {mqtt} -q 1 -r -m {message}; mosquitto_sub {mqtt} -C 1"), &message);
    };
    use_all(1, "refs/heads/1");
    let through_outsider = psql(&format!("hostaddr={outsider}"), "select 'forwarded', 1");
    from_client(&through_outsider, "forwarded|1");
    assert_eq!(mesh.tries(&through_outsider).code, 2, "only the client's address is allowed");
    from_client(&psql("sslmode=disable", "select"), "this port needs TLS");
    let direct =
        format!("openssl s_client -connect {host}:5432 -alpn postgresql -verify_return_error -CAfile demo/ca.pem");
    from_client(&format!("{direct} </dev/null"), "ALPN protocol: postgresql");

    let node = mesh.host_of("hub");
    mesh.burn(node);
    mesh.sh(&format!("ip addr del {}/32 dev wan", address(node)));
    use_all(2, "refs/heads/1 refs/heads/2");
    assert_eq!(ports(&mesh.json("status hub")), before);
}

#[test]
fn an_own_port_names_its_client_and_follows_the_release() {
    let (busybox, mesh) = (image("busybox"), Demo::isolated(3));
    let deploy = |app: &str, tcp: &str| {
        let service = format!("{{image: '{busybox}', command: nc -ll -p 7 -e cat, ports: ['7:7']}}");
        mesh.has("compose.yaml", format!("name: {app}\nservices: {{echo: {service}}}\nx-bocage: {{tcp: [{tcp}]}}"));
        mesh.sh("bocage deploy --yes");
        ports(&mesh.json(&format!("status {app}")))[0]
    };
    let connect = |port| TcpStream::connect(format!("127.0.0.1:{port}"));
    let echo = |port| {
        let (mut stream, mut text) = (connect(port).ok()?, String::new());
        let own = stream.local_addr().ok()?.port();
        stream.write_all(b"hi").and_then(|()| stream.shutdown(Shutdown::Write)).ok()?;
        stream.read_to_string(&mut text).ok().filter(|bytes| *bytes > 0)?;
        Some(text.replace(&own.to_string(), "CLIENT"))
    };
    let (first, second) = (deploy("first", "{to: 7, proxy_protocol: v1}"), deploy("second", "7"));
    assert_eq!(echo(first).unwrap(), format!("PROXY TCP4 127.0.0.1 127.0.0.1 CLIENT {first}\r\nhi"));
    assert_eq!(echo(second).unwrap(), "hi");

    let established = || {
        let mut stream = connect(first).ok()?;
        stream.read_exact(&mut [0]).ok().map(|()| stream)
    };
    let idle: Vec<_> = std::iter::from_fn(established).take(200).collect();
    assert!((120..=128).contains(&idle.len()), "one source has {} connections", idle.len());
    assert_eq!(echo(second).unwrap(), "hi");
    drop(idle);

    assert_eq!(deploy("second", "{to: 7, allow: 192.0.2.0/24}"), second);
    assert_eq!(echo(second), None);
    mesh.sh("bocage rollback second");
    assert_eq!(echo(second).unwrap(), "hi");
    mesh.sh("bocage rm second --yes");
    eventually("the port is closed", || connect(second).is_err());
}
