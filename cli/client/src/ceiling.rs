//! The default limit on the price of an instance, which follows from a new app's quote.

use bocage_api::{plan::Plan, words::Code};
use bocage_protocol::{
    cell::{billing::Amount, rollout::Ceiling},
    internal::CEILING_FACTOR,
    placement::Policy,
};

use crate::{control::Control, failure::Failure, project::existing::Existing, say};

/// `None` if the app has a `max_price`, or the node is too old to quote in a currency. Warns if it prevents a failover.
pub async fn quote(control: &Control, policy: &Policy) -> Result<Option<Ceiling>, Failure> {
    if policy.max_price.is_some() || policy.is_bucket() {
        return Ok(None);
    }
    let with_instances = |count: u32| {
        let mut policy = Policy { allow_degraded: true, ..policy.clone() };
        (policy.scale.min, policy.scale.max) = (count, count);
        policy
    };
    let plan = match control.plan(&with_instances(policy.scale.min.max(1))).await {
        // The deploy itself says why, or needs no instance yet.
        Err(failure) if failure.code() == Code::Unplaceable => return Ok(None),
        result => result?,
    };
    let Some(currency) = plan.currency.and_then(|it| it.parse().ok()) else { return Ok(None) };
    let instances = || plan.instance_prices_micro.iter().copied();
    let replicas = instances().fold(plan.price_per_hour_micro, u64::saturating_sub);
    let per_hour = replicas.saturating_add(instances().max().unwrap_or(0)).saturating_mul(CEILING_FACTOR);
    let two = control.plan(&with_instances(2)).await.map(|it| it.instance_prices_micro).unwrap_or_default();
    if let Some(price) = two.into_iter().find(|price| *price > per_hour) {
        let [price, most] = [price, per_hour].map(|it| Amount::monthly(it, currency));
        say::warning(format!(
            "an instance on the next node would cost {price} a month, above the price ceiling of {most}, so the app \
             may not fail over: set place.max_price to allow it"
        ));
    }
    Ok(Some(Ceiling::new(per_hour, currency, policy.instance)))
}

/// For a new app, one that loses its `max_price`, and one whose ceiling was quoted for other nodes.
pub async fn for_deploy(
    control: &Control,
    new: &Policy,
    existing: Option<&Existing>,
) -> Result<Option<Ceiling>, Failure> {
    let is_due = existing.is_none_or(|it| {
        it.release.as_ref().map(|it| &it.policy).filter(|_| it.full.rollout.is_some()).is_some_and(|old| {
            let moves = (&old.home, &old.requires, old.needs) != (&new.home, &new.requires, new.needs);
            old.max_price.is_some() || (moves && it.full.price_ceiling.is_some())
        })
    });
    if is_due { quote(control, new).await } else { Ok(None) }
}

/// The app's present ceiling as it would be under `policy`. Warns if today's offers are above it.
pub fn kept(existing: &Existing, policy: &Policy, plan: &Plan) -> Option<u64> {
    let (per_hour, currency) = (existing.full.price_ceiling_per_hour_micro?, plan.currency.as_ref()?.parse().ok()?);
    let most = Ceiling::new(per_hour, currency, existing.release.as_ref()?.policy.instance).limit(policy)?;
    if plan.instance_prices_micro.iter().any(|price| *price > most) {
        say::warning(
            "today's offers are above the app's price ceiling, so it may get no new instance: set place.max_price",
        );
    }
    Some(most)
}

pub fn describe(monthly: &str) -> String {
    format!("price ceiling: {} per month for each instance, unless you set place.max_price", say::printable(monthly))
}
