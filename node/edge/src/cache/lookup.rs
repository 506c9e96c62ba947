//! Takes one admitted request to its response: from a page, after another request's fill, or by a fill of its own.
//!
//! A request that waits never gets the other request's response. It looks into the store again.

use std::{sync::Arc, time::Duration};

use bocage_task::lock;
use http::{Method, Response, request::Parts};
use tokio::time::timeout;

use super::{
    AppCache, Origin,
    fill::{Fetched, Job},
    page::Page,
    render::accepts_gzip,
    rules::{self, Unstored},
    status::{Forwarded, Outcome},
    store::Fill,
};
use crate::Body;

/// A request waits this long for other requests' fills, and then goes to the app itself.
const COLLAPSE_MAX: Duration = Duration::from_secs(10);
/// The first fill may turn out to be of another variant, or of a range. The second is of the right one.
const WAITS_MAX: usize = 2;
/// A fill that takes longer counts as failed for the requests that have a stale page. It goes on.
const STALE_AFTER: Duration = Duration::from_secs(3);

pub(super) type Answered = (Response<Body>, Outcome);

/// One request on its way.
struct Lookup<'a> {
    cache: &'a Arc<AppCache>,
    key: &'a str,
    request: &'a Parts,
    accepts_gzip: bool,
    origin: Arc<dyn Origin>,
}

enum Step {
    Serve(Arc<Page>),
    Join(Fill),
    Lead(Fill, Box<Job>),
    Pass,
}

impl AppCache {
    /// The response if a fresh page has it.
    pub(super) fn hit(&self, key: &str, request: &Parts) -> Option<Response<Body>> {
        let (accepts_gzip, now) = (accepts_gzip(&request.headers), self.now());
        let page = lock(&self.store).find(key, &request.headers, accepts_gzip).filter(|it| it.is_fresh(now))?.clone();
        Some(page.render(request, accepts_gzip, now))
    }

    /// Whether it has a page for this request while the app is away.
    pub(super) fn can_stand_in(&self, request: &Parts) -> bool {
        let (Ok(key), now) = (self.rules.admit(request, false), self.now()) else { return false };
        let mut store = lock(&self.store);
        let page = store.find(&key, &request.headers, accepts_gzip(&request.headers));
        page.is_some_and(|page| page.serves_on_error(now) || page.serves_while_revalidating(now))
    }

    pub(super) async fn answer(self: &Arc<Self>, key: &str, request: &Parts, origin: Arc<dyn Origin>) -> Answered {
        let accepts_gzip = accepts_gzip(&request.headers);
        Lookup { cache: self, key, request, accepts_gzip, origin }.run().await
    }
}

impl Lookup<'_> {
    async fn run(self) -> Answered {
        let deadline = self.cache.now() + COLLAPSE_MAX;
        let mut waits = 0;
        loop {
            let may_wait = waits < WAITS_MAX && self.cache.now() < deadline;
            let (step, stale) = self.next_step(may_wait);
            let now = self.cache.now();
            let fallback = stale.clone().filter(|page| page.serves_on_error(now));
            let at_once = match &stale {
                Some(page) if page.serves_while_revalidating(now) => Some((page, Outcome::Revalidating)),
                Some(page) if fallback.is_some() && !self.origin.is_reachable() => Some((page, Outcome::Rescued)),
                Some(_) | None => None,
            };
            if let Some((page, outcome)) = at_once {
                if let Step::Lead(_, job) = step {
                    drop(job.spawn(false));
                }
                return self.serve(page, outcome);
            }
            match step {
                Step::Serve(page) => {
                    return self.serve(&page, if waits > 0 { Outcome::Collapsed } else { Outcome::Hit });
                }
                Step::Lead(fill, job) => return self.lead(&fill, *job, stale.is_some(), fallback).await,
                Step::Pass => return self.pass(fallback).await,
                Step::Join(mut fill) => {
                    let until = if fallback.is_some() { fill.began + STALE_AFTER } else { deadline };
                    let failure = fill.has_failed.wait_for(|has_failed| *has_failed);
                    // The channel closes unless the fill fails.
                    let has_succeeded =
                        matches!(timeout(until.saturating_duration_since(now), failure).await, Ok(Err(_)));
                    if let Some(page) = fallback.filter(|_| !has_succeeded) {
                        return self.serve(&page, Outcome::Rescued);
                    }
                    waits += 1;
                }
            }
        }
    }

    /// Also returns the stale page that fits the request.
    fn next_step(&self, may_wait: bool) -> (Step, Option<Arc<Page>>) {
        let (key, headers, now) = (self.key, &self.request.headers, self.cache.now());
        let mut store = lock(&self.cache.store);
        let stale = match store.find(key, headers, self.accepts_gzip).cloned() {
            Some(page) if page.is_fresh(now) => return (Step::Serve(page), None),
            stale => stale,
        };
        let is_unshared = store.is_unshared(key, now);
        // While the app is away, one fill is enough to find out when it returns.
        let is_waiting_for_app =
            stale.as_ref().is_some_and(|it| it.serves_on_error(now)) && !self.origin.is_reachable();
        if let Some(fill) = store.fill_for(key, headers).filter(|_| (may_wait && !is_unshared) || is_waiting_for_app) {
            return (Step::Join(fill.clone()), stale);
        }
        if stale.is_none() && self.request.method == Method::HEAD {
            return (Step::Pass, None);
        }
        let Some((fill, failure)) = store.begin_fill(key, headers, now) else { return (Step::Pass, stale) };
        drop(store);
        let request = rules::anonymous(self.request, key, self.accepts_gzip);
        let job =
            Job::new(self.cache, key, &fill, failure, self.origin.clone(), request).after(stale.clone(), is_unshared);
        (Step::Lead(fill, Box::new(job)), stale)
    }

    async fn lead(&self, fill: &Fill, job: Job, was_stale: bool, fallback: Option<Arc<Page>>) -> Answered {
        let fetching = job.spawn(fallback.is_none());
        let fetched = if fallback.is_some() {
            let patience = (fill.began + STALE_AFTER).saturating_duration_since(self.cache.now());
            timeout(patience, fetching).await.ok().and_then(Result::ok)
        } else {
            fetching.await.ok()
        };
        let forwarded = |result| Outcome::Forwarded { was_stale, result };
        match (fetched, fallback) {
            (Some(Fetched::Failure(_)) | None, Some(page)) => self.serve(&page, Outcome::Rescued),
            (Some(Fetched::Page(page, result)), _) => self.serve(&page, forwarded(result)),
            (Some(Fetched::Response(response, result)), _) => (response, forwarded(result)),
            (Some(Fetched::Failure(response)), None) => (response, forwarded(Forwarded::Passed)),
            (None, None) => (super::fill::interrupted(), forwarded(Forwarded::Passed)),
        }
    }

    async fn pass(&self, fallback: Option<Arc<Page>>) -> Answered {
        if let Some(page) = fallback {
            return self.serve(&page, Outcome::Rescued);
        }
        let mut request = rules::anonymous(self.request, self.key, self.accepts_gzip);
        request.method = self.request.method.clone();
        let result =
            if request.method == Method::HEAD { Forwarded::Passed } else { Forwarded::Unstored(Unstored::Busy) };
        (self.origin.clone().fetch(request).await, Outcome::Forwarded { was_stale: false, result })
    }

    fn serve(&self, page: &Page, outcome: Outcome) -> Answered {
        (page.render(self.request, self.accepts_gzip, self.cache.now()), outcome)
    }
}
