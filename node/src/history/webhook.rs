//! Posts an app's events to its webhook, in order and at least once.
//!
//! The id of the last delivered event is an annotation in the cell. The leader sends, and the other voters step in if
//! that does not advance.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use bocage_protocol::{
    capacity::Capabilities,
    cell::{
        Description,
        history::{Change, Event},
    },
    id::{CellId, ContentHash},
};
use bocage_task::lock;
use bytes::Bytes;
use hmac::{Hmac, KeyInit as _, Mac as _};
use http::{Request, header};
use serde::{Deserialize, Serialize};
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep, timeout},
};

use super::wording;
use crate::{hosting::Host, runtime::WasmRuntime, sealing};

const ANNOTATION: &str = "webhook/1";
/// The app's secret that signs deliveries.
const SECRET: &str = "BOCAGE_WEBHOOK_SECRET";
/// Events in one request to a webhook.
const BATCH_EVENTS_MAX: usize = 50;
/// Requests to webhooks that one node makes at once. Others wait.
const DELIVERIES_MAX: usize = 64;
/// The time for a webhook to answer.
const DELIVERY_MAX: Duration = Duration::from_secs(15);
/// The pause between attempts doubles up to this.
const RETRY_MAX: Duration = Duration::from_mins(10);
const PAUSE: Duration = Duration::from_secs(1);
/// The leader's head start.
const STANDBY: Duration = Duration::from_secs(45);

#[derive(PartialEq, Serialize, Deserialize)]
struct Cursor {
    url: ContentHash,
    delivered: u64,
    error: Option<String>,
}

/// Events that wait for delivery.
#[derive(Clone, Copy)]
struct Backlog {
    /// The release and the cursor. A change of either earns a new attempt.
    position: (u64, u64),
    since: Instant,
    pause: Duration,
}

struct Webhooks<'a> {
    host: &'a Host,
    runtime: &'a WasmRuntime,
    backlogs: Mutex<BTreeMap<CellId, Backlog>>,
    room: Semaphore,
}

/// `None` until the first attempt at the present URL.
fn cursor(app: &Description) -> Option<Cursor> {
    let url = ContentHash::of(app.policy.webhook.as_ref()?.as_bytes());
    serde_json::from_slice(&app.annotation(ANNOTATION)?.value).ok().filter(|it: &Cursor| it.url == url)
}

/// Why the last delivery failed.
pub(crate) fn error(app: &Description) -> Option<String> {
    cursor(app)?.error.as_deref().map(wording::plain)
}

pub(super) async fn run(host: &Host, runtime: &WasmRuntime) {
    let webhooks = Webhooks { host, runtime, backlogs: Mutex::default(), room: Semaphore::new(DELIVERIES_MAX) };
    host.apps.reconcile(|cell| webhooks.step(cell)).await;
}

impl Webhooks<'_> {
    async fn step(&self, cell: CellId) -> Option<Duration> {
        let (apps, before) = (&self.host.apps, lock(&self.backlogs).remove(&cell));
        let app =
            apps.get(cell).await.filter(|app| app.policy.webhook.is_some() && app.voters().any(|it| it == apps.me))?;
        let position = (app.current, cursor(&app).map_or(0, |it| it.delivered));
        if position.1 >= app.history()?.newest {
            return None;
        }
        let fresh = Backlog { position, since: Instant::now(), pause: Duration::ZERO };
        let mut backlog = before.filter(|it| it.position == position).unwrap_or(fresh);
        let standby = if app.leader == Some(apps.me) { Duration::ZERO } else { STANDBY };
        let wait = (backlog.pause + standby).saturating_sub(backlog.since.elapsed());
        if wait.is_zero() {
            self.attempt(cell).await;
            (backlog.since, backlog.pause) = (Instant::now(), (backlog.pause * 2).clamp(PAUSE, RETRY_MAX));
            sleep(PAUSE).await;
        }
        lock(&self.backlogs).insert(cell, backlog);
        Some(wait)
    }

    async fn attempt(&self, cell: CellId) -> Option<()> {
        let apps = &self.host.apps;
        // Without a quorum the cursor could not advance, and the same events would be sent again and again.
        let app = apps.current(cell).await?;
        let (url, before) = (app.policy.webhook.as_ref()?, cursor(&app));
        let mut events = super::events(&apps.node, cell, before.as_ref().map_or(0, |it| it.delivered)).await.ok()?;
        if before.is_none() {
            let is_current =
                |it: &Event| matches!(it.change, Change::Deployed { release, .. } if release == app.current);
            events.drain(..events.iter().rposition(is_current).unwrap_or(0));
        }
        events.truncate(BATCH_EVENTS_MAX);
        let (first, last) = (events.first()?.id, events.last()?.id);
        let error = self.post(&app, url, &events).await.err();
        let delivered = if error.is_some() { first.saturating_sub(1) } else { last };
        let after = Cursor { url: ContentHash::of(url.as_bytes()), delivered, error };
        if before.as_ref() != Some(&after) {
            apps.annotate(&app, ANNOTATION, serde_json::to_vec(&after).ok()?).await.ok()?;
        }
        Some(())
    }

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
