//! `bocage apps`: the tenant's apps, and their health.
use bocage_node::control::{api::App, deleted::DeletedApp};
use clap::Args;

use crate::{deleted, failure::Failure, invocation::Invocation, say};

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
        let apps: Vec<App> = at.control(&tenant)?.get(&format!("/v1/apps?tenant={}&health=true", tenant.id())).await?;
        at.say.result(&apps, |apps| {
            say::table(
                ["APP", "CELL", "KIND", "HEALTH", "HOSTNAMES"],
                apps.iter().map(|app| {
                    let taken = app.taken.iter().map(|host| say::red(&format!("{host} (owned by another tenant)")));
                    let shadowed = app.shadowed.then(|| say::red("(shadowed by a newer cell with this name)"));
                    let hosts: Vec<_> = app.hosts.iter().cloned().chain(taken).chain(shadowed).collect();
                    let (kind, health) =
                        app.summary.as_ref().map_or(("-", "unknown"), |it| (&it.kind[..], &it.health.state[..]));
                    [
                        app.app.clone(),
                        say::short(&app.cell),
                        say::printable(kind),
                        say::printable(health),
                        hosts.join(" "),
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
