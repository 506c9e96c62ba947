//! Connections on which nothing is asked. hyper times the head of an HTTP/1.1 request, but neither the first bytes, by which it tells
//! the version, nor an HTTP/2 connection without requests: whoever connects and is silent would keep his place for ever.
use std::{sync::Arc, time::Duration};

use tokio::{sync::watch, time::timeout};

/// A connection without a request for so long is closed.
const IDLE_MAX: Duration = Duration::from_mins(2);

/// The requests of one connection.
#[derive(Clone, Debug, Default)]
pub struct Requests(Arc<watch::Sender<()>>);

impl Requests {
    /// One has begun.
    pub fn note(&self) {
        self.0.send_replace(());
    }

    /// Ends when the first one has not come within so long, or no further one within [`IDLE_MAX`]: then whether there was any.
    pub fn cease(&self, first_within: Duration) -> impl Future<Output = bool> + use<> {
        let mut begun = self.0.subscribe();
        async move {
            let any = matches!(timeout(first_within, begun.changed()).await, Ok(Ok(())));
            while any && matches!(timeout(IDLE_MAX, begun.changed()).await, Ok(Ok(()))) {}
            any
        }
    }
}
