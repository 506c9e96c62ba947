//! Lets other tasks have the store [scrubbed](Store::scrub).

use bocage_protocol::{
    machine::{Deadline, Machine},
    store::{Input, Output, Store},
    time::{Instant, Now},
};
use tokio::sync::{mpsc, oneshot};

/// A scrub rewrites the state of every app, so the next one waits this many times as long as it took.
const PAUSE_FACTOR: u32 = 4;

/// Each is answered after a whole scrub. The driver notices a request at its next step.
pub(crate) type Requests = mpsc::UnboundedSender<oneshot::Sender<()>>;

pub(crate) struct ScrubbedStore {
    store: Store,
    /// At most one for each app.
    requests: mpsc::UnboundedReceiver<oneshot::Sender<()>>,
    running: Option<(Instant, Vec<oneshot::Sender<()>>)>,
    next: Instant,
}

impl ScrubbedStore {
    pub(crate) fn new(store: Store) -> (Self, Requests) {
        let (sender, requests) = mpsc::unbounded_channel();
        (Self { store, requests, running: None, next: Instant::START }, sender)
    }

    fn due(&self) -> Option<Deadline> {
        (self.running.is_none() && !self.requests.is_empty())
            .then_some(Deadline { at: self.next, reason: "store: scrub" })
    }
}

impl Machine for ScrubbedStore {
    type Input = Input;
    type Output = Output;

    fn handle_input(&mut self, now: Now, input: Input) {
        self.store.handle_input(now, input);
        if let Some((began, waiting)) = self.running.take_if(|_| !self.store.is_scrubbing()) {
            self.next = now.instant + now.instant.since(began) * PAUSE_FACTOR;
            for request in waiting {
                let _ = request.send(());
            }
        }
    }

    fn handle_timeout(&mut self, now: Now) {
        if self.due().is_some_and(|due| due.at <= now.instant) {
            self.running = Some((now.instant, std::iter::from_fn(|| self.requests.try_recv().ok()).collect()));
            self.store.scrub();
        }
        self.store.handle_timeout(now);
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.store.poll_output()
    }

    fn poll_timeout(&self) -> Option<Deadline> {
        self.store.poll_timeout().into_iter().chain(self.due()).min()
    }
}
