//! The manifest changes that would improve an outcome.

use std::collections::BTreeSet;

use bocage_protocol::{
    placement::{AwayInCut, Policy, estimated_round_trip},
    resources::Jurisdiction,
};

use super::{
    Fault, Survivors,
    layout::{Layout, Standby, left},
};

/// With fewer countries, one of them holds a majority of the voters.
const COUNTRIES_MIN: usize = 3;

#[derive(Debug)]
pub(super) struct Remedy {
    pub(super) text: String,
    /// The changed policy, if it places voters differently and so needs a trial plan.
    pub(super) policy: Option<Box<Policy>>,
}

impl Remedy {
    fn plain(text: impl Into<String>) -> Self {
        Self { text: text.into(), policy: None }
    }
}

pub(super) fn remedies(layout: &Layout, survivors: Survivors<'_>) -> Vec<Remedy> {
    if layout.policy.scale.max == 0 {
        return Vec::new();
    }
    if layout.has_quorum(survivors) {
        return more_instances(layout, survivors).into_iter().collect();
    }
    let quorum = match survivors {
        Survivors::Outside(fault) => Some(spread(layout, fault)),
        Survivors::Inside(country) => concentrate(&layout.policy, country),
    };
    let others = [remote_reads(layout, survivors), crdt(layout, survivors), cached_pages(layout, survivors)];
    std::iter::once(quorum).chain(others).flatten().collect()
}

/// For apps that cannot have an instance in the country, and those that already use the cache.
fn cached_pages(layout: &Layout, survivors: Survivors<'_>) -> Option<Remedy> {
    let Survivors::Inside(country) = survivors else { return None };
    match &layout.cache {
        Some(cache) if left(&cache.places, survivors) > 0 => {
            cache.stale.is_zero().then(|| Remedy::plain("To serve cached pages past their lifetime, set cache.stale."))
        }
        None if !layout.policy.has_volumes() => None,
        Some(_) | None => Some(Remedy::plain(format!(
            "To keep public pages up in {country}, add it to cache.at and set cache.stale. Visitors' traffic is then \
             decrypted there."
        ))),
    }
}

fn more_instances(layout: &Layout, survivors: Survivors<'_>) -> Option<Remedy> {
    if left(&layout.instances, survivors) == 0 && matches!(layout.standby, Standby::Missing(_)) {
        let other = if layout.policy.home.is_empty() { "ask the hosters to offer more" } else { "widen place.home" };
        return Some(Remedy::plain(format!("Lower the app's memory or {other}, so that a node can reserve room.")));
    }
    if left(&layout.instances, survivors) > 0 || layout.policy.has_volumes() {
        return None;
    }
    if !layout.spares.iter().any(|it| survivors.include(it) && layout.policy.is_home(it.jurisdiction)) {
        return Some(Remedy::plain("Lower [resources] or widen place.home, so that another node can run the app."));
    }
    let count = layout.instances.len().max(1) + 1;
    let keys = if count > layout.policy.scale.max as usize { "scale.min and scale.max" } else { "scale.min" };
    Some(Remedy::plain(format!("Raise {keys} to {count}, so that an instance already runs elsewhere.")))
}

/// Spreads the voters so that the fault takes only a minority.
fn spread(layout: &Layout, fault: &Fault) -> Remedy {
    let (mut policy, mut changes) = (layout.policy.clone(), Vec::new());
    let is_degraded = layout.voters.len() < layout.voter_count;
    let voters = if is_degraded { 5 } else { 3 };
    if policy.voters < voters {
        policy.voters = voters;
        changes.push(format!("place.voters = {voters}"));
    }
    if std::mem::take(&mut policy.allow_degraded) {
        changes.push("place.allow_degraded = false".into());
    }
    if let Fault::Cut(country) = fault {
        if policy.cut.home_cut.take_if(|side| side == country).is_some() {
            changes.push("no cut.home_cut".into());
        }
        let added = further_homes(layout, *country);
        if !added.is_empty() {
            let codes: Vec<_> = added.iter().map(Jurisdiction::as_str).collect();
            changes.push(format!("{} added to place.home", codes.join(" and ")));
            policy.home.extend(added);
        }
    }
    if changes.is_empty() {
        changes.extend(policy.requires.take().map(|_| "fewer conditions in [require]".into()));
        changes.extend(policy.max_price.take().map(|_| "a higher place.max_price".into()));
    }
    let changes = if changes.is_empty() { "the same manifest".into() } else { changes.join(", ") };
    let note = if is_degraded { "A voter is already down. " } else { "" };
    Remedy { text: format!("{note}To keep a quorum, deploy a new app with {changes}."), policy: Some(Box::new(policy)) }
}

/// The nearest countries with capacity that bring the home to [`COUNTRIES_MIN`].
fn further_homes(layout: &Layout, near: Jurisdiction) -> Vec<Jurisdiction> {
    let policy = &layout.policy;
    let countries: BTreeSet<_> = layout.spares.iter().chain(&layout.voters).map(|it| it.jurisdiction).collect();
    let homes = countries.iter().filter(|it| policy.is_home(**it)).count();
    let mut others: Vec<_> = countries.into_iter().filter(|it| !policy.allows(*it)).collect();
    others.sort_by_key(|it| estimated_round_trip(near, *it).unwrap_or(std::time::Duration::MAX));
    others.truncate(COUNTRIES_MIN.saturating_sub(homes));
    others
}

/// Puts a quorum inside the country.
fn concentrate(policy: &Policy, country: Jurisdiction) -> Option<Remedy> {
    if !policy.home.contains(&country) || policy.voters == 1 {
        return None;
    }
    let mut policy = policy.clone();
    policy.cut.home_cut = Some(country);
    let text = format!("To keep the quorum in {country} instead, deploy a new app with cut.home_cut = \"{country}\".");
    Some(Remedy { text, policy: Some(Box::new(policy)) })
}

fn remote_reads(layout: &Layout, survivors: Survivors<'_>) -> Option<Remedy> {
    let policy = &layout.policy;
    let stops = !policy.uses_blobs() && policy.cut.away == AwayInCut::Stop;
    match survivors {
        _ if layout.always_needs_quorum() => None,
        _ if left(&layout.readers, survivors) > 0 => {
            stops.then(|| Remedy::plain("To serve reads from the read replica, set cut.away = \"stale\"."))
        }
        Survivors::Inside(country) if !policy.home.contains(&country) && !policy.is_away(country) => {
            let stale = if stops { " and set cut.away = \"stale\"" } else { "" };
            let text = format!("To serve reads in {country}, add it to place.away{stale}. This copies the data there.");
            (left(&layout.spares, survivors) > 0).then(|| Remedy::plain(text))
        }
        Survivors::Inside(_) | Survivors::Outside(_) => None,
    }
}

fn crdt(layout: &Layout, survivors: Survivors<'_>) -> Option<Remedy> {
    let policy = &layout.policy;
    (!policy.uses_blobs() && policy.converging.is_empty() && left(&layout.instances, survivors) > 0)
        .then(|| Remedy::plain("To write without a quorum, use a CRDT store: state.NAME.mode = \"converge\"."))
}
