//! What `plan` shows of the edge cache: where pages are stored, what remote caches cost, and who can read the traffic.

use std::fmt::Write as _;

use bocage_api::{plan::Placed, words::Code};
use bocage_client::{control::Control, failure::Failure};
use bocage_protocol::{
    cell::{billing::Amount, rollout::Ceiling},
    internal::cache::Settings,
    manifest::Manifest,
    resources::{Currency, Jurisdiction},
};
use serde::Serialize;

use crate::say;

#[derive(Serialize)]
pub(super) struct Cache {
    /// On each replica and each remote cache.
    size_bytes: u64,
    stale_seconds: u64,
    remote: Vec<Remote>,
}

#[derive(Serialize)]
struct Remote {
    jurisdiction: Jurisdiction,
    /// Null if a replica there caches, or with a `problem`.
    node: Option<Placed>,
    price_per_hour_micro: Option<u64>,
    currency: Option<Currency>,
    problem: Option<String>,
}

/// `app` is the plan of the app itself, and `ceiling` the most that one of its instances may cost in an hour.
pub(super) async fn plan(
    control: &Control,
    manifest: &Manifest,
    app: &bocage_api::plan::Plan,
    ceiling: Option<u64>,
) -> Result<Option<Cache>, Failure> {
    let Some(settings) = Settings::of(&manifest.env) else { return Ok(None) };
    let own_currency: Option<Currency> = app.currency.as_ref().and_then(|code| code.parse().ok());
    let (mut remote, mut total_per_hour) = (Vec::new(), app.price_per_hour_micro);
    for country in settings.at.iter().copied() {
        let mut planned =
            Remote { jurisdiction: country, node: None, price_per_hour_micro: None, currency: None, problem: None };
        let has_replica = app.placed.iter().any(|placed| placed.jurisdiction == country.as_str());
        match control.plan(&settings.remote_policy(&manifest.policy, country)).await {
            _ if has_replica => {}
            Ok(plan) => {
                let currency: Option<Currency> = plan.currency.and_then(|code| code.parse().ok());
                let per_hour = plan.price_per_hour_micro;
                let ceiling = ceiling.zip(own_currency.filter(|own| Some(*own) == currency));
                let ceiling = ceiling.map(|(most, currency)| Ceiling::new(most, currency, manifest.policy.instance));
                let total = currency.map(|it| Amount::monthly(total_per_hour.saturating_add(per_hour), it));
                if manifest
                    .policy
                    .max_price
                    .map(Amount::from)
                    .zip(total)
                    .is_some_and(|(most, it)| most.micros < it.micros)
                {
                    planned.problem = Some("the app would then cost more than max_price".into());
                } else if ceiling.is_some_and(|ceiling| settings.remote_ceiling(&ceiling) < per_hour) {
                    planned.problem =
                        Some("its price there is above the app's ceiling: set max_price to allow it".into());
                } else {
                    total_per_hour = total_per_hour.saturating_add(per_hour);
                    (planned.price_per_hour_micro, planned.currency) = (Some(per_hour), currency);
                    planned.node = plan.placed.into_iter().next();
                }
            }
            Err(failure) if failure.code() == Code::Unplaceable => {
                let why = "no node there offers a remote cache with enough room, within [require] and max_price";
                planned.problem = Some(why.into());
            }
            Err(failure) => return Err(failure),
        }
        if let Some(problem) = &planned.problem {
            say::warning(format!("the app would have no cache in {country} for now, because {problem}"));
        }
        remote.push(planned);
    }
    Ok(Some(Cache { size_bytes: settings.size_bytes, stale_seconds: settings.stale_seconds, remote }))
}

impl Cache {
    /// What the remote caches that are priced in this currency add to an hour.
    pub(super) fn price_per_hour(&self, currency: Currency) -> u64 {
        let priced = self.remote.iter().filter(|remote| remote.currency == Some(currency));
        priced.filter_map(|remote| remote.price_per_hour_micro).fold(0, u64::saturating_add)
    }

    /// `currency` is that of the app's own cost, and `margin` the billing hoster's.
    pub(super) fn text(&self, currency: Option<Currency>, margin: u32) -> String {
        let mut text = format!("caches public pages in {} of memory on each replica\n", say::in_bytes(self.size_bytes));
        for Remote { jurisdiction, node, price_per_hour_micro, currency: own, problem } in &self.remote {
            if let (Some(node), Some(per_hour), Some(own)) = (node, price_per_hour_micro, own) {
                let price = super::with_margin(Amount::monthly(*per_hour, *own), margin);
                let counted = if currency == Some(*own) { "included above" } else { "in addition" };
                let (operator, site) = (say::printable(&node.operator), say::printable(&node.site));
                let _ = writeln!(
                    text,
                    "also caches them at {operator} in {site}, {jurisdiction}, for {price} per month, {counted}"
                );
            }
            if node.is_none() && problem.is_none() {
                let _ = writeln!(text, "a replica in {jurisdiction} is the cache there");
                continue;
            }
            let _ = writeln!(
                text,
                "a cache in {jurisdiction} has the app's TLS keys: all traffic of nearby visitors, passwords too, is \
                 decrypted in {jurisdiction}"
            );
        }
        text
    }
}
