//! `bocage plan [PATH]`: the plan that a deploy would make, with price, what it survives, and why. Changes nothing.
use std::fmt::Write as _;

use bocage_node::control::api::Plan as Shown;
use bocage_protocol::{
    cell::{billing::Amount, state::RULES_OF_SOVEREIGNTY},
    placement::{Policy, estimated_round_trip},
    time::millis,
};
use clap::Args;

use super::status::survives;
use crate::{
    control::Control,
    failure::{Exit, Failure},
    invocation::Invocation,
    say,
};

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
        check_requirements(&control, policy).await?;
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
        let quote = quote(&control, policy, &plan).await;
        let [month_min_micros, month_max_micros] = [0, 1].map(|bound| quote.map(|it| it[bound].micros));
        at.say.result(&Planned { plan, fsync_ms, month_min_micros, month_max_micros }, |it| {
            shown(it, &cost(policy, &it.plan, quote))
        });
        Ok(())
    }
}

/// An older node would drop `[require]` and place the app anywhere.
pub(crate) async fn check_requirements(control: &Control, policy: &Policy) -> Result<(), Failure> {
    if policy.requires.is_some() { require_sovereignty(control, "[require]").await } else { Ok(()) }
}

/// Fails unless the node knows shares and claims.
pub(crate) async fn require_sovereignty(control: &Control, feature: &str) -> Result<(), Failure> {
    let status: serde_json::Value = control.get("/v1/status").await?;
    if status["rules"].as_u64() >= Some(RULES_OF_SOVEREIGNTY.into()) {
        return Ok(());
    }
    Err(Failure::new(Exit::Conflict, "too-old", format!("the node at {} is too old for {feature}", control.target))
        .next("choose an upgraded node with --node"))
}

#[derive(serde::Serialize)]
struct Planned {
    #[serde(flatten)]
    plan: Shown,
    #[serde(skip_serializing_if = "Option::is_none")]
    fsync_ms: Option<u64>,
    month_min_micros: Option<u64>,
    month_max_micros: Option<u64>,
}

/// A month at `min` and at `max`. Each further instance counts at the highest price among the nodes that could run one.
async fn quote(control: &Control, policy: &Policy, plan: &Shown) -> Option<[Amount; 2]> {
    let currency = plan.currency.as_ref()?.parse().ok()?;
    let max_price = Some(bocage_protocol::resources::Money { minor: u64::MAX, currency });
    let mut widest = Policy { allow_degraded: true, max_price, ..policy.clone() };
    widest.scale.min = widest.scale.max;
    let further = control.plan(&widest).await.map(|it| it.instance_prices_micro).unwrap_or_default();
    let each = further.iter().chain(&plan.instance_prices_micro).max().copied().unwrap_or(0);
    let added = u64::from(policy.scale.max).saturating_sub(plan.instance_prices_micro.len() as u64);
    let [min, max] = [0, added]
        .map(|count| Amount::monthly(plan.price_per_hour_micro.saturating_add(each.saturating_mul(count)), currency));
    Some([min, policy.max_price.map(Amount::from).filter(|limit| limit.micros < max.micros).unwrap_or(max)])
}

fn cost(policy: &Policy, plan: &Shown, quote: Option<[Amount; 2]>) -> String {
    let Some([least, most]) = quote else {
        // An older node does not name the currency.
        let amount = Amount::monthly(plan.price_per_hour_micro, super::offer::set::euro()).decimal(2);
        return format!("{amount} per month, in the currency of the offers");
    };
    let limit = if policy.max_price.map(Amount::from) == Some(most) { " (limited by max_price)" } else { "" };
    format!("{least} per month at min = {}, and up to {most} at max = {}{limit}", policy.scale.min, policy.scale.max)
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

fn shown(Planned { plan, fsync_ms, .. }: &Planned, cost: &str) -> String {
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
    let _ = writeln!(text, "\nsurvives {}", survives(&plan.grade));
    let _ = writeln!(text, "costs {cost}");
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
