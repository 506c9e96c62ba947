//! Where guests run: a multilevel feedback queue, with the kernel scheduling between the levels.
//!
//! A request starts on the caller's executor, which costs no thread switch. As it uses CPU time it moves to the guest
//! threads, then to low-priority ones. A looping guest therefore delays neither the edge nor short requests.
use std::{
    cell::Cell,
    future::poll_fn,
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll},
    time::Duration,
};

use futures::future::BoxFuture;
use rustix::time::{ClockId, clock_gettime};
use tokio::runtime::{Builder, Handle, Runtime};

/// The CPU time after which a request moves to each level, and the nice value of that level's threads.
const LEVELS: [(Duration, i32); 2] = [(Duration::from_millis(2), 0), (Duration::from_millis(50), 10)];

thread_local! {
    /// What [`poll_timed`] has measured in the current poll. Reading the CPU clock again would cost two system calls.
    static TIMED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

pub(super) struct Scheduler {
    threads: usize,
    /// Started on first use. `None` if that failed: requests then stay where they are.
    levels: [OnceLock<Option<Runtime>>; LEVELS.len()],
}

impl Scheduler {
    pub(super) fn new(threads: usize) -> Arc<Self> {
        Arc::new(Self { threads: threads.max(1), levels: Default::default() })
    }

    /// The request must poll its guest through [`poll_timed`].
    pub(super) fn spawn(self: &Arc<Self>, request: BoxFuture<'static, ()>) {
        Arc::clone(self).run(&Handle::current(), 0, Duration::ZERO, request);
    }

    fn run(self: Arc<Self>, executor: &Handle, next: usize, mut used: Duration, mut request: BoxFuture<'static, ()>) {
        executor.spawn(async move {
            let Some(&(after, nice)) = LEVELS.get(next) else { return request.await };
            let moves = poll_fn(|cx| {
                TIMED.take();
                let polled = request.as_mut().poll(cx);
                used += TIMED.take();
                if polled.is_pending() && used > after { Poll::Ready(true) } else { polled.map(|()| false) }
            });
            if moves.await {
                let level = self.levels[next].get_or_init(|| start(self.threads, nice)).as_ref();
                let executor = level.map_or_else(Handle::current, |level| level.handle().clone());
                self.run(&executor, next + 1, used, request);
            }
        });
    }
}

fn start(threads: usize, nice: i32) -> Option<Runtime> {
    Builder::new_multi_thread()
        .worker_threads(threads)
        .thread_name("guests")
        .enable_all()
        // A poll can last a whole tick, so look for new work after each.
        .event_interval(1)
        .global_queue_interval(1)
        // On Linux this affects only the calling thread.
        .on_thread_start(move || {
            let _ = rustix::process::nice(nice);
        })
        .build()
        .inspect_err(|error| tracing::error!(%error, "cannot start the guest threads"))
        .ok()
}

impl Drop for Scheduler {
    fn drop(&mut self) {
        self.levels.iter_mut().filter_map(|level| level.take()?).for_each(Runtime::shutdown_background);
    }
}

/// Polls once, and measures the thread's CPU time. Wall time would charge a guest for a busy machine.
pub(super) fn poll_timed<F: Future + ?Sized>(future: Pin<&mut F>, cx: &mut Context<'_>) -> (Poll<F::Output>, Duration) {
    let now = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
    let before = now();
    let (polled, used) = (future.poll(cx), now().saturating_sub(before));
    TIMED.set(TIMED.get() + used);
    (polled, used)
}
