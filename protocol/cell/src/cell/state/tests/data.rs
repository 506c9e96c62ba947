//! Data reports, the recovery of volumes, and what a release may do to them.

use bocage_base::{codec, id::ReplicaId, refusal::Code, time::Timestamp};
use bocage_scheduling::placement::Volume;

use super::{Story, definite, fixture, refusal};
use crate::cell::{
    Base, Eviction, Evidence, HostAction, Outcome, Repair, Role, TenantAction,
    data::{
        Data, DataReport,
        DataState::{self, Behind, Copying, Current, Failed},
        Reported, VOLUME_BYTES_MAX, VolumeRecovery,
    },
};

fn story() -> Story {
    let mut story = Story::of(3).by_the_newest_rules();
    story.containers(Some(1_000), 2);
    story
}

fn copy(state: DataState, epoch: Option<u64>) -> DataReport {
    DataReport { state, has_leader: state == Current, position: epoch.map(|it| (it, 1, 1)), ..DataReport::default() }
}

fn action(member: u64, serial: u64, report: DataReport) -> HostAction {
    let members = [(ReplicaId(member), Reported { report, serial, ..Reported::default() })].into();
    HostAction::Annotate {
        key: Data::KEY.into(),
        expected: 0,
        value: codec::encode(&Data { members, ..Data::default() }),
    }
}

impl Story {
    pub(super) fn has_copy(&mut self, host: usize, report: DataReport) {
        let outcome = self.report(&self.host(host), action(host as u64 + 1, self.state.applied(), report));
        assert!(matches!(outcome, Outcome::Written { .. }), "{outcome:?}");
    }

    fn recover_from(&mut self, epoch: u64, host: usize) -> Outcome {
        self.tenant(VolumeRecovery::new(epoch, self.host(host).node()).action())
    }
}

#[test]
fn a_node_reports_only_on_its_own_copy_and_in_order() {
    let mut story = story();
    story.has_copy(0, copy(Current, Some(0)));
    definite(&refusal(story.report(&story.host(1), action(1, 99, copy(Failed, None)))), Code::Unauthorised);
    definite(&refusal(story.report(&story.host(0), action(1, 1, copy(Failed, None)))), Code::Conflict);
    assert_eq!(story.state.description().data().unwrap().of(ReplicaId(1)), Some(&copy(Current, Some(0))));
}

#[test]
fn volumes_are_recovered_once_from_a_copy_and_only_without_a_quorum() {
    let mut story = story();
    (0..3).for_each(|host| story.has_copy(host, copy(Current, Some(0))));
    story.has_copy(2, copy(Behind, Some(0)));
    definite(&refusal(story.recover_from(0, 2)), Code::Conflict);
    story.has_copy(1, copy(Copying, None));
    definite(&refusal(story.recover_from(0, 1)), Code::Conflict);
    assert_eq!(story.recover_from(0, 2), Outcome::Done);
    definite(&refusal(story.recover_from(0, 2)), Code::Conflict);

    let plan = story.state.description().volume_plan();
    assert_eq!((plan.epoch, plan.voters, plan.learners.len()), (1, [story.host(2).node()].into(), 2));
    assert_eq!(story.state.leases().count(), 0);
    story.has_copy(2, copy(Current, Some(1)));
    assert_eq!(story.state.description().volume_plan().voters.len(), 3);
}

#[test]
fn the_later_of_two_rival_recoveries_has_the_higher_volume_epoch() {
    let story = story();
    let epochs = [0, 1].map(|host| {
        let (by, now) = (story.host(host), Timestamp(story.state.time().0 + host as u64 * 1_000));
        let base = Base { node: by.node(), replica: ReplicaId(host as u64 + 1), term: 1, index: story.state.applied() };
        let papers = fixture::recovery(&story.state, base, &story.founding.tenant, &[], now);
        fixture::recovered(&story.state, papers, &by, now).unwrap().description().volume_epoch()
    });
    assert!(0 < epochs[0] && epochs[0] < epochs[1], "{epochs:?}");
}

#[test]
fn a_founder_that_has_had_a_copy_does_not_found_the_volumes_again() {
    let mut story = story();
    story.has_copy(0, copy(Current, Some(0)));
    story.has_copy(1, copy(Failed, None));
    let app = story.state.description();
    assert!(app.members.iter().map(|it| app.may_found_volumes(it)).eq([false, true, true]));
}

#[test]
fn volumes_from_older_rules_keep_their_epoch_and_their_size() {
    let mut story = Story::of(3).by_rules(24);
    story.containers(Some(VOLUME_BYTES_MAX + 1), 2);
    definite(&refusal(story.recover_from(1, 0)), Code::Invalid);
    let mut story = story.by_the_newest_rules();
    story.has_copy(0, copy(Current, Some(1)));
    assert_eq!(story.state.description().volume_epoch(), 1);
    assert_eq!(story.containers(None, 2), Outcome::Released(3));
    definite(&refusal(story.containers(Some(VOLUME_BYTES_MAX + 2), 2)), Code::Invalid);
}

#[test]
fn a_learner_is_redirected_only_with_evidence() {
    let (mut story, newcomer, replaces) = (story(), &fixture::hosts(4)[3], Some(ReplicaId(3)));
    let eviction = Eviction { replica: replaces, instance: None, reason: "why".into(), made: Timestamp(1) };
    story.report(&story.host(2), HostAction::Evict(eviction));
    let (candidate, grant) = (newcomer.candidate(), newcomer.grant_to(&story.state, Role::Learn));
    story.repair(Repair::AddLearner { replaces, evidence: Evidence::Policy, candidate, grant });
    let redirect = Repair::EndCopy { replica: ReplicaId(2), evidence: Evidence::Policy };
    definite(&refusal(story.repair(redirect.clone())), Code::Conflict);
    story.has_copy(1, copy(Failed, None));
    assert_eq!(story.repair(redirect), Outcome::Done);
    assert_eq!(story.state.joining(), Some((ReplicaId(4), Some(ReplicaId(2)))));
}

#[test]
fn a_rollback_neither_lowers_retention_nor_brings_back_a_deleted_volume() {
    let mut story = story();
    let keep = |story: &mut Story, snapshots| {
        let mut release = story.state.capture().release;
        release.policy.set_volume(Volume { name: "data".into(), size_bytes: 1_000, snapshots });
        story.tenant(TenantAction::Release(Box::new(release)));
    };
    keep(&mut story, 60);
    assert_eq!(story.tenant(TenantAction::Rollback { to: 2 }), Outcome::Released(4));
    assert_eq!(story.state.policy().volumes[0].snapshots, 60);
    keep(&mut story, 1);
    assert_eq!(story.state.policy().volumes[0].snapshots, 1);
    story.containers(Some(0), 0);
    definite(&refusal(story.tenant(TenantAction::Rollback { to: 2 })), Code::Conflict);
}

#[test]
fn three_reports_of_a_filling_volume_make_one_event_per_threshold() {
    let mut story = story();
    for (percent, events) in [(Some(80), 1), (Some(100), 2), (Some(85), 2), (None, 2), (Some(80), 3)] {
        let used_percent = percent.map(|it| ("data".into(), it)).into_iter().collect();
        let report = DataReport { used_percent, ..copy(Current, Some(0)) };
        (0..3).for_each(|host| story.has_copy(host, report.clone()));
        let all = story.state.events_after(0);
        assert_eq!(all.iter().filter(|it| it.change.incident_kind() == Some("volume_filling")).count(), events);
    }
}
