//! Random visitors, purges and failures against an app that marks its private pages badly.
//!
//! Each body says whom and what it was made for, so each visitor can tell whether it was meant for them.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use bocage_protocol::{
    internal::cache::Settings,
    random::{Rng, Seed},
};
use bocage_task::lock;
use http::{Response, request::Parts};
use serde::{Deserialize, Serialize};
use tokio::{sync::oneshot, task::JoinHandle};

use super::{CELL, Seen, Site, request, response, settle};
use crate::{
    Body,
    cache::{
        AppCache,
        rules::{Leak, Rules},
    },
};

const STEPS: usize = 600;
/// Each path, its fields, and whether its response is for one request alone.
const PAGES: [(&str, (&str, &str), bool); 8] = [
    ("/", ("etag", "\"1\""), false),
    ("/account", ("cache-control", "public, max-age=60"), false),
    ("/news", ("cache-control", "max-age=5, stale-while-revalidate=60"), false),
    ("/translated", ("vary", "Accept-Language"), false),
    ("/basket", ("set-cookie", "session=new"), true),
    ("/form", ("cache-control", "private, max-age=60"), true),
    ("/code", ("cache-control", "no-store"), true),
    ("/excluded", ("cache-control", "max-age=60"), true),
];
const USERS: [&[(&str, &str)]; 8] = [
    &[],
    &[],
    &[("cookie", "_ga=1")],
    &[("cookie", "_ga=2; _fbp=3")],
    &[("cookie", "_ga=1; session=first")],
    &[("cookie", "session=second")],
    &[("authorization", "Bearer third")],
    &[("x-api-key", "fourth")],
];

/// A request, and the body of the response to it.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Made {
    path: String,
    credentials: Vec<String>,
    language: String,
    /// The site's generation when the request was made.
    generation: u64,
    is_for_one: bool,
    /// Of the response.
    serial: usize,
}

impl Made {
    fn of(request: &Parts, generation: u64) -> Self {
        let text = |name| request.headers.get(name).map_or("", |value| value.to_str().unwrap());
        let all = ["cookie", "authorization", "x-api-key"].into_iter().flat_map(|name| text(name).split("; "));
        let credentials = all.filter(|it| !it.is_empty() && !it.starts_with('_')).map(String::from).collect();
        let (path, language) = (request.uri.path().into(), text("accept-language").into());
        Self { path, credentials, language, generation, is_for_one: false, serial: 0 }
    }
}

struct Run {
    site: Site,
    rng: Rng,
    leak: Option<Leak>,
    visits: Vec<(Made, JoinHandle<Seen>)>,
    /// What the app is working on.
    working: Vec<(Made, oneshot::Sender<Response<Body>>)>,
    serial: usize,
}

impl Run {
    fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.rng.index(items.len()).unwrap()]
    }

    fn purge(&mut self) {
        self.site.purge();
        if self.leak.is_some() {
            let mut rules = Rules::new(self.site.settings.clone(), false);
            rules.leak = self.leak;
            let leaky = AppCache::new(rules, self.site.generation, Arc::clone(&self.site.cache().shared));
            self.site.caches.0.write().unwrap().insert(CELL, leaky);
        }
    }

    async fn step(&mut self) {
        match self.rng.below(100) {
            0 => self.purge(),
            1..=2 => self.site.app.is_away.store(self.rng.chance(400), Relaxed),
            3..=6 => self.site.skip(self.rng.below(40)),
            7..=54 => self.visit().await,
            _ => self.answer().await,
        }
        self.take_requests();
    }

    fn take_requests(&mut self) {
        let asked: Vec<_> = lock(&self.site.app.asked).drain(..).collect();
        self.working.extend(asked.into_iter().map(|(request, to)| (Made::of(&request, self.site.generation), to)));
    }

    async fn visit(&mut self) {
        let path = [self.pick(&PAGES).0, self.pick(&["", "?utm_source=ad", "?page=2"])].concat();
        let pairs = [self.pick(&USERS), &[("accept-language", self.pick(&["fr", "de"]))]].concat();
        let request = request("GET", &path, &pairs);
        self.visits.push((Made::of(&request, self.site.generation), self.site.visit(request).await));
    }

    async fn answer(&mut self) {
        let Some(index) = self.rng.index(self.working.len()) else { return };
        let (mut made, to) = self.working.swap_remove(index);
        let (_, own, is_private) = PAGES.into_iter().find(|(path, ..)| *path == made.path).unwrap();
        // Any page may start a session.
        let starts_session = self.rng.chance(100);
        let pairs = if starts_session { vec![own, ("set-cookie", "session=new")] } else { vec![own] };
        self.serial += 1;
        (made.serial, made.is_for_one) = (self.serial, is_private || starts_session || !made.credentials.is_empty());
        let has_failed = self.site.app.is_away.load(Relaxed) || self.rng.chance(50);
        let page = response(200, &pairs, serde_json::to_vec(&made).unwrap());
        drop(to.send(if has_failed { response(503, &[], "") } else { page }));
        settle().await;
    }
}

/// The number of responses from the cache, or the first that was wrong.
async fn run(seed: u8, leak: Option<Leak>) -> Result<usize, String> {
    let (paths, exclude) = ([(String::new(), 30)].into(), vec!["/excluded".into()]);
    let site = Site::new(Settings { paths, exclude, stale_seconds: 600, ..Settings::default() });
    let mut run = Run { site, rng: Seed([seed; 32]).rng(), leak, visits: Vec::new(), working: Vec::new(), serial: 0 };
    run.purge();
    for _ in 0..STEPS {
        run.step().await;
    }
    while run.visits.iter().any(|(_, visit)| !visit.is_finished()) {
        run.answer().await;
        settle().await;
        run.take_requests();
    }
    let (mut served, mut from_cache) = (BTreeSet::new(), 0);
    for (asked, visit) in run.visits {
        let seen = visit.await.unwrap();
        let Ok(made) = serde_json::from_slice::<Made>(&seen.body) else {
            assert_eq!(seen.status, 503);
            continue;
        };
        let faults = [
            (made.path != asked.path, "another page"),
            (made.credentials != asked.credentials, "another user's page"),
            (!served.insert(made.serial) && made.is_for_one, "a private page again"),
            (made.path == "/translated" && made.language != asked.language, "another variant"),
            (made.generation < asked.generation, "a purged page"),
        ];
        if let Some((_, fault)) = faults.iter().find(|(is_found, _)| *is_found) {
            return Err(format!("{fault}: seed {seed}, {asked:?} got {made:?} as {:?}", seen.outcome));
        }
        from_cache += usize::from(seen.outcome.is_from_cache());
    }
    Ok(from_cache)
}

#[tokio::test]
async fn no_visitor_gets_a_private_or_purged_response() {
    let mut from_cache = 0;
    for seed in 0..20 {
        from_cache += run(seed, None).await.unwrap();
    }
    assert!(from_cache > 20 * 10, "only {from_cache} responses came from the cache");
}

#[tokio::test]
async fn each_planted_leak_is_found() {
    for (leak, fault) in [
        (Leak::AdmitsAuthorization, "another user's page"),
        (Leak::StoresCookies, "a private page again"),
        (Leak::IgnoresVary, "another variant"),
    ] {
        let mut found = Vec::new();
        for seed in 0..5 {
            found.extend(run(seed, Some(leak)).await.err());
        }
        assert!(found.iter().any(|it| it.starts_with(fault)), "{leak:?}: {found:?}");
    }
}
