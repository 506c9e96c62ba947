//! Why the current release failed to start. It is replicated so that the next host keeps backing off.

use std::time::Duration;

use bocage_cell::cell::{Description, rollout::Revision};
use serde::{Deserialize, Serialize};

use crate::{Record as _, Write, record::record};

/// A failed start's message and log lines, as the cell keeps them.
const FAILURE_BYTES_MAX: usize = 16 << 10;
/// The longest delay before a release that keeps failing is tried again.
const BACK_OFF_MAX: Duration = Duration::from_mins(5);

#[derive(Serialize, Deserialize)]
struct Failure {
    release: u64,
    /// Setting a secret or restarting changes it, and so earns a new attempt.
    secrets: u64,
    attempts: u32,
    message: String,
}

record!(Option<Failure>, "failure", json);

fn current(app: &Description) -> Option<Failure> {
    Option::<Failure>::read(app)?.filter(|it| (it.release, it.secrets) == (app.current, app.secrets.key_generation))
}

/// Why the current release last failed to start, with its last log lines.
#[must_use]
pub fn message(app: &Description) -> Option<String> {
    current(app).map(|failure| failure.message)
}

/// The same for a revision that need not be current, unless a later failure has replaced it.
#[must_use]
pub fn message_of(app: &Description, revision: Revision) -> Option<String> {
    Option::<Failure>::read(app)?.filter(|it| Revision::new(it.release, it.secrets) == revision).map(|it| it.message)
}

/// The delay before the next attempt.
#[must_use]
pub fn back_off(app: &Description) -> Duration {
    current(app).map_or(Duration::ZERO, |it| Duration::from_secs(2 << it.attempts.min(16)).min(BACK_OFF_MAX))
}

/// Records that a release failed with this generation of secrets.
pub fn add(app: &Description, release: u64, secrets: u64, message: &str) -> Write {
    let attempts = current(app).map_or(1, |it| it.attempts.saturating_add(1));
    let message = message[..message.floor_char_boundary(FAILURE_BYTES_MAX)].to_owned();
    Some(Failure { release, secrets, attempts, message }).replacing(app)
}

/// Clears the current release's failure, if it has one.
#[must_use]
pub fn clear(app: &Description) -> Option<Write> {
    current(app).map(|_| None::<Failure>.replacing(app))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Case, World};

    fn commit(world: &mut World, write: Write) {
        let by = world.node(0);
        write.apply(&mut world.app, by, 2);
    }

    #[test]
    fn the_delay_doubles_until_something_changes() {
        let cases: &[Case<(Option<&str>, u64)>] = &[
            ("as stored", |_| {}, (Some("exit 1"), 8)),
            ("failed again", |it| commit(it, add(&it.app, 1, 0, "exit 2")), (Some("exit 2"), 16)),
            ("failed often", |it| (0..70).for_each(|_| commit(it, add(&it.app, 1, 0, "x"))), (Some("x"), 300)),
            ("started", |it| commit(it, clear(&it.app).unwrap()), (None, 0)),
            ("a new release", |it| it.app.current = 2, (None, 0)),
            ("new secrets", |it| it.app.secrets.key_generation = 1, (None, 0)),
        ];
        for (name, change, expected) in cases {
            let mut world = World::new();
            world.put_text("failure", r#"{"release":1,"secrets":0,"attempts":2,"message":"exit 1"}"#);
            change(&mut world);
            assert_eq!((message(&world.app).as_deref(), back_off(&world.app).as_secs()), *expected, "{name}");
        }
    }
}
