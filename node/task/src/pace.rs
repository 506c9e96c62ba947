//! Token buckets: a [`Bucket`] refuses what is above its rate, and a [`Pace`] delays it.

use std::{
    sync::Mutex,
    time::{Duration, Instant},
};

use crate::lock;

/// A pace lets this much of a second's bytes go at once.
const BURST_SECONDS: f64 = 0.25;

#[derive(Clone, Copy, Debug)]
pub struct Bucket {
    per_second: f64,
    burst: f64,
    /// Negative while in debt.
    left: f64,
    at: Instant,
}

impl Bucket {
    #[must_use]
    pub fn full(per_second: f64, burst: f64, now: Instant) -> Self {
        Self { per_second, burst, left: burst, at: now }
    }

    /// Takes one token, if there is one.
    pub fn take(&mut self, now: Instant) -> bool {
        self.refill(now);
        let has_one = self.left >= 1.0;
        self.left -= f64::from(has_one);
        has_one
    }

    fn refill(&mut self, now: Instant) {
        let earned = now.saturating_duration_since(self.at).as_secs_f64() * self.per_second;
        (self.left, self.at) = ((self.left + earned).min(self.burst), now.max(self.at));
    }
}

/// A rate in bytes per second that several streams share. The default is unlimited.
#[derive(Debug, Default)]
pub struct Pace(Mutex<Option<(u64, Bucket)>>);

#[expect(clippy::cast_precision_loss, reason = "rates and chunks need no 53 bits")]
impl Pace {
    #[must_use]
    pub fn new(bytes_per_second: u64) -> Self {
        let pace = Self::default();
        pace.set(Some(bytes_per_second));
        pace
    }

    /// Setting the same rate again does not refill it.
    pub fn set(&self, bytes_per_second: Option<u64>) {
        let mut limit = lock(&self.0);
        if limit.map(|(rate, _)| rate) != bytes_per_second {
            let full = |rate: f64| Bucket::full(rate, rate * BURST_SECONDS, Instant::now());
            *limit = bytes_per_second.map(|rate| (rate, full(rate.max(1) as f64)));
        }
    }

    pub fn is_limited(&self) -> bool {
        lock(&self.0).is_some()
    }

    /// Charges `bytes`, and returns how long their stream must pause.
    pub fn charge(&self, bytes: usize) -> Duration {
        self.charge_at(bytes, Instant::now())
    }

    /// Waits until `bytes` may pass, and returns whether they were delayed. Cancelling it refunds them, so that
    /// abandoned transfers leave no debt for others.
    pub async fn pass(&self, bytes: usize) -> bool {
        struct Refund<'a>(&'a Pace, f64);
        impl Drop for Refund<'_> {
            fn drop(&mut self) {
                if let Some((_, bucket)) = &mut *lock(&self.0.0) {
                    bucket.left += self.1;
                }
            }
        }
        let wait = self.charge(bytes);
        if !wait.is_zero() {
            let refund = Refund(self, bytes as f64);
            tokio::time::sleep(wait).await;
            std::mem::forget(refund);
        }
        !wait.is_zero()
    }

    fn charge_at(&self, bytes: usize, now: Instant) -> Duration {
        let Some((_, bucket)) = &mut *lock(&self.0) else { return Duration::ZERO };
        bucket.refill(now);
        bucket.left -= bytes as f64;
        Duration::from_secs_f64((-bucket.left / bucket.per_second).max(0.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn debt_survives_setting_the_same_rate_but_not_a_cancelled_wait() {
        let pace = Pace::new(1_000);
        assert_eq!(futures::FutureExt::now_or_never(pace.pass(1 << 30)), None);
        assert!(!pace.pass(100).await);
        pace.charge(1 << 30);
        pace.set(Some(1_000));
        assert!(pace.charge(1) > Duration::from_hours(1));
        pace.set(None);
        assert!(!pace.pass(1 << 30).await);
    }

    #[test]
    fn over_ten_seconds_no_more_is_carried_than_the_pace_allows() {
        let pace = Pace::new(100_000);
        let (start, mut now, mut carried) = (Instant::now(), Instant::now(), 0);
        while now < start + Duration::from_secs(10) {
            carried += 16_384;
            now += pace.charge_at(16_384, now);
        }
        assert!((950_000..=1_050_000).contains(&carried), "{carried}");
    }
}
