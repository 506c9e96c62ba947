//! Applies purges, and appoints and dismisses the [remote caches](crate::cell::cache).

use bocage_base::{id::NodeId, refusal::Code, resources::Jurisdiction};
use bocage_membership::identity::Signed;
use bocage_scheduling::placement::{HOURS_A_MONTH, MICRO};

use super::{
    Effects, Refusal, State, no,
    place::{self, Cost, Wanted},
    rules::RULES_OF_CACHES,
};
use crate::cell::{
    Candidate, Grant, Outcome, Role, TenantAction,
    billing::Tariff,
    cache::{Cache, Finding, PriceLimit, Remote, Report, Settings, Showing},
    history::{Incident, Location},
    operation,
    rollout::Phase,
};

/// Operators whose refusal of a remote cache an app remembers; the oldest is dropped.
const DECLINED_MAX: usize = 32;
/// The kinds of event after which an app has other data.
const REPLACING_DATA: [&str; 5] = ["restored", "imported", "emptied", "volume_loaded", "volumes_recovered"];

impl State {
    fn cache_settings(&self) -> Option<Settings> {
        let may_have_one = self.rules >= RULES_OF_CACHES && self.removed.is_none() && !self.policy.is_bucket();
        may_have_one.then(|| Settings::of(&self.releases.current().release.env))?
    }

    /// `None` if the action is something else.
    pub(super) fn take_purge(&mut self, action: &TenantAction) -> Option<Result<Effects, Refusal>> {
        if self.rules < RULES_OF_CACHES || !Cache::is_purge(action) {
            return None;
        }
        let Some(cache) = &mut self.cache else {
            let detail = format!("{} has no cache: add `cache` to its compose file or manifest", self.app());
            return Some(Err(no(Code::Conflict, detail)));
        };
        cache.purged = self.applied;
        self.record_incident(&Incident::CachePurged);
        Some(Ok(Effects::head(Outcome::Done)))
    }

    /// Called for every event, because a snapshot's restore changes nothing else in the cell.
    pub(super) fn purge_after(&mut self, kind: &str) {
        if let Some(cache) = self.cache.as_mut().filter(|_| REPLACING_DATA.contains(&kind)) {
            cache.purged = self.applied;
        }
    }

    /// Follows every change of the head, before the meters and the ledger do.
    pub(super) fn follow_cache(&mut self) {
        let settings = self.cache_settings();
        if settings.is_none() && self.cache.is_none() {
            return;
        }
        let countries = settings.as_ref().map(|it| it.remote_countries(self.members())).unwrap_or_default();
        for remote in self.remote_caches().to_vec() {
            if let Some(why) = self.objection_to(&remote, &countries) {
                self.dismiss_cache(remote.at.node, why);
            }
        }
        let Some(settings) = settings else {
            self.cache = None;
            return;
        };
        let price_limit = self.cache_price_limit(&settings, None);
        self.cache.get_or_insert_default().price_limit = price_limit;
    }

    /// Follows every change of the head, once the rollout has.
    pub(super) fn follow_showing(&mut self) {
        let showing = self.cache.is_some().then(|| self.showing());
        if let Some((cache, showing)) = self.cache.as_mut().zip(showing)
            && cache.showing != showing
        {
            (cache.purged, cache.showing) = (self.applied, showing);
        }
    }

    fn showing(&self) -> Showing {
        let is_starting = matches!(self.rollout_phase(), Some(Phase::Staged | Phase::Starting));
        let has_stragglers = self.stragglers().any(|lease| !lease.is_parked());
        let changes_tiers = self.group_operation.as_ref().is_some_and(|it| it.order.is_some() && !it.is_stalled());
        let ended = self.operation.as_ref().filter(|it| it.phase != operation::Phase::Copying);
        // Closing an operation removes it, which is no reason for another purge.
        let earlier = self.cache.as_ref().and_then(|cache| cache.showing.restore);
        Showing {
            revision: self.revision(),
            is_changing: is_starting || has_stragglers || changes_tiers,
            is_stopped: self.policy.scale.max == 0,
            restore: ended.map(|operation| (operation.id, operation.phase)).or(earlier),
        }
    }

    /// Why a remote cache must go. Under `max_price` it gives way to the app, so that it never blocks a failover.
    fn objection_to(&self, remote: &Remote, countries: &[Jurisdiction]) -> Option<&'static str> {
        let is_barred = self.policy.requires.as_ref().is_some_and(|it| it.bars(remote.at.operator_id).is_some());
        if !countries.contains(&remote.at.jurisdiction) {
            Some("the app needs none there")
        } else if is_barred {
            Some(UNQUALIFIED)
        } else if place::affordable(&self.policy, self.steady_costs(None)).is_err() {
            Some("the app would cost more than max_price")
        } else {
            None
        }
    }

    /// Without the overlap of a replacement, and without the remote cache in `except`.
    fn steady_costs(&self, except: Option<Jurisdiction>) -> impl Iterator<Item = Cost> {
        let joining = self.joining().map(|(learner, _)| learner);
        let replicas = self.members.costs([joining, None]).map(|cost| cost.of(&self.policy.replica));
        let instances = self.leases.costs().take(self.policy.scale.max as usize);
        let remotes = self.remote_caches().iter().filter(move |remote| Some(remote.at.jurisdiction) != except);
        let remotes = remotes.map(|it| Cost { per_hour: it.per_hour, currency: it.currency, price: None });
        replicas.chain(instances.map(|cost| cost.of(&self.policy.instance))).chain(remotes)
    }

    /// What `max_price` leaves, or else what the default ceiling allows.
    fn cache_price_limit(&self, settings: &Settings, replacing: Option<Jurisdiction>) -> Option<PriceLimit> {
        if let Some(most) = self.policy.max_price {
            let whole = u128::from(most.minor) * u128::from(MICRO) / u128::from(HOURS_A_MONTH);
            let spent: u128 = self.steady_costs(replacing).map(|cost| u128::from(cost.per_hour)).sum();
            let per_hour = u64::try_from(whole.saturating_sub(spent)).unwrap_or(u64::MAX);
            return Some(PriceLimit { per_hour, currency: most.currency });
        }
        let ceiling = self.price_ceiling()?;
        Some(PriceLimit { per_hour: settings.remote_ceiling(&ceiling), currency: ceiling.currency })
    }

    pub(super) fn take_cache_report(&mut self, by: NodeId, report: Report) -> Result<(), Refusal> {
        if !self.voter_nodes().contains(&by) {
            return Err(no(Code::Unauthorised, "only a voter can report on remote caches"));
        }
        match report {
            Report::Appoint(candidate, grant) => self.appoint_cache(&candidate, grant),
            Report::Found(node, finding) => self.note_finding(node, finding),
        }
    }

    fn appoint_cache(&mut self, candidate: &Candidate, grant: Signed<Grant>) -> Result<(), Refusal> {
        let unneeded = || no(Code::Conflict, "the app needs no remote cache there");
        let (settings, cache) = self.cache_settings().zip(self.cache.as_deref()).ok_or_else(unneeded)?;
        let country = candidate.certificate.open().map_err(|_| unneeded())?.jurisdiction;
        let is_vacant = cache.vacant_from(&settings, country).is_some_and(|from| from <= self.time);
        if !is_vacant || !settings.remote_countries(self.members()).contains(&country) {
            return Err(unneeded());
        }
        if self.is_over_budget() {
            return Err(no(Code::Conflict, "the app has used its monthly budget"));
        }
        let policy = settings.remote_policy(&self.policy, country);
        let wanted =
            Wanted { purpose: Cache::purpose(self.cell, country), policy: &policy, ..self.wanted(Role::Learn) };
        let place = self.accept_outsider(&wanted, candidate, &grant)?;
        if cache.barred(self.time).any(|operator| operator == place.operator) {
            return Err(no(Code::Unplaceable, format!("operator {} has declined the app", place.operator_name)));
        }
        self.check_cache_price(place.cost, &settings, country)?;

        let at = place.location();
        let earlier = cache.remote_in(country).cloned();
        let has_accepted = earlier.as_ref().is_some_and(|earlier| earlier.at == at && earlier.has_accepted);
        if let Some(earlier) = earlier.filter(|earlier| earlier.at != at) {
            self.dismiss_cache(earlier.at.node, "another node has taken over");
        }
        let Cost { per_hour, currency, .. } = place.cost;
        let (sealing, resources) = (place.sealing, policy.replica);
        let remotes = &mut self.cache.get_or_insert_default().remotes;
        remotes.retain(|remote| remote.at.jurisdiction != country);
        remotes.push(Remote { at, sealing, grant, resources, per_hour, currency, has_accepted, lost: None });
        Ok(())
    }

    /// The ceiling cannot be compared with a price in another currency, as for remote instances.
    fn check_cache_price(&self, cost: Cost, settings: &Settings, country: Jurisdiction) -> Result<(), Refusal> {
        place::affordable(&self.policy, self.steady_costs(Some(country)).chain([cost]))?;
        let limit = self.cache_price_limit(settings, Some(country));
        if limit.is_some_and(|limit| limit.currency == cost.currency && limit.per_hour < cost.per_hour) {
            return Err(no(Code::Unplaceable, "the remote cache would exceed the app's price ceiling"));
        }
        if self.account().and_then(|account| account.budget).is_some_and(|budget| budget.currency != cost.currency) {
            return Err(no(Code::Unplaceable, "the remote cache is priced in another currency than the app's budget"));
        }
        Ok(())
    }

    fn note_finding(&mut self, node: NodeId, finding: Finding) -> Result<(), Refusal> {
        let now = self.time;
        let unknown = || no(Code::Conflict, "the node is not a remote cache of this app");
        let cache = self.cache.as_mut().ok_or_else(unknown)?;
        let remote = cache.remotes.iter_mut().find(|remote| remote.at.node == node).ok_or_else(unknown)?;
        match finding {
            Finding::Willing => {
                remote.lost = None;
                if !std::mem::replace(&mut remote.has_accepted, true) {
                    let at = remote.at.clone();
                    self.record_incident(&Incident::CacheAdded { at });
                }
            }
            Finding::Silent => remote.lost = remote.lost.or(Some(now)),
            Finding::Leaving => self.dismiss_cache(node, "its node is leaving, or offers no caches any more"),
            Finding::Declining | Finding::Unqualified => {
                let operator = remote.at.operator_id;
                cache.declined.retain(|(earlier, _)| *earlier != operator);
                cache.declined.push((operator, now));
                cache.declined.drain(..cache.declined.len().saturating_sub(DECLINED_MAX));
                let why = if finding == Finding::Declining { "its hoster refuses the app" } else { UNQUALIFIED };
                self.dismiss_cache(node, why);
            }
        }
        Ok(())
    }

    fn dismiss_cache(&mut self, node: NodeId, why: &str) {
        let Some(cache) = &mut self.cache else { return };
        let dismissed = cache.remotes.extract_if(.., |remote| remote.at.node == node).last();
        if let Some(Remote { at, has_accepted: true, .. }) = dismissed {
            self.record_incident(&Incident::CacheRemoved { at, why: why.into() });
        }
    }

    fn remote_caches(&self) -> &[Remote] {
        self.cache.as_ref().map_or(&[], |cache| &cache.remotes)
    }

    pub(super) fn cache_locations(&self) -> impl Iterator<Item = Location> {
        self.cache.iter().flat_map(|cache| cache.serving()).map(|remote| remote.at.clone())
    }

    pub(super) fn cache_tariffs(&self) -> impl Iterator<Item = Tariff> {
        self.cache.iter().flat_map(|cache| cache.serving()).map(|remote| Tariff {
            node: remote.at.node,
            operator_id: remote.at.operator_id,
            operator: remote.at.operator.clone(),
            jurisdiction: remote.at.jurisdiction,
            item: Cache::ITEM.into(),
            resources: remote.resources,
            price_per_hour_micro: remote.per_hour,
            currency: remote.currency,
        })
    }
}

const UNQUALIFIED: &str = "it no longer meets the app's requirements";
