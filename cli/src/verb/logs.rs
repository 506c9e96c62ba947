//! `bocage logs APP`: what an app prints, on all its hosts.
mod since;
mod access;
mod service;

use std::cell::RefCell;

use bocage_api::words::Code;
use bocage_client::{
    authority::Owned,
    failure::{Exit, Failure},
    group::Group,
    invocation::Invocation,
};
use bytes::{Buf as _, BytesMut};
use clap::Args;
use http_body_util::BodyExt as _;
use serde::Deserialize;

use self::service::Only;
use crate::say;

pub(super) use since::Since;

/// Output that is sorted by time before it is printed. More is sorted in parts.
const SORTED_BYTES_MAX: usize = 64 << 20;
/// A line longer than this is not one of ours.
const LINE_BYTES_MAX: usize = 1 << 20;

/// With --output json, each line is a separate JSON document.
#[derive(Debug, Args)]
pub(crate) struct Logs {
    /// App name
    app: String,
    /// Stream new lines until interrupted
    #[arg(long, short)]
    follow: bool,
    /// Start at a time (02:14, 2027-03-10) or this long ago (10m, 2d) [default: each node's last 1,000 lines]
    #[arg(long, value_name = "TIME")]
    since: Option<Since>,
    /// Show visitors' requests instead of the app's output
    #[arg(long)]
    access: bool,
    /// Show only this service's lines
    #[arg(long, short, value_name = "NAME", conflicts_with = "access")]
    service: Option<String>,
}

/// A line, as far as people look at it.
#[derive(Deserialize)]
struct Line {
    at: u64,
    instance: Instance,
    stream: String,
    text: String,
}

#[derive(Deserialize)]
struct Instance {
    number: u64,
}

#[derive(Deserialize)]
struct Notice {
    unanswered: Node,
}

#[derive(Deserialize)]
struct Node {
    operator: String,
    site: String,
}

impl Logs {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let app = Owned::find(at, &self.app).await?;
        if self.access {
            return access::show(&app.control, app.cell, self.since, self.follow).await;
        }
        let sorted = RefCell::default();
        let group = Group::glance(&app).await.filter(Group::is_split);
        let only = match &self.service {
            Some(name) => Some(Only::find(name, &app, group.as_ref()).await?),
            None => None,
        };
        let result = match group {
            Some(group) => self.read_all(&group, only.as_ref(), &sorted).await,
            None => self.read(&app, None, only.as_ref(), &sorted).await,
        };
        let mut sorted = sorted.into_inner();
        sorted.print();
        if result.is_ok() && !sorted.has_printed && !at.say.is_json() {
            at.say.step(format!("No lines. For visitors' requests: bocage logs {} --access", self.app));
        }
        result
    }

    /// The other parts' lines go on if one's end.
    async fn read_all(&self, group: &Group, only: Option<&Only>, sorted: &RefCell<Sorted>) -> Result<(), Failure> {
        let warn = |app: &str, failure: &Failure| say::warning(format!("lines of {app} are missing: {}", failure.what));
        group.silent.iter().for_each(|(app, failure)| warn(app, failure));
        let all = group.members().map(async |it| {
            self.read(&it.app, Some(&it.name), only, sorted).await.inspect_err(|failure| warn(&it.name, failure))
        });
        futures::future::join_all(all).await.into_iter().collect()
    }

    async fn read(
        &self,
        Owned { control, cell, .. }: &Owned,
        part: Option<&str>,
        only: Option<&Only>,
        sorted: &RefCell<Sorted>,
    ) -> Result<(), Failure> {
        let follow = self.follow;
        let since = self.since.map(|since| format!("&since={}", since.0)).unwrap_or_default();
        let mut body =
            control.stream(&format!("/v1/cells/{cell}/logs?follow={follow}&notices=true{since}")).await?.into_body();
        let mut text = BytesMut::new();
        while let Some(frame) = body.frame().await {
            let mut sorted = sorted.borrow_mut();
            let frame = frame.map_err(|error| {
                Failure::new(Exit::Failed, Code::Lost, format!("the log stream was interrupted: {error}"))
                    .next(format!("try another node: bocage logs {} --node CONTROL", self.app))
            })?;
            if let Some(data) = frame.data_ref() {
                text.extend_from_slice(data);
            }
            while let Some(end) = text.iter().position(|byte| *byte == b'\n') {
                // Older nodes ignore `since`.
                let (time, line) = render(&text[..end], part, control.say.is_json());
                if let Ok(Notice { unanswered: Node { operator, site } }) = serde_json::from_slice(&text[..end]) {
                    say::warning(say::printable(&format!(
                        "the node of {operator} in {site} did not answer, so lines may be missing"
                    )));
                } else if time >= self.since.unwrap_or_default().0
                    && only.is_none_or(|only| only.admits(*cell, &text[..end]))
                {
                    sorted.bytes += line.len();
                    sorted.lines.push((time, line));
                }
                text.advance(end + 1);
            }
            if follow || sorted.bytes > SORTED_BYTES_MAX {
                sorted.print();
            }
            if text.len() > LINE_BYTES_MAX {
                text.clear();
            }
        }
        Ok(())
    }
}

/// Lines from several nodes, with their times.
#[derive(Default)]
struct Sorted {
    lines: Vec<(u64, String)>,
    bytes: usize,
    has_printed: bool,
}

impl Sorted {
    fn print(&mut self) {
        let mut lines = std::mem::take(&mut self.lines);
        self.bytes = 0;
        self.has_printed |= !lines.is_empty();
        lines.sort_by_key(|(time, _)| *time);
        say::to_stdout(&lines.into_iter().map(|(_, line)| line).collect::<String>());
    }
}

fn render(line: &[u8], part: Option<&str>, json: bool) -> (u64, String) {
    match serde_json::from_slice::<Line>(line) {
        Ok(line) if !json => {
            let mark = if line.stream == "stderr" { say::red("!") } else { " ".to_owned() };
            let head =
                say::dim(&format!("{} {}#{}", say::time(line.at), part.unwrap_or_default(), line.instance.number));
            let text = say::printable(&anstream::adapter::strip_str(&line.text).to_string());
            (line.at, format!("{head}{mark} {text}\n"))
        }
        Ok(Line { at, .. }) if part.is_some() => {
            let mut fields: serde_json::Map<_, _> = serde_json::from_slice(line).unwrap_or_default();
            fields.insert("app".into(), part.into());
            (at, format!("{}\n", serde_json::Value::Object(fields)))
        }
        parsed => (parsed.map_or(u64::MAX, |line| line.at), format!("{}\n", String::from_utf8_lossy(line))),
    }
}
