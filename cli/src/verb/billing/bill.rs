//! `bocage bill [APP]`: what a tenant owes each operator.

use std::{collections::BTreeSet, process::ExitCode};

use bocage_client::{
    authority::Owned,
    billing::{self, books::Books},
    control::Control,
    deleted,
    failure::{Exit, Failure},
    group::{Group, naming::may_be_tier},
    invocation::Invocation,
    tenant::Tenant,
};
use bocage_protocol::id::TenantId;
use clap::{Args, Subcommand};

use super::{forecast::MainApps, verify::Verify, view::View};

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
        let mut mains = MainApps::new();
        if let Some(app) = &self.app {
            for name in tiers(&books.control, &tenant, app).await {
                let mut tier = Books::of_tenant(books.control.clone(), tenant.id(), Some(name.clone())).await?;
                self.view.sign(&mut tier).await?;
                books.estimates.extend(tier.estimates);
                books.problems.extend(tier.problems);
                mains.insert(name, app.clone());
            }
        }
        let mut ledger =
            books.archive.as_ref().expect("a tenant has one").load(self.view.period.0, Some(tenant.id()))?;
        if let Some(app) = &self.app {
            ledger.retain(|it| it.app == *app || mains.contains_key(&it.app));
            if ledger.entries().len() == 0 && books.estimates.is_empty() && books.problems.is_empty() {
                return Err(Failure::new(
                    Exit::NotFound,
                    "not-found",
                    format!("you have no app {app:?} in this period"),
                )
                .next("list all billed apps: bocage bill --period all"));
            }
        } else {
            let statements = ledger.statements().chain(books.estimates.values().map(|it| &it.statement));
            let billed: BTreeSet<_> = statements.map(|it| &it.app).collect();
            for app in billed.iter().filter(|app| billed.iter().any(|other| may_be_tier(other, app))) {
                mains.extend(tiers(&books.control, &tenant, app).await.into_iter().map(|tier| (tier, (*app).clone())));
            }
        }
        let code = self.view.show(&books, ledger, None, &mains)?;
        books.estimates.values().for_each(|it| billing::warn(&it.statement.app, &it.into()));
        Ok(code)
    }
}

async fn tiers(control: &Control, tenant: &Tenant, app: &str) -> Vec<String> {
    let Ok(cell) = deleted::cell_of(control, tenant.id(), app).await else { return Vec::new() };
    match Group::glance(&Owned::new(control, tenant, cell)).await {
        Some(group) => group.billed_tiers().await,
        None => Vec::new(),
    }
}

/// The file that `bill --period all --export` writes.
pub(crate) async fn statements(control: Control, tenant: TenantId) -> Result<String, Failure> {
    let mut books = Books::of_tenant(control, tenant, None).await?;
    books.sign(|_| true).await?;
    books.warn();
    Ok(bocage_billing::file::export(&books.archive.as_ref().expect("a tenant has one").load(None, Some(tenant))?))
}
