//! Where guests run: a multilevel feedback queue, with the kernel scheduling between the levels.
//!
//! A request starts in the caller's task, which costs no switch of task or thread. As it uses CPU time it moves to the guest
//! threads, then to low-priority ones. A looping guest therefore delays neither the edge nor short requests.
use std::{
    cell::Cell,
    future::poll_fn,
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll},
    time::{Duration, Instant},
};

use futures::{FutureExt as _, channel::oneshot, future::BoxFuture};
use rustix::time::{ClockId, clock_gettime};
use tokio::runtime::{Builder, Handle, Runtime};

/// The CPU time after which a request moves to each level, and the nice value of that level's threads.
const LEVELS: [(Duration, i32); 2] = [(Duration::from_millis(2), 0), (Duration::from_millis(50), 10)];
/// A poll that is shorter counts in full, which saves two system calls. A longer one may be overstated by as much.
const WALL_TIME_MAX: Duration = Duration::from_micros(250);

thread_local! {
    /// The last reading of this thread's CPU clock, and when it was taken.
    static SAMPLE: Cell<Option<(Instant, Duration)>> = const { Cell::new(None) };
    /// What [`poll_timed`] has measured in the current poll.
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

    /// Runs the request within the caller until it has sent `reply`, has used the first level's time, or the caller is
    /// dropped. The rest runs in a task of its own.
    pub(super) async fn host<T>(
        self: &Arc<Self>,
        request: BoxFuture<'static, ()>,
        mut reply: oneshot::Receiver<T>,
    ) -> Option<T> {
        let mut hosted = Hosted { scheduler: self, request: Some(request), used: Duration::ZERO };
        poll_fn(|cx| {
            // Taken, so that a request that has panicked is not polled again.
            if let Some(mut request) = hosted.request.take() {
                TIMED.take();
                hosted.request = request.as_mut().poll(cx).is_pending().then_some(request);
                hosted.used += TIMED.take();
                // Only that poll can have sent it, so it needs no waker.
                match reply.try_recv() {
                    Ok(None) if hosted.used <= LEVELS[0].0 && hosted.request.is_some() => return Poll::Pending,
                    Ok(None) => hosted.release(),
                    sent => return Poll::Ready(sent.ok().flatten()),
                }
            }
            reply.poll_unpin(cx).map(Result::ok)
        })
        .await
    }

    /// The executor of a level, which is started on first use.
    fn executor(&self, level: usize) -> Handle {
        let runtime = self.levels[level].get_or_init(|| start(self.threads, LEVELS[level].1));
        runtime.as_ref().map_or_else(Handle::current, |it| it.handle().clone())
    }

    fn run(self: Arc<Self>, executor: &Handle, next: usize, mut used: Duration, mut request: BoxFuture<'static, ()>) {
        executor.spawn(async move {
            let Some(&(after, _)) = LEVELS.get(next) else { return request.await };
            let moves = poll_fn(|cx| {
                TIMED.take();
                let polled = request.as_mut().poll(cx);
                used += TIMED.take();
                if polled.is_pending() && used > after { Poll::Ready(true) } else { polled.map(|()| false) }
            });
            if moves.await {
                let executor = self.executor(next);
                self.run(&executor, next + 1, used, request);
            }
        });
    }
}

/// A request that its caller polls.
struct Hosted<'a> {
    scheduler: &'a Arc<Scheduler>,
    request: Option<BoxFuture<'static, ()>>,
    used: Duration,
}

impl Hosted<'_> {
    fn release(&mut self) {
        let Some(request) = self.request.take() else { return };
        // Without one, the runtime is shutting down.
        let Ok(current) = Handle::try_current() else { return };
        let (executor, next) = if self.used > LEVELS[0].0 { (self.scheduler.executor(0), 1) } else { (current, 0) };
        Arc::clone(self.scheduler).run(&executor, next, self.used, request);
    }
}

impl Drop for Hosted<'_> {
    fn drop(&mut self) {
        self.release();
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

/// Polls once, and measures the thread's CPU time. Wall time alone would charge a guest for a busy machine.
pub(super) fn poll_timed<F: Future + ?Sized>(future: Pin<&mut F>, cx: &mut Context<'_>) -> (Poll<F::Output>, Duration) {
    let sample = |at| {
        let cpu = Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
        SAMPLE.set(Some((at, cpu)));
        cpu
    };
    let began = Instant::now();
    let before = SAMPLE.get().filter(|(at, _)| began - *at <= WALL_TIME_MAX).map_or_else(|| sample(began), |it| it.1);
    let (polled, ended) = (future.poll(cx), Instant::now());
    let wall = ended - began;
    let used = if wall <= WALL_TIME_MAX { wall } else { wall.min(sample(ended).saturating_sub(before)) };
    TIMED.set(TIMED.get() + used);
    (polled, used)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_request_goes_on_after_its_reply_and_after_its_caller_has_gone() {
        for replies in [true, false] {
            let ((reply, replied), (resume, resumed), (end, ended)) =
                (oneshot::channel(), oneshot::channel(), oneshot::channel());
            let request = async move {
                let _unsent = if replies { reply.send(7).err().and(None) } else { Some(reply) };
                let () = resumed.await.unwrap();
                end.send(()).unwrap();
            };
            assert_eq!(Scheduler::new(1).host(Box::pin(request), replied).now_or_never(), replies.then_some(Some(7)));
            resume.send(()).unwrap();
            ended.await.unwrap();
        }
    }
}
