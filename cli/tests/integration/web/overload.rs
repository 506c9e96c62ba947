//! More concurrent requests than an instance admits.
use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
};

use super::Probe;
use crate::common::{hedge::Demo, nodes::eventually};

/// An instance on a demo node runs 512 requests, and queues 342.
const UPLOADS: usize = 860;

#[test]
fn requests_past_the_admission_limit_get_503_and_the_running_ones_finish() {
    let demo = Demo::bare(5);
    let clients = Probe::deploy(&demo, "probe", 1, "scale.max = 1\nhttp.idle_timeout = '10m'").clients();
    let head = format!("POST /count HTTP/1.1\r\nHost: {}\r\nTransfer-Encoding: chunked\r\n\r\n", clients[0].host);
    let begin = |_| {
        let mut upload = TcpStream::connect(&clients[0].edge).unwrap();
        upload.write_all(head.as_bytes()).unwrap();
        upload.set_nonblocking(true).unwrap();
        upload
    };
    let mut uploads: Vec<_> = (0..UPLOADS).map(begin).collect();
    eventually("an upload is refused", || uploads.iter().any(|upload| upload.peek(&mut [0]).is_ok()));
    for client in &clients {
        let refused = client.get("/add/0/refused");
        assert_eq!((refused.status, &refused.headers["retry-after"][0]), (503, &"1".into()), "{client:?}");
        assert!(
            refused.body.contains(r#""certainty":"definite""#) && !refused.headers.to_string().contains("x-bocage")
        );
    }

    let (mut first, mut status) = (uploads.remove(0), [0; 12]);
    first.set_nonblocking(false).and_then(|()| first.write_all(b"0\r\n\r\n")).unwrap();
    first.read_exact(&mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 200");
    for mut upload in &uploads {
        let _refused = upload.write_all(b"0\r\n\r\n");
    }
    clients[0].await_value("refused", "0");
}
