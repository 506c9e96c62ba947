//! An app's health in one word and one sentence. Status, lists, events and metrics all get it from [`View::health`].

pub mod backups;
mod cache;
mod data;
mod integrity;
mod pause;
pub mod room;

use std::collections::BTreeSet;

use bocage_protocol::{
    app::{Kind, backup::Restoring, failure, ports},
    cell::{
        Cause, Description, InstanceState, LeaseInfo, Placement,
        billing::Amount,
        contract::Contract,
        data::Data,
        history::Location,
        rollout::{Observations, Phase, Severity, Trouble},
    },
    id::NodeId,
    internal::{FOR_RESERVES, pause::Pauses},
};

use crate::{
    events::{AppHealth, AppSummary, Move},
    incidents::FIND_A_HOSTER,
    wording::{clause, copies, instances, place, plain, rfc3339},
};

/// An app, and which of its nodes do not respond.
pub struct View<'a> {
    pub app: &'a Description,
    lost: BTreeSet<NodeId>,
    observations: Observations,
    data: Data,
    contract: Contract,
    pauses: Pauses,
}

impl<'a> View<'a> {
    /// For a description that the leader has just made.
    pub fn of_leader(app: &'a Description) -> Self {
        let has_progress = |replica| app.progress.iter().any(|(known, _)| *known == replica);
        Self::new(
            app,
            app.members.iter().filter(|_| !app.progress.is_empty()).map(|it| (it.node, has_progress(it.replica))),
        )
    }

    /// For a voter's own description, with the state of its connections.
    pub fn of_voter(app: &'a Description, is_up: impl Fn(NodeId) -> bool) -> Self {
        Self::new(app, app.voters().map(|node| (node, is_up(node))))
    }

    /// For any of the app's nodes. Only a voter is connected to all the others.
    pub fn of_host(app: &'a Description, me: NodeId, is_up: impl Fn(NodeId) -> bool) -> Self {
        if app.voters().any(|voter| voter == me) {
            Self::of_voter(app, |node| node == me || is_up(node))
        } else {
            Self::of_record(app)
        }
    }

    /// By the recorded outages alone.
    pub fn of_record(app: &'a Description) -> Self {
        Self::new(app, std::iter::empty())
    }

    /// What is `seen` now overrides the recorded outages.
    fn new(app: &'a Description, seen: impl Iterator<Item = (NodeId, bool)>) -> Self {
        let mut lost: BTreeSet<_> = app.history().iter().flat_map(|it| &it.unreachable).copied().collect();
        for (node, is_up) in seen {
            if is_up {
                lost.remove(&node);
            } else {
                lost.insert(node);
            }
        }
        Self {
            app,
            lost,
            observations: app.observations(),
            data: app.data().unwrap_or_default(),
            contract: app.contract().unwrap_or_default(),
            pauses: Pauses::of(app),
        }
    }

    pub fn reaches(&self, node: NodeId) -> bool {
        !self.lost.contains(&node)
    }

    pub fn has_quorum(&self) -> bool {
        self.reachable_voters() > self.app.voters().count() / 2
    }

    fn reachable_voters(&self) -> usize {
        self.app.voters().filter(|voter| self.reaches(*voter)).count()
    }

    fn leases(&self) -> impl Iterator<Item = &LeaseInfo> {
        self.app.leases.iter().filter(|it| it.retired.is_none() && self.reaches(it.node))
    }

    fn serving(&self) -> impl Iterator<Item = &LeaseInfo> {
        self.leases().filter(|it| {
            it.state == InstanceState::Running
                && !self.refuses(it.node)
                && self.severity(it) <= Some(Severity::Degraded)
        })
    }

    pub fn severity(&self, lease: &LeaseInfo) -> Option<Severity> {
        self.trouble(lease).map(|it| it.severity)
    }

    fn trouble(&self, lease: &LeaseInfo) -> Option<&Trouble> {
        self.observations.of(lease.instance.number)?.trouble.as_ref()
    }

    /// The worst that any node observes, if it is at least this severe.
    fn worst(&self, least: Severity) -> Option<String> {
        let (trouble, lease) = self.leases().filter_map(|it| Some((self.trouble(it)?, it))).max_by_key(|it| it.0)?;
        (trouble.severity >= least).then(|| format!("at {} {}", place(&lease.into()), clause(&trouble.detail)))
    }

    fn locations(&self) -> impl Iterator<Item = Location> {
        self.app.members.iter().map(Location::from).chain(self.app.leases.iter().map(Location::from))
    }

    pub fn health(&self) -> AppHealth {
        let (mut state, mut summary) =
            self.not_serving().or_else(|| Some(("degraded", self.problem()?))).unwrap_or_else(|| {
                let data = copies(self.reachable_voters() as u64);
                match self.serving().filter(|it| !it.is_parked()).count() {
                    0 => ("idle", format!("The next request starts an instance. The data has {data}.")),
                    count => ("healthy", format!("Serving from {}, with {data} of the data.", instances(count))),
                }
            });
        summary.extend(self.pause_note(state));
        summary.extend(self.unmentioned_faults(&summary));
        summary.extend(self.room_notes());
        summary.extend(self.data_notes());
        summary.extend(self.integrity_note());
        summary.extend(self.cache_notes(state));
        if let Some(orphaned) = self.contract.orphaned.filter(|_| self.app.removed.is_none()) {
            let fate = if orphaned.is_excluded { "was excluded" } else { "is leaving or has left" };
            summary = format!("{summary} Its billing hoster {fate}. {FIND_A_HOSTER}");
        }
        if matches!(state, "degraded" | "down")
            && self.contract.pending(&self.app.policy, crate::time::wall()).next().is_some()
        {
            summary += " A new operator cannot take over until its notice has passed: see `bocage contract operators`.";
        }
        if let Some((_, problem)) = backups::trouble(self.app) {
            state = if matches!(state, "healthy" | "idle") { "degraded" } else { state };
            summary = format!("{summary} However, {problem}.");
        }
        AppHealth { state: state.into(), summary: plain(&summary) }
    }

    fn not_serving(&self) -> Option<(&'static str, String)> {
        let app = self.app;
        let suspension = app.account().and_then(|it| it.suspension.as_ref()).filter(|it| it.scale.is_some());
        Some(if app.removed.is_some() {
            ("deleted", "The app was deleted.".into())
        } else if !self.has_quorum() {
            let (reachable, all) = (self.reachable_voters(), app.voters().count());
            ("down", format!("Only {reachable} of {all} copies can be reached, too few for writes or repairs."))
        } else if let Some(reason) = self.contract.hold.as_ref().and_then(|it| it.open().ok()?.reason) {
            ("stopped", format!("Held by the billing hoster: {}.", clause(&reason)))
        } else if let Some(suspension) = suspension {
            let end =
                self.contract.deletion.map(|at| format!(" It will be deleted at {}.", rfc3339(at))).unwrap_or_default();
            ("stopped", format!("Suspended by the billing hoster: {}.{end}", clause(&suspension.reason)))
        } else if bocage_protocol::app::contract::unbilled_from(app).is_some_and(|from| from <= crate::time::now()) {
            ("stopped", "Its billing terms are not signed. Run `bocage contract transfer`.".into())
        } else if let Some(verdict) = backups::incomplete(app) {
            verdict
        } else if Restoring::source_of(app).is_some() {
            (
                "starting",
                "Its data is incomplete. If its restore or import was interrupted, repeat that command.".into(),
            )
        } else if app.policy.scale.max == 0 {
            ("stopped", "The maximum is 0 instances. The data is kept.".into())
        } else if let Some(summary) = self.lost_volume_quorum() {
            ("down", summary)
        } else if let Some(fault) = self.leases().find_map(|it| self.volume_fault(it.node)) {
            ("down", format!("Not serving: {fault}."))
        } else if self.serving().next().is_some() {
            return None;
        } else if app.rollout().is_some_and(|it| it.phase == Phase::Staged) {
            ("starting", "It is waiting for its secrets. If its first deploy was interrupted, deploy again.".into())
        } else if let Some(refusal) = self.refusal().filter(|_| self.leases().all(|it| self.refuses(it.node))) {
            ("down", format!("Not serving: {refusal}."))
        } else if let Some(trouble) = self.worst(Severity::Down) {
            ("down", format!("Not serving: {trouble}."))
        } else if let Some(error) = self.failure().map(str::to_owned).or_else(|| failure::message(app)) {
            ("down", format!("No instance is running: {}.", clause(&error)))
        } else if let Some((lease, fault)) = self.leases().next().zip(self.silent_runner()) {
            ("down", format!("An instance is starting at {}, and {fault}.", place(&lease.into())))
        } else if let Some(lease) = self.leases().next() {
            ("starting", format!("An instance is starting at {}.", place(&lease.into())))
        } else if let Some(lease) = app.leases.iter().find(|it| it.retired.is_none()) {
            ("down", format!("The instance at {} is not responding.", place(&lease.into())))
        } else {
            ("down", "No instance is running, and no node has taken a new one yet.".into())
        })
    }

    /// For an app that is down: whether its own code is the cause, so that no hoster can help.
    pub fn has_failed_by_itself(&self) -> bool {
        let has_working_nodes = self.has_quorum()
            && self.lost_volume_quorum().is_none()
            && self.leases().all(|lease| self.volume_fault(lease.node).is_none());
        let has_failed = self.worst(Severity::Down).is_some() || self.failure().is_some();
        has_working_nodes && (has_failed || failure::message(self.app).is_some() || self.refusal().is_some())
    }

    fn refuses(&self, node: NodeId) -> bool {
        self.contract.refusing().any(|it| it.0 == node)
    }

    /// By one of the app's own nodes.
    fn refusal(&self) -> Option<String> {
        let (_, operator, reason) = self.contract.refusing().find(|it| self.app.is_hosted_by(it.0))?;
        Some(format!("{operator} refuses to run it ({})", clause(&reason)))
    }

    fn failure(&self) -> Option<&str> {
        self.leases().find_map(|lease| match &lease.state {
            InstanceState::Failed(error) => Some(error.as_str()),
            _ => lease.served.as_ref()?.stuck.as_deref(),
        })
    }

    /// The worst thing about an app that serves.
    fn problem(&self) -> Option<String> {
        let (app, reachable) = (self.app, self.reachable_voters());
        let (wanted, min) = (app.policy.voters as usize, app.policy.scale.min as usize);
        let paused = app.voters().filter(|voter| !self.reaches(*voter) && self.is_paused(*voter)).count();
        let at_home = self.serving().filter(|it| !app.policy.is_away(it.jurisdiction)).count();
        let problem = if let Some(problem) = self.integrity_problem() {
            problem
        } else if let Some(trouble) = self.worst(Severity::Degraded) {
            trouble
        } else if let Some(at) = self.locations().find(|it| !self.reaches(it.node) && !self.is_paused(it.node)) {
            format!("{} is not responding; {reachable} of {} copies can be reached", place(&at), app.voters().count())
        } else if let Some(target) = ports::Facts::of(app).unallotted(app) {
            format!("no public TCP port is allotted to {target}")
        } else if let Some(refusal) = self.refusal() {
            refusal
        } else if let Some(problem) = self.data_problem() {
            problem
        } else if let Some(error) = self.failure() {
            format!("release {} failed to start on a node: {}", app.current, clause(error))
        } else if reachable + paused < wanted {
            format!("the data has only {reachable} of {wanted} copies")
        } else if at_home < min {
            format!("from only {at_home} of {}", instances(min))
        } else if app.moves().any(|(it, _)| it.cause == Cause::Claim)
            || app.members.iter().any(|it| it.is_misplaced(&app.policy))
            || self.leases().any(|it| !app.policy.allows(it.jurisdiction))
        {
            "partly on nodes that the placement rules no longer allow".into()
        } else {
            return None;
        };
        Some(format!("Serving, but {problem}."))
    }

    pub fn moves(&self) -> Vec<Move> {
        let moves = self.app.moves().filter_map(|(objection, node)| {
            let at = self.locations().find(|it| it.node == node)?;
            let placement = match objection.placement {
                Placement::Replica(_) => "replica",
                Placement::Instance(_) => "instance",
            };
            let cause = match objection.cause {
                Cause::Cap if objection.reason == FOR_RESERVES => "reserve",
                Cause::Cap => "cap",
                Cause::Claim => "claim",
            };
            Some(Move {
                placement: placement.into(),
                node_id: node.to_string(),
                operator: plain(&at.operator),
                site: plain(&at.site.0),
                cause: cause.into(),
                reason: plain(&objection.reason),
            })
        });
        moves.collect()
    }

    pub fn summary(&self) -> AppSummary {
        let distinct =
            |name: fn(Location) -> String| self.locations().map(name).collect::<BTreeSet<_>>().into_iter().collect();
        AppSummary {
            health: self.health(),
            kind: Kind::of_app(self.app).name().into(),
            release: self.app.current,
            instances: self.serving().filter(|it| !it.is_parked()).count(),
            jurisdictions: distinct(|it| it.jurisdiction.to_string()),
            sites: distinct(|it| it.site.0),
        }
    }
}

/// The most that an instance may cost in a month, if the default ceiling applies.
pub fn ceiling(app: &Description) -> Option<Amount> {
    let ceiling = app.rollout()?.ceiling?;
    Some(Amount::monthly(ceiling.limit(&app.policy)?, ceiling.currency))
}

#[cfg(test)]
mod tests {
    use bocage_protocol::cell::{InstanceLoad, Objection, Objections, State, fixture};

    use super::*;

    fn state(lost: &[usize], change: impl FnOnce(&mut Description)) -> String {
        let hosts = fixture::hosts(3);
        let mut app = State::found(&fixture::genesis(&hosts)).unwrap().description();
        app.leases[0].state = InstanceState::Running;
        change(&mut app);
        View::of_voter(&app, |node| lost.iter().all(|it| hosts[*it].node() != node)).health().state
    }

    #[test]
    fn the_verdict_follows_nodes_and_instances() {
        assert_eq!(
            [&[][..], &[2], &[0], &[1, 2]].map(|lost| state(lost, |_| {})),
            ["healthy", "degraded", "down", "down"]
        );
        assert_eq!(state(&[], |app| app.leases[0].state = InstanceState::Starting), "starting");
        assert_eq!(state(&[], |app| app.leases[0].state = InstanceState::Failed("no".into())), "down");
        assert_eq!(
            state(&[], |app| app.leases[0].load = Some(InstanceLoad { concurrency_milli: 0, parked: true })),
            "idle"
        );
        assert_eq!(state(&[], |app| app.policy.scale.min = 2), "degraded");
        assert_eq!(state(&[], |app| app.policy.scale.max = 0), "stopped");
    }

    #[test]
    fn what_the_node_observes_overrides_a_running_lease() {
        for (severity, expected) in
            [(Severity::Degraded, "degraded"), (Severity::Starting, "starting"), (Severity::Down, "down")]
        {
            let mut seen = Observations::default();
            seen.instances.entry(1).or_default().1.trouble = Some(Trouble::new(severity, "why"));
            let observe = |app: &mut Description| {
                app.rules = bocage_protocol::cell::state::RULES_OF_ROLLOUTS;
                bocage_protocol::app::Record::replacing(&seen, app).apply(app, NodeId::default(), 1);
            };
            assert_eq!(state(&[], observe), expected);
        }
    }

    #[test]
    fn a_lapsed_claim_degrades_an_app_and_the_cap_does_not() {
        for (cause, expected) in [(Cause::Cap, "healthy"), (Cause::Claim, "degraded")] {
            let against = vec![Objection { placement: Placement::Instance(1), cause, reason: "why".into() }];
            let objections = Objections { against, made: fixture::FOUNDED };
            let object = |app: &mut Description| {
                app.hosting.get_or_insert_default().objections =
                    app.voters().map(|it| (it, objections.clone())).collect();
                assert_eq!(View::of_leader(app).moves()[0].site, "site 1");
            };
            assert_eq!(state(&[], object), expected);
        }
    }
}
