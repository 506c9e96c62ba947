//! Polls a part of a task only when that part was woken.
//!
//! A task has one waker, so each wake polls all that it waits for, and a wake from within sends it through the scheduler
//! again. With a waker of its own, a part costs nothing while it waits, and can move from task to task.

use std::{
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::{Context, Poll, Wake, Waker},
};

use futures::task::AtomicWaker;

/// A part that keeps waking itself is polled this often in a row, and then lets other tasks run.
const POLLS_MAX: usize = 4;

pub(super) struct Woken<F> {
    future: F,
    signal: Arc<Signal>,
    waker: Waker,
}

struct Signal {
    is_set: AtomicBool,
    task: AtomicWaker,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_set.store(true, SeqCst);
        self.task.wake();
    }
}

impl<F> Woken<F> {
    pub(super) fn new(future: F) -> Self {
        let signal = Arc::new(Signal { is_set: true.into(), task: AtomicWaker::new() });
        Self { future, waker: signal.clone().into(), signal }
    }

    /// Wakes no task until it is polled again.
    pub(super) fn detach(&self) {
        self.signal.task.take();
    }
}

impl<F: Future + Unpin> Future for Woken<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let Self { future, signal, waker } = self.get_mut();
        for _ in 0..POLLS_MAX {
            if signal.is_set.load(SeqCst) {
                signal.task.take();
                signal.is_set.store(false, SeqCst);
                if let ready @ Poll::Ready(_) = Pin::new(&mut *future).poll(&mut Context::from_waker(waker)) {
                    return ready;
                }
            }
            signal.task.register(cx.waker());
            if !signal.is_set.load(SeqCst) {
                return Poll::Pending;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

/// Lets the other runnable requests reach this point first. On an idle node there are none.
///
/// A request's whole path does not fit in the processor's instruction cache and branch predictor, but a stage of it does.
/// A plain yield would end at hyper's next poll.
pub(super) async fn next_turn() {
    Woken::new(pin!(tokio::task::yield_now())).await;
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, future::poll_fn};

    use futures::{FutureExt as _, channel::oneshot};

    use super::*;

    #[tokio::test]
    async fn it_is_polled_only_after_a_wake_and_misses_none() {
        let ((send, mut receive), polls) = (oneshot::channel(), Cell::new(0));
        let mut woken = Woken::new(poll_fn(|cx| {
            polls.set(polls.get() + 1);
            receive.poll_unpin(cx)
        }));
        assert!((0..3).all(|_| (&mut woken).now_or_never().is_none()));
        assert_eq!(polls.get(), 1);
        woken.detach();
        tokio::spawn(async { send.send(7) });
        assert_eq!((woken.await, polls.get()), (Ok(7), 2));
    }

    #[test]
    fn a_part_that_keeps_waking_itself_yields() {
        let polls = Cell::new(0);
        let restless = poll_fn(|cx| {
            polls.set(polls.get() + 1);
            cx.waker().wake_by_ref();
            Poll::<()>::Pending
        });
        assert_eq!((Woken::new(restless).now_or_never(), polls.get()), (None, POLLS_MAX));
    }
}
