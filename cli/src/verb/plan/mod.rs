//! `bocage plan [PATH]`: the plan that a deploy would make, with price, what it survives, and why. Changes nothing.
pub(crate) mod distances;
mod caches;
mod outline;
mod tiers;

use std::fmt::Write as _;

use bocage_api::{plan::Plan as Shown, words::Code};
use bocage_billing::{margin, text::percent};
use bocage_client::{
    billing::terms::of_login,
    ceiling,
    control::Control,
    failure::{Exit, Failure},
    group::Group,
    invocation::Invocation,
    old_nodes::{self, check_requirements},
    project::existing::Existing,
    review::Review,
    status::survives,
    tenant::Tenant,
};
use bocage_protocol::{cell::billing::Amount, manifest::Manifest, placement::Policy};
use clap::Args;

use self::outline::Outline;
use crate::say::{self, Results as _};

#[derive(Debug, Args)]
pub(crate) struct Plan {
    #[command(flatten)]
    what: bocage_client::project::What,
    /// App name (overrides the manifest)
    #[arg(long, value_name = "APP")]
    name: Option<String>,
    /// Do not pull images, and leave out the checks that need them
    #[arg(long)]
    no_pull: bool,
    /// Also build the images that come from a Dockerfile
    #[arg(long, conflicts_with = "no_pull")]
    build: bool,
}

impl Plan {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        say::recorded_warnings();
        let mut project = self.what.read(self.name.as_deref())?;
        let tenant = at.tenant_at_first_use()?;
        let control = at.control(&tenant)?;
        let Review { existing, group, unset_secrets, .. } = Review::of(&control, &tenant, &mut project).await?;
        check_requirements(&control, &project.manifest().policy).await?;
        let (manifest, mut outline) =
            Box::pin(self.outline(&control, &tenant, project, existing.as_ref(), group.as_ref())).await?;
        let obstacle = outline.obstacle.take().or_else(|| lacking_secrets(&manifest.app, &unset_secrets));
        if let Some(existing) = &existing {
            old_nodes::warn_of_old_nodes(&existing.full.status, &manifest.policy);
            super::contract::warn(&existing.full);
        }
        let keeps_its_room =
            existing.as_ref().is_some_and(|app| keeps_its_room(app, group.as_ref(), &manifest, &outline));
        match Box::pin(place(&control, &tenant, &manifest, existing.as_ref(), &outline)).await {
            Ok((placed, cost, total)) => {
                let planned = Planned { placed: Some(placed), outline, warnings: say::recorded_warnings() };
                at.say.result(&planned, |it| shown(it, &cost, total));
            }
            Err(failure) if failure.code() == Code::Unplaceable && keeps_its_room => {
                at.say.step(format!(
                    "{} keeps its nodes. The mesh has no room for a second copy, so this shows no placement or price.",
                    manifest.app
                ));
                at.say.result(&Planned { placed: None, outline, warnings: say::recorded_warnings() }, |it| {
                    it.outline.text()
                });
            }
            Err(failure) => return Err(mention_placement(failure, existing.is_some())),
        }
        obstacle.map_or(Ok(()), |it| Err(Failure { what: format!("a deploy would fail: {}", it.what), ..it }))
    }
}

/// The plan for a new app, with its cost in words and that of the whole group.
async fn place(
    control: &Control,
    tenant: &Tenant,
    manifest: &Manifest,
    existing: Option<&Existing>,
    outline: &Outline,
) -> Result<(Placed, String, Option<[Amount; 2]>), Failure> {
    let (app, policy) = (&manifest.app, &manifest.policy);
    let (plan, distances) =
        distances::plan(control, tenant.id(), manifest).await.map_err(|it| old_nodes::mention_old_nodes(it, policy))?;
    let ceiling = ceiling::for_deploy(control, policy, existing).await?;
    let ceiling = ceiling.map(|it| it.per_hour).or_else(|| ceiling::kept(existing?, policy, &plan));
    let price_ceiling =
        ceiling.and_then(|it| Some(Amount::monthly(it, plan.currency.as_ref()?.parse().ok()?).to_string()));
    let cache = caches::plan(control, manifest, &plan, ceiling).await?;
    let with_caches = |amount: Amount| {
        let per_hour = cache.as_ref().map_or(0, |cache| cache.price_per_hour(amount.currency));
        let micros = amount.micros.saturating_add(Amount::monthly(per_hour, amount.currency).micros);
        Amount { micros: policy.max_price.map_or(micros, |most| micros.min(Amount::from(most).micros)), ..amount }
    };
    let quote = quote(control, policy, &plan, ceiling).await.map(|bounds| bounds.map(with_caches));
    let margin_basis_points = match existing.filter(|it| it.full.status.billing.billing_hoster.is_some()) {
        Some(app) => app.full.contract.clauses.margin_basis_points,
        None => of_login(tenant, control).await?.map_or(0, |it| it.clauses().margin_basis_points),
    };
    let parts = tiers::plan(control, tenant.id(), outline.split.as_ref(), margin_basis_points).await?;
    if existing.is_some() {
        control.say.step(format!(
            "{app} is already deployed and keeps its placement (see `bocage status {app}`). Plan for a new app:"
        ));
    }
    if !outline.is_complete {
        control.say.step("The price excludes the storage of images and site files, which were not read.");
    }
    let (total, cost) =
        (tiers::total(quote, &parts, margin_basis_points), cost(policy, &plan, quote, margin_basis_points));
    let [month_min_micros, month_max_micros] = [0, 1].map(|bound| total.map(|it| it[bound].micros));
    let placed = Placed {
        plan,
        distances,
        month_min_micros,
        month_max_micros,
        margin_basis_points,
        price_ceiling,
        parts,
        cache,
    };
    Ok((placed, cost, total))
}

/// Whether no part of a deployed app asks for more memory or instances, for other volumes, or for other nodes.
fn keeps_its_room(existing: &Existing, group: Option<&Group>, manifest: &Manifest, outline: &Outline) -> bool {
    let fits = |old: &Policy, new: &Policy| {
        let new = new.clone().keeping_volumes_of(old);
        new.instance.memory_bytes <= old.instance.memory_bytes
            && new.scale.min <= old.scale.min
            && (&new.home, new.voters, &new.requires, &new.volumes)
                == (&old.home, old.voters, &old.requires, &old.volumes)
    };
    let mut tiers = outline.split.iter().flat_map(|split| split.tiers().iter().map(|part| split.piece(part).manifest));
    existing.release.as_ref().is_some_and(|old| fits(&old.policy, &manifest.policy))
        && tiers.all(|new| {
            group.and_then(|group| group.tier(&new.app)).is_some_and(|old| fits(&old.release().policy, &new.policy))
        })
}

fn lacking_secrets(app: &str, names: &[String]) -> Option<Failure> {
    let first = names.first()?;
    let what = format!("{app} lacks the {} {}", if names.len() == 1 { "secret" } else { "secrets" }, names.join(", "));
    let next = format!("give it a value in the compose file, or once the app exists: bocage secrets set {app} {first}");
    Some(Failure::new(Exit::Usage, "secret-missing", what).next(next))
}

/// A booked mesh has no room for a second copy of an app, which a deploy of that app does not need.
fn mention_placement(failure: Failure, is_deployed: bool) -> Failure {
    if !is_deployed || failure.code() != Code::Unplaceable {
        return failure;
    }
    failure.next("this is the plan for a new app: the deployed app keeps its nodes, and needs room only to grow")
}

#[derive(serde::Serialize)]
struct Planned {
    /// `None` for a deployed app on a mesh without room for a second copy.
    #[serde(flatten)]
    placed: Option<Placed>,
    #[serde(flatten)]
    outline: Outline,
    warnings: Vec<String>,
}

#[derive(serde::Serialize)]
struct Placed {
    #[serde(flatten)]
    plan: Shown,
    #[serde(flatten)]
    distances: distances::Distances,
    month_min_micros: Option<u64>,
    month_max_micros: Option<u64>,
    /// Included in the two amounts above, and in no other.
    margin_basis_points: u32,
    price_ceiling: Option<String>,
    /// The further apps of a group. Only the monthly amounts above include them.
    parts: Vec<tiers::Tier>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cache: Option<caches::Cache>,
}

/// A month at `min` and at `max`. Each further instance counts at the highest price among the nodes that could run one.
async fn quote(control: &Control, policy: &Policy, plan: &Shown, ceiling: Option<u64>) -> Option<[Amount; 2]> {
    let currency = plan.currency.as_ref()?.parse().ok()?;
    let max_price = Some(bocage_protocol::resources::Money { minor: u64::MAX, currency });
    let mut widest = Policy { allow_degraded: true, max_price, ..policy.clone() };
    widest.scale.min = widest.scale.max;
    let further = control.plan(&widest).await.map(|it| it.instance_prices_micro).unwrap_or_default();
    let each = further
        .iter()
        .filter(|it| ceiling.is_none_or(|most| **it <= most))
        .chain(&plan.instance_prices_micro)
        .max()
        .copied()
        .unwrap_or(0);
    let added = u64::from(policy.scale.max).saturating_sub(plan.instance_prices_micro.len() as u64);
    let [min, max] = [0, added]
        .map(|count| Amount::monthly(plan.price_per_hour_micro.saturating_add(each.saturating_mul(count)), currency));
    Some([min, policy.max_price.map(Amount::from).filter(|limit| limit.micros < max.micros).unwrap_or(max)])
}

/// Rounded up to the minor unit, as the quote is.
fn with_margin(Amount { micros, currency }: Amount, basis_points: u32) -> Amount {
    let exact = micros.saturating_add(margin::on(micros, basis_points));
    Amount { micros: exact.checked_next_multiple_of(Amount::minor_unit(currency)).unwrap_or(exact), currency }
}

fn cost(policy: &Policy, plan: &Shown, quote: Option<[Amount; 2]>, margin: u32) -> String {
    let Some([least, most]) = quote else {
        // An older node does not name the currency.
        let amount = Amount::monthly(plan.price_per_hour_micro, crate::quantity::euro()).decimal(2);
        return format!("{amount} per month, in the currency of the offers");
    };
    let limit = if policy.max_price.map(Amount::from) == Some(most) { " (limited by max_price)" } else { "" };
    let ([low, high], scale) = ([least, most].map(|it| with_margin(it, margin)), &policy.scale);
    let cost = format!("{low} per month at min = {}, and up to {high} at max = {}{limit}", scale.min, scale.max);
    if margin == 0 {
        return cost;
    }
    format!(
        "{cost}\nincludes your billing hoster's margin of {}%\n\
         max_price, the price ceiling and budgets apply before the margin: {least} to {most}",
        percent(margin)
    )
}

fn places(plan: &Shown) -> String {
    say::table(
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
    )
}

fn shown(Planned { placed, outline, .. }: &Planned, cost: &str, total: Option<[Amount; 2]>) -> String {
    let Some(Placed { plan, distances, price_ceiling, parts, cache, margin_basis_points, .. }) = placed else {
        return outline.text();
    };
    let mut text = places(plan);
    let _ = writeln!(text, "\nsurvives {}", survives(&plan.grade));
    let _ = writeln!(text, "costs {cost}");
    if let Some(most) = price_ceiling {
        let _ = writeln!(text, "{}", ceiling::describe(most));
    }
    text.push_str(&distances.text());
    let currency = plan.currency.as_ref().and_then(|code| code.parse().ok());
    text.extend(cache.iter().map(|cache| cache.text(currency, *margin_basis_points)));
    text.push_str(&outline.text());
    if !plan.rejected.is_empty() {
        text.push_str("\nrejected nodes\n");
        let rows = plan.rejected.iter().map(|rejected| [say::short(&rejected.node_id), rejected.why.clone()]);
        text.push_str(&say::table(["NODE", "REASON"], rows));
    }
    text + &tiers::text(parts, total)
}
