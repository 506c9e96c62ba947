//! One request to the app, in a task of its own, so that it fills the cache even if its visitor hangs up.

use std::{
    io::Read as _,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use bocage_protocol::refusal::{Code, Refusal};
use bocage_task::{blocking, lock};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::{HeaderMap, Request, Response, StatusCode, header, request::Parts, response};
use http_body::Frame;
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::sleep,
};

use super::{
    AppCache, Origin,
    directives::{self, Directives},
    page::{self, Draft, Page},
    rules::{Terms, Unstored, Variant},
    status::Forwarded,
    store::Fill,
};
use crate::{Body, body::BoxError, compress::Accepted, full, problem};

/// A body that takes longer to arrive is passed on while it is being stored.
const WHOLE_BODY_WAIT: Duration = Duration::from_millis(300);
/// A body that takes longer to arrive is a stream.
const FILL_MAX: Duration = Duration::from_mins(2);

/// What the request that began a fill gets.
pub(super) enum Fetched {
    Page(Arc<Page>, Forwarded),
    Response(Response<Body>, Forwarded),
    Failure(Response<Body>),
}

/// Dropping it ends the fill, and wakes the requests that wait for it.
pub(super) struct Job {
    cache: Arc<AppCache>,
    key: String,
    fill: u64,
    began: Instant,
    failure: watch::Sender<bool>,
    origin: Arc<dyn Origin>,
    request: Parts,
    stale: Option<Arc<Page>>,
}

/// A response that the rules allow to be stored.
struct Approved {
    terms: Terms,
    variant: Variant,
    age: Duration,
}

/// Hands the fill's result to its request, which may have gone.
enum Leader {
    /// `true`: it takes a body that is still arriving.
    Waiting(oneshot::Sender<Fetched>, bool),
    /// It gets the body in pieces, each a body itself.
    Reading(mpsc::UnboundedSender<Body>),
    Served,
}

impl Job {
    pub(super) fn new(
        cache: &Arc<AppCache>,
        key: &str,
        fill: &Fill,
        failure: watch::Sender<bool>,
        origin: Arc<dyn Origin>,
        request: Parts,
    ) -> Self {
        let (cache, key) = (cache.clone(), key.to_owned());
        Self { cache, key, fill: fill.id, began: fill.began, failure, origin, request, stale: None }
    }

    /// Asks for a whole page, or whether the stale one is still right. A URL that is known to have nothing to store
    /// keeps the client's conditions, and one that is unknown keeps its range, which may be of a film.
    pub(super) fn after(mut self, stale: Option<Arc<Page>>, is_unshared: bool) -> Self {
        let headers = &mut self.request.headers;
        if stale.is_some() || !is_unshared {
            headers.remove(header::IF_NONE_MATCH);
            headers.remove(header::IF_MODIFIED_SINCE);
        }
        if let Some(page) = &stale {
            headers.remove(header::RANGE);
            headers.remove(header::IF_RANGE);
            page.add_validators(headers);
        }
        self.stale = stale;
        self
    }

    pub(super) fn spawn(self, may_stream: bool) -> oneshot::Receiver<Fetched> {
        let (leader, fetched) = oneshot::channel();
        tokio::spawn(self.run(Leader::Waiting(leader, may_stream)));
        fetched
    }

    async fn run(mut self, mut leader: Leader) {
        let mut response = self.origin.clone().fetch(self.request.clone()).await;
        if response.status() == StatusCode::PARTIAL_CONTENT && self.could_store_whole(response.headers()) {
            leader.give(Fetched::Response(response, Forwarded::Unstored(Unstored::Partial)));
            self.request.headers.remove(header::RANGE);
            self.request.headers.remove(header::IF_RANGE);
            response = self.origin.clone().fetch(self.request.clone()).await;
        }
        let is_failure = matches!(response.status().as_u16(), 500 | 502..=504);
        let has_fallback = self.stale.as_ref().is_some_and(|page| page.serves_on_error(self.cache.now()));
        if let Some(stale) = self.stale.clone().filter(|_| response.status() == StatusCode::NOT_MODIFIED) {
            return leader.give(self.confirm(&stale, response.headers()));
        }
        match self.approve(response.status(), response.headers()) {
            Ok(approved) if !(is_failure && has_fallback) => self.collect(response, approved, leader).await,
            Err(why) if !is_failure => {
                self.supersede(why);
                leader.give(Fetched::Response(response, Forwarded::Unstored(why)));
            }
            Ok(_) | Err(_) => {
                self.failure.send_replace(true);
                leader.give(Fetched::Failure(response));
            }
        }
    }

    fn approve(&self, status: StatusCode, fields: &HeaderMap) -> Result<Approved, Unstored> {
        let rules = &self.cache.rules;
        let age = directives::age(fields) + self.cache.now().saturating_duration_since(self.began);
        let terms = rules.terms(&self.key, status, fields, age, SystemTime::now())?;
        let length = fields.get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse::<usize>().ok());
        if length.is_some_and(|length| length > rules.page_bytes_max()) {
            return Err(Unstored::TooLarge);
        }
        Ok(Approved { terms, variant: rules.variant(&self.request.headers, fields)?, age })
    }

    fn could_store_whole(&self, partial: &HeaderMap) -> bool {
        let range = partial.get(header::CONTENT_RANGE).and_then(|range| range.to_str().ok());
        let size = range.and_then(|range| range.rsplit_once('/')?.1.parse::<usize>().ok());
        let is_lasting = |approved: Approved| approved.age < approved.terms.lifetime;
        size.is_some_and(|size| size <= self.cache.rules.page_bytes_max())
            && self.approve(StatusCode::OK, partial).is_ok_and(is_lasting)
    }

    /// After a 304. If its fields make the page private, only this request gets it once more.
    fn confirm(&self, stale: &Page, newer: &HeaderMap) -> Fetched {
        let fields = stale.updated_fields(newer);
        let approved = self.approve(stale.status, &fields);
        let once = || Approved { terms: stale.terms, variant: Vec::new(), age: Duration::ZERO };
        let why_not = approved.as_ref().err().copied();
        let Approved { terms, variant, age } = approved.unwrap_or_else(|_| once());
        let (body, recoded) = (stale.original.body.clone(), stale.recoded.as_ref().map(|it| it.body.clone()));
        let draft = Draft { status: stale.status, fields, body, recoded, variant, terms, age };
        let Some(why) = why_not else { return Fetched::Page(self.store(draft), Forwarded::Confirmed) };
        self.supersede(why);
        Fetched::Page(Arc::new(Page::new(draft, self.cache.now())), Forwarded::Unstored(why))
    }

    async fn collect(&self, response: Response<Body>, approved: Approved, mut leader: Leader) {
        let (head, mut source) = response.into_parts();
        let mut buffer = self.cache.buffer();
        let (mut impatience, mut limit) = (std::pin::pin!(sleep(WHOLE_BODY_WAIT)), std::pin::pin!(sleep(FILL_MAX)));
        let (why, unbuffered) = loop {
            let frame = tokio::select! {
                biased;
                () = &mut limit => break (Unstored::Stream, None),
                () = &mut impatience, if matches!(leader, Leader::Waiting(_, true)) => {
                    match self.cache.counted(buffer.as_ref()) {
                        Some(start) => leader.stream(&head, Forwarded::Passed, full(start)),
                        None => break (Unstored::Busy, None),
                    }
                    continue;
                }
                frame = source.frame() => frame,
            };
            match frame.map(|frame| frame.map(Frame::into_data)) {
                None => return self.complete(head, buffer.freeze(), approved, leader).await,
                Some(Err(error)) => {
                    self.failure.send_replace(true);
                    return leader.fail(error);
                }
                Some(Ok(Err(trailers))) => break (Unstored::Stream, Some(trailers)),
                Some(Ok(Ok(data))) if buffer.len() + data.len() > self.cache.rules.page_bytes_max() => {
                    break (Unstored::TooLarge, Some(Frame::data(data)));
                }
                Some(Ok(Ok(data))) => {
                    // A slow visitor's copy outlives the fill, so it counts too.
                    let copy = if matches!(leader, Leader::Reading(_)) {
                        self.cache.counted(&data)
                    } else {
                        Some(Bytes::new())
                    };
                    match copy.filter(|_| buffer.push(&data)) {
                        Some(copy) => leader.send(full(copy)),
                        None => break (Unstored::Busy, Some(Frame::data(data))),
                    }
                }
            }
        };
        self.supersede(why);
        leader.stream(&head, Forwarded::Unstored(why), full(buffer.freeze()));
        leader.send(Body::new(StreamBody::new(stream::iter(unbuffered.map(Ok)))));
        leader.send(source);
    }

    async fn complete(&self, head: response::Parts, body: Bytes, approved: Approved, mut leader: Leader) {
        let Approved { terms, variant, age } = approved;
        let recoded = self.recode(&head, body.clone()).await;
        let page = self.store(Draft { status: head.status, fields: head.headers, body, recoded, variant, terms, age });
        leader.give(Fetched::Page(page, Forwarded::Stored));
    }

    /// The body with gzip added or removed, if its fields allow that.
    async fn recode(&self, head: &response::Parts, body: Bytes) -> Option<Bytes> {
        let bytes_max = self.cache.rules.page_bytes_max();
        let recoded: Bytes = if page::is_gzip(&head.headers) {
            let is_exact = head
                .headers
                .keys()
                .any(|name| ["digest", "md5", "signature"].iter().any(|it| name.as_str().ends_with(it)));
            if is_exact || Directives::of(&head.headers).no_transform {
                return None;
            }
            blocking(move || inflate(&body, bytes_max)).await?.into()
        } else {
            self.deflate(head, body).await?
        };
        self.cache.counted(&recoded)
    }

    /// By the rules for containers' responses.
    async fn deflate(&self, head: &response::Parts, body: Bytes) -> Option<Bytes> {
        let asking = Request::get("/").header(header::ACCEPT_ENCODING, "gzip").body(()).ok()?;
        let mut head = head.clone();
        head.headers.insert(header::CONTENT_LENGTH, body.len().into());
        let compressed = self.cache.compressor.apply(&Accepted::of(&asking), Response::from_parts(head, full(body)));
        let compressed = Some(compressed).filter(|response| page::is_gzip(response.headers()))?;
        Some(compressed.into_body().collect().await.ok()?.to_bytes())
    }

    fn store(&self, draft: Draft) -> Arc<Page> {
        let now = self.cache.now();
        let page = Arc::new(Page::new(draft, now));
        let mut store = lock(&self.cache.store);
        if store.is_current(&self.key, self.fill) {
            store.insert(&self.key, Some(&self.request.headers), page.clone(), now);
        }
        page
    }

    fn supersede(&self, why: Unstored) {
        // Neither says anything about the page that is stored.
        if !matches!(why, Unstored::Busy | Unstored::Partial) || self.stale.is_none() {
            lock(&self.cache.store).supersede(&self.key, &self.request.headers, self.cache.now());
        }
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        lock(&self.cache.store).end_fill(&self.key, self.fill);
    }
}

impl Leader {
    fn give(&mut self, fetched: Fetched) {
        if let Self::Waiting(leader, _) = std::mem::replace(self, Self::Served) {
            // An error means that the visitor has gone, or was served a stale page.
            let _ = leader.send(fetched);
        }
    }

    /// Sends the head and the start of the body, unless it has been served.
    fn stream(&mut self, head: &response::Parts, result: Forwarded, start: Body) {
        if !matches!(self, Self::Waiting(..)) {
            return;
        }
        let (pieces, mut receiver) = mpsc::unbounded_channel();
        let frames = stream::poll_fn(move |cx| receiver.poll_recv(cx)).flat_map(BodyStream::new);
        self.give(Fetched::Response(Response::from_parts(head.clone(), Body::new(StreamBody::new(frames))), result));
        *self = Self::Reading(pieces);
        self.send(start);
    }

    fn send(&self, piece: Body) {
        if let Self::Reading(pieces) = self {
            let _ = pieces.send(piece);
        }
    }

    fn fail(mut self, error: BoxError) {
        self.send(Body::new(StreamBody::new(stream::iter([Err::<Frame<Bytes>, _>(error)]))));
        self.give(Fetched::Failure(interrupted()));
    }
}

pub(super) fn interrupted() -> Response<Body> {
    problem(&Refusal::indefinite(Code::InstanceFailed, "the app's response was interrupted"))
}

/// `None` if it is damaged, or larger than `bytes_max`.
fn inflate(gzip: &[u8], bytes_max: usize) -> Option<Vec<u8>> {
    let mut plain = Vec::new();
    flate2::read::MultiGzDecoder::new(gzip).take(bytes_max as u64 + 1).read_to_end(&mut plain).ok()?;
    (plain.len() <= bytes_max).then_some(plain)
}
