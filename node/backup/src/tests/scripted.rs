//! An HTTP server on loopback, whose answers a test computes from each request.
use std::sync::Mutex;

use bocage_task::lock;
use reqwest::Url;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpListener,
    task::JoinHandle,
};

use super::*;

pub(super) const EMPTY_LISTING: &str = "<?xml version=\"1.0\"?>\n<ListBucketResult xmlns=\"s3\"/>";

#[derive(Clone)]
pub(super) struct Request {
    pub method: String,
    pub url: Url,
}

pub(super) struct Service {
    pub port: u16,
    requests: Arc<Mutex<Vec<Request>>>,
    task: JoinHandle<()>,
}

impl Request {
    pub(super) fn host(&self) -> &str {
        self.url.host_str().unwrap()
    }

    pub(super) fn query(&self, name: &str) -> Option<String> {
        self.url.query_pairs().find(|(key, _)| key == name).map(|(_, value)| value.into())
    }
}

impl Service {
    /// `answer` returns the status and the body. Every deletion makes a delete marker.
    pub(super) async fn start(answer: impl Fn(&Request) -> (u16, String) + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (port, requests) = (listener.local_addr().unwrap().port(), Arc::new(Mutex::new(Vec::new())));
        let seen = requests.clone();
        let task = tokio::spawn(async move {
            loop {
                let (mut socket, mut head) = (BufReader::new(listener.accept().await.unwrap().0), String::new());
                while socket.read_line(&mut head).await.unwrap() > 2 {}
                let header = |name: &str| head.lines().find_map(|line| line.strip_prefix(name));
                let length = header("content-length: ").map_or(0, |length| length.parse().unwrap());
                let words: Vec<_> = head.split(' ').collect();
                let url = Url::parse(&format!("http://{}{}", header("host: ").unwrap(), words[1])).unwrap();
                let request = Request { method: words[0].into(), url };
                socket.read_exact(&mut vec![0; length]).await.unwrap();

                let (status, body) = answer(&request);
                let marker = format!("x-amz-delete-marker: {}", request.method == "DELETE");
                lock(&seen).push(request);
                let head = format!("HTTP/1.1 {status} X\r\nconnection: close\r\netag: \"1\"\r\n{marker}\r\n\r\n");
                socket.write_all((head + &body).as_bytes()).await.unwrap();
            }
        });
        Self { port, requests, task }
    }

    /// At `s3://vault/shop`.
    pub(super) fn repository(&self) -> Repository {
        connect("s3://vault/shop", &format!("AWS_ENDPOINT=http://127.0.0.1:{}", self.port))
    }

    /// Those since the last call.
    pub(super) fn requests(&self) -> Vec<Request> {
        std::mem::take(&mut lock(&self.requests))
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        self.task.abort();
    }
}

pub(super) fn rejection(status: u16, code: &str) -> (u16, String) {
    (status, format!("<Error><Code>{code}</Code><Message>No.</Message></Error>"))
}
