//! `bocage tenant suspend` and `resume`: the billing hoster's remedy for unpaid invoices.

use std::process::ExitCode;

use bocage_node::billing::Suspended;
use clap::{Args, Subcommand};
use serde_json::json;

use super::{books::Books, view};
use crate::{
    control::{self, Repeat},
    failure::{Exit, Failure},
    invocation::Invocation,
    say,
    verb::offer::Whose,
};

#[derive(Debug, Subcommand)]
pub(crate) enum Suspension {
    /// Give notice to a tenant that you invited; its apps stop when the notice period ends
    Suspend {
        #[command(flatten)]
        debtor: Debtor,
        /// Reason shown to the tenant
        #[arg(long, value_name = "TEXT", default_value = "unpaid invoices")]
        reason: String,
    },
    /// Withdraw a notice, or start a suspended tenant's apps again
    Resume(Debtor),
}

#[derive(Debug, Args)]
pub(crate) struct Debtor {
    /// Tenant ID or alias
    tenant: String,
    #[command(flatten)]
    whose: Whose,
}

impl Suspension {
    pub(crate) async fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        let (debtor, reason) = match self {
            Self::Suspend { debtor, reason } => (debtor, Some(reason)),
            Self::Resume(debtor) => (debtor, None),
        };
        let books = Books::of_operator(debtor.whose.control(at)?, view::month("current").ok()).await?;
        let tenant = books.tenant(Some(&debtor.tenant), books.statements().map(|it| it.tenant).collect()).await?;
        let path = format!("/v1/suspensions/{tenant}");
        let apps: Suspended =
            control::read(&books.control.post(&path, json!(reason).to_string().into(), Repeat::Safely).await?)?;
        if !apps.foreign.is_empty() {
            let what = format!("this node is not the billing hoster of {}", say::printable(&apps.foreign.join(", ")));
            if apps.applied.is_empty() && apps.unreachable.is_empty() {
                return Err(Failure::new(Exit::Unauthorised, "unauthorised", what)
                    .next("use the node that issued the invite, or stop hosting the tenant: bocage tenant block"));
            }
            say::warning(what);
        }
        for app in &apps.unreachable {
            say::warning(format!("{app:?} is unreachable, and your node will keep trying"));
        }
        let count = say::counted(apps.applied.len(), "app");
        at.say.done(
            &apps,
            match reason {
                Some(_) => {
                    format!("Gave notice to {count}. Tell the tenant too: they only see it when they use the CLI.")
                }
                None => format!("Resumed {count}."),
            },
        );
        if apps.unreachable.is_empty() {
            return Ok(ExitCode::SUCCESS);
        }
        let what = format!("{} could not be reached", say::counted(apps.unreachable.len(), "app"));
        Err(Failure::explained(Exit::Partial, "incomplete", what).next("leave your node running: it keeps trying"))
    }
}
