//! Where an app's parts are, and what a subset of them can still do.

use std::collections::BTreeSet;

use bocage_api::health::View;
use bocage_protocol::{
    cell::{Description, InstanceState, Member, history::Location},
    id::NodeId,
    internal::{
        Successor,
        cache::{ALONE_MAX, Cache, Settings},
    },
    placement::{AwayInCut, Policy},
    resources::{Site, VoterPlace},
    shares::MeshView,
};
use jiff::SignedDuration;

use super::{Availability, Fault, Side, Survivors};

/// The lists leave out nodes that are already down.
#[derive(Clone, Debug, Default)]
pub(super) struct Layout {
    pub(super) policy: Policy,
    /// Including those that are down.
    pub(super) voter_count: usize,
    pub(super) voters: Vec<VoterPlace>,
    pub(super) instances: Vec<VoterPlace>,
    /// Remote instances with a read replica on their node.
    pub(super) readers: Vec<VoterPlace>,
    /// Nodes in any country that could start an instance.
    pub(super) spares: Vec<VoterPlace>,
    pub(super) standby: Standby,
    /// `None` without a cache.
    pub(super) cache: Option<Cached>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Cached {
    /// The members and remote caches that are up.
    pub(super) places: Vec<VoterPlace>,
    pub(super) stale: std::time::Duration,
}

/// What is reserved for the failover of an app's only container instance.
#[derive(Clone, Debug, Default)]
pub(super) enum Standby {
    #[default]
    NotNeeded,
    Reserved {
        place: VoterPlace,
        name: String,
        /// It also has room if the instance's whole jurisdiction is lost.
        covers_jurisdiction: bool,
    },
    /// With the reason.
    Missing(String),
}

impl Standby {
    fn of(app: &Description) -> Self {
        let view = View::of_leader(app);
        match view.successor() {
            _ if !Successor::is_needed_by(app) => Self::NotNeeded,
            Some((successor, at)) => Self::Reserved {
                place: VoterPlace { operator: at.operator, site: at.site.clone(), jurisdiction: at.jurisdiction },
                name: Location::from(at).named(),
                covers_jurisdiction: successor.promise.covers_jurisdiction,
            },
            None => Self::Missing(view.why_no_successor()),
        }
    }

    /// Other apps compete for any room that is not reserved, so only a promise counts. `None`: the app needs none.
    fn after_failover(&self, survivors: Survivors<'_>) -> Option<(Availability, String)> {
        let is_partition = matches!(survivors, Survivors::Inside(_) | Survivors::Outside(Fault::Cut(_)));
        let why = match self {
            Self::NotNeeded => return None,
            Self::Reserved { place, name, .. } if !survivors.include(place) => {
                format!("{name}, which has, is lost too")
            }
            Self::Reserved { name, covers_jurisdiction: false, .. } if is_partition => {
                format!("{name} has room for the loss of an operator or site, but not of a whole country")
            }
            Self::Reserved { name, .. } => {
                let reason = format!(
                    "a quorum remains, and restarts the app after a short outage, in the room reserved at {name}"
                );
                return Some((Availability::Writable, reason));
            }
            Self::Missing(why) => why.clone(),
        };
        Some((
            Availability::Down,
            format!("a quorum remains, but no node that is left has reserved room for it: {why}"),
        ))
    }
}

impl Layout {
    pub(super) fn of(app: &Description, view: &MeshView) -> Self {
        let policy = &app.policy;
        let place = |operator, site: &Site, jurisdiction| VoterPlace { operator, site: site.clone(), jurisdiction };
        let member = |node: NodeId| app.members.iter().find(|it| it.node == node);
        // The leader reports progress only for the members that it has not lost.
        let is_lost = |it: &Member| !app.progress.is_empty() && app.progress.iter().all(|(id, _)| *id != it.replica);
        let down: BTreeSet<_> = view.nodes.iter().filter(|it| it.is_down).map(|it| it.by.certificate.node).collect();
        let is_up = |node: NodeId| !down.contains(&node) && !member(node).is_some_and(is_lost);
        let voters = app.members.iter().filter(|it| it.votes && is_up(it.node));
        let leases = || {
            let working = app.leases.iter().filter(|it| !matches!(it.state, InstanceState::Failed(_)));
            working.filter(|it| it.retired.is_none() && is_up(it.node))
        };
        let readers = leases().filter(|it| policy.is_away(it.jurisdiction) && member(it.node).is_some());
        let spares = view.nodes.iter().filter(|it| {
            let offer = it.offer.as_ref().filter(|offer| offer.supports(policy.instance_needs()));
            offer.is_some_and(|offer| offer.free().covers(&policy.instance))
                && is_up(it.by.certificate.node)
                && view.claims.objection(policy.requires.as_deref(), &it.by.standing).is_none()
        });
        // A voter that is new or runs an older version has not reported its offer.
        let silent = voters.clone().filter(|voter| view.nodes.iter().all(|it| it.by.certificate.node != voter.node));
        let silent = silent.map(|it| place(it.operator, &it.site, it.jurisdiction));
        let cache = Cache::of(app).zip(Settings::of(&app.env)).map(|(cache, settings)| {
            let members = app.members.iter().map(Location::from);
            let remotes = cache.serving().filter(|remote| remote.lost.is_none()).map(|remote| remote.at.clone());
            let nodes = members.chain(remotes).filter(|at| is_up(at.node));
            let places = nodes.map(|at| place(at.operator_id, &at.site, at.jurisdiction)).collect();
            Cached { places, stale: settings.stale() }
        });
        Self {
            cache,
            policy: policy.clone(),
            voter_count: app.voters().count(),
            voters: voters.map(|it| place(it.operator, &it.site, it.jurisdiction)).collect(),
            instances: leases().map(|it| place(it.operator, &it.site, it.jurisdiction)).collect(),
            readers: readers.map(|it| place(it.operator, &it.site, it.jurisdiction)).collect(),
            spares: spares.map(|it| it.by.standing.clone()).chain(silent).collect(),
            standby: Standby::of(app),
        }
    }

    pub(super) fn has_quorum(&self, survivors: Survivors<'_>) -> bool {
        left(&self.voters, survivors) > self.voter_count / 2
    }

    /// Whether reads need a quorum, whatever the partition policy.
    pub(super) fn always_needs_quorum(&self) -> bool {
        self.policy.has_volumes() || self.policy.is_bucket()
    }

    pub(super) fn assess(&self, survivors: Survivors<'_>) -> Side {
        let (voters_left, instances_left) = (left(&self.voters, survivors), left(&self.instances, survivors));
        let (outcome, reason) = match (self.has_quorum(survivors), instances_left) {
            _ if self.policy.scale.max == 0 => (Availability::Down, "the app is stopped".into()),
            (true, 0) => self.standby.after_failover(survivors).unwrap_or_else(|| self.after_failover(survivors)),
            (true, _) => (Availability::Writable, "a quorum and an instance remain".into()),
            (false, 0) => (Availability::Down, "no quorum and no instance".into()),
            (false, _) => self.without_quorum(survivors),
        };
        let cache = self.cache.as_ref().filter(|cache| self.policy.scale.max > 0 && left(&cache.places, survivors) > 0);
        let (outcome, reason) = match cache.filter(|_| outcome == Availability::Down) {
            Some(cache) if cache.stale.is_zero() => (outcome, format!("{reason}; cached pages last until they expire")),
            Some(cache) => {
                let time = readable(if voters_left == 0 { cache.stale.min(ALONE_MAX) } else { cache.stale });
                (Availability::ReadOnly, format!("{reason}: only cached public pages are served, for up to {time}"))
            }
            None => (outcome, reason),
        };
        Side { outcome, reason, voters: self.voter_count, voters_left, instances_left, advice: Vec::new() }
    }

    fn after_failover(&self, survivors: Survivors<'_>) -> (Availability, String) {
        let policy = &self.policy;
        let mut spares = self.spares.iter().filter(|it| survivors.include(it) && policy.is_home(it.jurisdiction));
        if !spares.any(|it| !policy.has_volumes() || self.voters.contains(it)) {
            return (Availability::Down, "a quorum remains, but no known node has room for an instance".into());
        }
        if policy.uses_blobs() || self.instances.len() < policy.scale.max as usize {
            return (Availability::Writable, "a quorum remains, and restarts the app after a short outage".into());
        }
        let wait = readable(policy.cut.lost_after);
        (Availability::Down, format!("for about {wait}: scale.max leaves no room until the lost lease ends"))
    }

    fn without_quorum(&self, survivors: Survivors<'_>) -> (Availability, String) {
        let policy = &self.policy;
        let mut readers: Vec<_> =
            self.readers.iter().filter(|it| survivors.include(it)).map(|it| it.jurisdiction.as_str()).collect();
        readers.sort_unstable();
        if self.always_needs_quorum() {
            (Availability::Down, "no quorum, which volumes and buckets need for reads too".into())
        } else if policy.uses_blobs() {
            let time = readable(policy.cut.hold_for);
            (Availability::ReadOnly, format!("no quorum: it serves for up to {time}, without deploys or repair"))
        } else if !policy.converging.is_empty() {
            (Availability::Writable, "no quorum: only its CRDT stores accept writes".into())
        } else if policy.cut.away == AwayInCut::Stale && !readers.is_empty() {
            let (countries, time) = (readers.join(", "), readable(policy.cut.stale_for_max.min(policy.cut.hold_for)));
            (Availability::ReadOnly, format!("no quorum: stale reads in {countries} for up to {time}"))
        } else {
            (Availability::Down, "no quorum: requests that use its stores fail".into())
        }
    }
}

pub(super) fn left(places: &[VoterPlace], survivors: Survivors<'_>) -> usize {
    places.iter().filter(|place| survivors.include(place)).count()
}

fn readable(time: std::time::Duration) -> String {
    format!("{:#}", SignedDuration::try_from(time).unwrap_or(SignedDuration::MAX))
}
