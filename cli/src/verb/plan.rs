//! `bocage plan [PATH]`: the plan that a deploy would make, with price, what it survives, and why. Changes nothing.
use std::{fmt::Write as _, path::PathBuf};

use bocage_node::control::api::Plan as Shown;
use clap::Args;

use super::status::survives;
use crate::{failure::Failure, invocation::Invocation, say};

/// Hours of a month, as prices count them.
const MONTH_HOURS: u128 = 730;

#[derive(Debug, Args)]
pub(crate) struct Plan {
    /// A manifest, a directory that contains one, or a .wasm component
    #[arg(default_value = ".")]
    path: PathBuf,
}

impl Plan {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let manifest = super::deploy::package(&self.path, None)?.manifest;
        let tenant = at.tenant_at_first_use()?;
        let control = at.control(&tenant)?;
        let plan = control.plan(&manifest.policy).await?;
        if control.apps(tenant.id(), Some(&manifest.app)).await?.iter().any(|found| found.app == manifest.app) {
            let app = &manifest.app;
            at.say.step(format!(
                "{app} is already deployed and keeps its placement (see `bocage status {app}`). Plan for a new app:"
            ));
        }
        at.say.result(&plan, shown);
        Ok(())
    }
}

fn shown(plan: &Shown) -> String {
    let mut text = say::table(
        ["ROLE", "OPERATOR", "JURISDICTION", "SITE", "NODE", "REASON"],
        plan.placed.iter().map(|placed| {
            [
                placed.role.clone(),
                placed.operator.clone(),
                placed.jurisdiction.clone(),
                placed.site.clone(),
                say::short(&placed.node_id),
                placed.why.clone(),
            ]
        }),
    );
    let micro = u128::from(plan.price_per_hour_micro) * MONTH_HOURS;
    let cents = micro.div_ceil(1_000_000);
    let _ = writeln!(text, "\nsurvives {}", survives(&plan.grade));
    let _ = writeln!(text, "costs {}.{:02} per month, in the currency of the offers", cents / 100, cents % 100);
    if !plan.rejected.is_empty() {
        text.push_str("\nrejected nodes\n");
        let rows = plan.rejected.iter().map(|rejected| [say::short(&rejected.node_id), rejected.why.clone()]);
        text.push_str(&say::table(["NODE", "REASON"], rows));
    }
    text
}
