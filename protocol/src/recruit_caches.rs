//! Finds the remote caches of the apps that this node leads. See `docs/design/cache.md`.
//!
//! Each search is the sponsor's search for a sole replica in one country, so a remote cache obeys requirements, prices,
//! quotas and the hoster's conditions as a voter does.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use crate::{
    agenda::Agenda,
    birth::Goal,
    cell::{Brief, Candidate, Description, Grant, Need},
    id::{CellId, NodeId},
    identity::Signed,
    internal::cache::{Cache, Report, Settings},
    machine::Deadline,
    placement::{HOURS_A_MONTH, MICRO},
    resources::{Jurisdiction, Money},
    time::{Instant, Now},
};

/// The pause after a search, doubled each time that the country is still without a cache.
const PAUSE_MIN: Duration = Duration::from_secs(5);
/// The longest pause between two searches for a remote cache.
const CACHE_SEARCH_PAUSE_MAX: Duration = Duration::from_mins(2);

#[derive(Debug, Default)]
pub(crate) struct CacheRecruiter {
    searches: BTreeMap<CellId, BTreeMap<Jurisdiction, Search>>,
    agenda: Agenda<CellId>,
}

#[derive(Debug)]
struct Search {
    /// The release that it is for. A deploy may have changed the rules, so the search starts again at once.
    release: u64,
    /// `None` while the sponsor is asking.
    next: Option<Instant>,
    pause: Duration,
}

impl CacheRecruiter {
    /// Whether [`Self::review`] has anything to do with this app.
    pub(crate) fn concerns(&self, app: &Description) -> bool {
        app.annotation(Cache::KEY).is_some() || self.searches.contains_key(&app.cell)
    }

    /// Takes in a cell's state, and returns the searches to start. `app` is `None` once it has left this node.
    pub(crate) fn review(&mut self, now: Now, me: NodeId, cell: CellId, app: Option<&Description>) -> Vec<Goal> {
        let mut earlier = self.searches.remove(&cell).unwrap_or_default();
        self.agenda.set(cell, None);
        let led = app.filter(|app| app.leader == Some(me));
        let Some((app, cache, settings)) = led.and_then(|app| Some((app, Cache::of(app)?, Settings::of(&app.env)?)))
        else {
            return Vec::new();
        };
        let (mut goals, mut searches) = (Vec::new(), BTreeMap::new());
        for country in settings.remote_countries(app.members.iter()) {
            let Some(from) = cache.vacant_from(&settings, country) else { continue };
            let fresh =
                Search { release: app.current, next: Some(now.instant + from.since(now.wall)), pause: PAUSE_MIN };
            let going_on = earlier.remove(&country).filter(|it| it.release == app.current || it.next.is_none());
            let mut search = going_on.unwrap_or(fresh);
            if search.next.take_if(|next| *next <= now.instant).is_some() {
                goals.push(goal(now, app, &cache, &settings, country));
            }
            searches.insert(country, search);
        }
        let next = searches.values().filter_map(|search| search.next).min();
        self.agenda.set(cell, next.map(|at| Deadline { at, reason: "an app needs a remote cache" }));
        if !searches.is_empty() {
            self.searches.insert(cell, searches);
        }
        goals
    }

    /// The cell and country whose search has this purpose.
    pub(crate) fn asker(&self, purpose: CellId) -> Option<(CellId, Jurisdiction)> {
        let all = self.searches.iter().flat_map(|(cell, searches)| searches.iter().map(move |it| (*cell, it)));
        let mut asking =
            all.filter(|(_, (_, search))| search.next.is_none()).map(|(cell, (country, _))| (cell, *country));
        asking.find(|(cell, country)| Cache::purpose(*cell, *country).0 == purpose.0)
    }

    /// Takes the sponsor's answer, and returns the report to propose. The cell is to be reviewed next.
    pub(crate) fn found(
        &mut self,
        now: Now,
        (cell, country): (CellId, Jurisdiction),
        found: Option<(Candidate, Signed<Grant>)>,
    ) -> Option<Report> {
        let search = self.searches.get_mut(&cell)?.get_mut(&country)?;
        search.next = Some(now.instant + search.pause);
        search.pause = CACHE_SEARCH_PAUSE_MAX.min(search.pause * 2);
        found.map(|(candidate, grant)| Report::Appoint(Box::new(candidate), grant))
    }

    pub(crate) fn due(&mut self, now: Now) -> Vec<CellId> {
        std::iter::from_fn(|| self.agenda.pop_due(now)).collect()
    }

    pub(crate) fn poll_timeout(&self) -> Option<Deadline> {
        self.agenda.first()
    }
}

fn goal(now: Now, app: &Description, cache: &Cache, settings: &Settings, country: Jurisdiction) -> Goal {
    let mut policy = settings.remote_policy(&app.search_policy(now.wall), country);
    let earlier = cache.remote_in(country);
    if let Some(limit) = cache.price_limit.filter(|_| policy.max_price.is_some()) {
        let per_hour = limit.per_hour.saturating_add(earlier.map_or(0, |remote| remote.per_hour));
        let minor = u128::from(per_hour) * u128::from(HOURS_A_MONTH) / u128::from(MICRO);
        policy.max_price = Some(Money { minor: u64::try_from(minor).unwrap_or(u64::MAX), currency: limit.currency });
    }
    for operator in cache.barred(now.wall) {
        policy.requires.get_or_insert_default().exclude_operators.push(operator);
    }
    let description = Description {
        cell: CellId(Cache::purpose(app.cell, country).0),
        members: Vec::new(),
        leases: Vec::new(),
        policy,
        hosting: None,
        ..app.clone()
    };
    let tried = earlier.filter(|remote| remote.lost.is_some()).map(|remote| remote.at.node).into_iter().collect();
    // Naming the country gives its distant nodes more time to answer.
    let need = Need { law: Some(country), ..Need::vote(None) };
    Goal::Seek { description: Arc::new(description), need, brief: Box::new(Brief { tried, ..Brief::default() }) }
}
