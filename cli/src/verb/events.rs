//! `bocage events APP`: what happened to an app.

use std::time::Duration;

use bocage_api::{
    events::{Event, Events as Page},
    words::Code,
};
use bocage_client::{
    authority::Owned, changes::Changes, failure::Failure, invocation::Invocation, old_nodes::explain_old_node,
};
use clap::Args;

use super::logs::Since;
use crate::say::{self, Results as _};

/// With --follow and --output json, each line is a separate JSON document.
#[derive(Debug, Args)]
pub(crate) struct Events {
    /// App name
    app: String,
    /// Print new events until interrupted
    #[arg(long, short)]
    follow: bool,
    /// Start at a time (02:14, 2027-03-10) or this long ago (10m, 2d)
    #[arg(long, value_name = "TIME")]
    since: Option<Since>,
}

impl Events {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let mut app = Owned::find(at, &self.app).await?;
        let mut page = fetch(&app, 0).await?;
        let (mut after, mut was_stale, mut changes) = (0, false, Changes::of_app(app.cell));
        loop {
            after = page.events.last().map_or(after, |event| event.id);
            page.events.retain(|event| event.time_ms >= self.since.unwrap_or_default().0);
            if !self.follow || !at.say.is_json() {
                at.say.result(&page, |page| page.events.iter().map(line).collect());
            } else if !page.events.is_empty() {
                say::to_stdout(&format!("{}\n", serde_json::json!(page)));
            }
            if !std::mem::replace(&mut was_stale, page.stale) && page.stale {
                say::warning("the voter that answered reaches no quorum, so recent events may be missing");
            }
            if !self.follow || page.events.iter().any(|event| event.kind == "deleted") {
                return Ok(());
            }
            page = next(at, &mut app, &mut changes, after).await?;
        }
    }
}

async fn fetch(app: &Owned, after: u64) -> Result<Page, Failure> {
    app.control.get(&format!("/v1/cells/{}/events?after={after}", app.cell)).await.map_err(explain_old_node)
}

/// Outlasts an outage, since that is what people follow events for.
async fn next(at: &Invocation, app: &mut Owned, changes: &mut Changes, after: u64) -> Result<Page, Failure> {
    changes.wait(&app.control, Duration::MAX).await;
    let mut has_warned = false;
    loop {
        match fetch(app, after).await {
            Err(failure) if failure.is_passing() || failure.code() == Code::NoNode => {
                if !std::mem::replace(&mut has_warned, true) {
                    say::warning(format!("{}; retrying", failure.what));
                }
                if let Ok(control) = at.control(&app.tenant) {
                    app.control = control;
                }
                changes.wait_for_effect(&app.control).await;
            }
            result => return result,
        }
    }
}

fn line(event: &Event) -> String {
    let message = say::printable(&event.message);
    let message = match &event.level[..] {
        "error" => say::red(&message),
        "warning" => say::bold(&message),
        _ => message,
    };
    format!("{}  {message}\n", say::dim(&say::time(event.time_ms)))
}
