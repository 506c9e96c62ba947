//! Puts changes of an app's health in its timeline.

use std::convert::Infallible;

use bocage_api::{events::AppHealth, health::View};
use bocage_protocol::{app::health::Journal, cell::Description};

use crate::apps::Executor;

/// It goes by recorded outages, because a new daemon has no connections yet.
pub(super) struct Recorder;

impl Executor<Journal> for Recorder {
    async fn facts(&self, app: &Description) -> (String, String) {
        let AppHealth { state, summary } = View::of_record(app).health();
        (state, summary)
    }

    async fn execute(&self, _: &Description, task: Infallible) -> Infallible {
        task
    }
}
