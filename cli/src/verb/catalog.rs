//! `bocage catalog`: lists the ready-made apps. It needs no node or key.
use std::process::ExitCode;

use bocage_client::{
    catalog::{self, Entry},
    invocation::Invocation,
};
use serde::Serialize;

use crate::say::{self, Results as _};

pub(crate) const EXAMPLES: &str = "Examples:
  bocage catalog
  bocage deploy catalog:wordpress --name blog
  bocage init --from wordpress blog";

#[derive(Serialize)]
struct Listing {
    apps: Vec<Entry>,
}

pub(crate) fn run(at: &Invocation) -> ExitCode {
    let row = |Entry { name, version, about, .. }: &Entry| {
        [*name, version, &about.description, about.tested.as_deref().unwrap_or("not run")].map(str::to_owned)
    };
    at.say.result(&Listing { apps: catalog::entries() }, |listing| {
        say::table(["NAME", "VERSION", "DESCRIPTION", "TESTED WITH"], listing.apps.iter().map(row))
    });
    at.say.step("Each file was checked against its image's source. The published images themselves were not run.");
    at.say.step("Run one with `bocage deploy catalog:NAME`, or edit it first: `bocage init --from NAME DIRECTORY`.");
    ExitCode::SUCCESS
}
