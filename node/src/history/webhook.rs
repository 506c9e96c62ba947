//! Posts an app's events to its webhook, when the protocol's controller says so.

use std::{sync::Arc, time::Duration};

use bocage_protocol::{
    app::webhook::{self, Cursor, Delivery, Webhook},
    capacity::Capabilities,
    cell::{Description, history::Event},
};
use bytes::Bytes;
use hmac::{Hmac, KeyInit as _, Mac as _};
use http::{Request, header};
use tokio::{sync::Semaphore, time::timeout};

use super::wording;
use crate::{
    apps::{Executor, Host},
    runtime::WasmRuntime,
    sealing,
};

/// The app's secret that signs deliveries.
const SECRET: &str = "BOCAGE_WEBHOOK_SECRET";
/// Requests to webhooks that one node makes at once. Others wait.
const DELIVERIES_MAX: usize = 64;
/// The time for a webhook to answer.
const DELIVERY_MAX: Duration = Duration::from_secs(15);

struct Webhooks {
    host: Arc<Host>,
    runtime: Arc<WasmRuntime>,
    room: Semaphore,
}

/// Why the last delivery failed.
pub(crate) fn error(app: &Description) -> Option<String> {
    webhook::error(app).as_deref().map(wording::plain)
}

pub(super) async fn run(host: &Arc<Host>, runtime: Arc<WasmRuntime>) {
    host.apps.control(Arc::new(Webhooks { host: host.clone(), runtime, room: Semaphore::new(DELIVERIES_MAX) })).await;
}

impl Executor<Webhook> for Webhooks {
    async fn facts(&self, _: &Description) {}

    async fn execute(&self, app: &Description, delivery: Delivery) -> Option<Cursor> {
        let events = super::events(&self.host.apps.node, app.cell, delivery.after()).await.ok()?;
        let batch = delivery.batch(&events)?;
        delivery.cursor(batch, self.post(app, &delivery.url, batch).await)
    }
}

impl Webhooks {
    async fn post(&self, app: &Description, url: &str, events: &[Event]) -> Result<(), String> {
        if !self.host.conditions.borrow().capabilities.contains(Capabilities::OUTBOUND) {
            return Err("a voter's hoster allows no outbound requests".into());
        }
        let body = body(app, events);
        let mut request = Request::post(url)
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::CONTENT_LENGTH, body.len())
            .header(header::USER_AGENT, concat!("bocage/", env!("CARGO_PKG_VERSION")));
        if app.secrets.values.iter().any(|(name, _)| name == SECRET) {
            let secrets = sealing::open_all(&app.secrets, &self.host.apps.keys).unwrap_or_default();
            let (_, key) =
                secrets.iter().find(|(name, _)| name == SECRET).ok_or("a voter cannot read the secret yet")?;
            let mac = Hmac::<sha2::Sha256>::new_from_slice(key).expect("HMAC takes a key of any length");
            let signature = data_encoding::HEXLOWER.encode(&mac.chain_update(&body).finalize().into_bytes());
            request = request.header("bocage-signature", format!("sha256={signature}"));
        }
        let request = request.body(body).map_err(|error| format!("invalid URL: {error}"))?;
        let _turn = self.room.acquire().await;
        let status = timeout(DELIVERY_MAX, self.runtime.send_outbound(request))
            .await
            .map_err(|_| "it did not answer in time")??;
        if status.is_success() { Ok(()) } else { Err(format!("it answered {status}")) }
    }
}

fn body(app: &Description, events: &[Event]) -> Bytes {
    let events: Vec<_> = events.iter().map(wording::event).collect();
    let lines: Vec<_> = events.iter().map(|event| format!("{}: {}", app.app, event.message)).collect();
    // Chat services read `text`, and would take `<…>` for a link or a mention.
    let text = lines.join("\n").replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    serde_json::json!({ "app": app.app, "cell": app.cell, "events": events, "text": text }).to_string().into()
}
