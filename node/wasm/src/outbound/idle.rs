//! One instance's idle outbound connections. They are never shared between apps.
use std::{
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use tokio::time::{Instant, sleep_until};

use super::exchange::Sender;

/// Below the 5 s after which common servers close an idle connection, so that a request does not meet the close.
const IDLE_MAX: Duration = Duration::from_secs(4);
/// Idle outbound connections of one instance; the oldest is closed first.
const CONNECTIONS_MAX: usize = 8;

#[derive(Default)]
pub(super) struct Idle(Mutex<Vec<Connection>>);

struct Connection {
    origin: String,
    sender: Sender,
    expires: Instant,
}

impl Idle {
    pub(super) fn take(&self, origin: &str) -> Option<Sender> {
        let mut idle = self.lock();
        let newest = idle.iter().rposition(|it| it.origin == origin && it.sender.is_ready())?;
        Some(idle.remove(newest).sender)
    }

    /// Resolves when the connection has expired.
    pub(super) async fn keep(&self, origin: String, sender: Sender) {
        let expires = Instant::now() + IDLE_MAX;
        {
            let mut idle = self.lock();
            idle.push(Connection { origin, sender, expires });
            if idle.len() > CONNECTIONS_MAX {
                idle.remove(0);
            }
        }
        sleep_until(expires).await;
        self.lock().retain(|it| it.expires > expires);
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Connection>> {
        bocage_task::lock(&self.0)
    }
}
