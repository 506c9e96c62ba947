//! `bocage bill [APP]`: what a tenant owes each operator.

use std::process::ExitCode;

use bocage_client::{
    authority::Owned,
    billing::{self, books::Books},
    control::Control,
    deleted,
    failure::{Exit, Failure},
    group::Group,
    invocation::Invocation,
};
use bocage_protocol::id::TenantId;
use clap::{Args, Subcommand};

use super::{verify::Verify, view::View};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage bill
  bocage bill guestbook --period last -o csv
  bocage bill --export statements.json
  bocage bill verify statements.json")]
pub(crate) struct Bill {
    #[command(subcommand)]
    offline: Option<Offline>,
    /// App name, also of a deleted app [default: all]
    app: Option<String>,
    #[command(flatten)]
    view: View,
}

#[derive(Debug, Subcommand)]
enum Offline {
    /// Check exported statements, without a node or a key
    Verify(Verify),
}

impl Bill {
    pub(crate) async fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        if let Some(Offline::Verify(verify)) = self.offline {
            return verify.run(at).map(|()| ExitCode::SUCCESS);
        }
        let tenant = at.tenant()?;
        let mut books = Books::of_tenant(at.control(&tenant)?, tenant.id(), self.app.clone()).await?;
        self.view.sign(&mut books).await?;
        let mut apps = Vec::from_iter(self.app.clone());
        if let Some(app) = &self.app
            && let Ok(cell) = deleted::cell_of(&books.control, tenant.id(), app).await
            && let Some(group) = Group::glance(&Owned::new(&books.control, &tenant, cell)).await
        {
            for name in group.billed_tiers().await {
                let mut tier = Books::of_tenant(books.control.clone(), tenant.id(), Some(name.clone())).await?;
                self.view.sign(&mut tier).await?;
                books.estimates.extend(tier.estimates);
                books.problems.extend(tier.problems);
                apps.push(name);
            }
        }
        let mut ledger =
            books.archive.as_ref().expect("a tenant has one").load(self.view.period.0, Some(tenant.id()))?;
        if let Some(app) = &self.app {
            ledger.retain(|it| apps.contains(&it.app));
            if ledger.entries().len() == 0 && books.estimates.is_empty() && books.problems.is_empty() {
                return Err(Failure::new(
                    Exit::NotFound,
                    "not-found",
                    format!("you have no app {app:?} in this period"),
                )
                .next("list all billed apps: bocage bill --period all"));
            }
        }
        let code = self.view.show(&books, ledger, None)?;
        books.estimates.values().for_each(|it| billing::warn(&it.statement.app, &it.into()));
        Ok(code)
    }
}

/// The file that `bill --period all --export` writes.
pub(crate) async fn statements(control: Control, tenant: TenantId) -> Result<String, Failure> {
    let mut books = Books::of_tenant(control, tenant, None).await?;
    books.sign(|_| true).await?;
    books.warn();
    Ok(bocage_billing::file::export(&books.archive.as_ref().expect("a tenant has one").load(None, Some(tenant))?))
}
