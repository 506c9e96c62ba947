//! `Idempotency-Key`: a request runs once, and its repeats get the first response.
//!
//! The instance's node claims the key in the app's cell, runs the request, and replaces the claim with the response.
//! A claim that is never replaced means that the outcome is unknown. See `docs/apps/http.md`.
mod record;
mod recorder;

use std::{sync::Arc, time::Duration};

use bocage_node_core::{
    handle::{Ask, NodeHandle},
    runtime::{Activity, RequestContext, RunError, Runtime},
};
use bocage_protocol::{
    cell::{Description, state::RULES_OF_HTTP},
    command::{Command, Reply},
    id::{CellId, ContentHash, InstanceId, SessionId},
    refusal::{Code, Refusal},
};
use futures::future::BoxFuture;
use http::{HeaderName, Request, Response, StatusCode, header};
use http_body::Body as _;
use http_body_util::BodyExt as _;
use tokio::time::{Instant, sleep, timeout};

use self::record::{Claim, Record, Slot};
use crate::{Body, full, headers::IDEMPOTENCY_KEY, local, problem::with_status};

/// A repeat waits this long for the first request to complete, then gets 409.
const PENDING_WAIT_MAX: Duration = Duration::from_secs(5);
const PENDING_POLL: Duration = Duration::from_millis(100);
/// Without a committed claim after this long, the request gets 503.
const CLAIM_MAX: Duration = Duration::from_secs(20);
/// An app with CRDT stores must accept writes in a partition, so after this long its request runs unrecorded.
const OPTIONAL_CLAIM_MAX: Duration = Duration::from_secs(2);
/// A body up to this size is hashed before the claim. A longer one is hashed as it streams.
const BUFFERED_BYTES_MAX: u64 = 64 << 10;

/// Adds `Idempotency-Key` handling to a runtime.
#[derive(Clone)]
pub struct Idempotent {
    node: NodeHandle,
    inner: Arc<dyn Runtime>,
}

impl Runtime for Idempotent {
    fn serve(
        &self,
        instance: InstanceId,
        request: Request<Body>,
        context: RequestContext,
    ) -> BoxFuture<'_, Result<Response<Body>, RunError>> {
        let Some(key) = context.session.filter(|_| !request.method().is_safe()) else {
            return self.inner.serve(instance, request, context);
        };
        // In a task: a client that hangs up is the one most likely to repeat its request.
        let task = tokio::spawn(self.clone().serve_keyed(instance, key, request, context));
        Box::pin(async { task.await.unwrap_or(Err(RunError::NoAnswer)) })
    }
}

impl Idempotent {
    #[must_use]
    pub fn new(node: NodeHandle, inner: Arc<impl Runtime>) -> Self {
        Self { node, inner }
    }

    async fn serve_keyed(
        self,
        instance: InstanceId,
        key: SessionId,
        mut request: Request<Body>,
        context: RequestContext,
    ) -> Result<Response<Body>, RunError> {
        let (app, generation) = self.lease(instance).await.ok_or(RunError::NotRunning)?;
        if app.rules < RULES_OF_HTTP {
            return self.inner.serve(instance, request, context).await;
        }
        let http = app.policy.http.unwrap_or_default();
        let activity = request.extensions().get().cloned().unwrap_or_else(|| Activity::new(http.idle_timeout));
        let interrupted = || RunError::Malformed("its body was interrupted".into());
        let mut body_hash = None;
        if request.body().size_hint().upper().is_some_and(|bytes| bytes <= BUFFERED_BYTES_MAX) {
            let bytes = activity
                .bound(request.body_mut().collect())
                .await
                .and_then(Result::ok)
                .ok_or_else(interrupted)?
                .to_bytes();
            body_hash = Some(ContentHash::of(&bytes));
            *request.body_mut() = full(bytes);
        }

        let slot = Slot::new(self.node.clone(), instance, generation, key);
        let is_optional = !app.policy.converging.is_empty();
        let patience = if is_optional { OPTIONAL_CLAIM_MAX } else { CLAIM_MAX };
        let claimed = timeout(patience, slot.claim(body_hash)).await;
        let (version, is_rerun) = match claimed {
            Ok(Ok(Claim::Won(version))) => (version, false),
            Ok(Ok(Claim::Taken(version, first)))
                if http.retry_keyed && first.reply.is_none() && first.accepts(body_hash) =>
            {
                (version, true)
            }
            Ok(Ok(Claim::Taken(_, first))) => {
                let hash = activity
                    .bound(recorder::hash(request.into_body(), None))
                    .await
                    .flatten()
                    .ok_or_else(interrupted)?;
                return Ok(repeat(&slot, first, hash).await);
            }
            _ if is_optional => return self.inner.serve(instance, request, context).await,
            Ok(Err(refusal)) if refusal.code == Code::Fenced => return Err(RunError::NotRunning),
            Ok(Err(refusal)) => return Ok(unavailable(&refusal.detail)),
            Err(_) => return Ok(unavailable("the app's replicas did not answer in time")),
        };

        let hashing = recorder::hash_upload(request.body_mut(), body_hash, activity.clone());
        let response = match self.inner.serve(instance, request, context).await {
            Err(error) if error.is_untouched() => {
                if !is_rerun {
                    slot.finish(version, None).await;
                }
                return Err(error);
            }
            served => served.unwrap_or_else(|error| local::failure(&error)),
        };
        if http.retry_keyed && response.status().is_server_error() {
            // The claim stays, and the next repeat runs again.
            return Ok(response);
        }
        Ok(recorder::record(slot, version, hashing, response, activity).await)
    }

    /// The app, and the generation of the instance's lease.
    async fn lease(&self, instance: InstanceId) -> Option<(Arc<Description>, u64)> {
        let Ok(Reply::Cells(mut apps)) =
            self.node.ask(Ask::within(CLAIM_MAX), Command::Cells(Some(instance.cell))).await
        else {
            return None;
        };
        let app = apps.pop()?;
        let generation = app.leases.iter().find(|lease| lease.instance == instance)?.generation;
        Some((app, generation))
    }
}

/// Answers a request whose key another request has claimed.
async fn repeat(slot: &Slot, mut first: Record, body: ContentHash) -> Response<Body> {
    let until = Instant::now() + PENDING_WAIT_MAX;
    loop {
        if !first.accepts(Some(body)) {
            let detail = "this Idempotency-Key was used with a different request body: use a new key";
            return with_status(StatusCode::UNPROCESSABLE_ENTITY, &Refusal::definite(Code::Invalid, detail));
        }
        if let Some(reply) = first.reply {
            return reply.replay();
        }
        if Instant::now() >= until {
            let detail = "the first request with this Idempotency-Key is still running, or its outcome is unknown: \
                          try again later, or check its effect before using a new key";
            return with_status(StatusCode::CONFLICT, &Refusal::indefinite(Code::Conflict, detail));
        }
        sleep(PENDING_POLL).await;
        match slot.read(None).await {
            Ok(Some((_, record))) => first = record,
            Ok(None) => return unavailable("the first request with it was turned away"),
            Err(_) => {}
        }
    }
}

fn unavailable(why: &str) -> Response<Body> {
    let detail = format!("cannot claim the Idempotency-Key ({why}): try again");
    // Indefinite, because an earlier request with this key may have run.
    with_status(StatusCode::SERVICE_UNAVAILABLE, &Refusal::indefinite(Code::Unreachable, detail))
}

/// Identifies a keyed request by its key, method, URL and credentials, so that two users never share a response.
pub(super) fn scope<B>(cell: CellId, request: &Request<B>) -> Option<SessionId> {
    let key = request.headers().get(IDEMPOTENCY_KEY)?;
    let mut hasher = blake3::Hasher::new_keyed(&cell.0);
    let mut add = |bytes: &[u8]| {
        hasher.update(&(bytes.len() as u64).to_be_bytes()).update(bytes);
    };
    add(key.as_bytes());
    add(request.method().as_str().as_bytes());
    add(request.uri().host().unwrap_or_default().to_ascii_lowercase().as_bytes());
    add(request.uri().path_and_query().map_or("/", |target| target.as_str()).as_bytes());
    let mut credentials: Vec<_> = request.headers().iter().filter(|(name, _)| is_credential(name)).collect();
    credentials.sort_by_key(|(name, _)| name.as_str());
    for (name, value) in credentials {
        add(name.as_ref());
        add(value.as_bytes());
    }
    Some(SessionId::of(hasher.finalize().as_bytes()))
}

pub(super) fn is_credential(name: &HeaderName) -> bool {
    name == header::COOKIE
        || ["auth", "key", "secret", "session", "token"].iter().any(|word| name.as_str().contains(word))
}
