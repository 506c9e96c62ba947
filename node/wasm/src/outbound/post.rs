//! Requests that the node makes for an app, under the same address policy as the app's own.

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use tokio::time::timeout;
use wasmtime_wasi_http::RequestOptions;

use super::{CONNECT_MAX, Gate, Leave, Refused, Target, exchange};
use crate::WasmRuntime;

impl WasmRuntime {
    /// Sends a request to a public address and returns the response's status. Redirects are not followed.
    pub async fn send_outbound(&self, request: http::Request<Bytes>) -> Result<http::StatusCode, String> {
        send(&self.gate, request).await.map_err(|refused| refused.to_string())
    }
}

async fn send(gate: &Gate, request: http::Request<Bytes>) -> Result<http::StatusCode, Refused> {
    let target = Target::of(request.uri())?;
    let leave = Leave::new(&[target.spelled()]);
    if leave.allowed.is_empty() {
        return Err(Refused::Malformed("the host or port is not allowed"));
    }
    let reach = async { exchange::handshake(gate.secure(&target, gate.connect(&leave, &target).await?).await?).await };
    let sender = timeout(CONNECT_MAX, reach).await.map_err(|_| Refused::TooSlow("be reached"))??;
    let request = request.map(|body| Full::new(body).map_err(|never| match never {}).boxed_unsync());
    let (response, _) =
        exchange::run(sender, &target.authority(), request, RequestOptions::default(), leave.budget).await?;
    Ok(response.status())
}
