//! Waits for changes in the mesh with the control API's long poll.
//!
//! A caller reads the state that it needs, waits here, and reads again. The first wait only fetches a cursor, so every
//! later one has a cursor from before the caller's last read, and misses nothing. A wait never fails: where the long
//! poll does not work, it sleeps with back-off, and the caller's next read reports any real fault.

use std::time::Duration;

use bocage_api::{
    changes::{LONG_POLL_MAX, Revision},
    words::Code,
};
use bocage_protocol::id::CellId;
use tokio::time::{Instant, sleep_until};

use crate::{
    control::{Control, encode},
    failure::Exit,
};

/// The longest pause between reads of state whose changes no node announces.
const BACK_OFF_MAX: Duration = Duration::from_secs(1);

pub struct Changes {
    /// `None` once the node has shown that it lacks the route, or denies it to this caller.
    path: Option<String>,
    cursor: Option<String>,
    /// The shortest wait, which limits the rate of reads while changes keep coming.
    spacing: Duration,
    last_change: Instant,
}

impl Changes {
    pub fn of_app(cell: CellId) -> Self {
        Self::new(format!("/v1/cells/{cell}/changes"), Duration::from_millis(20))
    }

    /// Of all apps on the node, for its operator.
    pub fn of_node() -> Self {
        Self::new("/v1/node/changes".to_owned(), Duration::from_millis(250))
    }

    fn new(path: String, spacing: Duration) -> Self {
        Self { path: Some(path), cursor: None, spacing, last_change: Instant::now() }
    }

    /// Returns when the replicated state may have changed, or after `limit`.
    pub async fn wait(&mut self, control: &Control, limit: Duration) {
        let began = Instant::now();
        let pause = match self.fetch(control, limit.min(LONG_POLL_MAX)).await {
            Some(Revision { cursor, .. }) => {
                if self.cursor.as_ref() != Some(&cursor) {
                    (self.cursor, self.last_change) = (Some(cursor), Instant::now());
                }
                Duration::ZERO
            }
            None => self.back_off().min(limit),
        };
        sleep_until(began + pause.max(self.spacing)).await;
    }

    /// For state that follows the replicated state without a notification of its own, such as a runner's.
    pub async fn wait_for_effect(&mut self, control: &Control) {
        self.wait(control, self.back_off()).await;
    }

    /// Grows so that it lengthens a wait by at most a quarter.
    fn back_off(&self) -> Duration {
        (self.last_change.elapsed() / 4).clamp(self.spacing, BACK_OFF_MAX)
    }

    async fn fetch(&mut self, control: &Control, wait: Duration) -> Option<Revision> {
        let cursor = self.cursor.as_deref().map(|it| format!("&cursor={}", encode(it))).unwrap_or_default();
        let path = format!("{}?wait_ms={}{cursor}", self.path.as_ref()?, wait.as_millis());
        let failure = match control.long_poll(&path, wait).await {
            Ok(revision) => return Some(revision),
            Err(failure) => failure,
        };
        control.say.detail(format!("cannot wait for changes, polling instead: {}", failure.what));
        if failure.code() == Code::NoControl || failure.exit == Exit::Unauthorised {
            self.path = None;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use http::{StatusCode, Uri};
    use serde_json::json;

    use super::*;
    use crate::{
        say::{Format, Say},
        target::Target,
    };

    /// The queries that three waits send to a node with this response.
    async fn queries(status: StatusCode, body: String) -> Vec<String> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target = Target::Tcp(listener.local_addr().unwrap().to_string());
        let seen = Arc::new(Mutex::new(Vec::new()));
        let log = seen.clone();
        let node = axum::Router::new().fallback(move |uri: Uri| async move {
            log.lock().unwrap().push(uri.query().unwrap().to_owned());
            (status, body)
        });
        tokio::spawn(axum::serve(listener, node).into_future());
        let control = Control { target, signer: None, say: Say { format: Format::Table, quiet: true, verbose: 0 } };
        let mut changes = Changes::of_app(CellId::of(b"shop"));
        for _ in 0..3 {
            changes.wait(&control, Duration::MAX).await;
        }
        seen.lock().unwrap().clone()
    }

    #[tokio::test]
    async fn each_wait_sends_the_previous_cursor() {
        let sent = queries(StatusCode::OK, json!({"cursor": "a&b"}).to_string()).await;
        assert_eq!(sent, ["wait_ms=10000", "wait_ms=10000&cursor=a%26b", "wait_ms=10000&cursor=a%26b"]);
    }

    #[tokio::test]
    async fn a_node_without_the_route_is_asked_once_and_a_busy_one_each_time() {
        assert_eq!(queries(StatusCode::NOT_FOUND, String::new()).await.len(), 1);
        let full =
            json!({"type": "", "title": "", "status": 429, "code": "full", "certainty": "definite", "detail": ""});
        assert_eq!(queries(StatusCode::TOO_MANY_REQUESTS, full.to_string()).await.len(), 3);
    }
}
