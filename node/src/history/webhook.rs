//! Posts an app's events to its webhook, when the protocol's controller says so.

use std::{sync::Arc, time::Duration};

use bocage_api::wording;
use bocage_protocol::{
    app::webhook::{Cursor, Delivery, Webhook},
    cell::{Description, history::Event},
};
use bytes::Bytes;
use hmac::{Hmac, KeyInit as _, Mac as _};
use http::header;
use tokio::sync::Semaphore;

use crate::{
    apps::{Executor, Host},
    outbound::Outbound,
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
    outbound: Arc<Outbound>,
    room: Semaphore,
}

pub(super) async fn run(host: &Arc<Host>, outbound: Arc<Outbound>) {
    host.apps.control(Arc::new(Webhooks { host: host.clone(), outbound, room: Semaphore::new(DELIVERIES_MAX) })).await;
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
        let _turn = self.room.acquire().await;
        let (client, body) = (self.outbound.client(url, None).await?, body(app, events));
        let mut request = client
            .post(url)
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
        let status = request
            .body(body)
            .timeout(DELIVERY_MAX)
            .send()
            .await
            .map_err(|error| cause(&error.without_url()))?
            .status();
        if status.is_success() { Ok(()) } else { Err(format!("it answered {status}")) }
    }
}

fn cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| format!("the request failed: {error}"), cause)
}

fn body(app: &Description, events: &[Event]) -> Bytes {
    let events: Vec<_> = events.iter().map(wording::event).collect();
    let lines: Vec<_> = events.iter().map(|event| format!("{}: {}", app.app, event.message)).collect();
    // Chat services read `text`, and would take `<…>` for a link or a mention.
    let text = lines.join("\n").replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    serde_json::json!({ "app": app.app, "cell": app.cell, "events": events, "text": text }).to_string().into()
}
