//! `bocage demo stop`: ends a demo's nodes; its folder stays.
use std::path::PathBuf;

use bocage_client::{
    demos::{self, Record},
    failure::{Exit, Failure},
    invocation::Invocation,
};
use clap::Args;
use serde_json::json;

use super::{dashboard, farm};
use crate::say::{self, Results as _};

#[derive(Debug, Args)]
pub(crate) struct Stop {
    /// Demo directory [default: the newest running demo]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

impl Stop {
    pub(super) fn find(&self) -> Result<Record, Failure> {
        match &self.dir {
            Some(dir) => Record::load(dir)?.ok_or_else(|| {
                Failure::new(Exit::NotFound, "no-demo", format!("no demo found in {}", dir.display()))
                    .next("pass the demo's directory with --dir, or omit the flag to use the newest running demo")
            }),
            None => demos::newest_running().ok_or_else(|| {
                Failure::new(Exit::NotFound, "no-demo", "no demo is running").next("start one: bocage demo")
            }),
        }
    }

    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let record = self.find()?;
        dashboard::stop(&record.dir);
        let stopped = farm::stop_all(&record.nodes).await;
        let dir = record.dir.display().to_string();
        let said = format!("{} stopped. To resume: bocage demo --dir {dir}", say::counted(stopped, "node"));
        at.say.done(&json!({ "dir": dir, "stopped": stopped }), said);
        Ok(())
    }
}
