//! `bocage apps`: the tenant's apps, as their bindings say.
use clap::Args;

use crate::{failure::Failure, invocation::Invocation, say};

#[derive(Debug, Args)]
pub(crate) struct Apps {}

impl Apps {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let tenant = at.tenant()?;
        let apps = at.control(&tenant)?.apps(tenant.id(), None).await?;
        at.say.result(&apps, |apps| {
            say::table(
                ["APP", "CELL", "HOSTS"],
                apps.iter().map(|app| {
                    let taken = app.taken.iter().map(|host| say::red(&format!("{host} (another tenant's)")));
                    let shadowed = app.shadowed.then(|| say::red("(a later cell of this name answers)"));
                    let hosts: Vec<_> = app.hosts.iter().cloned().chain(taken).chain(shadowed).collect();
                    [app.app.clone(), say::short(&app.cell), hosts.join(" ")]
                }),
            )
        });
        if apps.iter().any(|app| app.shadowed) {
            at.say.step(
                "Two cells have one name, each with its own state. Commands take a cell in place of the name: look at both \
                 (bocage export CELL), and end one (bocage rm CELL). The other answers then.",
            );
        }
        if apps.is_empty() {
            at.say.step("You have no apps here. Deploy one: bocage deploy PATH");
        }
        Ok(())
    }
}
