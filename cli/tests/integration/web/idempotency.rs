//! `Idempotency-Key`, and when the edge may send a request twice.
use std::io::Write as _;

use super::{Client, Probe, Response, outsider};
use crate::common::{
    hedge::{Demo, kill},
    nodes::eventually,
};

const KEYED: [&str; 2] = ["-XPOST", "-HIdempotency-Key: one"];

fn post(client: &Client, path: &str, options: &[&str]) -> Response {
    client.send(path, &[&KEYED, options].concat())
}

#[test]
fn a_keyed_request_runs_once() {
    let demo = Demo::bare(5);
    let probe = Probe::deploy(&demo, "probe", 3, "");
    let client = probe.client(outsider(&demo));
    assert!(post(&client, "/add/0/k", &[]).headers["idempotent-replayed"].is_null());
    for client in probe.clients().into_iter().chain(demo.nodes().iter().map(|node| probe.client(node))) {
        let repeat = post(&client, "/add/0/k", &[]);
        assert!(repeat.body == "1" && repeat.headers["idempotent-replayed"][0] == "true", "{repeat:?}");
        assert_eq!(post(&client, "/add/0/k", &["-danother body"]).status, 422);
    }
    for (count, scope) in
        (2..).zip(["-HAuthorization: a", "-HAuthorization: b", "-HCookie: a", "-HX-Api-Key: a", "-XPATCH"])
    {
        assert_eq!(
            [(); 2].map(|()| post(&client, "/add/0/k", &[scope]).body.parse()),
            [Ok(count), Ok(count)],
            "{scope}"
        );
    }
    assert_eq!(post(&client, "/add/1/k", &[]).body, "7");

    let racing: Vec<_> = demo.nodes().iter().map(|node| probe.client(node).start("/add/0/race", &KEYED)).collect();
    for request in racing {
        assert_eq!(request.finish().body, "1");
    }

    // Streamed bodies that differ only in their last byte, and that the guest never reads.
    let [first, other] =
        ["a", "b"].map(|end| format!("-T{}", demo.person.has(end, "x".repeat(1_100_000) + end).display()));
    assert_eq!([&first, &first, &other].map(|body| post(&client, "/add/0/long", &[body]).status), [200, 200, 422]);
    assert_eq!(client.get("/get/0/long").body, "1");
    assert_eq!([(); 2].map(|()| post(&client, "/large/1", &[]).status), [200, 409]);

    let mut partial = client.start("/add/0/partial", &[&KEYED[..], &["-T-", "-HExpect:"]].concat());
    partial.0.stdin.as_mut().unwrap().write_all(&vec![0; 128 << 10]).unwrap();
    client.await_value("partial", "1");
    partial.hang_up();
    assert_eq!(post(&client, "/add/0/partial", &["-dwhole"]).status, 409);

    let request = client.start("/gated/0/gone", &KEYED);
    client.await_value("gone", "1");
    request.hang_up();
    client.open_gate("gone");
    assert_eq!(post(&client, "/gated/0/gone", &[]).body, "2");
}

/// Kills the only instance's node after a keyed request's first write. Returns the responses to that request and to a
/// repeat, and the number of writes.
fn interrupt(sections: &str) -> (u16, u16, String) {
    let demo = Demo::bare(5);
    let probe = Probe::deploy(&demo, "probe", 1, sections);
    let (client, host) = (probe.client(outsider(&demo)), probe.hosts()[0]);
    let request = client.start("/gated/0/k", &KEYED);
    client.await_value("k", "1");
    demo.person.asks(&["scale", "probe", "--min", "3"]);
    kill(host);
    eventually("another instance writes", || client.get("/add/0/k-go").status == 200);
    (request.finish().status, post(&client, "/gated/0/k", &[]).status, client.get("/get/0/k").body)
}

#[test]
fn a_request_that_may_have_run_is_not_sent_again() {
    assert_eq!(interrupt(""), (502, 409, "1".into()));
}

#[test]
fn an_app_that_opts_in_has_it_sent_again() {
    assert_eq!(interrupt("http.retry_keyed = true"), (200, 200, "3".into()));
}
