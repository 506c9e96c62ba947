//! `bocage sim list`: the scenarios built into the binary.
use std::process::ExitCode;

use bocage_client::invocation::Invocation;
use bocage_simulator::scenario::shipped::{self, Shipped};
use serde::Serialize;

use crate::say::{self, Results as _};

/// The table shortens descriptions to this many bytes.
const STORY_WIDTH: usize = 80;

#[derive(Serialize)]
struct Listed {
    name: String,
    nodes: u64,
    duration_s: u64,
    story: String,
}

pub(super) fn run(at: &Invocation) -> ExitCode {
    let all: Vec<_> = shipped::ALL
        .iter()
        .map(Shipped::outline)
        .map(|it| Listed { nodes: it.nodes(), name: it.name, duration_s: it.duration_s, story: it.story })
        .collect();
    let row = |it: &Listed| [it.name.clone(), it.nodes.to_string(), it.duration_s.to_string(), shortened(&it.story)];
    at.say.result(&all, |all| say::table(["NAME", "NODES", "SECONDS", "DESCRIPTION"], all.iter().map(row)));
    at.say.step("to copy one: bocage sim new NAME");
    ExitCode::SUCCESS
}

fn shortened(story: &str) -> String {
    let story = story.replace('\n', " ");
    match story[..story.floor_char_boundary(STORY_WIDTH)].rsplit_once(' ') {
        Some((start, _)) if story.len() > STORY_WIDTH => format!("{start}…"),
        _ => story,
    }
}
