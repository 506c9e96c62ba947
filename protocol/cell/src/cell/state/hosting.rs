//! Applies hosts' reports, and the rules for sites, containers and volumes.

use bocage_base::{
    id::{NodeId, ReplicaId},
    refusal::Code,
};
use bocage_membership::identity::Signed;
use bocage_scheduling::placement::Policy;

use super::{Effects, RULES_OF_AUTHORITY, RULES_OF_HOSTING, Refusal, State, leases, no};
use crate::cell::{
    Annotation, Eviction, HostAction, HostReport, LeaseInfo, Member, Outcome, Placement, Release, Workload,
    deletion::Deletion, group_operation::Visit,
};

/// Annotations of one app.
const ANNOTATIONS_MAX: usize = 128;
/// Their keys and values together.
const ANNOTATIONS_BYTES_MAX: usize = 256 << 10;
/// Evictions that are remembered; the oldest is dropped.
const EVICTIONS_MAX: usize = 16;
/// Volumes of one app.
pub const VOLUMES_MAX: usize = 64;

/// Makes a policy what a replica of older rules decodes.
pub(super) fn downgrade(policy: &mut Policy, rules: u32) {
    policy.webhook.take_if(|_| rules < super::RULES_OF_EVENTS);
    policy.requires.take_if(|_| rules < super::RULES_OF_SOVEREIGNTY);
    if rules < super::RULES_OF_USAGE {
        (policy.cooldown_ms, policy.cron) = (None, Vec::new());
    }
    if rules < RULES_OF_HOSTING {
        (policy.needs, policy.volumes) = (None, Vec::new());
    }
}

/// Whether this can name a volume.
#[must_use]
pub fn is_volume_name(name: &str) -> bool {
    name.len() <= 63
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte))
}

pub(super) fn check_volumes(workload: &Workload, policy: &Policy) -> Result<(), Refusal> {
    let volumes = &policy.volumes;
    let total = volumes.iter().fold(0, |sum: u64, volume| sum.saturating_add(volume.size_bytes));
    let problem = if !policy.has_volumes() && volumes.is_empty() {
        return Ok(());
    } else if !matches!(workload, Workload::Container { .. }) {
        "an app with volumes must run containers: deploy this under another name"
    } else if policy.scale.max > 1 || !policy.away.is_empty() {
        "an app with volumes runs one instance, in its home: set max = 1 and remove `away`"
    } else if volumes.len() > VOLUMES_MAX {
        "the app has too many volumes: remove one with `bocage volumes rm`"
    } else if !volumes.iter().all(|it| is_volume_name(&it.name)) || !volumes.is_sorted_by(|a, b| a.name < b.name) {
        "volumes need valid, distinct names, in order"
    } else if !policy.has_volumes() || policy.replica.disk_bytes < total {
        "the policy does not reserve its volumes' space"
    } else {
        return Ok(());
    };
    Err(no(Code::Invalid, problem))
}

impl State {
    pub(super) fn report(&mut self, index: u64, signed: &Signed<HostReport>) -> Result<Effects, Refusal> {
        if self.rules < RULES_OF_HOSTING {
            return Err(no(Code::Unsupported, "some of the app's nodes are too old for this: upgrade them"));
        }
        let report = signed.open().map_err(|_| no(Code::Invalid, "a host's report cannot be read"))?;
        if matches!(report.action, HostAction::Vouch(_)) && self.rules < RULES_OF_AUTHORITY {
            return Err(no(Code::Invalid, "a host's report cannot be read"));
        }
        if matches!(report.action, HostAction::Object(_)) && self.rules < super::RULES_OF_SOVEREIGNTY {
            return Err(no(Code::Invalid, "a host's report cannot be read"));
        }
        if matches!(report.action, HostAction::Note(_) | HostAction::Reachability { .. } | HostAction::Endorse(_))
            && self.rules < super::RULES_OF_EVENTS
        {
            return Err(no(Code::Invalid, "a host's report cannot be read"));
        }
        let by = NodeId(signed.key().0);
        if let HostAction::Billing(action) = &report.action {
            return self.bill(by, &report, action);
        }
        if let HostAction::Annotate { key, value, .. } = &report.action
            && key == Visit::KEY
            && self.rules >= super::rules::RULES_OF_OPERATIONS
        {
            return self.take_visit(index, by, &report, value);
        }
        let member = self.members().find(|member| member.node == by).map(|member| &member.operator_name);
        let operator = member.or(self.leases.on(by).map(|lease| &lease.operator_name));
        let Some(operator) = operator.filter(|_| report.cell == self.cell) else {
            return Err(no(Code::Unauthorised, "the report is not from a node of this app"));
        };
        self.on_this_line(report.line)?;
        match report.action {
            HostAction::Billing(_) => unreachable!("handled above"),
            HostAction::Annotate { ref key, .. } if key == Deletion::KEY && self.rules >= super::RULES_OF_DELETION => {
                self.report_erasure(signed, &report).map(|()| Effects::head(Outcome::Done))
            }
            HostAction::Annotate { key, value, .. } if self.guards(&key) => self.report_to_guard(by, &key, value),
            HostAction::Note(_) | HostAction::Annotate { .. } if self.is_erased() => {
                Err(no(Code::Conflict, "the app was erased"))
            }
            HostAction::Note(note) => self.note(by, note),
            HostAction::Reachability { node, is_reachable } => self.observe(by, node, is_reachable),
            HostAction::Endorse(voters) => self.endorse(&voters, signed),
            HostAction::Vouch(node) => self.vouch(node, signed),
            HostAction::Object(objections) => self.object(by, objections),
            HostAction::Ready(replica) => {
                if self.joining().is_none_or(|(learner, _)| learner != replica) || self.node_of(replica) != Some(by) {
                    return Err(no(Code::Conflict, "this node is not joining the app"));
                }
                self.hosting.get_or_insert_default().ready = Some(replica);
                Ok(Effects::head(Outcome::Done))
            }
            HostAction::Evict(eviction) => {
                let reason = leases::cut(format!("{operator}: {}", eviction.reason));
                self.evict(by, Eviction { reason, ..eviction })
            }
            HostAction::Annotate { key, expected, value } => {
                self.write_record(key, expected, Annotation { version: index, by, value })
            }
        }
    }

    fn evict(&mut self, node: NodeId, eviction: Eviction) -> Result<Effects, Refusal> {
        if self.eviction(node).is_some_and(|before| before.made >= eviction.made) {
            return Err(no(Code::Conflict, "this node has made a later request"));
        }
        let evictions = &mut self.hosting.get_or_insert_default().evictions;
        evictions.remove(&node);
        let oldest = evictions.iter().min_by_key(|(_, eviction)| eviction.made).map(|(node, _)| *node);
        if let Some(oldest) = oldest.filter(|_| evictions.len() >= EVICTIONS_MAX) {
            evictions.remove(&oldest);
        }
        evictions.insert(node, eviction);
        Ok(Effects::head(Outcome::Done))
    }

    pub(super) fn annotate(&mut self, key: String, expected: u64, new: Annotation) -> Result<Effects, Refusal> {
        let version = self.hosting.as_ref().and_then(|it| it.annotations.get(&key)).map_or(0, |it| it.version);
        if version != expected {
            return Ok(Effects::quiet(Outcome::Conflict { version }));
        }
        let others = self.hosting.iter().flat_map(|it| &it.annotations).filter(|(other, _)| **other != key);
        let sizes: Vec<_> = others.chain([(&key, &new)]).map(|(key, it)| key.len() + it.value.len()).collect();
        if sizes.len() > ANNOTATIONS_MAX || sizes.iter().sum::<usize>() > ANNOTATIONS_BYTES_MAX {
            return Err(no(Code::Full, "the app's annotations are too large"));
        }
        let outcome = Outcome::Written { version: new.version, counters: Vec::new() };
        self.hosting.get_or_insert_default().annotations.insert(key, new);
        Ok(Effects::head(outcome))
    }

    fn eviction(&self, node: NodeId) -> Option<&Eviction> {
        self.hosting.as_ref()?.evictions.get(&node)
    }

    pub(in crate::cell) fn evicts_member(&self, member: &Member) -> bool {
        self.eviction(member.node).is_some_and(|it| it.replica == Some(member.replica))
            || self.upheld(Placement::Replica(member.replica), member.node).is_some()
            || self.is_named(member)
    }

    pub(super) fn evicts_lease(&self, lease: &LeaseInfo) -> bool {
        self.eviction(lease.node).is_some_and(|it| it.instance == Some(lease.instance.number))
            || self.upheld(Placement::Instance(lease.instance.number), lease.node).is_some()
            || self.is_of_named(lease)
            || self.moves_for_pause(lease)
    }

    /// Whether a learner has the data that is stored outside the log.
    pub(in crate::cell) fn holds_data(&self, learner: ReplicaId) -> bool {
        let is_ready = self.hosting.as_ref().is_some_and(|it| it.ready == Some(learner));
        !self.policy.uses_blobs() || (is_ready && !self.lacks_data(learner))
    }

    /// Whether a lost instance is replaced before its lease expires, even at `scale.max`.
    pub(in crate::cell) fn replaces_early(&self) -> bool {
        self.policy.uses_blobs() && self.policy.scale.max > 0
    }

    /// The release as it would be in force.
    pub(super) fn keeping_volumes(&self, release: Release) -> Result<Release, Refusal> {
        let policy = release.policy.keeping_volumes_of(&self.policy);
        check_volumes(&release.workload, &policy)?;
        self.check_volume_size(&policy, Some(&self.policy))?;
        Ok(Release { policy, ..release })
    }

    /// Records the founders when the app gets its first volume, and ends all leases but one on a voter.
    pub(super) fn begin_volumes(&mut self) {
        if !self.policy.has_volumes() || self.hosting.as_ref().is_some_and(|it| !it.volume_founders.is_empty()) {
            return;
        }
        let founders = self.heirs();
        self.leases.keep_only(founders.iter().map(|(_, node)| *node).find(|node| self.leases.on(*node).is_some()));
        let hosting = self.hosting.get_or_insert_default();
        (hosting.volume_founders, hosting.ready) = (founders, None);
        self.begin_volume_epochs();
    }
}
