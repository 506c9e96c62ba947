//! The clock that stops guests: a thread that raises the engine's epoch while requests run, and sleeps while none does,
//! so that an idle daemon costs nothing.
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
    thread::{self, Thread},
    time::Duration,
};

/// How long a guest computes before others get a turn.
pub(super) const TICK: Duration = Duration::from_millis(5);
/// Ticks without a request before the thread goes to sleep: falling asleep after each of many short requests would cost
/// more than it saves.
const LINGER: u32 = 20;

/// Ticks while somebody holds a [`Running`].
pub(super) struct Ticker {
    shared: Arc<Shared>,
    thread: Thread,
}

struct Shared {
    running: AtomicUsize,
    asleep: AtomicBool,
    ended: AtomicBool,
}

/// A request runs.
pub(super) struct Running(Arc<Shared>);

impl Ticker {
    /// `tick` is called at each, on a thread of its own.
    pub(super) fn new(tick: impl Fn() + Send + 'static) -> std::io::Result<Self> {
        let shared = Arc::new(Shared {
            running: AtomicUsize::new(0),
            asleep: AtomicBool::new(false),
            ended: AtomicBool::new(false),
        });
        let thread = thread::Builder::new().name("wasm-ticker".into()).spawn({
            let shared = shared.clone();
            move || keep_time(&shared, tick)
        })?;
        Ok(Self { shared, thread: thread.thread().clone() })
    }

    pub(super) fn start(&self) -> Running {
        // The order matters: the thread says that it sleeps before it looks for requests a last time, this counts the
        // request before it looks whether the thread sleeps. One of them sees the other.
        self.shared.running.fetch_add(1, SeqCst);
        if self.shared.asleep.swap(false, SeqCst) {
            self.thread.unpark();
        }
        Running(self.shared.clone())
    }
}

fn keep_time(shared: &Shared, tick: impl Fn()) {
    let mut idle = 0;
    while !shared.ended.load(SeqCst) {
        if shared.running.load(SeqCst) == 0 {
            idle += 1;
        } else {
            idle = 0;
        }
        if idle < LINGER {
            thread::sleep(TICK);
            tick();
            continue;
        }
        shared.asleep.store(true, SeqCst);
        // Once, and not until a request runs: the one that woke it may be over, and the next would not know that it sleeps.
        if shared.running.load(SeqCst) == 0 && !shared.ended.load(SeqCst) {
            thread::park();
        }
        shared.asleep.store(false, SeqCst);
        idle = 0;
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.running.fetch_sub(1, SeqCst);
    }
}

impl Drop for Ticker {
    fn drop(&mut self) {
        self.shared.ended.store(true, SeqCst);
        self.thread.unpark();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    /// It once fell asleep again without saying so, and no guest of that daemon was ever stopped any more.
    #[test]
    fn a_request_that_is_over_before_the_thread_has_woken_leaves_it_ticking_for_the_next() {
        let (tick, ticks) = mpsc::channel();
        let ticker = Ticker::new(move || _ = tick.send(())).expect("a thread starts");
        while !ticker.shared.asleep.load(SeqCst) {
            thread::sleep(TICK);
        }
        // All that the thread sees of such a request.
        ticker.shared.asleep.store(false, SeqCst);
        ticker.thread.unpark();
        thread::sleep(TICK * LINGER);

        let _running = ticker.start();
        ticks.try_iter().for_each(drop);
        for _ in 0..2 * LINGER {
            ticks.recv_timeout(Duration::from_secs(10)).expect("it ticks while a request runs");
        }
    }
}
