//! Containers over TLS: visitors' streams, and the tenant's at the public endpoint.

use std::net::TcpStream;

use super::image;
use crate::common::{
    hedge::Demo,
    nodes::{Process, eventually},
};

/// The client of `streams.py`, with TLS.
const SECURE: &str = r#"sed -e 's|"ws://{host}/",|"wss://{host}/", server_hostname=host,|' \
    -e 's|insecure_channel(\(.*\), options)|secure_channel(\1, grpc.ssl_channel_credentials(), options)|' \
    -e 's|default_authority|ssl_target_name_override|' streams.py >secure.py"#;

fn logged_in(nodes: usize) -> Demo {
    let mesh = Demo::isolated(nodes);
    mesh.sh(&format!("bocage login $(bocage tenant invite --dir {})", mesh.field(0, "dir")));
    assert!(mesh.sh("bocage whoami").contains("https://"));
    mesh
}

#[test]
fn websockets_and_grpc_work_through_terminating_and_forwarding_edges() {
    let python = image("python");
    let mesh = logged_in(5);
    mesh.sh(&format!("cp $ROOT/cli/tests/images/streams.py . && {SECURE}"));
    for kind in ["websocket", "grpc"] {
        let service = format!("image: '{python}', command: python3 /s.py {kind}, volumes: ['./streams.py:/s.py:ro']");
        mesh.has("compose.yaml", format!("name: {kind}\nservices: {{echo: {{{service}, ports: [8080]}}}}"));
        let host = mesh.live("bocage deploy");
        for node in mesh.indices() {
            let port = mesh.field(node, "edge_tls").rsplit(':').next().unwrap();
            let roots = "SSL_CERT_FILE=demo/ca.pem GRPC_DEFAULT_SSL_ROOTS_FILE_PATH=demo/ca.pem";
            mesh.sh(&format!("{roots} timeout 100 /usr/bin/python3 secure.py {kind} {host} {port}"));
        }
    }
}

#[test]
fn exec_proxy_volumes_and_tokens_work_at_the_public_endpoint() {
    let busybox = image("busybox");
    let mesh = logged_in(3);
    let container = format!("image = '{busybox}'\ncommand = 'httpd -f -h /data'\nport = 80");
    mesh.has("bocage.toml", format!("app = 'shop'\n[container]\n{container}\n[volumes.data]\npath = '/data'"));
    let host = mesh.live("bocage deploy");
    for node in mesh.indices() {
        let exec = format!("bocage --node https://{} exec shop -- wc -c", mesh.field(node, "edge_tls"));
        assert_eq!(mesh.sh(&format!("head -c 3000000 /dev/zero | {exec}")), "3000000\n");
    }
    mesh.sh(
        "mkdir www; echo imported >www/index.html; head -c 3000000 /dev/urandom >www/large; tar cf in.tar -C www .",
    );
    mesh.sh("bocage volumes import shop data in.tar --yes");
    mesh.await_page(0, &host, "/", "imported");

    mesh.sh("export BOCAGE_TOKEN=$(bocage tokens create shop)
        sed -i 's/httpd -f/httpd -fv/' bocage.toml
        bocage deploy
        ! bocage exec shop -- true");
    let _proxy = Process(mesh.shell("exec bocage -q proxy shop 1080:80 >proxy.log").spawn().unwrap());
    eventually("the proxy listens", || TcpStream::connect("127.0.0.1:1080").is_ok());
    mesh.sh("curl -sf http://127.0.0.1:1080/large | cmp - www/large");
}
