//! Idle time-outs: a request lives as long as one of its bodies keeps moving.
use std::{
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use http_body::{Frame, SizeHint};
use tokio::time::{Instant, sleep_until};

use super::{Body, BoxError};

/// A request's idle timer. The edge passes it to the runtime as an extension of the request.
#[derive(Clone, Debug)]
pub struct Activity {
    timeout: Duration,
    last: Arc<Mutex<Instant>>,
}

impl Activity {
    #[must_use]
    pub fn new(timeout: Duration) -> Self {
        Self { timeout, last: Arc::new(Mutex::new(Instant::now())) }
    }

    /// Restarts the timer at each frame that is read from the returned body.
    #[must_use]
    pub fn watch(&self, body: Body) -> Body {
        if http_body::Body::is_end_stream(&body) {
            return body;
        }
        Body::new(Watched { body, activity: self.clone() })
    }

    /// The output of `work`, or `None` if the request becomes idle first.
    pub async fn bound<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let idle = async {
            loop {
                let last = *self.last();
                sleep_until(last + self.timeout).await;
                if *self.last() == last {
                    return;
                }
            }
        };
        tokio::select! {
            biased;
            output = work => Some(output),
            // Unconstrained, because busy work may have used up the task's budget.
            () = tokio::task::unconstrained(idle) => None,
        }
    }

    pub(crate) fn touch(&self) {
        *self.last() = Instant::now();
    }

    fn last(&self) -> MutexGuard<'_, Instant> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Watched {
    body: Body,
    activity: Activity,
}

impl http_body::Body for Watched {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if matches!(frame, Some(Ok(_))) {
            self.activity.touch();
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
