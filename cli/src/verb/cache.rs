//! `bocage cache purge APP`: one command to the app's cell, which every cache follows.

use bocage_client::{authority::Owned, failure::Failure, group::Group, invocation::Invocation, old_nodes};
use bocage_protocol::internal::cache::{Cache, RULES_OF_CACHES};
use clap::{Args, Subcommand};

use crate::say::Results as _;

#[derive(Debug, Subcommand)]
pub(crate) enum CacheVerb {
    /// Empty an app's cache on every node
    Purge(Purge),
}

#[derive(Debug, Args)]
#[command(
    after_help = "A deploy, rollback, restart or restore empties it too. A remote cache that is cut off keeps its \
                        pages until it is reachable again, and for at most a day."
)]
pub(crate) struct Purge {
    /// App name
    app: String,
}

impl CacheVerb {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let Self::Purge(Purge { app }) = self;
        let named = Owned::find(at, &app).await?;
        // A group's cache is that of its main app.
        let Owned { tenant, control, cell } = Group::above(&named).await?.map_or(named, |group| group.main.app);
        let status = control.app_status(cell).await?;
        if !old_nodes::has_rules(&status, RULES_OF_CACHES) {
            return Err(old_nodes::too_old());
        }
        let applied = control.submit(cell, &tenant.command(Some(cell), Cache::purge())).await?;
        at.say.done(&applied, format!("Purged the cache of {app}. Every node that can be reached follows within 5 s."));
        Ok(())
    }
}
