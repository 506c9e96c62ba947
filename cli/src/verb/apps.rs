//! `bocage apps`: the tenant's apps, and their health.
use std::collections::BTreeSet;

use bocage_api::{
    app::{App, AppStatus},
    deleted::DeletedApp,
    events::AppSummary,
    words::{AppKind, HealthState, InstanceState},
};
use bocage_client::{
    authority::Owned, control::Control, deleted, failure::Failure, group::Group, group::naming::may_be_tier,
    invocation::Invocation, tenant::Tenant,
};
use clap::Args;
use futures::StreamExt as _;

use crate::say::{self, Results as _};

#[derive(Debug, Args)]
pub(crate) struct Apps {
    /// List your deleted apps and buckets instead
    #[arg(long)]
    deleted: bool,
}

impl Apps {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let tenant = at.tenant()?;
        if self.deleted {
            let apps = deleted::list(&at.control(&tenant)?, tenant.id(), None).await?;
            at.say.result(&apps, |apps| {
                say::table(["APP", "CELL", "KIND", "DELETED", "DATA"], apps.iter().map(deleted_row))
            });
            if apps.iter().any(|app| app.kept_until_ms.is_some()) {
                at.say.step("To bring one back: bocage undelete APP");
            }
            return Ok(());
        }
        let control = at.control(&tenant)?;
        let apps = match tenant.token() {
            Some(token) => of_token(Owned::new(&control, &tenant, token.delegation.cell)).await?,
            None => control.get(&format!("/v1/apps?tenant={}&health=true", tenant.id())).await?,
        };
        at.say.result(&grouped(&control, &tenant, &apps).await, |rows| {
            say::table(
                ["APP", "CELL", "KIND", "HEALTH", "HOSTNAMES"],
                rows.iter().map(|Row { app, part_of }| {
                    let taken = app.taken.iter().map(|host| say::red(&format!("{host} (owned by another tenant)")));
                    let shadowed = app.shadowed.then(|| say::red("(shadowed by a newer cell with this name)"));
                    let hosts: Vec<_> = app.hosts.iter().cloned().chain(taken).chain(shadowed).collect();
                    let (kind, health) =
                        app.summary.as_ref().map_or(("-", "unknown"), |it| (&it.kind[..], &it.health.state[..]));
                    [
                        format!("{}{}", if part_of.is_some() { "  " } else { "" }, app.app),
                        say::short(&app.cell),
                        say::printable(kind),
                        say::printable(health),
                        part_of.as_ref().map_or_else(|| hosts.join(" "), |main| format!("(part of {main})")),
                    ]
                }),
            )
        });
        if apps.iter().any(|app| app.shadowed) {
            at.say.step(
                "Two cells with separate state share an app name. Inspect both with `bocage export CELL` and delete \
                 one with `bocage rm CELL`. The remaining cell then serves the app.",
            );
        }
        if apps.is_empty() {
            at.say.step("You have no apps in this mesh. Deploy one: bocage deploy PATH");
        }
        Ok(())
    }
}

/// A token may not list its tenant's apps, but it may read its own app and that app's tiers.
async fn of_token(main: Owned) -> Result<Vec<App>, Failure> {
    let tiers = Group::glance(&main).await.into_iter().flat_map(|group| group.tiers).map(|tier| tier.app);
    let mut apps = Vec::new();
    for Owned { control, tenant, cell } in tiers.chain([main]).rev() {
        let status = control.app_status(cell).await?;
        let found = control.app(tenant.id(), &status.app).await?;
        apps.extend(found.map(|app| App { summary: Some(summary(&status)), ..app }));
    }
    Ok(apps)
}

fn summary(status: &AppStatus) -> AppSummary {
    let replicas = status.cells.iter().flat_map(|cell| &cell.replicas).map(|it| (&it.jurisdiction, &it.site));
    let places = replicas.chain(status.instances.iter().map(|it| (&it.jurisdiction, &it.site)));
    let (jurisdictions, sites): (BTreeSet<_>, BTreeSet<_>) = places.unzip();
    AppSummary {
        health: status.health.clone(),
        kind: status.kind.clone(),
        release: status.releases.iter().find(|release| release.current).map_or(0, |release| release.number),
        instances: status.instances.iter().filter(|it| it.state() == InstanceState::Running).count(),
        jurisdictions: jurisdictions.into_iter().cloned().collect(),
        sites: sites.into_iter().cloned().collect(),
    }
}

#[derive(serde::Serialize)]
struct Row {
    #[serde(flatten)]
    app: App,
    /// The main app, for a tier.
    part_of: Option<String>,
}

/// Puts each tier below its main app, which gets the health of the whole.
async fn grouped(control: &Control, tenant: &Tenant, apps: &[App]) -> Vec<Row> {
    let may_have_tiers = |main: &&App| {
        !main.shadowed
            && main.summary.as_ref().is_some_and(|it| {
                it.kind() == AppKind::Container
                    && (it.health.state() != HealthState::Down || apps.iter().any(|it| may_be_tier(&it.app, &main.app)))
            })
    };
    let asked = apps
        .iter()
        .filter(may_have_tiers)
        .map(async |it| Group::glance(&Owned::new(control, tenant, it.cell.parse().ok()?)).await);
    let groups: Vec<_> =
        futures::stream::iter(asked).buffered(bocage_client::control::hosts::PARALLEL_MAX).collect().await;
    let mut rows: Vec<_> = apps.iter().map(|it| Row { app: it.clone(), part_of: None }).collect();
    for group in groups.into_iter().flatten() {
        let is_tier = |row: &mut Row| group.tiers.iter().any(|it| it.app.cell.to_string() == row.app.cell);
        let tiers: Vec<_> = rows.extract_if(.., is_tier).map(|it| it.app).collect();
        let index = rows.iter().position(|it| it.app.cell == group.main.app.cell.to_string()).map_or(0, |it| it + 1);
        let healths: Vec<_> = tiers.iter().filter_map(|it| Some((&*it.app, &it.summary.as_ref()?.health))).collect();
        if let Some(summary) = rows[..index].last_mut().and_then(|it| it.app.summary.as_mut()) {
            summary.health = group.health(&summary.health, &healths);
        }
        rows.splice(index..index, tiers.into_iter().map(|app| Row { app, part_of: Some(group.main.name.clone()) }));
    }
    rows
}

fn deleted_row(app: &DeletedApp) -> [String; 5] {
    let confirmed = app.nodes.iter().filter(|it| it.erased_ms.is_some()).count();
    let data = match (app.kept_until_ms, app.erased_ms) {
        (Some(until), _) if app.may_be_incomplete => format!("perhaps incomplete, kept until {}", say::time(until)),
        (Some(until), _) => format!("kept until {}", say::time(until)),
        (_, Some(_)) => format!("erased, confirmed by {confirmed} of {}", say::counted(app.nodes.len(), "node")),
        _ => "its nodes do not answer".into(),
    };
    let (kind, deleted) = (app.kind.as_deref().unwrap_or("-"), app.deleted_ms.map_or_else(|| "-".into(), say::time));
    [say::printable(&app.app), app.cell.short(), say::printable(kind), deleted, data]
}
