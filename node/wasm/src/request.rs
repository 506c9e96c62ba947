//! One request: a fresh instance, which the scheduler runs.
//!
//! The guest runs until it returns or reaches a limit, whatever its client does. Stopping it at a hang-up would cut it
//! off between two writes, and lose the work that it does after responding.
use std::{
    future::poll_fn,
    pin::{Pin, pin},
    sync::{Arc, OnceLock},
    task::{Context, Poll, ready},
    time::Duration,
};

use bocage_node_core::runtime::{self, Activity, RunError};
use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, channel::oneshot, stream};
use http::{Request, Response};
use http_body::{Body, Frame, SizeHint};
use http_body_util::{BodyExt as _, BodyStream, Full, StreamBody};
use wasmtime::Store;
use wasmtime_wasi_http::WasiBody;

use crate::{
    budget::Claim,
    guest::Guest,
    scheduler::{Scheduler, poll_timed},
    ticker::Running,
};

/// A body that has no reader is discarded for this long, because many guests trap on a failed write. Then writes fail,
/// which ends endless streams.
const DISCARD_MAX: Duration = Duration::from_secs(2);
/// The same bound in bytes.
const DISCARD_BYTES_MAX: usize = 1 << 20;

type Outcome = Arc<OnceLock<Result<(), RunError>>>;

/// Why a body ended early: the guest failed after it had begun to respond.
#[derive(Clone, Debug, thiserror::Error)]
#[error("the response was interrupted: {0}")]
pub struct BodyFault(String);

/// A response body, streamed as the guest writes it.
pub struct GuestBody {
    /// `None` after its end.
    inner: Option<WasiBody>,
    outcome: Outcome,
}

/// What a request holds while it runs. The store is dropped first, so the claim covers it to the end.
pub(super) struct Run {
    pub(super) store: Store<Guest>,
    pub(super) claim: Arc<Claim>,
    pub(super) activity: Activity,
    pub(super) cpu_max: Duration,
    pub(super) _ticking: Running,
}

impl Run {
    /// Resolves with the response head.
    pub(super) async fn start(
        self,
        scheduler: &Arc<Scheduler>,
        request: Request<WasiBody>,
    ) -> Result<Response<GuestBody>, RunError> {
        let (caller, head) = oneshot::channel();
        scheduler.host(Box::pin(self.supervise(request, caller)), head).await.unwrap_or(Err(RunError::NoAnswer))
    }

    async fn supervise(
        mut self,
        request: Request<WasiBody>,
        caller: oneshot::Sender<Result<Response<GuestBody>, RunError>>,
    ) {
        let app = Arc::clone(&self.store.data().app);
        let (method, uri) = (request.method().clone(), request.uri().clone());
        let (mut caller, outcome) = (Some(caller), Outcome::default());
        let (respond, mut responded) = oneshot::channel();
        let ended = {
            let mut guest = pin!(app.code.call(&mut self.store, request, respond));
            let mut cpu = Duration::ZERO;
            let metered = poll_fn(|cx| {
                let (polled, used) = poll_timed(guest.as_mut(), cx);
                app.usage.computed(used);
                cpu += used;
                // A guest that fails right after its head gives an error, not a broken response.
                let polled = polled?;
                if let Ok(Some(head)) = responded.try_recv() {
                    let response = head?.map(|body| GuestBody { inner: Some(body), outcome: Arc::clone(&outcome) });
                    if let Some(caller) = caller.take() {
                        let _hung_up = caller.send(Ok(response));
                    }
                }
                if polled.is_pending() && cpu > self.cpu_max {
                    let max_ms = u64::try_from(self.cpu_max.as_millis()).unwrap_or(u64::MAX);
                    return Poll::Ready(Err(RunError::Cpu { max_ms }.into()));
                }
                polled.map(Ok::<(), wasmtime::Error>)
            });
            self.activity.bound(metered).await
        };
        let ended = match ended.unwrap_or_else(|| Err(RunError::Deadline.into())) {
            Ok(()) if caller.is_some() => Err(RunError::NoAnswer),
            ended => ended.map_err(|error| self.store.data().reason(&error)),
        };
        app.usage.ended(self.claim.bytes());
        if let Err(error) = &ended {
            app.report(&format!("bocage: {method} {}: {error}", uri.path()));
        }
        if let Err(error @ (RunError::Trapped(_) | RunError::Memory { .. } | RunError::Cpu { .. })) = &ended {
            app.crashed(error);
        }
        // Set before the store is dropped, which ends the body.
        let _ = outcome.set(ended.clone());
        drop(self);
        if let (Some(caller), Err(error)) = (caller, ended) {
            let _hung_up = caller.send(Err(error));
        }
    }
}

impl GuestBody {
    /// If the guest has finished after one write, as most do, the result has a known length and nothing left to watch.
    pub(super) fn settled(mut self) -> runtime::Body {
        if !matches!(self.outcome.get(), Some(Ok(()))) {
            return self.map_err(Into::into).boxed_unsync();
        }
        let first = self.frame().now_or_never();
        let has_data = matches!(&first, Some(Some(Ok(frame))) if frame.is_data());
        match (first, has_data.then(|| self.frame().now_or_never()).flatten()) {
            (Some(Some(Ok(frame))), Some(None)) => {
                Full::new(frame.into_data().unwrap_or_default()).map_err(|never| match never {}).boxed_unsync()
            }
            (first, second) => {
                let read = stream::iter(first.flatten().into_iter().chain(second.flatten()));
                StreamBody::new(read.chain(BodyStream::new(self))).map_err(Into::into).boxed_unsync()
            }
        }
    }
}

impl Body for GuestBody {
    type Data = Bytes;
    type Error = BodyFault;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let Some(inner) = &mut self.inner else { return Poll::Ready(None) };
        let own = match ready!(Pin::new(inner).poll_frame(cx)) {
            Some(Ok(frame)) => return Poll::Ready(Some(Ok(frame))),
            Some(Err(error)) => Some(error.to_string()),
            None => None,
        };
        self.inner = None;
        let guests = self.outcome.get().and_then(|ended| ended.as_ref().err()).map(RunError::to_string);
        Poll::Ready(guests.or(own).map(|why| Err(BodyFault(why))))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.as_ref().map_or(SizeHint::with_exact(0), Body::size_hint)
    }
}

impl Drop for GuestBody {
    fn drop(&mut self) {
        if let (Some(mut body), None, Ok(executor)) =
            (self.inner.take(), self.outcome.get(), tokio::runtime::Handle::try_current())
        {
            let discard = async move {
                let mut bytes = 0;
                while bytes < DISCARD_BYTES_MAX
                    && let Some(Ok(frame)) = body.frame().await
                {
                    bytes += frame.data_ref().map_or(0, Bytes::len);
                }
            };
            executor.spawn(async { tokio::time::timeout(DISCARD_MAX, discard).await });
        }
    }
}
