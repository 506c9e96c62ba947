//! The cache in front of an app whose every response the test releases.

mod flows;
mod model;
mod tables;

use std::{
    collections::VecDeque,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use bocage_protocol::{id::CellId, internal::cache::Settings};
use bocage_task::lock;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderMap, Request, Response, request::Parts};
use http_body_util::BodyExt as _;
use tokio::{sync::oneshot, task::JoinHandle};

use super::{Accounts, AppCache, Caches, Origin, Plan, status::Outcome};
use crate::{Body, full};

const CELL: CellId = CellId([1; 32]);

type Fields<'a> = &'a [(&'a str, &'a str)];

fn fields(pairs: Fields<'_>) -> HeaderMap {
    pairs.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
}

fn request(method: &str, path: &str, pairs: Fields<'_>) -> Parts {
    let mut request = Request::builder().method(method).uri(format!("https://shop.test{path}")).body(()).unwrap();
    *request.headers_mut() = fields(pairs);
    request.into_parts().0
}

fn response(status: u16, pairs: Fields<'_>, body: impl Into<Bytes>) -> Response<Body> {
    let mut response = Response::builder().status(status).body(full(body.into())).unwrap();
    *response.headers_mut() = fields(pairs);
    response
}

struct Uncounted;

impl Accounts for Uncounted {
    fn served(&self, _: Request<Body>, response: Response<Body>, _: Instant) -> BoxFuture<'_, Response<Body>> {
        Box::pin(async { response })
    }
}

#[derive(Default)]
struct App {
    asked: Mutex<VecDeque<(Parts, oneshot::Sender<Response<Body>>)>>,
    is_away: AtomicBool,
}

impl Origin for App {
    fn fetch(self: Arc<Self>, request: Parts) -> BoxFuture<'static, Response<Body>> {
        let (answer, answered) = oneshot::channel();
        lock(&self.asked).push_back((request, answer));
        Box::pin(async { answered.await.unwrap_or_else(|_| response(502, &[], "")) })
    }

    fn is_reachable(&self) -> bool {
        !self.is_away.load(Relaxed)
    }
}

/// What a visitor got.
#[derive(Debug)]
struct Seen {
    status: u16,
    fields: HeaderMap,
    body: Bytes,
    outcome: Outcome,
}

struct Site {
    caches: Caches,
    app: Arc<App>,
    settings: Settings,
    generation: u64,
}

impl Site {
    fn new(settings: Settings) -> Self {
        let mut site = Self { caches: Caches::default(), app: Arc::default(), settings, generation: 0 };
        site.purge();
        site
    }

    fn purge(&mut self) {
        self.generation += 1;
        let plan =
            Plan { settings: self.settings.clone(), generation: self.generation, is_changing: false, remote: None };
        self.caches.put(CELL, plan, || Box::new(Uncounted));
    }

    fn cache(&self) -> Arc<AppCache> {
        self.caches.get(CELL).unwrap()
    }

    fn skip(&self, seconds: u64) {
        *lock(&self.cache().skipped) += Duration::from_secs(seconds);
    }

    /// Returns when the request has its response, or waits for the app.
    async fn visit(&self, request: Parts) -> JoinHandle<Seen> {
        let (cache, app) = (self.cache(), self.app.clone());
        let visit = tokio::spawn(async move {
            let (response, outcome) = match cache.rules.admit(&request, false) {
                Ok(key) if let Some(response) = cache.hit(&key, &request) => (response, Outcome::Hit),
                Ok(key) => cache.answer(&key, &request, app).await,
                Err(bypass) => (app.fetch(request).await, Outcome::Bypassed(bypass)),
            };
            let (head, body) = response.into_parts();
            let body = body.collect().await.unwrap().to_bytes();
            Seen { status: head.status.as_u16(), fields: head.headers, body, outcome }
        });
        settle().await;
        visit
    }

    async fn get(&self, path: &str, pairs: Fields<'_>) -> JoinHandle<Seen> {
        self.visit(request("GET", path, pairs)).await
    }

    /// The response to a request that must not wait for the app.
    async fn cached(&self, path: &str, pairs: Fields<'_>) -> Seen {
        let visit = self.get(path, pairs).await;
        assert!(visit.is_finished(), "{path} waits for the app");
        visit.await.unwrap()
    }

    /// Answers the oldest request that the app has, and returns it.
    async fn answer(&self, response: Response<Body>) -> Parts {
        let (request, answer) = lock(&self.app.asked).pop_front().expect("the app was asked");
        assert!(answer.send(response).is_ok());
        settle().await;
        request
    }

    /// One request that reaches the app.
    async fn fill(&self, path: &str, pairs: Fields<'_>, response: Response<Body>) -> Seen {
        let visit = self.get(path, pairs).await;
        self.answer(response).await;
        visit.await.unwrap()
    }

    fn waiting(&self) -> usize {
        lock(&self.app.asked).len()
    }
}

/// Runs every task of the single-threaded runtime until it waits.
async fn settle() {
    for _ in 0..16 {
        tokio::task::yield_now().await;
    }
}
