//! Connections on which nothing is asked. hyper times the head of an HTTP/1.1 request, but neither the first bytes, by which it tells
//! the version, nor an HTTP/2 connection without requests: whoever connects and is silent would keep his place for ever.
use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use tokio::time::sleep;

use crate::runtime::Activity;

/// A connection without a request for so long is closed.
const IDLE_MAX: Duration = Duration::from_mins(2);

/// The requests of one connection. Noting one wakes no task and moves no timer.
#[derive(Clone, Debug, Default)]
pub struct Requests(Arc<OnceLock<Activity>>);

impl Requests {
    /// One has begun.
    pub fn note(&self) {
        self.0.get_or_init(|| Activity::new(IDLE_MAX)).touch();
    }

    /// Ends when the first one has not come within so long, or no further one within [`IDLE_MAX`]: then whether there was any.
    pub fn cease(&self, first_within: Duration) -> impl Future<Output = bool> + use<> {
        let requests = Arc::clone(&self.0);
        async move {
            sleep(first_within).await;
            let Some(activity) = requests.get() else { return false };
            activity.bound(std::future::pending::<()>()).await;
            true
        }
    }
}
