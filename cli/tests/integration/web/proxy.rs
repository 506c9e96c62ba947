//! The edge as a reverse proxy. Every check runs on a local and a forwarding edge, over HTTP/1.1 and HTTP/2.
use std::{
    collections::BTreeSet,
    fs,
    io::{Read as _, Write as _},
    path::Path,
    thread,
    time::Duration,
};

use super::{Client, Pending, Probe, outsider};
use crate::common::{
    hedge::{Demo, kill},
    nodes::eventually,
};

const FORGED: [&str; 5] = [
    "-HForwarded: for=192.0.2.1",
    "-HX-Real-IP: 192.0.2.2",
    "-HX-Forwarded-For: 192.0.2.3",
    "-HX-Forwarded-Proto: https",
    "-HX-Bocage-Left-Ms: 1",
];

#[test]
fn every_path_gives_the_same_results() {
    let demo = Demo::bare(5);
    let probe = Probe::deploy(&demo, "probe", 1, "");
    let upload = format!("-T{}", demo.person.has("upload", vec![b'x'; 5 << 20]).display());
    for (index, client) in probe.clients().iter().enumerate() {
        eprintln!("{client:?}");
        request_headers(client);
        response_headers(client, &format!("forged-{index}"));
        guests_finish(client, index);
        back_pressure(client, &format!("upload-{index}"), &upload);

        assert_eq!(client.send("/trap", &["--head"]).status, 500);
        early_response(client, &upload);

        let trapped = client.get(&format!("/trap/{index}"));
        assert!(trapped.status == 500 && !trapped.body.contains("unreachable"), "{trapped:?}");
        let log = demo.person.types(&["logs", "probe"]).out;
        assert!(
            log.lines().any(|line| line.contains(&format!("GET /trap/{index}")) && line.contains("unreachable")),
            "{log}"
        );
    }
    let brief = Probe::deploy(&demo, "brief", 1, "http.idle_timeout = '3s'");
    thread::scope(|scope| {
        for client in brief.clients() {
            scope.spawn(move || idle_time_outs(&client));
        }
    });
}

fn request_headers(client: &Client) {
    let trace = "traceparent: 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let seen = client
        .send("/head", &[&["-HCookie: a=1", "-HCookie: b=2", "-HUser-Agent:", "-H", trace], &FORGED[..]].concat());
    let host = &client.host;
    let expected = format!(
        "http://{host}\naccept: */*\ncookie: a=1; b=2\n{trace}\nx-forwarded-for: 127.0.0.1\nx-forwarded-host: {host}\n\
         x-forwarded-proto: http\nx-real-ip: 127.0.0.1\n"
    );
    assert_eq!(seen.body, expected);
    for (name, count, bytes, status) in
        [("Cookie", 95, 8, 200), ("Cookie", 400, 100, 200), ("X-Many", 250, 8, 200), ("X-Many", 260, 8, 431)]
    {
        let line = format!("-H{name}: c={}", "v".repeat(bytes));
        assert_eq!(client.send("/", &vec![line.as_str(); count]).status, status, "{count} of {name}");
    }
}

fn response_headers(client: &Client, key: &str) {
    let forged = client.send(&format!("/forge/0/{key}"), &["-XPOST"]);
    assert_eq!((forged.status, forged.body.as_str()), (200, "1"));
    let internal = forged.headers.as_object().unwrap().keys().filter(|name| name.starts_with("x-bocage"));
    assert!(internal.eq(["x-bocage-node"]), "{forged:?}");
    assert_eq!(client.get(&format!("/get/0/{key}")).body, "1");
}

fn guests_finish(client: &Client, index: usize) {
    for (status, option) in [(204, "-XPOST"), (304, "-XGET"), (200, "--head"), (201, "-XPOST")] {
        let key = format!("after-{index}-{status}");
        let response = client.send(&format!("/after/{status}/{key}"), &[option]);
        assert_eq!((response.status, response.body.ends_with("done")), (status, status == 201));
        client.await_value(&key, "1");
    }
    let key = format!("hung-up-{index}");
    let request = client.start(&format!("/gated/0/{key}"), &["-XPOST"]);
    client.await_value(&key, "1");
    request.hang_up();
    client.open_gate(&key);
    client.await_value(&key, "2");
}

/// Uploads that the guest does not read and downloads that the client does not read, together far above a link's window.
fn back_pressure(client: &Client, key: &str, upload: &str) {
    let uploads = [(); 3].map(|()| client.start(&format!("/count/0/{key}"), &["-XPOST", upload]));
    let downloads = [(); 2].map(|()| client.start("/large/12", &[]));
    // Longer than a blocked link takes to be declared dead.
    assert_eq!(client.send("/sleep/4000", &["-XPOST"]).body, "slept");
    client.open_gate(key);
    assert_eq!(uploads.map(|upload| upload.finish().body), ["5242880"; 3]);
    assert_eq!(downloads.map(|download| download.finish().body.len()), [12 << 20; 2]);
}

/// The guest answers without reading the upload. Over HTTP/2, curl 7.88 then spins until its time-out, so it is stopped.
fn early_response(client: &Client, upload: &str) {
    let mut request = client.start("/unread", &[upload, "-HExpect:", "--no-buffer"]);
    let mut body = [0; 2];
    request.0.stdout.as_mut().unwrap().read_exact(&mut body).unwrap();
    assert_eq!(&body, b"ok");
    request.hang_up();
}

/// Streams last twice as long as the idle time-out.
fn idle_time_outs(client: &Client) {
    let (events, silent) = (client.start("/events/24", &[]), client.start("/sleep/60000", &[]));
    let mut upload = client.start("/count", &["-T-"]);
    for _ in 0..24 {
        upload.0.stdin.as_mut().unwrap().write_all(&vec![0; 64 << 10]).unwrap();
        thread::sleep(Duration::from_millis(250));
    }
    assert_eq!(upload.finish().body, (24 << 16).to_string());
    assert_eq!(events.finish().body, "data: x\n\n".repeat(24));
    assert_eq!(silent.finish().status, 504);
}

#[test]
fn load_spreads_and_a_trusted_proxy_names_the_client() {
    let demo = Demo::bare(5);
    let probe = Probe::deploy(&demo, "probe", 3, "");
    let client = probe.client(probe.hosts()[0]);
    eventually("slow requests reach all three instances", || {
        let requests = [(); 12].map(|()| client.start("/sleep/2000", &[]));
        let nodes = requests
            .map(Pending::finish)
            .map(|response| response.headers["x-bocage-node"][0].as_str().unwrap().to_owned());
        BTreeSet::from(nodes).len() == 3
    });

    let node = outsider(&demo);
    kill(node);
    let settings = Path::new(node["dir"].as_str().unwrap()).join("bocage.toml");
    fs::write(&settings, fs::read_to_string(&settings).unwrap() + "[edge]\ntrusted_proxies = ['127.0.0.0/8']\n")
        .unwrap();
    let _running = demo.start_again(node);
    eventually("it routes again", || probe.client(node).get("/").status == 200);
    let seen = probe.client(node).send("/head", &FORGED).body;
    assert!(
        seen.starts_with("https://") && seen.contains("x-real-ip: 192.0.2.3\n") && !seen.contains("192.0.2.1"),
        "{seen}"
    );
}

#[test]
fn batches_larger_than_a_frame_work_on_a_node_without_a_replica() {
    let demo = Demo::bare(5);
    let probe = Probe::deploy(&demo, "probe", 4, "http.idle_timeout = '10m'");
    let replicas = probe.status()["cells"][0]["replicas"].to_string();
    let node = probe.hosts().into_iter().find(|node| !replicas.contains(node["node_id"].as_str().unwrap())).unwrap();
    assert_eq!(probe.client(node).get("/batch/16/1048576").body, "16");
    assert_eq!(probe.client(node).get("/batch/1000/1").body, "1000");
}
