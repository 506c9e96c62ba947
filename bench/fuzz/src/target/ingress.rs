//! What a client sends to a route or to a shared TCP port.

use bocage_node::edge::{routes, tcp};
use bocage_protocol::network::Route;
use http::Request;

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "ingress",
    about: "paths of routed requests, and the first bytes on a shared TCP port",
    run,
    seeds,
    bytes_max: 4 << 10,
    heap: None,
};

fn run(bytes: &[u8]) {
    futures::executor::block_on(async {
        if let Ok(stream) = tcp::negotiate_postgres(tokio::io::join(bytes, tokio::io::sink())).await {
            let _ = bocage_tls::read_hello(stream).await;
        }
    });
    let Ok(mut request) = Request::get([b"http://a.t.zone/", bytes].concat()).body(()) else { return };
    let mut all = [Route::default()];
    all[0].path = "/api".into();
    if let Ok(Some(_)) = routes::apply(&all, "zone", &mut request) {
        let (uri, path) = (request.uri().clone(), format!("{}/", request.uri().path()));
        assert!(path.starts_with("/api/") && !path.contains("/../"), "{path} leaves the prefix");
        assert!(matches!(routes::apply(&all, "zone", &mut request), Ok(Some(_))));
        assert_eq!(*request.uri(), uri, "a normalised path does not change again");
    }
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let postgres = b"\0\0\0\x08\x04\xd2\x16\x30\0\0\0\x08\x04\xd2\x16\x2f\x16\x03\x01\0\x04\x01\0\0\0";
    vec![("path".into(), b"x/%2e./%61pi//a/./b%2f;c/..?q".into()), ("postgres".into(), postgres.into())]
}
