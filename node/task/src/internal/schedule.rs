//! When a task repeats its work: at an [`Interval`], or after a failure with [`Backoff`].

use std::time::Duration;

use tokio::time::sleep;

use super::attempt;

/// Periodic work. The pause begins when a round ends, so rounds neither overlap nor catch up after a stall.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Interval {
    delay: Duration,
    pause: Duration,
}

impl Interval {
    /// The first round begins at once.
    pub const fn every(pause: Duration) -> Self {
        Self { delay: Duration::ZERO, pause }
    }

    /// Delays the first round.
    pub const fn after(self, delay: Duration) -> Self {
        Self { delay, ..self }
    }

    /// Never returns. A panic counts as a failure of the calling task, and ends only its round.
    pub async fn run<F: Future<Output = ()>>(self, mut round: impl FnMut() -> F) {
        if !self.delay.is_zero() {
            sleep(self.delay).await;
        }
        loop {
            attempt(async { round().await }).await;
            sleep(self.pause).await;
        }
    }
}

/// Exponential back-off: each pause is twice the one before, up to the longest.
#[derive(Clone, Debug)]
#[must_use]
pub struct Backoff {
    shortest: Duration,
    longest: Duration,
    pause: Duration,
}

impl Backoff {
    pub const fn new(shortest: Duration, longest: Duration) -> Self {
        Self { shortest, longest, pause: shortest }
    }

    /// The length of the next pause.
    #[must_use]
    pub const fn pause(&self) -> Duration {
        self.pause
    }

    /// For a caller that has waited by itself, so that an event could end the pause.
    pub fn lengthen(&mut self) {
        self.pause = self.pause.saturating_mul(2).min(self.longest);
    }

    pub const fn reset(&mut self) {
        self.pause = self.shortest;
    }

    /// Sleeps for the next pause, and lengthens the one after it.
    pub async fn wait(&mut self) {
        sleep(self.pause).await;
        self.lengthen();
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;

    use super::{super::Tasks, *};

    #[test]
    fn pauses_double_up_to_the_longest_until_a_reset() {
        let mut backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(10));
        for expected in [2, 4, 8, 10, 10] {
            assert_eq!(backoff.pause().as_secs(), expected);
            backoff.lengthen();
        }
        backoff.reset();
        assert_eq!(backoff.pause().as_secs(), 2);
    }

    #[tokio::test]
    async fn a_round_that_panics_is_followed_by_the_next() {
        let (tasks, (done, mut rounds)) = (Tasks::default(), mpsc::channel(1));
        let mut number = 0;
        let round = move || {
            number += 1;
            let done = done.clone();
            async move {
                assert_ne!(number, 2, "expected");
                done.send(number).await.unwrap();
            }
        };
        tasks.spawn_once("sweep", Interval::every(Duration::from_millis(1)).run(round));
        assert_eq!([rounds.recv().await, rounds.recv().await], [Some(1), Some(3)]);
        assert_eq!(tasks.failures()["sweep"].count, 1);
    }
}
