//! Containers, volumes and hosts' reports.

use bocage_base::{
    id::{ContentHash, ReplicaId},
    refusal::Code,
    time::Timestamp,
};
use bocage_membership::identity::Signed;
use bocage_scheduling::{capacity::Capabilities, placement::Volume};

use super::{
    Story, definite,
    fixture::{self, Host},
    refusal,
};
use crate::cell::{Command, Eviction, Evidence, HostAction, HostReport, Outcome, Repair, Role, TenantAction, Workload};

impl Story {
    pub(super) fn containers(&mut self, volume: Option<u64>, receipts: usize) -> Outcome {
        let mut release = self.founding.release.clone();
        release.workload = Workload::containers(ContentHash([7; 32]), 3 << 30);
        release.policy.needs = Some(Capabilities::BLOBS | Capabilities::AMD64);
        if let Some(size_bytes) = volume {
            release.policy.set_volume(Volume { name: "data".into(), size_bytes, snapshots: 7 });
        }
        let receipts = (0..receipts).map(|n| self.host(n).receipt(&release.workload)).collect();
        let (op, action) = (self.op(), TenantAction::Release(Box::new(release)));
        let signed = self.founding.tenant.sign(Some(self.state.cell()), op, self.state.time(), action);
        self.apply(Command::Tenant { signed, receipts })
    }

    pub(super) fn report(&mut self, by: &Host, action: HostAction) -> Outcome {
        self.apply(Command::Report(Signed::seal(&by.keys, &HostReport { cell: self.state.cell(), line: 1, action })))
    }

    pub(super) fn repair(&mut self, repair: Repair) -> Outcome {
        self.apply(Command::Repair(Box::new(repair)))
    }
}

#[test]
fn containers_need_new_rules_and_a_quorum_of_receipts() {
    definite(&refusal(Story::of(3).by_rules(18).containers(None, 3)), Code::Unsupported);
    let mut story = Story::of(3).by_the_newest_rules();
    definite(&refusal(story.containers(None, 1)), Code::Conflict);
    assert_eq!(story.containers(None, 2), Outcome::Released(2));
}

#[test]
fn only_an_explicit_removal_takes_a_volume_away() {
    let mut story = Story::of(3).by_the_newest_rules();
    let base = story.state.policy().replica.disk_bytes;
    let held = |story: &Story| {
        (story.state.policy().volumes.first().map(|it| it.size_bytes), story.state.policy().replica.disk_bytes - base)
    };
    story.containers(None, 2);
    definite(&refusal(story.containers(Some(2_000), 0)), Code::Conflict);
    for volume in [Some(2_000), Some(1_000), None] {
        assert!(matches!(story.containers(volume, 2), Outcome::Released(_)));
        assert_eq!(held(&story), (Some(2_000), 2_000));
    }
    assert_eq!(story.tenant(TenantAction::Rollback { to: 2 }), Outcome::Released(6));
    assert_eq!((held(&story), story.state.policy().scale.max), ((Some(2_000), 2_000), 1));
    definite(&refusal(story.tenant(TenantAction::Rollback { to: 1 })), Code::Invalid);
    definite(&refusal(story.tenant(TenantAction::Scale { min: 1, max: 2 })), Code::Invalid);
    story.containers(Some(0), 0);
    assert_eq!(held(&story), (None, 0));
}

#[test]
fn a_new_writer_is_a_voter_and_ends_the_last_lease() {
    let mut story = Story::of(3).by_the_newest_rules();
    story.containers(Some(1_000), 2);
    let hosts = fixture::hosts(4);
    let grant = |story: &Story, host: &Host| Repair::GrantLease {
        candidate: host.candidate(),
        grant: host.grant_to(&story.state, Role::Instance),
        relieves: None,
    };
    definite(&refusal(story.repair(grant(&story, &hosts[3]))), Code::Unplaceable);
    assert_eq!(story.repair(grant(&story, &hosts[1])), Outcome::Done);
    assert!(story.state.leases().map(|it| (it.node, it.instance.number)).eq([(hosts[1].node(), 2)]));
}

#[test]
fn an_evicted_voter_leaves_once_its_successor_has_the_data() {
    let mut story = Story::of(3).by_the_newest_rules();
    story.containers(None, 2);
    let (leaver, newcomer, learner, leaves) = (story.host(2), &fixture::hosts(4)[3], ReplicaId(4), Some(ReplicaId(3)));
    let add = Repair::AddLearner {
        replaces: leaves,
        evidence: Evidence::Policy,
        candidate: newcomer.candidate(),
        grant: newcomer.grant_to(&story.state, Role::Learn),
    };
    let evict =
        HostAction::Evict(Eviction { replica: leaves, instance: None, reason: "spam".into(), made: Timestamp(1) });
    story.report(&story.host(1), evict.clone());
    definite(&refusal(story.repair(add.clone())), Code::Conflict);
    assert_eq!(story.report(&leaver, evict.clone()), Outcome::Done);
    definite(&refusal(story.report(&leaver, evict)), Code::Conflict);
    assert_eq!(story.repair(add), Outcome::Done);
    story.apply(newcomer.support(&story.state, learner, super::RULES_MAX));
    story.apply(newcomer.anchor(&story.state));
    definite(&refusal(story.report(&leaver, HostAction::Ready(learner))), Code::Conflict);
    definite(&refusal(story.repair(Repair::Promote { learner, leaves })), Code::Conflict);
    story.report(newcomer, HostAction::Ready(learner));
    assert_eq!(story.repair(Repair::Promote { learner, leaves }), Outcome::Done);
}

#[test]
fn annotations_are_swapped_by_the_apps_nodes_only() {
    let mut story = Story::of(3).by_the_newest_rules();
    let put = |expected, bytes| HostAction::Annotate { key: "k".into(), expected, value: vec![0; bytes].into() };
    definite(&refusal(story.report(&fixture::hosts(4)[3], put(0, 1))), Code::Unauthorised);
    let Outcome::Written { version, .. } = story.report(&story.host(0), put(0, 1)) else { panic!("not written") };
    assert_eq!(story.report(&story.host(1), put(0, 1)), Outcome::Conflict { version });
    definite(&refusal(story.report(&story.host(1), put(version, 1 << 20))), Code::Full);
}

#[test]
fn a_placement_moves_while_a_quorum_objects_or_its_own_node_does_for_the_cap() {
    use crate::cell::{Cause, Objection, Objections, Placement};
    let (mut story, hosts) = (Story::of(3).by_the_newest_rules(), fixture::hosts(4));
    let action = |cause: Option<Cause>, made| {
        let objection = |cause| Objection { placement: Placement::Replica(ReplicaId(1)), cause, reason: "why".into() };
        HostAction::Object(Objections { against: cause.map(objection).into_iter().collect(), made: Timestamp(made) })
    };
    let (cap, claim) = (Some(Cause::Cap), Some(Cause::Claim));
    let steps =
        [(1, claim, false), (2, cap, false), (2, claim, true), (1, None, false), (0, cap, true), (0, None, false)];
    for (made, (by, cause, moves)) in (1..).zip(steps) {
        assert_eq!(story.report(&hosts[by], action(cause, made)), Outcome::Done);
        assert_eq!(story.state.should_bring_home(story.state.members().next().unwrap()), moves, "step {made}");
        assert_eq!(story.state.description().moves().count(), usize::from(moves));
    }
    definite(&refusal(story.report(&hosts[1], action(claim, 1))), Code::Conflict);
    definite(&refusal(story.report(&hosts[3], action(claim, 9))), Code::Unauthorised);
    definite(&refusal(Story::of(3).by_rules(21).report(&hosts[0], action(cap, 1))), Code::Invalid);
}

#[test]
fn a_leader_cannot_bring_in_an_excluded_operator() {
    let (mut story, hosts) = (Story::of(3).by_the_newest_rules(), fixture::hosts(5));
    let excluded = hosts[3].candidate().certificate.open().unwrap().operator_id();
    story.founding.release.policy.requires.get_or_insert_default().exclude_operators.push(excluded);
    assert_eq!(story.containers(None, 2), Outcome::Released(2));
    let grant = |story: &Story, host: &Host| Repair::GrantLease {
        candidate: host.candidate(),
        grant: host.grant_to(&story.state, Role::Instance),
        relieves: None,
    };
    definite(&refusal(story.repair(grant(&story, &hosts[3]))), Code::Unplaceable);
    assert_eq!(story.repair(grant(&story, &hosts[4])), Outcome::Done);
}
