//! `bocage node evict`: moves one app to other nodes, and refuses it from then on.

use std::{collections::BTreeMap, process::ExitCode};

use bocage_client::{
    failure::Failure,
    invocation::Invocation,
    whose::{Whose, is_id},
};
use bocage_node::hoster::{Change, Evicted};
use bocage_protocol::id::CellId;
use clap::Args;
use serde_json::json;

use super::hosted::{Hosted, Removal, only};
use crate::say::{self, Results as _};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage node evict shop --reason \"too much traffic\" --wait 5m
  bocage node evict shop --undo")]
pub(crate) struct Evict {
    /// App name or cell ID, as listed by `bocage node apps`
    app: String,
    #[command(flatten)]
    removal: Removal,
    /// Accept the app again
    #[arg(long, conflicts_with_all = ["reason", "wait"])]
    undo: bool,
    #[command(flatten)]
    whose: Whose,
}

impl Evict {
    pub(super) async fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        let hosted = Hosted::load(&self.whose, at).await?;
        let (cell, app) = self.find(&hosted)?;
        let (name, result) = (say::printable(&app), json!({ "app": app, "cell": cell, "evicted": !self.undo }));
        let eviction = (!self.undo).then(|| Evicted { app, reason: self.removal.reason.clone() });
        hosted.change(&Change::Eviction { cell, eviction }).await?;
        if self.undo {
            at.say.done(&result, format!("{name} is no longer evicted from this node."));
            return Ok(ExitCode::SUCCESS);
        }
        at.say.step(format!("Evicted {name}."));
        hosted.follow(&self.removal, |app| app.cell == cell.to_string(), result).await
    }

    fn find(&self, hosted: &Hosted) -> Result<(CellId, String), Failure> {
        let mut known: BTreeMap<_, _> =
            hosted.conditions.evicted.iter().map(|(cell, it)| (*cell, it.app.clone())).collect();
        if !self.undo {
            known.extend(hosted.apps.iter().filter_map(|it| Some((it.cell.parse::<CellId>().ok()?, it.app.clone()))));
        }
        // A full ID wins, so that an app named after another's cell cannot shield it.
        if let Some(found) = self.app.parse::<CellId>().ok().and_then(|cell| known.remove_entry(&cell)) {
            return Ok(found);
        }
        let found = known.into_iter().filter(|(cell, app)| *app == self.app || is_id(&cell.to_string(), &self.app));
        only(found.collect(), if self.undo { "evicted app" } else { "app" }, &self.app, |(cell, _)| cell.to_string())
    }
}
