//! A node's apps and conditions, for the subcommands that list and change them.

use std::{collections::BTreeSet, process::ExitCode, time::Duration};

use bocage_api::roll::Roll;
use bocage_client::{
    changes::Changes,
    control::{Control, Repeat},
    failure::{Exit, Failure},
    invocation::Invocation,
    whose::{Whose, is_id},
};
use bocage_node::hoster::{Change, Conditions, HostedApp};
use bocage_protocol::id::TenantId;
use clap::Args;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::say::{self, Results as _};

const APPS: &str = "/v1/node/apps";
const CONDITIONS: &str = "/v1/node/conditions";

pub(super) struct Hosted {
    pub(super) control: Control,
    pub(super) apps: Vec<HostedApp>,
    pub(super) deleted: Vec<HostedApp>,
    pub(super) conditions: Conditions,
}

/// Flags of the subcommands that move work away.
#[derive(Debug, Args)]
pub(super) struct Removal {
    /// Reason shown to the tenant
    #[arg(long, value_name = "TEXT", default_value = "no reason given")]
    pub(super) reason: String,
    /// Wait this long for the work to move, such as 5m, and exit with status 7 if it has not
    #[arg(long, value_name = "TIME", value_parser = crate::quantity::seconds)]
    wait: Option<Duration>,
}

impl Hosted {
    pub(super) async fn load(whose: &Whose, at: &Invocation) -> Result<Self, Failure> {
        let control = whose.control(at)?;
        let (apps, conditions) = (control.get(APPS).await?, control.get(CONDITIONS).await?);
        Ok(Self { apps, deleted: deleted(&control).await, conditions, control })
    }

    pub(super) async fn change(&self, change: &Change) -> Result<(), Failure> {
        let body = serde_json::to_vec(change).expect("it is plain JSON");
        self.control.post(CONDITIONS, body.into(), Repeat::Safely).await.map(drop)
    }

    /// Tenants with an app, a quota or a block here.
    pub(super) fn tenants(&self) -> BTreeSet<TenantId> {
        let named = self.conditions.quotas.keys().chain(self.conditions.blocked.keys()).copied();
        self.apps.iter().chain(&self.deleted).filter_map(|app| app.tenant_id.parse().ok()).chain(named).collect()
    }

    /// By ID, alias, or the start of an ID that this node knows.
    pub(super) async fn tenant(&self, typed: &str) -> Result<TenantId, Failure> {
        let typed = typed.trim().to_lowercase();
        if let Ok(tenant) = typed.parse() {
            return Ok(tenant);
        }
        let roll: Roll = self.control.get("/v1/roll").await?;
        let aliased = roll.aliases.iter().filter(|alias| alias.name == typed && alias.since_ms.is_some());
        let mut found = self.tenants();
        found.retain(|tenant| is_id(&tenant.to_string(), &typed));
        found.extend(aliased.filter_map(|alias| alias.tenant_id.parse::<TenantId>().ok()));
        only(found.into_iter().collect(), "tenant", &typed, TenantId::to_string)
    }

    /// Reports how far the apps have moved, after waiting if that was asked for.
    pub(super) async fn follow(
        &self,
        removal: &Removal,
        is_meant: impl Fn(&HostedApp) -> bool,
        mut result: Value,
    ) -> Result<ExitCode, Failure> {
        let (began, mut changes) = (Instant::now(), Changes::of_node());
        let remaining = loop {
            let mut apps: Vec<HostedApp> = self.control.get(APPS).await?;
            apps.retain(&is_meant);
            if apps.is_empty() || removal.wait.is_none_or(|wait| began.elapsed() >= wait) {
                break apps;
            }
            changes.wait_for_effect(&self.control).await;
        };
        for app in remaining.iter().filter(|app| !app.evictable) {
            say::warning(format!("{} cannot move until all its nodes are upgraded", say::printable(&app.app)));
        }
        result["remaining"] = json!(remaining.iter().map(|app| &app.cell).collect::<Vec<_>>());
        if remaining.is_empty() {
            self.control.say.done(&result, "Nothing is left to move.");
            return Ok(ExitCode::SUCCESS);
        }
        let count = say::counted(remaining.len(), "app");
        let text =
            format!("{count} will keep a copy here until another node has taken over. Check with: bocage node apps");
        self.control.say.done(&result, text);
        if removal.wait.is_none() {
            return Ok(ExitCode::SUCCESS);
        }
        Err(Failure::explained(Exit::Partial, "not-moved", format!("{count} did not move in time"))
            .next("check with: bocage node apps"))
    }
}

/// The deleted apps whose data the node keeps. An older node lists none.
pub(super) async fn deleted(control: &Control) -> Vec<HostedApp> {
    control.get("/v1/node/deleted").await.unwrap_or_default()
}

/// Deleted apps do not move, so after a drain the node may still have the last copy of one.
pub(super) async fn warn_of_deleted(control: &Control) {
    let apps = deleted(control).await;
    if let Some(until) = apps.iter().filter_map(|app| app.kept_until_ms).max().map(say::time) {
        let count = say::counted(apps.len(), "deleted app");
        say::warning(format!("this node has a copy of {count}, which does not move: keep its disk until {until}"));
    }
}

/// The one match for what was typed.
pub(super) fn only<T>(mut found: Vec<T>, noun: &str, typed: &str, id: impl Fn(&T) -> String) -> Result<T, Failure> {
    if found.len() > 1 {
        let ids: Vec<_> = found.iter().map(id).collect();
        return Err(Failure::new(Exit::Usage, "ambiguous", format!("{typed:?} matches more than one {noun}"))
            .next(format!("compare with `bocage node apps`, and pass one of: {}", ids.join(", "))));
    }
    found.pop().ok_or_else(|| {
        Failure::new(Exit::NotFound, "not-found", format!("no {noun} on this node matches {typed:?}"))
            .next("list apps and their tenants: bocage node apps")
    })
}

pub(super) fn cores(millis: u64) -> String {
    format!("{}.{:03} cores", millis / 1_000, millis % 1_000)
}
