//! A heartbeat failure detector for the runner and its volume service, shared by all apps on the node.
//!
//! It counts missed beats instead of measuring time, so a pause of the whole machine is one missed beat. Any answer
//! resets the count, so a process that is merely slow stays alive.

use std::time::Duration;

use tokio::{sync::watch, time::sleep};

const BEAT: Duration = Duration::from_millis(500);
/// A process is silent after this many beats without an answer. By then its writers' leases are about to lapse.
const MISSED_BEATS_MAX: u32 = 7;

/// Both processes count as alive until they have been silent.
#[derive(Clone, Default)]
pub(super) struct Liveness {
    pub(super) runner: Detector,
    pub(super) volume_service: Detector,
}

/// Whether one process is silent.
#[derive(Clone, Default)]
pub(super) struct Detector(watch::Sender<bool>);

impl Liveness {
    /// Resolves while either process is silent, when no pod with volumes can serve.
    pub(super) async fn silence(&self) {
        tokio::select! {
            () = self.runner.silence() => {}
            () = self.volume_service.silence() => {}
        }
    }
}

impl Detector {
    /// Never returns. `ask` tells whether the process has answered, and `changed` gets each new verdict.
    pub(super) async fn run<F: Future<Output = bool>>(&self, ask: impl Fn() -> F, changed: impl Fn(bool)) {
        self.run_at(BEAT, ask, changed).await;
    }

    pub(super) fn is_silent(&self) -> bool {
        *self.0.borrow()
    }

    pub(super) async fn silence(&self) {
        let _ = self.0.subscribe().wait_for(|is_silent| *is_silent).await;
    }

    async fn run_at<F: Future<Output = bool>>(&self, beat: Duration, ask: impl Fn() -> F, changed: impl Fn(bool)) {
        let conclude = |is_silent| {
            if self.0.send_replace(is_silent) != is_silent {
                changed(is_silent);
            }
        };
        loop {
            let answer = async {
                while !ask().await {
                    sleep(beat).await;
                }
            };
            let count = async {
                for _ in 0..MISSED_BEATS_MAX {
                    sleep(beat).await;
                }
                conclude(true);
                std::future::pending::<()>().await;
            };
            tokio::select! { biased; () = answer => {}, () = count => {} }
            conclude(false);
            sleep(beat).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        cell::{Cell, RefCell},
        future::ready,
    };

    use tokio::sync::Notify;

    use super::*;

    const BEAT: Duration = Duration::from_millis(1);

    /// The verdicts until `done` is notified.
    async fn verdicts<F: Future<Output = bool>>(detector: &Detector, ask: impl Fn() -> F, done: &Notify) -> Vec<bool> {
        let verdicts = RefCell::new(Vec::new());
        tokio::select! {
            () = detector.run_at(BEAT, ask, |is_silent| verdicts.borrow_mut().push(is_silent)) => {}
            () = done.notified() => {}
        }
        verdicts.into_inner()
    }

    #[tokio::test]
    async fn a_frozen_or_dead_process_is_silent_until_it_answers() {
        for is_frozen in [true, false] {
            let (detector, done, has_returned) = (&Detector::default(), &Notify::new(), &Cell::new(false));
            let ask = || async move {
                if has_returned.get() {
                    done.notify_one();
                    return true;
                }
                if is_frozen {
                    detector.silence().await;
                }
                has_returned.set(detector.is_silent());
                has_returned.get()
            };
            assert_eq!(verdicts(detector, ask, done).await, [true, false], "frozen: {is_frozen}");
        }
    }

    #[tokio::test]
    async fn a_pause_of_the_whole_machine_and_occasional_errors_are_no_silence() {
        let (detector, done, asked) = (Detector::default(), Notify::new(), Cell::new(0));
        let ask = || {
            asked.set(asked.get() + 1);
            match asked.get() {
                2 => std::thread::sleep(BEAT * MISSED_BEATS_MAX * 3),
                30 => done.notify_one(),
                _ => {}
            }
            ready(asked.get() % 3 == 0)
        };
        assert!(verdicts(&detector, ask, &done).await.is_empty());
    }
}
