//! The bodies that pass through an edge.
use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use bocage_node_core::runtime::Activity;
use bytes::Bytes;
use http_body::{Body as _, Frame, SizeHint};
use http_body_util::{BodyExt as _, Full, StreamBody};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

pub use bocage_node_core::runtime::Body;
pub(super) use bocage_node_core::runtime::BoxError;

/// A body that is all here.
pub fn full(bytes: impl Into<Bytes>) -> Body {
    let bytes = bytes.into();
    if bytes.is_empty() {
        return Body::default();
    }
    Full::new(bytes).map_err(|never| match never {}).boxed_unsync()
}

/// The same body, which drops `kept` when it is dropped.
pub fn keeping(body: Body, kept: impl Send + Unpin + 'static) -> Body {
    Body::new(Keeping::new(body, kept))
}

/// A response of up to this size is not interrupted by a takedown, and does not count as load on its instance.
const SHORT_BYTES_MAX: u64 = 64 << 10;

pub(super) fn is_short(body: &Body) -> bool {
    body.size_hint().upper().is_some_and(|bytes| bytes <= SHORT_BYTES_MAX)
}

/// Any body, boxed.
pub(super) fn boxed<B>(body: B) -> Body
where
    B: http_body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    body.map_err(Into::into).boxed_unsync()
}

/// A body that keeps something alive until it ends: the watch over a link, a place in a queue.
pub(super) struct Keeping<T> {
    body: Body,
    _kept: T,
}

impl<T> Keeping<T> {
    pub(super) fn new(body: Body, kept: T) -> Self {
        Self { body, _kept: kept }
    }
}

impl<T: Unpin> http_body::Body for Keeping<T> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A request's body, so far as it must be sent again when an instance fails.
pub(super) enum Replay {
    Empty,
    /// All of it is here, and counted.
    Whole {
        bytes: Bytes,
        _memory: OwnedSemaphorePermit,
    },
    /// Too long to keep: it can be sent once.
    Once(Option<Body>),
}

/// Longer bodies are passed on as they come, and sent once.
const KEPT_MAX: usize = 1 << 20;

/// Bytes of all bodies that one edge keeps; while so many are kept, further ones are passed on as they come, and sent once.
pub(super) const KEPT_BYTES_MAX: usize = 64 << 20;

impl Replay {
    /// `None` if the upload becomes idle first.
    pub(super) async fn within(
        upload: &Activity,
        body: Body,
        memory: &Arc<Semaphore>,
    ) -> Option<Result<Self, BoxError>> {
        if body.is_end_stream() {
            return Some(Ok(Self::Empty));
        }
        Box::pin(upload.bound(Self::of(upload.watch(body), memory))).await
    }

    /// Keeps a body that says it is short, while `memory` (of [`KEPT_BYTES_MAX`]) has room for it; passes any other on.
    ///
    /// # Errors
    /// When the client breaks off.
    async fn of(body: Body, memory: &Arc<Semaphore>) -> Result<Self, BoxError> {
        let short = body.size_hint().upper().filter(|upper| *upper <= KEPT_MAX as u64);
        let room = short.and_then(|upper| Arc::clone(memory).try_acquire_many_owned(u32::try_from(upper).ok()?).ok());
        match room {
            Some(room) => Ok(Self::Whole { bytes: body.collect().await?.to_bytes(), _memory: room }),
            None => Ok(Self::Once(Some(body))),
        }
    }

    /// A body to send; `None` when it was sent already and cannot be again.
    pub(super) fn take(&mut self) -> Option<Body> {
        match self {
            Self::Empty => Some(Body::default()),
            Self::Whole { bytes, .. } => Some(full(bytes.clone())),
            Self::Once(body) => body.take(),
        }
    }

    /// Whether it can be sent once more.
    pub(super) fn can_repeat(&self) -> bool {
        matches!(self, Self::Empty | Self::Whole { .. } | Self::Once(Some(_)))
    }
}

/// What polling a body yields. `None` is its end.
pub(super) type Polled = Option<Result<Frame<Bytes>, BoxError>>;

/// A body fed by a task. Dropping the sender before it has sent the end is an error, so a cut body never looks whole.
pub(super) fn channel(frames: usize) -> (mpsc::Sender<Polled>, Body) {
    let (sender, mut receiver) = mpsc::channel::<Polled>(frames);
    let next = move |cx: &mut Context<'_>| {
        receiver.poll_recv(cx).map(|sent| sent.unwrap_or_else(|| Some(Err("the body was interrupted".into()))))
    };
    (sender, Body::new(StreamBody::new(futures::StreamExt::fuse(futures::stream::poll_fn(next)))))
}

/// Drops the body of a response to HEAD, which hyper would send over HTTP/2.
pub(super) fn for_method(method: &http::Method, response: http::Response<Body>) -> http::Response<Body> {
    response.map(|body| if method == http::Method::HEAD { full("") } else { body })
}

/// Frees the source when the body becomes idle, even if the client never polls it again.
///
/// A body that has arrived whole needs no task for that, and leaves in one write with its head.
pub(super) fn relay(mut body: Body, activity: Activity) -> Body {
    if body.is_end_stream() {
        return body;
    }
    let first = poll_now(&mut body);
    let has_data = matches!(&first, Poll::Ready(Some(Ok(frame))) if frame.is_data());
    let second = if has_data { poll_now(&mut body) } else { Poll::Pending };
    let arrived = match (first, second) {
        (Poll::Ready(Some(Ok(frame))), Poll::Ready(None)) => return full(frame.into_data().unwrap_or_default()),
        (first, second) => [first, second],
    };
    let (sender, relayed) = channel(arrived.len());
    for polled in arrived {
        let Poll::Ready(frame) = polled else { break };
        let is_last = !matches!(frame, Some(Ok(_)));
        if sender.try_send(frame).is_err() || is_last {
            return relayed;
        }
    }
    let mut body = activity.watch(body);
    let copy = async move {
        loop {
            let frame = tokio::select! {
                frame = body.frame() => frame,
                () = sender.closed() => return,
            };
            let is_last = !matches!(frame, Some(Ok(_)));
            if sender.send(frame).await.is_err() || is_last {
                return;
            }
        }
    };
    tokio::spawn(async move { activity.bound(copy).await });
    relayed
}

fn poll_now(body: &mut Body) -> Poll<Polled> {
    if body.is_end_stream() {
        return Poll::Ready(None);
    }
    Pin::new(body).poll_frame(&mut Context::from_waker(Waker::noop()))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn a_relayed_body_is_the_same_however_much_of_it_had_arrived() {
        // Letters are data, `+` trailers, `!` an error and `.` the end.
        let polled = |sign| match sign {
            b'.' => None,
            b'!' => Some(Err("cut".into())),
            b'+' => Some(Ok(Frame::trailers(http::HeaderMap::new()))),
            letter => Some(Ok(Frame::data(vec![letter].into()))),
        };
        for script in [".", "!", "+.", "a.", "a!", "a+.", "ab.", "abc!", "abc+."] {
            for (early, late) in (0..=script.len()).map(|at| script.split_at(at)) {
                let (sender, source) = channel(8);
                let send = |signs: &str| signs.bytes().for_each(|sign| sender.try_send(polled(sign)).unwrap());
                send(early);
                let (mut body, mut seen) = (relay(source, Activity::new(Duration::from_mins(1))), String::new());
                assert_eq!(body.size_hint().exact().is_some(), early == "a.");
                send(late);
                while !seen.ends_with(['.', '!']) {
                    let sign = |frame: Frame<Bytes>| frame.data_ref().map_or('+', |data| data[0].into());
                    seen.push(body.frame().await.map_or('.', |frame| frame.map_or('!', sign)));
                }
                assert_eq!(seen, script);
            }
        }
    }
}
