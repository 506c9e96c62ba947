//! A billing hoster's orders: `bocage tenant suspend`, `resume`, `terminate`, `hold`, `release` and `end-trial`.

use bocage_api::billing::Suspended;
use bocage_client::{
    billing::books::Books,
    control::{self, Control, Repeat},
    failure::{Exit, Failure},
    invocation::Invocation,
    old_nodes::explain_old_node,
    whose::Whose,
};
use bocage_node::contracts::Order;
use bocage_protocol::id::TenantId;
use clap::{Args, Subcommand};
use serde_json::json;

use super::list::contracts;
use crate::{
    say::{self, Results as _},
    verb::whois,
};

#[derive(Debug, Subcommand)]
pub(crate) enum Orders {
    /// Give notice to a tenant that you invited; its apps stop when the notice period ends
    Suspend {
        #[command(flatten)]
        whom: Whom,
        /// Reason shown to the tenant
        #[arg(long, value_name = "TEXT", default_value = "unpaid invoices")]
        reason: String,
    },
    /// Withdraw a notice or a termination, and start a suspended tenant's apps again
    Resume(Whom),
    /// Delete a suspended tenant's apps after 30 days, in which they can be exported
    Terminate(Whom),
    /// Stop an app of a tenant that you invited across the mesh, without notice, and keep its data
    #[command(after_help = "Examples:
  bocage tenant hold https://login.example.org/bank --reason 'phishing, report 4711'
  bocage tenant hold TENANT --reason 'stolen card'")]
    Hold {
        #[command(flatten)]
        which: Which,
        /// Reason, signed by your node and shown to the tenant
        #[arg(long, value_name = "TEXT")]
        reason: String,
    },
    /// Lift a hold
    Release(Which),
    /// Lift a tenant's trial quota
    EndTrial(Whom),
}

#[derive(Debug, Args)]
pub(crate) struct Whom {
    /// Tenant ID or alias
    tenant: String,
    #[command(flatten)]
    whose: Whose,
}

#[derive(Debug, Args)]
pub(crate) struct Which {
    /// An app's hostname or URL, or a tenant's ID or alias
    target: String,
    /// One of that tenant's apps [default: all]
    app: Option<String>,
    #[command(flatten)]
    whose: Whose,
}

impl Orders {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let (control, tenant, app) = match &self {
            Self::Hold { which, .. } | Self::Release(which) => which.find(at).await?,
            Self::Suspend { whom, .. } | Self::Resume(whom) | Self::Terminate(whom) | Self::EndTrial(whom) => {
                let control = whom.whose.control(at)?;
                (control.clone(), find_tenant(&control, &whom.tenant).await?, None)
            }
        };
        let has_dates = matches!(self, Self::Suspend { .. } | Self::Terminate(_));
        // Older nodes have only the first route.
        let (route, order, done) = match self {
            Self::Suspend { reason, .. } => ("suspensions", json!(reason), "Gave notice to"),
            Self::Resume(_) => ("suspensions", json!(null), "Resumed"),
            Self::Terminate(_) => ("contracts", json!(Order::Terminate), "Scheduled the deletion of"),
            Self::Hold { reason, .. } => ("contracts", json!(Order::Hold { app, reason }), "Put a hold on"),
            Self::Release(_) => ("contracts", json!(Order::Release { app }), "Released"),
            Self::EndTrial(_) => ("contracts", json!(Order::EndTrial), "Lifted the trial quota of"),
        };
        let answer = control.post(&format!("/v1/{route}/{tenant}"), order.to_string().into(), Repeat::Safely).await;
        report(at, &control::read(&answer.map_err(explain_old_node)?)?, done, tenant)?;
        if has_dates
            && let Some(contract) = contracts(&control).await.iter().flatten().find(|it| it.tenant_id == tenant)
        {
            let stop = contract.suspension.as_ref().map(|it| ("stopped", it.from_ms));
            if let Some((what, time)) = contract.deletion_ms.map(|it| ("deleted", it)).or(stop) {
                at.say.step(format!(
                    "They are {what} from {}. To cancel: bocage tenant resume {}",
                    say::time(time),
                    tenant.short()
                ));
            }
        }
        Ok(())
    }
}

impl Which {
    async fn find(&self, at: &Invocation) -> Result<(Control, TenantId, Option<String>), Failure> {
        let control = self.whose.control(at)?;
        if self.target.contains('.') && self.app.is_none() {
            let found = whois::find_app(&control, &self.target).await?;
            return Ok((control, found.tenant_id, Some(found.app)));
        }
        Ok((control.clone(), find_tenant(&control, &self.target).await?, self.app.clone()))
    }
}

async fn find_tenant(control: &Control, typed: &str) -> Result<TenantId, Failure> {
    if let Ok(tenant) = typed.trim().parse() {
        return Ok(tenant);
    }
    let month = bocage_protocol::cell::billing::Month::of(bocage_api::time::wall());
    let books = Books::of_operator(control.clone(), Some(month)).await?;
    let invited = contracts(control).await.unwrap_or_default().into_iter().map(|it| it.tenant_id);
    books.tenant(Some(typed), books.statements().map(|it| it.tenant).chain(invited).collect()).await
}

fn report(at: &Invocation, apps: &Suspended, done: &str, tenant: TenantId) -> Result<(), Failure> {
    if !apps.foreign.is_empty() {
        let what = format!("this node is not the billing hoster of {}", say::printable(&apps.foreign.join(", ")));
        if apps.applied.is_empty() && apps.unreachable.is_empty() {
            return Err(Failure::new(Exit::Unauthorised, "unauthorised", what)
                .next("use the node that issued the invite, or stop hosting the tenant: bocage tenant block"));
        }
        say::warning(what);
    }
    for app in &apps.unreachable {
        say::warning(format!("some nodes of {app:?} are unreachable or too old, and your node will keep trying"));
    }
    let done = match apps.applied.len() {
        0 => "Recorded the order for the apps".to_owned(),
        count => format!("{done} {}", say::counted(count, "app")),
    };
    at.say.done(apps, format!("{done} of tenant {}.", tenant.short()));
    if apps.unreachable.is_empty() {
        return Ok(());
    }
    let what = format!("{} did not confirm the order", say::counted(apps.unreachable.len(), "app"));
    Err(Failure::explained(Exit::Partial, "incomplete", what).next("leave your node running: it keeps trying"))
}
