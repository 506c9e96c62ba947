//! Counts, throttles and logs one request and its response.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Instant,
};

use bocage_edge::{
    internal::{header_bytes, visit_of},
    is_websocket, map_incoming,
};
use bocage_node_core::runtime::Activity;
use bocage_protocol::time::millis;
use bocage_task::lock;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response};
use hyper::body::{Body as HttpBody, Frame, SizeHint};

use super::{
    Visit,
    meter::{Direction, Meter},
};
use crate::{
    runtime::{Body, BoxError, RunError},
    settings::wall,
};

/// A throttled body moves in pieces of this size, so that a large frame does not hold up the app's other requests.
const PIECE_BYTES: usize = 16 << 10;

/// Dropping it logs the visit.
pub(crate) struct Exchange {
    meter: Arc<Meter>,
    began: Instant,
    visit: Option<Box<Visit>>,
}

impl Exchange {
    pub(crate) async fn begin(meter: Arc<Meter>, request: Request<Body>, began: Instant) -> (Self, Request<Body>) {
        let is_skipped = lock(&meter.visits).skip_if_full();
        let exchange = Self { meter: meter.clone(), began, visit: (!is_skipped).then(|| visit_of(&request)) };
        let head = request.uri().path_and_query().map_or(0, |it| it.as_str().len()) + header_bytes(request.headers());
        meter.pass(Direction::Received, head).await;
        let activity = request.extensions().get::<Activity>().cloned();
        // Each piece is activity, although the edge saw only the frame that it is part of.
        let wrap = |body| {
            activity.iter().fold(Metered::wrap(body, meter, Direction::Received, None), |body, it| it.watch(body))
        };
        (exchange, map_incoming(request, wrap))
    }

    pub(crate) fn skip_log(&mut self) {
        self.visit = None;
    }

    pub(crate) async fn end(mut self, result: Result<Response<Body>, RunError>) -> Result<Response<Body>, RunError> {
        match (&result, &mut self.visit) {
            // The edge sends such a request to another instance, which logs it.
            (Err(RunError::NotRunning), visit) | (_, visit @ None) => *visit = None,
            (Err(error), Some(visit)) => visit.status = error.status().as_u16(),
            (Ok(it), Some(visit)) => visit.status = if is_websocket(it) { 101 } else { it.status().as_u16() },
        }
        let response = result?;
        let head = header_bytes(response.headers());
        self.meter.pass(Direction::Sent, head).await;
        Ok(response.map(|body| Metered::wrap(body, self.meter.clone(), Direction::Sent, Some(self))))
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        let Some(mut visit) = self.visit.take() else { return };
        visit.at = wall().0;
        visit.duration_ms = millis(self.began.elapsed());
        if lock(&self.meter.visits).push(*visit) {
            self.meter.visited.notify_one();
        }
    }
}

struct Metered {
    body: Body,
    meter: Arc<Meter>,
    direction: Direction,
    /// Read from `body`, and not yet passed on.
    held: Bytes,
    /// Ends when the next piece of `held` may pass.
    turn: Option<BoxFuture<'static, ()>>,
    exchange: Option<Exchange>,
}

impl Metered {
    fn wrap(body: Body, meter: Arc<Meter>, direction: Direction, exchange: Option<Exchange>) -> Body {
        if body.is_end_stream() {
            return body;
        }
        Body::new(Self { body, meter, direction, held: Bytes::new(), turn: None, exchange })
    }

    fn poll_piece(&mut self, cx: &mut Context<'_>) -> Poll<Bytes> {
        let (direction, length) = (self.direction, self.held.len().min(PIECE_BYTES));
        if self.turn.is_none() && !self.meter.is_limited(direction) {
            self.meter.count(direction, self.held.len(), false);
            return Poll::Ready(std::mem::take(&mut self.held));
        }
        let meter = self.meter.clone();
        let turn = self.turn.get_or_insert_with(|| Box::pin(async move { meter.pass(direction, length).await }));
        ready!(turn.as_mut().poll(cx));
        self.turn = None;
        Poll::Ready(self.held.split_to(length))
    }
}

impl HttpBody for Metered {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if self.held.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
                Some(Ok(frame)) if frame.data_ref().is_some_and(|it| !it.is_empty()) => {
                    self.held = frame.into_data().unwrap_or_default();
                }
                other => return Poll::Ready(other),
            }
        }
        let piece = ready!(self.poll_piece(cx));
        if let Some(visit) = self.exchange.as_mut().and_then(|it| it.visit.as_mut()) {
            visit.sent_bytes += piece.len() as u64;
        }
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.held.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let (rest, held, mut hint) = (self.body.size_hint(), self.held.len() as u64, SizeHint::new());
        hint.set_lower(rest.lower().saturating_add(held));
        if let Some(upper) = rest.upper() {
            hint.set_upper(upper.saturating_add(held));
        }
        hint
    }
}

#[cfg(test)]
mod tests {
    use bocage_edge::full;
    use bocage_protocol::id::CellId;
    use http_body_util::BodyExt as _;

    use super::*;
    use crate::traffic::Meters;

    #[tokio::test]
    async fn an_echo_arrives_whole_and_is_counted_with_and_without_a_limit() {
        for (bandwidth, first) in [(None, 50_000), (Some(1 << 30), PIECE_BYTES)] {
            let (meters, sent) = (Meters::default(), (0..=250).cycle().take(50_000).collect::<Bytes>());
            meters.set_bandwidth(bandwidth);
            let request = Request::post("/up").header("a", "b").body(full(sent.clone())).unwrap();
            let (exchange, request) = Exchange::begin(meters.of(CellId::default()), request, Instant::now()).await;
            let mut body = exchange.end(Ok(Response::new(request.into_body()))).await.unwrap().into_body();
            assert_eq!(body.frame().await.unwrap().unwrap().into_data().unwrap(), sent[..first]);
            assert_eq!(body.size_hint().exact(), Some((50_000 - first) as u64));
            assert_eq!(body.collect().await.unwrap().to_bytes(), sent[first..]);
            assert_eq!((meters.total().received_bytes, meters.total().sent_bytes), (50_009, 50_000));
            let visit = &meters.take_visits()[0].1[0];
            assert_eq!((&*visit.path, visit.status, visit.sent_bytes), ("/up", 200, 50_000));
        }
    }
}
