//! `bocage events APP`: what happened to an app, and to its tiers.

use std::time::Duration;

use bocage_api::{
    events::{Event, Events as Page},
    words::Code,
};
use bocage_client::{
    authority::Owned, changes::Changes, failure::Failure, group::Group, invocation::Invocation,
    old_nodes::explain_old_node,
};
use clap::Args;
use futures::future::join_all;
use serde::Serialize;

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

/// An app or one of its tiers, and how far its events have been read.
struct Part {
    app: Owned,
    /// The name of a tier.
    tier: Option<String>,
    after: u64,
    is_stale: bool,
    is_deleted: bool,
}

#[derive(Default, Serialize)]
struct Listing {
    events: Vec<Listed>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    stale: bool,
}

#[derive(Serialize)]
struct Listed {
    #[serde(flatten)]
    event: Event,
    /// The tier that it is about. Ids rise within each.
    #[serde(skip_serializing_if = "Option::is_none")]
    part: Option<String>,
}

impl Events {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let mut main = Part::new(Owned::find(at, &self.app).await?, None);
        let page = main.fetch().await?;
        let (mut listing, mut tiers) = (main.list(page), Vec::new());
        // Finding the tiers needs a quorum.
        let group = if listing.stale || main.is_deleted { None } else { Group::glance(&main.app).await };
        for member in group.into_iter().flat_map(|group| group.tiers) {
            let mut tier = Part::new(member.app, Some(member.name.clone()));
            match tier.fetch().await {
                Ok(page) => listing.events.extend(tier.list(page).events),
                Err(failure) => say::warning(format!("the events of {} are missing: {}", member.name, failure.what)),
            }
            tiers.push(tier);
        }
        if !tiers.is_empty() {
            listing.events.sort_by_key(|listed| listed.event.time_ms);
        }
        self.print(at, listing);
        if !self.follow {
            return Ok(());
        }
        let of_tiers = async {
            for failure in
                join_all(tiers.into_iter().map(|tier| self.follow(at, tier))).await.into_iter().filter_map(Result::err)
            {
                say::warning(format!("the events of a tier have ended: {}", failure.what));
            }
            std::future::pending().await
        };
        tokio::select! {
            ended = self.follow(at, main) => ended,
            never = of_tiers => never,
        }
    }

    async fn follow(&self, at: &Invocation, mut part: Part) -> Result<(), Failure> {
        let mut changes = Changes::of_app(part.app.cell);
        while !part.is_deleted {
            let page = part.next(at, &mut changes).await?;
            self.print(at, part.list(page));
        }
        Ok(())
    }

    fn print(&self, at: &Invocation, mut listing: Listing) {
        listing.events.retain(|listed| listed.event.time_ms >= self.since.unwrap_or_default().0);
        if !self.follow || !at.say.is_json() {
            at.say.result(&listing, |listing| listing.events.iter().map(line).collect());
        } else if !listing.events.is_empty() {
            say::to_stdout(&format!("{}\n", serde_json::json!(listing)));
        }
    }
}

impl Part {
    const fn new(app: Owned, tier: Option<String>) -> Self {
        Self { app, tier, after: 0, is_stale: false, is_deleted: false }
    }

    async fn fetch(&self) -> Result<Page, Failure> {
        let path = format!("/v1/cells/{}/events?after={}", self.app.cell, self.after);
        self.app.control.get(&path).await.map_err(explain_old_node)
    }

    fn list(&mut self, Page { events, stale }: Page) -> Listing {
        self.after = events.last().map_or(self.after, |event| event.id);
        self.is_deleted |= events.iter().any(|event| event.kind == "deleted");
        if !std::mem::replace(&mut self.is_stale, stale) && stale {
            say::warning("the voter that answered reaches no quorum, so recent events may be missing");
        }
        Listing { events: events.into_iter().map(|event| Listed { event, part: self.tier.clone() }).collect(), stale }
    }

    /// Outlasts an outage, since that is what people follow events for.
    async fn next(&mut self, at: &Invocation, changes: &mut Changes) -> Result<Page, Failure> {
        changes.wait(&self.app.control, Duration::MAX).await;
        let mut has_warned = false;
        loop {
            match self.fetch().await {
                Err(failure) if failure.is_passing() || failure.code() == Code::NoNode => {
                    if !std::mem::replace(&mut has_warned, true) {
                        say::warning(format!("{}; retrying", failure.what));
                    }
                    if let Ok(control) = at.control(&self.app.tenant) {
                        self.app.control = control;
                    }
                    changes.wait_for_effect(&self.app.control).await;
                }
                result => return result,
            }
        }
    }
}

fn line(Listed { event, part }: &Listed) -> String {
    let part = part.as_ref().map(|name| format!("{name}: ")).unwrap_or_default();
    let message = say::printable(&(part + &event.message));
    let message = match &event.level[..] {
        "error" => say::red(&message),
        "warning" => say::bold(&message),
        _ => message,
    };
    format!("{}  {message}\n", say::dim(&say::time(event.time_ms)))
}
