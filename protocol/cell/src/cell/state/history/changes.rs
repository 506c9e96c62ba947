//! Derives events from the difference between the state and what was last recorded of it.

use std::collections::{BTreeMap, BTreeSet};

use bocage_base::{
    id::{NodeId, ReplicaId},
    resources::Money,
};
use minicbor::{Decode, Encode};

use super::{History, State};
use crate::cell::{
    Command, GrowthLimit, InstanceState, LeaseInfo, Repair,
    group_operation::Visit,
    history::{Change, Location, Reason},
};

#[derive(Clone, Debug, Encode, Decode)]
pub(super) struct Recorded {
    #[n(0)]
    settings: Settings,
    /// With whether each votes.
    #[n(1)]
    members: BTreeMap<ReplicaId, (Location, bool)>,
    #[n(2)]
    instances: BTreeMap<u64, Instance>,
    /// Nodes that the app has been asked to leave.
    #[n(3)]
    moves: BTreeSet<NodeId>,
    /// Unreachable nodes whose instances have no replacement yet.
    #[n(4)]
    unreplaced: BTreeSet<NodeId>,
    /// Instances up to this number are from before the last recovery, which may have lost data.
    #[n(5)]
    inherited: u64,
}

#[derive(Clone, Copy, Debug, Encode, Decode)]
struct Settings {
    #[n(0)]
    release: u64,
    #[n(1)]
    scale: (u32, u32),
    #[n(2)]
    desired: u32,
    #[n(3)]
    limit: Option<GrowthLimit>,
    #[n(4)]
    secrets: u64,
    #[n(5)]
    is_deleted: bool,
    #[n(6)]
    budget: Option<Money>,
    #[n(7)]
    is_over_budget: bool,
    /// Whether an announced suspension is in force.
    #[n(8)]
    suspension: Option<bool>,
}

#[derive(Clone, Debug, Encode, Decode)]
struct Instance {
    #[n(0)]
    at: Location,
    /// The release that it last started.
    #[n(1)]
    release: Option<u64>,
    #[n(2)]
    has_failed: bool,
}

impl Settings {
    fn of(state: &State) -> Self {
        let (scale, scaling) = (state.policy.scale, state.scaling.as_deref());
        Self {
            release: state.releases.current().info.number,
            scale: (scale.min, scale.max),
            desired: scaling.map_or(0, |it| it.desired).max(scale.min).max(1),
            // Every growth passes through `Capacity` until a node grants the lease.
            limit: scaling.and_then(|it| it.limit).filter(|limit| *limit != GrowthLimit::Capacity),
            secrets: state.secrets.key_generation,
            is_deleted: state.removed.is_some(),
            budget: state.account().and_then(|it| it.budget),
            is_over_budget: state.is_over_budget(),
            suspension: state.account().and_then(|it| it.suspension.as_ref()).map(|it| it.scale.is_some()),
        }
    }
}

impl Recorded {
    pub(super) fn of(state: &State) -> Self {
        let instance =
            |lease: &LeaseInfo| Instance { at: lease.into(), release: serving(state, lease), has_failed: false };
        Self {
            settings: Settings::of(state),
            members: members(state),
            instances: state.leases().map(|lease| (lease.instance.number, instance(lease))).collect(),
            moves: BTreeSet::new(),
            unreplaced: BTreeSet::new(),
            inherited: 0,
        }
    }

    pub(super) fn has_placements_of(&self, state: &State) -> bool {
        self.members.keys().copied().eq(state.members().map(|it| it.replica))
            && self.instances.keys().copied().eq(state.leases().map(|it| it.instance.number))
    }

    pub(super) fn pass_over(&mut self, release: u64, secrets: u64) {
        (self.settings.release, self.settings.secrets) = (release, secrets);
    }

    pub(super) fn begin_epoch(&mut self) {
        self.unreplaced.clear();
        self.inherited = self.instances.keys().copied().max().unwrap_or(0);
    }
}

impl History {
    /// `command` is `None` for a recovery.
    pub(super) fn compare(&mut self, state: &State, command: Option<&Command>) {
        let (reason, replaced) = match command {
            Some(Command::Repair(repair)) => grounds(repair),
            _ => (Reason::Policy, None),
        };
        let is_tenants = |command: &Command| matches!(command, Command::Tenant { .. }) || Visit::is_carried_by(command);
        self.compare_settings(state, command.is_some_and(is_tenants));
        self.compare_moves(state);
        self.compare_members(state, reason, replaced);
        self.compare_leases(state, reason);
        for lease in state.leases() {
            self.compare_instance(state, lease);
        }
    }

    /// Returns whether this is news.
    pub(super) fn set_reachable(&mut self, state: &State, at: Location, is_reachable: bool) -> bool {
        if self.unreachable.contains(&at.node) != is_reachable {
            return false;
        }
        if is_reachable {
            self.unreachable.remove(&at.node);
            self.recorded.unreplaced.remove(&at.node);
            self.push(state.time, Change::NodeReturned(at));
            return true;
        }
        let lease = state.leases.on(at.node).filter(|it| it.retired.is_none() && state.policy.is_home(it.jurisdiction));
        let has_room = self.recorded.unreplaced.len() < state.leases.len();
        if has_room && lease.is_some_and(|it| it.instance.number > self.recorded.inherited) {
            self.recorded.unreplaced.insert(at.node);
        }
        self.unreachable.insert(at.node);
        self.push(state.time, Change::NodeLost(at));
        true
    }

    fn compare_settings(&mut self, state: &State, by_tenant: bool) {
        let new = Settings::of(state);
        let old = std::mem::replace(&mut self.recorded.settings, new);
        if new.scale != old.scale {
            self.recorded.unreplaced.clear();
        }
        let rolled_back_to = state.releases.current().info.rolled_back_to;
        let changes = [
            (new.release != old.release).then_some(Change::Deployed { release: new.release, rolled_back_to }),
            (by_tenant && new.scale != old.scale).then_some(Change::Scaled { min: new.scale.0, max: new.scale.1 }),
            (by_tenant && new.secrets != old.secrets).then_some(Change::SecretsChanged),
            (new.is_deleted != old.is_deleted).then_some(Change::Deleted),
            (new.budget != old.budget).then_some(Change::BudgetSet(new.budget)),
            (new.is_over_budget != old.is_over_budget).then_some(Change::BudgetReached(new.is_over_budget)),
            (new.suspension != old.suspension).then(|| suspension(state)),
            (!by_tenant && new.scale == old.scale && new.desired != old.desired)
                .then_some(Change::Autoscaled { from: old.desired, to: new.desired }),
            new.limit.filter(|_| new.limit != old.limit).map(Change::GrowthLimited),
        ];
        for change in changes.into_iter().flatten() {
            self.push(state.time, change);
        }
    }

    fn compare_moves(&mut self, state: &State) {
        let evictions = state.hosting.iter().flat_map(|it| &it.evictions);
        let evictions = evictions.filter(|(_, it)| it.replica.is_some() || it.instance.is_some());
        let evictions = evictions.map(|(node, it)| (*node, format!("evicted by {}", it.reason)));
        let before = std::mem::take(&mut self.recorded.moves);
        for (node, reason) in state.moves().map(|(it, node)| (node, it.reason.clone())).chain(evictions) {
            if self.recorded.moves.insert(node)
                && !before.contains(&node)
                && let Some(from) = state.location_of(node)
            {
                self.push(state.time, Change::MoveRequested { from, reason });
            }
        }
    }

    fn compare_members(&mut self, state: &State, reason: Reason, replaced: Option<ReplicaId>) {
        let recorded = self.recorded.members.iter().map(|(replica, (_, votes))| (*replica, *votes));
        if recorded.eq(state.members().map(|it| (it.replica, it.votes))) {
            return;
        }
        let before = std::mem::replace(&mut self.recorded.members, members(state));
        let replaces = replaced.and_then(|replica| before.get(&replica)).map(|(at, _)| at.clone());
        if let Some(at) = replaces.clone().filter(|_| reason == Reason::Down) {
            self.set_reachable(state, at, false);
        }
        for (at, _) in before.values().filter(|(at, _)| state.replica_of(at.node).is_none()) {
            self.push(state.time, Change::ReplicaRemoved(at.clone()));
        }
        for member in state.members() {
            let change = match (before.get(&member.replica), member.votes) {
                (None, false) => {
                    let is_read_replica = state.copies().any(|copy| copy.replica == member.replica);
                    Change::ReplicaAdded { at: member.into(), is_read_replica, replaces: replaces.clone(), reason }
                }
                (Some((_, false)), true) => {
                    let reachable = state.members.voters().filter(|it| !self.unreachable.contains(&it.node)).count();
                    Change::ReplicaPromoted {
                        at: member.into(),
                        reachable: reachable as u64,
                        wanted: state.policy.voters,
                    }
                }
                _ => continue,
            };
            self.push(state.time, change);
        }
    }

    fn compare_leases(&mut self, state: &State, reason: Reason) {
        if self.recorded.has_placements_of(state) {
            return;
        }
        let mut ended = std::mem::take(&mut self.recorded.instances);
        for lease in state.leases() {
            let known = ended.remove(&lease.instance.number);
            let instance = known.unwrap_or_else(|| Instance { at: lease.into(), release: None, has_failed: false });
            self.recorded.instances.insert(lease.instance.number, instance);
        }
        for (instance, Instance { at, release, .. }) in ended {
            if release.is_some() && state.removed.is_none() {
                let reason = if self.unreachable.contains(&at.node) { Reason::Down } else { reason };
                self.push(state.time, Change::InstanceStopped { at, instance, reason });
            }
        }
    }

    fn compare_instance(&mut self, state: &State, lease: &LeaseInfo) {
        let (instance, serving) = (lease.instance.number, serving(state, lease));
        let Some(known) = self.recorded.instances.get_mut(&instance) else { return };
        let (error, release) = match &lease.state {
            InstanceState::Failed(error) => (Some(error), None),
            _ => (lease.served.as_ref().and_then(|it| it.stuck.as_ref()), serving.or(known.release)),
        };
        let had_failed = std::mem::replace(&mut known.has_failed, error.is_some());
        let before = std::mem::replace(&mut known.release, release);
        if let Some(release) = release.filter(|_| release != before) {
            let is_new = before.is_none() && state.policy.is_home(lease.jurisdiction);
            let is_failover = is_new && self.recorded.unreplaced.pop_first().is_some();
            self.push(state.time, Change::InstanceStarted { at: lease.into(), instance, release, is_failover });
        }
        if let Some(error) = error.filter(|_| !had_failed).cloned() {
            self.push(state.time, Change::InstanceFailed { at: lease.into(), instance, error, serving });
        }
    }
}

fn members(state: &State) -> BTreeMap<ReplicaId, (Location, bool)> {
    state.members().map(|it| (it.replica, (it.into(), it.votes))).collect()
}

fn serving(state: &State, lease: &LeaseInfo) -> Option<u64> {
    let release = lease.served.as_ref().map_or(state.releases.current().info.number, |it| it.release);
    (lease.state == InstanceState::Running).then_some(release)
}

fn suspension(state: &State) -> Change {
    match state.account().and_then(|it| it.suspension.as_ref()) {
        Some(it) if it.scale.is_some() => Change::Suspended,
        Some(it) => Change::SuspensionAnnounced { from: it.from, reason: it.reason.clone() },
        None => Change::SuspensionLifted,
    }
}

/// Why a repair was made, and the member that it replaces.
fn grounds(repair: &Repair) -> (Reason, Option<ReplicaId>) {
    match repair {
        Repair::AddLearner { replaces, evidence, .. } | Repair::AddCopy { replaces, evidence, .. } => {
            (evidence.into(), *replaces)
        }
        Repair::EndLease { evidence, .. } | Repair::EndCopy { evidence, .. } => (evidence.into(), None),
        Repair::Promote { .. } | Repair::GrantLease { .. } | Repair::RetireLease { .. } => (Reason::Policy, None),
    }
}
