//! What a voter concludes about one app's placements.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use super::{
    Action,
    census::{Holding, capped_in, holdings},
};
use crate::{
    app::Kind,
    cell::{
        Cause, Description, InstanceState, OBJECTIONS_MAX, Objection, Objections, Placement,
        state::RULES_OF_SOVEREIGNTY,
    },
    claims::Claims,
    codec,
    id::{CellId, NodeId},
    random::Seed,
    shares::{Measure, Providers, Shares},
    time::Timestamp,
};

/// The most of an owner's work that begins to move in one round, in thousandths.
const MOVING_PERMILLE_MAX: u64 = 250;
/// A move for the cap is abandoned if no successor has appeared by then.
const SEARCH_MAX: Duration = Duration::from_secs(20);
/// The cap moves no replica with more data than this, because the copy would take too long.
const MOVED_BYTES_MAX: u64 = 1 << 30;

pub(super) struct Review<'a> {
    pub(super) me: NodeId,
    pub(super) linked: &'a BTreeSet<NodeId>,
    /// A placement of this node that the reserves want moved.
    pub(super) gives_up: Option<&'a (CellId, Objection)>,
    pub(super) shares: &'a Shares,
    pub(super) providers: &'a Providers<'a>,
    /// The round that begins now, if one does.
    pub(super) round: Option<u64>,
    pub(super) now: Timestamp,
}

/// Whether a review between rounds could have any effect.
pub(super) fn may_object(app: &Description, claims: &Claims) -> bool {
    app.policy.requires.is_some()
        || !claims.is_empty()
        || app.hosting.as_ref().is_some_and(|it| !it.objections.is_empty())
}

impl Review<'_> {
    pub(super) fn action(&self, app: &Arc<Description>) -> Option<Action> {
        if !self.has_say(app) {
            return None;
        }
        let mut against: Vec<_> =
            holdings(app).filter_map(|it| self.for_claims(app, &it)).take(OBJECTIONS_MAX).collect();
        if against.is_empty() {
            against
                .extend(self.unfinished(app).or_else(|| self.for_reserves(app)).cloned().or_else(|| self.for_cap(app)));
        }
        let essence = |it: &Objection| (it.placement, it.cause);
        if against.iter().map(essence).eq(self.standing(app).map(essence)) {
            return self.transfer(app);
        }
        let made = self.own(app).map_or(self.now, |it| self.now.max(it.made + Duration::from_millis(1)));
        Some(Action::Object(app.clone(), Objections { against, made }))
    }

    /// Whether this node has an objection that it may have to withdraw as time passes.
    pub(super) fn awaits_move(&self, app: &Description) -> bool {
        self.has_say(app) && self.standing(app).any(|it| it.cause == Cause::Cap)
    }

    fn has_say(&self, app: &Description) -> bool {
        app.rules >= RULES_OF_SOVEREIGNTY && app.removed.is_none() && app.voters().any(|voter| voter == self.me)
    }

    fn own<'a>(&self, app: &'a Description) -> Option<&'a Objections> {
        app.hosting.as_ref()?.objections.get(&self.me)
    }

    /// This node's committed objections to placements that still exist.
    fn standing<'a>(&self, app: &'a Description) -> impl Iterator<Item = &'a Objection> {
        let all = self.own(app).into_iter().flat_map(|it| &it.against);
        all.filter(|objection| holdings(app).any(|it| it.placement == objection.placement))
    }

    fn for_claims(&self, app: &Description, holding: &Holding) -> Option<Objection> {
        let (claims, requires) = (self.shares.claims(), app.policy.requires.as_deref());
        let shared_owner = || {
            let owner = claims.owner(requires, holding.place.operator);
            let mut older =
                app.members.iter().filter(|it| it.votes && Placement::Replica(it.replica) < holding.placement);
            let other = older.find(|it| claims.owner(requires, it.operator) == owner)?;
            (holding.votes && !app.policy.allow_degraded)
                .then(|| format!("it has the same owner as {}, which also votes", other.operator_name))
        };
        let reason = claims.objection(requires, &holding.place).or_else(shared_owner)?;
        Some(Objection { placement: holding.placement, cause: Cause::Claim, reason })
    }

    fn unfinished<'a>(&self, app: &'a Description) -> Option<&'a Objection> {
        let objection = self.standing(app).find(|it| it.cause == Cause::Cap)?;
        let made = self.own(app)?.made;
        (has_newcomer(app) || self.now.since(made).max(made.since(self.now)) < SEARCH_MAX).then_some(objection)
    }

    fn for_reserves(&self, app: &Description) -> Option<&Objection> {
        self.gives_up.filter(|(cell, _)| *cell == app.cell && self.is_settled(app)).map(|(_, objection)| objection)
    }

    fn for_cap(&self, app: &Description) -> Option<Objection> {
        // Moving a volume's writer would restart a database.
        let is_writer = |node| app.policy.has_volumes() && app.leases.iter().any(|lease| lease.node == node);
        let is_large = app.has_bulk_data()
            && app.data().map_or(app.policy.replica.disk_bytes, |it| it.stored_bytes()) > MOVED_BYTES_MAX;
        let keeps_instances =
            Kind::of_app(app) == Kind::Bucket || app.scaling.as_ref().is_some_and(|it| it.desired > 0);
        holdings(app).filter(|it| !is_writer(it.node) && app.policy.is_home(it.place.jurisdiction)).find_map(
            |holding| {
                let is_drawn = |measure| self.is_drawn(app, &holding, measure);
                let what = match holding.placement {
                    Placement::Replica(_) if is_large => return None,
                    Placement::Replica(_) if is_drawn(Measure::Votes) => "votes",
                    Placement::Replica(_) if app.voters().count() == 1 && is_drawn(Measure::Leaders) => "leaders",
                    Placement::Instance(_) if !keeps_instances && is_drawn(Measure::Instances) => "instances",
                    Placement::Replica(_) | Placement::Instance(_) => return None,
                };
                let reason =
                    format!("its share of the {what} in {} exceeds the charter's cap", holding.place.jurisdiction);
                Some(Objection { placement: holding.placement, cause: Cause::Cap, reason })
            },
        )
    }

    fn transfer(&self, app: &Description) -> Option<Action> {
        holdings(app).find(|it| {
            it.node == self.me && it.votes && app.leader == Some(self.me) && self.is_drawn(app, it, Measure::Leaders)
        })?;
        let others = app
            .members
            .iter()
            .filter(|it| it.votes && self.shares.has_room(it.jurisdiction, it.operator, Measure::Leaders, false));
        let target = others.min_by_key(|it| self.lot(app, Placement::Replica(it.replica)))?;
        Some(Action::Transfer(app.cell, target.replica))
    }

    /// Each placement is drawn with the probability that, on average, removes its owner's excess.
    fn is_drawn(&self, app: &Description, holding: &Holding, measure: Measure) -> bool {
        let excess = self.shares.excess_permille(holding.place.jurisdiction, holding.place.operator, measure);
        excess > 0
            && self.lot(app, holding.placement).is_some_and(|lot| lot < excess.min(MOVING_PERMILLE_MAX))
            && self.is_settled(app)
            && capped_in(app, self.providers).contains(&holding.place.jurisdiction)
    }

    /// Below 1,000, and the same at every voter.
    fn lot(&self, app: &Description, placement: Placement) -> Option<u64> {
        Some(Seed(app.cell.0).split_for("cap", &codec::encode(&(self.round?, placement))).rng().below(1_000))
    }

    /// Repairs and deploys come before the cap.
    fn is_settled(&self, app: &Description) -> bool {
        app.voters().all(|voter| voter == self.me || self.linked.contains(&voter))
            && app.leases.iter().all(|lease| lease.state == InstanceState::Running)
            && !has_newcomer(app)
            && app.moves().next().is_none()
            && app.data().is_none_or(|data| data.members.values().all(|it| it.report.is_in_service()))
    }
}

fn has_newcomer(app: &Description) -> bool {
    app.members.iter().any(|it| !it.votes && app.policy.is_home(it.jurisdiction))
        || app.leases.iter().any(|it| it.state == InstanceState::Starting && it.served.is_none())
}
