//! `bocage rm APP`: end an app for good.
use bocage_protocol::cell::TenantAction;
use clap::Args;

use crate::{
    confirm::{self, Answer},
    failure::{Exit, Failure},
    invocation::Invocation,
};

#[derive(Debug, Args)]
pub(crate) struct Rm {
    /// App name
    pub(super) app: String,
    /// Skip the confirmation prompt
    #[arg(long, short)]
    pub(super) yes: bool,
}

impl Rm {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let tenant = at.tenant()?;
        let control = at.control(&tenant)?;
        let cell = control.cell_of(tenant.id(), &self.app).await?;
        let is_bucket = control.app_status(cell).await.is_ok_and(|status| status.kind == "bucket");
        if !self.yes {
            confirm(&self.app, is_bucket)?;
        }
        if is_bucket {
            Box::pin(super::bucket::Account { control: &control, tenant: &tenant }.unlink(&self.app)).await?;
        }
        let erased = if is_bucket { "its objects" } else { "any volumes" };
        let applied = control.submit(cell, &tenant.command(Some(cell), TenantAction::Remove)).await?;
        super::billing::books::keep_final(&control, tenant.id(), &self.app).await;
        at.say.done(
            &applied,
            format!("Deleted {}. Its nodes erase {erased} now, and the remaining data in 7 days.", self.app),
        );
        Ok(())
    }
}

/// Asks the person; without one, says which flag answers.
fn confirm(app: &str, is_bucket: bool) -> Result<(), Failure> {
    let unsure = |what: &str| {
        Failure::new(Exit::Usage, "unconfirmed", format!("{what}; nothing was changed"))
            .next(format!("to skip confirmation: bocage rm {app} --yes"))
    };
    let question = if is_bucket {
        format!("This permanently deletes all objects in {app}, even locked ones.\nType its name to confirm: ")
    } else {
        format!(
            "This stops {app} immediately and permanently deletes its state, volumes and snapshots. To back it up \
         first: bocage export {app}\nType the app name to confirm: "
        )
    };
    match confirm::ask(&question, app)? {
        Answer::Yes => Ok(()),
        Answer::Other => Err(unsure("the name does not match")),
        Answer::Nobody => Err(unsure("deleting an app needs confirmation, but stdin is not a terminal")),
    }
}
