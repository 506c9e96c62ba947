//! Counts repeated warnings and errors instead of logging each, so that one fault cannot bury the rest of the log.

use std::{collections::BTreeMap, fmt, sync::Mutex, time::Duration};

use bocage_task::lock;
use tracing::{
    Event, Level, Subscriber,
    field::{Field, Visit},
};
use tracing_subscriber::{Layer, layer::Context};

/// Counts are logged and start again this often.
const PERIOD: Duration = Duration::from_mins(1);
/// In each period, this many events with the same message are logged.
const LOGGED_MAX: u64 = 3;
/// Different messages in one period. Further ones are all logged.
const MESSAGES_MAX: usize = 1_024;
const TARGET: &str = "bocage::repeats";

/// The process has one log. A task reports the counts, because the volume service may start no thread before its
/// sandbox.
pub(super) static REPEATS: Repeats = Repeats::new();

/// By message, without its numbers: how often it has occurred, and its latest text.
pub(super) struct Repeats(Mutex<BTreeMap<String, (u64, String)>>);

impl Repeats {
    const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    /// Logs the counts after each period.
    pub(super) async fn report(&self) {
        loop {
            tokio::time::sleep(PERIOD).await;
            for (count, message) in self.take() {
                tracing::warn!(target: TARGET, count, "{count} more times in the last minute: {message}");
            }
        }
    }

    /// Returns whether to log it.
    fn admit(&self, message: String) -> bool {
        let (key, mut counts) = (message.replace(|it: char| it.is_ascii_digit(), ""), lock(&self.0));
        if counts.len() >= MESSAGES_MAX && !counts.contains_key(&key) {
            return true;
        }
        let (count, latest) = counts.entry(key).or_default();
        (*count, *latest) = (*count + 1, message);
        *count <= LOGGED_MAX
    }

    /// How often each message was left out.
    fn take(&self) -> Vec<(u64, String)> {
        let counts = std::mem::take(&mut *lock(&self.0)).into_values();
        counts.filter(|(count, _)| *count > LOGGED_MAX).map(|(count, text)| (count - LOGGED_MAX, text)).collect()
    }
}

impl<S: Subscriber> Layer<S> for &'static Repeats {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        if *event.metadata().level() > Level::WARN || event.metadata().target() == TARGET {
            return true;
        }
        let mut message = Message::default();
        event.record(&mut message);
        self.admit(message.0)
    }
}

#[derive(Default)]
struct Message(String);

impl Visit for Message {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "message" {
            self.0 = format!("{value:?}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_that_differs_only_in_its_numbers_is_logged_three_times_and_then_counted() {
        let repeats = Repeats::new();
        let logged = (0..100).filter(|seconds| repeats.admit(format!("the clock is {seconds} s behind"))).count();
        assert_eq!(logged, 3);
        assert!(repeats.admit("the disk is full".into()));
        assert_eq!(repeats.take(), [(97, "the clock is 99 s behind".to_owned())]);
        assert!(repeats.admit("the clock is 5 s behind".into()));
    }
}
