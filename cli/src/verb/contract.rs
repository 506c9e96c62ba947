//! `bocage contract`: an app's billing hoster and clauses, the operators that may hold it, and a change of hoster.

use std::time::Duration;

use bocage_api::{contracts::Holder, rollout::FullStatus};
use bocage_billing::text::plain;
use bocage_client::{
    authority::Owned,
    billing::terms::{self, describe},
    failure::{Exit, Failure},
    invocation::Invocation,
    old_nodes::explain_old_node,
};
use bocage_protocol::cell::billing::Sponsorship;
use clap::Subcommand;
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::say::{self, Results as _};

/// The wait for an app's voters to sign the previous billing hoster's last statement.
const TRANSFER_MAX: Duration = Duration::from_secs(45);
const FIND_A_HOSTER: &str = "ask another for an invite, and run `bocage login INVITE` and `bocage contract transfer`";

#[derive(Debug, Subcommand)]
pub(crate) enum Contract {
    /// Show an app's billing hoster and what you agreed, with any hold or refusal
    Show {
        /// App or bucket name
        app: String,
    },
    /// List the operators that may hold an app's data
    Operators {
        /// App or bucket name
        app: String,
    },
    /// Move apps to the billing hoster of your newest login, without stopping them
    Transfer {
        /// App or bucket name [default: all]
        app: Option<String>,
    },
}

impl Contract {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        match self {
            Self::Show { app } => show(&Owned::find(at, &app).await?).await,
            Self::Operators { app } => operators(&Owned::find(at, &app).await?).await,
            Self::Transfer { app } => transfer_all(at, app.as_deref()).await,
        }
    }
}

async fn show(Owned { control, cell, .. }: &Owned) -> Result<(), Failure> {
    let full = control.full_status(*cell).await?;
    let (hoster, contract) = (&full.status.billing.billing_hoster, &full.contract);
    let mut result = json!(contract);
    (result["billing_hoster"], result["suspension"]) = (json!(hoster), json!(full.status.billing.suspension));
    control.say.result(&result, |_| match (hoster, contract.notice_ms) {
        (Some(hoster), Some(notice_ms)) => describe(hoster, notice_ms, &contract.clauses),
        (Some(hoster), None) => say::fields(&[("Billing hoster", hoster.clone())]),
        (None, _) => "It has no billing hoster: each operator invoices you.\n".into(),
    });
    warn(&full);
    if contract.hoster_gone {
        say::warning(format!("the billing hoster is leaving or was excluded: {FIND_A_HOSTER}"));
    }
    Ok(())
}

/// Warns of a budget, a suspension, a termination, a hold and refusals.
pub(super) fn warn(FullStatus { status, contract, .. }: &FullStatus) {
    bocage_client::billing::warn(&status.app, &status.billing);
    let app = plain(&status.app);
    if let Some(time) = contract.deletion_ms {
        say::warning(format!("the contract was terminated: export {app} before it is deleted at {}", say::time(time)));
    }
    if let Some(hold) = &contract.hold {
        let (hoster, reason) = (plain(&hold.operator), plain(&hold.reason));
        say::warning(format!("{hoster} holds {app}: {reason}. Its data stays available: bocage export {app}"));
    }
    for it in &contract.refusals {
        say::warning(format!("{} refuses to serve {app}: {}", plain(&it.operator), plain(&it.reason)));
    }
}

async fn operators(Owned { control, cell, .. }: &Owned) -> Result<(), Failure> {
    let row = |it: &Holder| {
        let state = match it.from_ms {
            _ if it.holds => "holds it".into(),
            Some(from) => format!("may hold it from {}", say::time(from)),
            None => "may hold it".into(),
        };
        [say::printable(&it.operator), it.operator_id.to_string(), state]
    };
    let all: Vec<Holder> = control.get(&format!("/v1/cells/{cell}/operators")).await.map_err(explain_old_node)?;
    control.say.result(&all, |all| say::table(["OPERATOR", "ID", "DATA"], all.iter().map(row)));
    Ok(())
}

async fn transfer_all(at: &Invocation, app: Option<&str>) -> Result<(), Failure> {
    let tenant = at.tenant()?;
    let control = at.control(&tenant)?;
    let sponsorship = terms::of_login(&tenant, &control).await?.ok_or_else(|| {
        Failure::new(Exit::NotFound, "login", "you have no billing hoster in this mesh")
            .next("ask one for an invite, and run: bocage login INVITE")
    })?;
    let hoster = sponsorship.certificate.open().map(|it| plain(&it.operator.name)).unwrap_or_default();
    let apps = match app {
        Some(app) => vec![(app.to_owned(), control.cell_of(tenant.id(), app).await?)],
        None => control
            .apps(tenant.id(), None)
            .await?
            .into_iter()
            .filter_map(|it| Some((it.app, it.cell.parse().ok()?)))
            .collect(),
    };
    let (is_only, mut moved, mut failed) = (apps.len() == 1, Vec::new(), Vec::new());
    for (name, cell) in apps {
        match transfer(&Owned { tenant: tenant.clone(), control: control.clone(), cell }, &sponsorship, &hoster).await {
            Ok(()) => moved.push(name),
            Err(failure) if is_only => return Err(failure),
            Err(failure) => {
                say::warning(format!("cannot transfer {}: {}", plain(&name), failure.what));
                failed.push(name);
            }
        }
    }
    let result = json!({ "billing_hoster": hoster, "transferred": moved, "failed": failed });
    at.say.done(&result, format!("{hoster} is now the billing hoster of {}.", say::counted(moved.len(), "app")));
    if failed.is_empty() {
        return Ok(());
    }
    Err(Failure::explained(Exit::Partial, "incomplete", format!("{} did not move", say::counted(failed.len(), "app"))))
}

async fn transfer(app: &Owned, to: &Sponsorship, hoster: &str) -> Result<(), Failure> {
    let contract = app.control.full_status(app.cell).await?.contract;
    let next = to.certificate.open().ok().map(|certificate| certificate.operator_id());
    if contract.hoster_gone && contract.hoster_id == next {
        let what = format!("your newest login is with {hoster}, which is leaving or was excluded");
        return Err(Failure::new(Exit::Conflict, "hoster-gone", what).next(FIND_A_HOSTER));
    }
    terms::amend(app, |terms| terms.sponsorship = Some(to.clone())).await?;
    let began = Instant::now();
    while terms::read(app).await?.1.sponsorship.as_ref() != Some(to) {
        if began.elapsed() > TRANSFER_MAX {
            let what = "the app's voters have not signed the previous billing hoster's last statement";
            return Err(
                Failure::new(Exit::Partial, "incomplete", what).next("check `bocage status`, and repeat this command")
            );
        }
        sleep(Duration::from_millis(250)).await;
    }
    Ok(())
}
