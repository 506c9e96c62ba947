//! Bounds what `s3s` buffers: it holds a whole POST form, or a whole chunk of a streaming upload, before passing it on.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_task::lock;
use http_body::Body as _;
use http_body_util::{BodyExt as _, StreamBody};
use s3s::s3_error;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::{Body, screen};
use crate::{
    Error, Result,
    error::{self, ensure},
};

/// A POST form, or one chunk of an `aws-chunked` body.
const BUFFERED_BYTES_MAX: usize = 64 << 20;
/// The same for all requests on a node. Further ones get `SlowDown`.
const ALL_BUFFERED_BYTES_MAX: usize = 256 << 20;
/// What any request may buffer, even before it has named a key.
const FREE_BYTES: usize = 2 << 20;
/// A body that sends nothing for this long gets `RequestTimeout`.
pub(super) const BODY_IDLE_MAX: Duration = Duration::from_mins(1);

static MEMORY: Semaphore = Semaphore::const_new(ALL_BUFFERED_BYTES_MAX);

#[derive(Default)]
pub(super) struct Intake(Mutex<State>);

#[derive(Default)]
struct State {
    has_key: bool,
    buffered: usize,
    reserved: Vec<SemaphorePermit<'static>>,
    /// Kept here, because `s3s` reports all failures of a body alike.
    failure: Option<Error>,
}

impl Intake {
    pub(super) fn watch(self: &Arc<Self>, body: Body) -> s3s::Body {
        if body.is_end_stream() {
            return s3s::Body::empty();
        }
        let frames = futures::stream::try_unfold((self.clone(), body), |(intake, mut body)| async move {
            let next = match tokio::time::timeout(BODY_IDLE_MAX, body.frame()).await {
                Ok(None) => return Ok(None),
                Ok(Some(Ok(frame))) => intake.add(frame.data_ref().map_or(0, bytes::Bytes::len)).map(|()| frame),
                Ok(Some(Err(_))) => Err(screen::incomplete()),
                Err(_) => Err(s3_error!(RequestTimeout, "The body stalled.")),
            };
            let frame = next.inspect_err(|error| lock(&intake.0).failure = Some(error::copy(error)))?;
            Result::Ok(Some((frame, (intake, body))))
        });
        s3s::Body::http_body_unsync(StreamBody::new(frames))
    }

    /// `s3s` verifies the signature before it reads on.
    pub(super) fn note_key(&self) {
        lock(&self.0).has_key = true;
    }

    /// A handler has received data, so `s3s` is no longer accumulating it.
    pub(super) fn note_progress(&self) {
        lock(&self.0).buffered = 0;
    }

    pub(super) fn check(&self) -> Result {
        lock(&self.0).failure.take().map_or(Ok(()), Err)
    }

    fn add(&self, bytes: usize) -> Result {
        let mut state = lock(&self.0);
        state.buffered += bytes;
        while state.buffered > FREE_BYTES * (state.reserved.len() + 1) {
            ensure!(state.has_key, AccessDenied, "The request is not signed.");
            let fits = state.buffered <= BUFFERED_BYTES_MAX + FREE_BYTES;
            ensure!(
                fits,
                EntityTooLarge,
                "A POST form or an aws-chunked chunk is limited to 64 MiB. Use a multipart upload."
            );
            let more = MEMORY.try_acquire_many(u32::try_from(FREE_BYTES).unwrap_or(u32::MAX));
            state.reserved.push(more.map_err(|_| s3_error!(SlowDown, "The node is buffering too many uploads."))?);
        }
        Ok(())
    }
}
