//! What an app's instances agree on through its cell: who runs the release command, and why a release failed.

use std::time::Duration;

use bocage_protocol::{cell::Description, io::Start};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::apps::Apps;

const RELEASE_COMMAND: &str = "release-command";
const FAILURE: &str = "failure";
/// A failed start's message and log lines, as the cell keeps them.
const FAILURE_BYTES_MAX: usize = 16 << 10;
/// The longest delay before a release that keeps failing is tried again.
const BACK_OFF_MAX: Duration = Duration::from_mins(5);

#[derive(Default, Serialize, Deserialize)]
struct Claim {
    /// The last release whose command succeeded.
    done: u64,
    /// The instance that runs it now.
    running: Option<u64>,
}

#[derive(Serialize, Deserialize)]
struct Failure {
    release: u64,
    /// Setting a secret or restarting changes it, and so earns a new attempt.
    secrets: u64,
    attempts: u32,
    message: String,
}

pub(super) fn read<T: DeserializeOwned>(app: &Description, key: &str) -> Option<T> {
    serde_json::from_slice(&app.annotation(key)?.value).ok()
}

fn failure(app: &Description) -> Option<Failure> {
    read(app, FAILURE).filter(|it: &Failure| (it.release, it.secrets) == (app.current, app.secrets.key_generation))
}

/// Why the current release last failed to start, with its last log lines.
pub(crate) fn last_failure(app: &Description) -> Option<String> {
    failure(app).map(|failure| failure.message)
}

pub(super) fn back_off(app: &Description) -> Duration {
    failure(app).map_or(Duration::ZERO, |it| Duration::from_secs(2 << it.attempts.min(16)).min(BACK_OFF_MAX))
}

impl Apps {
    pub(super) async fn write(&self, app: &Description, key: &str, value: impl Serialize) -> bool {
        self.annotate(app, key, serde_json::to_vec(&value).unwrap_or_default()).await.is_ok()
    }

    /// Records a failure, or with `None` clears the last one.
    pub(super) async fn record_failure(&self, start: &Start, message: Option<&str>) {
        let Some(app) = self.get(start.instance.cell).await else { return };
        let before = failure(&app);
        let new = message.map(|message| Failure {
            release: start.release,
            secrets: start.secrets.key_generation,
            attempts: before.as_ref().map_or(1, |it| it.attempts.saturating_add(1)),
            message: message[..message.floor_char_boundary(FAILURE_BYTES_MAX)].to_owned(),
        });
        if new.is_some() || before.is_some() {
            self.write(&app, FAILURE, new).await;
        }
    }

    /// Whether this instance must run the release command. Waits while another one does.
    pub(super) async fn claim_release_command(&self, start: &Start) -> bool {
        loop {
            if let Some(app) = self.get(start.instance.cell).await {
                let Claim { done, running } = read(&app, RELEASE_COMMAND).unwrap_or_default();
                if done >= start.release || app.release().is_some_and(|it| it.rolled_back_to.is_some()) {
                    return false;
                }
                let is_taken =
                    app.leases.iter().any(|it| it.instance != start.instance && Some(it.instance.number) == running);
                if !is_taken
                    && self.write(&app, RELEASE_COMMAND, Claim { done, running: Some(start.instance.number) }).await
                {
                    return true;
                }
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }

    /// Lets the other instances start the release.
    pub(super) async fn finish_release_command(&self, start: &Start) {
        while let Some(app) = self.get(start.instance.cell).await {
            let Claim { done, .. } = read(&app, RELEASE_COMMAND).unwrap_or_default();
            if done >= start.release
                || self.write(&app, RELEASE_COMMAND, Claim { done: start.release, running: None }).await
            {
                return;
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }
}
