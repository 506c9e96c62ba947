//! `bocage plan [PATH]`: the plan that a deploy would make, with price, what it survives, and why. Changes nothing.
use std::fmt::Write as _;

use bocage_node::control::api::Plan as Shown;
use bocage_protocol::{placement::estimated_round_trip, time::millis};
use clap::Args;

use super::status::survives;
use crate::{failure::Failure, invocation::Invocation, say};

/// Hours of a month, as prices count them.
const MONTH_HOURS: u128 = 730;

#[derive(Debug, Args)]
pub(crate) struct Plan {
    #[command(flatten)]
    what: crate::project::What,
}

impl Plan {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let project = self.what.read(None)?;
        let (app, policy) = project.outline();
        let tenant = at.tenant_at_first_use()?;
        let control = at.control(&tenant)?;
        let plan = control.plan(policy).await?;
        if control.apps(tenant.id(), Some(app)).await?.iter().any(|found| found.app == app) {
            at.say.step(format!(
                "{app} is already deployed and keeps its placement (see `bocage status {app}`). Plan for a new app:"
            ));
        }
        if policy.uses_blobs() {
            at.say.step("The price excludes the storage of images and site files, which a plan does not read.");
        }
        let fsync_ms = fsync_ms(&plan).filter(|_| policy.has_volumes());
        at.say.result(&Planned { plan, fsync_ms }, shown);
        Ok(())
    }
}

#[derive(serde::Serialize)]
struct Planned {
    #[serde(flatten)]
    plan: Shown,
    #[serde(skip_serializing_if = "Option::is_none")]
    fsync_ms: Option<u64>,
}

/// The estimated round trip from the instance to the nearest quorum.
fn fsync_ms(plan: &Shown) -> Option<u64> {
    let writer = plan.placed.iter().find(|it| it.role == "instance")?;
    let round_trips = plan.placed.iter().filter(|it| it.role == "voter").map(|voter| {
        if voter.node_id == writer.node_id {
            return Some(0);
        }
        estimated_round_trip(writer.jurisdiction.parse().ok()?, voter.jurisdiction.parse().ok()?).map(millis)
    });
    let mut round_trips: Vec<_> = round_trips.collect::<Option<_>>()?;
    round_trips.sort_unstable();
    round_trips.get(round_trips.len() / 2).copied()
}

fn shown(Planned { plan, fsync_ms }: &Planned) -> String {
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
    if let Some(ms) = fsync_ms {
        let _ =
            writeln!(text, "each fsync takes about {ms} ms more than on a local disk, estimated from the countries");
    }
    if !plan.rejected.is_empty() {
        text.push_str("\nrejected nodes\n");
        let rows = plan.rejected.iter().map(|rejected| [say::short(&rejected.node_id), rejected.why.clone()]);
        text.push_str(&say::table(["NODE", "REASON"], rows));
    }
    text
}
