//! The properties that must hold after every step, one file each.
pub(super) mod durability;
pub(super) mod availability;
pub(super) mod truth;
pub(super) mod recall;
pub(super) mod history;
pub(super) mod payment;
pub(super) mod completion;
pub(super) mod privacy;
pub(super) mod hygiene;

use std::{fmt, ops::Range, time::Instant};

use serde::Serialize;

use super::session::Session;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Property {
    Durability,
    Availability,
    Truth,
    Recall,
    Payment,
    Completion,
    Privacy,
    Hygiene,
}

#[derive(Debug, Serialize)]
pub(super) struct Violation {
    property: Property,
    message: String,
}

/// Adds to the step's violations. `window` is the time since the previous step's checks began.
pub(super) async fn run(session: &mut Session<'_>, window: &Range<Instant>) {
    availability::check(session, window);
    truth::check(session, window);
    durability::check(session).await;
    recall::check(session).await;
    completion::check(session).await;
    privacy::check(session).await;
    hygiene::check(session);
}

impl Property {
    pub(super) fn violation(self, message: impl Into<String>) -> Violation {
        Violation { property: self, message: message.into() }
    }
}

impl From<anyhow::Error> for Violation {
    /// An operation that fails for any other reason has not completed.
    fn from(error: anyhow::Error) -> Self {
        error.downcast().unwrap_or_else(|error| Property::Completion.violation(format!("{error:#}")))
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:?}: {}", self.property, self.message)
    }
}

impl std::error::Error for Violation {}
