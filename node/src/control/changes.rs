//! The long poll: holds a request until an app, or any app on this node, differs from the caller's cursor.
//!
//! A voter answers from its own replica, so a wait needs no quorum and wakes no cell. A cursor is a hash of state and
//! not a position in a queue, so the node remembers nothing between requests and no change is missed.

use std::{sync::Arc, time::Duration};

use axum::{
    Extension, Json, Router,
    extract::{Path, Query, State},
    routing::get,
};
use bocage_formats::fill;
use bocage_protocol::{
    cell::Description,
    codec,
    command::{Command, Reply},
    id::CellId,
    refusal::Code,
};
use serde::Deserialize;
use tokio::{
    sync::{Semaphore, broadcast::Receiver},
    time::{Instant, sleep_until, timeout_at},
};
use utoipa::{IntoParams, OpenApi};

use super::{
    Control, events,
    routes::{COMMAND_MAX, Known, No, Said, Shared, ask, must_be_tenant, no, unexpected},
    trees::Hosted,
};

pub use bocage_api::changes::{LONG_POLL_MAX, Revision};

/// Long polls that wait on one listener. Each forwarded one holds a stream of a link between nodes.
const LONG_POLLS_MAX: usize = 32;
/// Notifications within this time of each other cause one comparison.
const COALESCE: Duration = Duration::from_millis(20);

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct Wait {
    /// The cursor of the previous response. Without one, the node responds immediately.
    cursor: Option<String>,
    /// The longest wait in milliseconds. The default and the maximum are 10,000.
    wait_ms: Option<u64>,
}

type Slots = Extension<Arc<Semaphore>>;

#[derive(OpenApi)]
#[openapi(paths(app_changes, node_changes))]
pub(super) struct Api;

/// Only a voter answers this path.
pub(super) fn app_routes() -> Router<Shared> {
    Router::new().route("/v1/cells/{cell}/changes", get(app_changes)).route_layer(slots())
}

pub(super) fn node_routes() -> Router<Shared> {
    Router::new().route("/v1/node/changes", get(node_changes)).route_layer(slots())
}

fn slots() -> Slots {
    Extension(Arc::new(Semaphore::new(LONG_POLLS_MAX)))
}

/// Wait until an app changes.
///
/// Releases, instances, replicas, secrets, certificates and events count as changes. Writes to its data do not.
#[utoipa::path(get, path = "/v1/cells/{cell}/changes", params(("cell" = String, Path), Wait),
    responses((status = 200, body = Revision), (status = 429, description = "Too many requests are waiting")))]
async fn app_changes(
    host: Option<Hosted>,
    slots: Slots,
    State(control): State<Shared>,
    known: Known,
    Path(cell): Path<CellId>,
    Query(wait): Query<Wait>,
) -> Said<Revision> {
    let current = || async {
        let app = events::own(&control, cell).await?;
        must_be_tenant(known, app.tenant)?;
        Ok(cursor(&control, &[app]))
    };
    wait.hold(&slots, subscribe(host)?, Some(cell), current).await.map(Json)
}

/// Wait until any app on this node changes, arrives or leaves.
///
/// Only the node's operator can call this.
#[utoipa::path(get, path = "/v1/node/changes", params(Wait),
    responses((status = 200, body = Revision), (status = 429, description = "Too many requests are waiting")))]
async fn node_changes(
    host: Option<Hosted>,
    slots: Slots,
    State(control): State<Shared>,
    known: Known,
    Query(wait): Query<Wait>,
) -> Said<Revision> {
    if !known.0.is_operator() {
        return Err(no(Code::Unauthorised, "only this node's operator can watch all of its apps"));
    }
    let current = || async {
        let Reply::Cells(apps) = ask(&control, COMMAND_MAX, Command::Cells(None)).await? else {
            return Err(unexpected());
        };
        Ok(cursor(&control, &apps))
    };
    wait.hold(&slots, subscribe(host)?, None, current).await.map(Json)
}

fn subscribe(host: Option<Hosted>) -> Result<Receiver<Option<CellId>>, No> {
    host.map(|host| host.apps.subscribe()).ok_or_else(|| no(Code::Unsupported, "this node hosts no apps"))
}

/// A replica publishes no description for a write to a store, so `applied` is the index of the last other change.
/// Links are included because the loss of a quorum cannot be committed.
fn cursor(control: &Control, apps: &[Arc<Description>]) -> String {
    let mut hasher = blake3::Hasher::new();
    for app in apps {
        let links: Vec<_> = app.voters().map(|voter| control.mesh.is_up(voter)).collect();
        hasher.update(&codec::encode(&(app.cell, app.line, app.applied, app.leader, links)));
    }
    hasher.finalize().to_hex()[..32].to_owned()
}

impl Wait {
    fn limit(&self) -> Duration {
        self.wait_ms.map_or(LONG_POLL_MAX, Duration::from_millis).min(LONG_POLL_MAX)
    }

    /// Calls `current` at the start, after each notification about `cell`, and at the deadline.
    async fn hold<F: Future<Output = Result<String, No>>>(
        self,
        slots: &Semaphore,
        mut changes: Receiver<Option<CellId>>,
        cell: Option<CellId>,
        current: impl Fn() -> F,
    ) -> Result<Revision, No> {
        let deadline = Instant::now() + self.limit();
        loop {
            let (cursor, now) = (current().await?, Instant::now());
            if self.cursor.as_ref() != Some(&cursor) || now >= deadline {
                return Ok(fill!(Revision { cursor }));
            }
            let _slot = slots.try_acquire().map_err(|_| no(Code::Full, "too many requests are waiting: try again"))?;
            let _ = timeout_at(deadline, notified(&mut changes, cell)).await;
            sleep_until(deadline.min(now + COALESCE)).await;
            changes = changes.resubscribe();
        }
    }
}

/// Also returns if the receiver lagged, because a dropped notification may have been about `cell`.
async fn notified(changes: &mut Receiver<Option<CellId>>, cell: Option<CellId>) {
    while let Ok(Some(changed)) = changes.recv().await {
        if cell.is_none_or(|cell| cell == changed) {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::RefCell, future::ready};

    use futures::FutureExt as _;
    use tokio::sync::broadcast::Sender;

    use super::*;

    /// Each comparison sees the next of `states`, and a notification follows it at once.
    async fn poll(cursor: Option<&str>, wait_ms: Option<u64>, slots: usize, states: &[&str]) -> Result<String, Code> {
        let (sender, states) = (Sender::new(2), RefCell::new(states.iter().copied()));
        let current = || {
            sender.send(None).unwrap();
            ready(Ok(states.borrow_mut().next().unwrap().to_owned()))
        };
        let (wait, slots) = (Wait { cursor: cursor.map(Into::into), wait_ms }, Semaphore::new(slots));
        wait.hold(&slots, sender.subscribe(), None, current).await.map(|it| it.cursor).map_err(|no| no.0.code)
    }

    #[tokio::test]
    async fn a_notification_ends_the_wait_only_if_the_state_differs() {
        assert_eq!(poll(Some("old"), None, 1, &["old", "old", "old", "new"]).await.unwrap(), "new");
    }

    #[tokio::test]
    async fn only_a_current_cursor_waits_and_needs_a_slot() {
        assert_eq!(poll(None, None, 0, &["old"]).await.unwrap(), "old");
        assert_eq!(poll(Some("older"), None, 0, &["old"]).await.unwrap(), "old");
        assert_eq!(poll(Some("old"), None, 0, &["old"]).await, Err(Code::Full));
    }

    #[tokio::test]
    async fn every_wait_is_bounded() {
        assert_eq!(poll(Some("old"), Some(1), 1, &["old", "old"]).await.unwrap(), "old");
        assert_eq!([None, Some(u64::MAX)].map(|wait_ms| Wait { cursor: None, wait_ms }.limit()), [LONG_POLL_MAX; 2]);
    }

    #[test]
    fn other_apps_wake_a_waiter_only_by_overflowing_its_queue() {
        let [own, other] = [Some(CellId::of(b"own")), Some(CellId::of(b"other"))];
        for (watched, sent, wakes) in [
            (own, &[other, own][..], true),
            (own, &[None], true),
            (own, &[own, other, other], true),
            (own, &[other], false),
            (None, &[other], true),
            (None, &[], false),
        ] {
            let (sender, mut receiver) = tokio::sync::broadcast::channel(2);
            for cell in sent {
                sender.send(*cell).unwrap();
            }
            assert_eq!(notified(&mut receiver, watched).now_or_never().is_some(), wakes, "{watched:?}, {sent:?}");
        }
    }
}
