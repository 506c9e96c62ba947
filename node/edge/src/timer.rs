//! The timer for the request heads of one HTTP/1.1 connection.
//!
//! hyper starts a sleep for each head, one at a time. Adding and removing one takes the runtime's lock on all timers,
//! while postponing one takes none.

use std::{
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll},
    time::{Duration, Instant},
};

use bocage_task::lock;
use hyper::rt::{Sleep, Timer};

#[derive(Clone)]
pub(super) struct Reused(Arc<Mutex<Pin<Box<tokio::time::Sleep>>>>);

impl Reused {
    pub(super) fn new() -> Self {
        Self(Arc::new(Mutex::new(Box::pin(tokio::time::sleep(Duration::ZERO)))))
    }
}

impl Timer for Reused {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(self.now() + duration)
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        lock(&self.0).as_mut().reset(deadline.into());
        Box::pin(self.clone())
    }
}

impl Sleep for Reused {}

impl Future for Reused {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        lock(&self.0).as_mut().poll(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn each_sleep_has_its_own_deadline_whether_or_not_the_last_expired() {
        let timer = Reused::new();
        for _ in 0..2 {
            assert_eq!(timer.sleep(Duration::from_hours(1)).now_or_never(), None);
            timer.sleep(Duration::from_millis(1)).await;
        }
    }
}
