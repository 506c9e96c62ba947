//! Runs a request on this node. Local and forwarded requests both end here, so they get the same results.
use std::time::{Duration, Instant};

use bocage_node_core::runtime::{Activity, RequestContext, RunError, Runtime};
use bocage_protocol::{
    id::{InstanceId, TraceId},
    refusal::{Code, Refusal},
};
use http::{Request, Response, StatusCode, header};

use crate::{Body, full, headers, idempotency, problem::with_status, websocket};

pub(super) async fn serve(
    me: &headers::NodeName,
    runtime: &dyn Runtime,
    instance: InstanceId,
    mut request: Request<Body>,
    trace: TraceId,
    idle: Duration,
) -> Result<Response<Body>, RunError> {
    let context =
        RequestContext { session: idempotency::scope(instance.cell, &request), trace, deadline: Instant::now() + idle };
    let activity = Activity::new(idle);
    request.extensions_mut().insert(activity.clone());
    let mut response =
        runtime.serve(instance, websocket::unmark(request.map(|body| activity.watch(body))), context).await?;
    if response.status().is_informational() {
        return Err(RunError::NoAnswer);
    }
    headers::answered_by(&mut response, me);
    websocket::mark(&mut response);
    let no_content = matches!(response.status(), StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED);
    if no_content {
        response.headers_mut().remove(header::CONTENT_LENGTH);
    }
    Ok(response.map(|body| if no_content { full("") } else { activity.watch(body) }))
}

/// What the visitor is told. Backtraces and the guest's own error texts go only to the app's log.
pub(super) fn failure(error: &RunError) -> Response<Body> {
    let refusal = match error {
        RunError::NotRunning => Refusal::definite(
            Code::Unreachable,
            "the app is not accepting requests, because it is starting or has stopped",
        ),
        RunError::Busy { .. } => Refusal::definite(Code::Unreachable, error.to_string()),
        RunError::Malformed(_) => Refusal::definite(Code::Invalid, error.to_string()),
        RunError::Trapped(_) | RunError::Refused(_) => {
            Refusal::indefinite(Code::InstanceFailed, "the app failed; its log has the details")
        }
        RunError::Memory { .. }
        | RunError::Cpu { .. }
        | RunError::Deadline
        | RunError::NoAnswer
        | RunError::Overloaded => Refusal::indefinite(Code::InstanceFailed, error.to_string()),
    };
    with_status(error.status(), &refusal)
}

/// The response if the guest never saw the request and another instance might take it.
pub(super) fn declined(error: &RunError) -> Option<Response<Body>> {
    let is_busy = matches!(error, RunError::Busy { .. });
    let mut response = (is_busy || matches!(error, RunError::NotRunning)).then(|| failure(error))?;
    response.headers_mut().extend(is_busy.then_some((headers::BUSY, http::HeaderValue::from_static("true"))));
    Some(response)
}
