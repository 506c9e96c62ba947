//! A bucket's reservation, bill and protection.

use std::time::Duration;

use bocage_base::{codec, refusal::Code, time::Timestamp};
use bocage_membership::identity::Signed;
use bocage_scheduling::capacity::Capabilities;

use super::{
    State, Story, definite,
    fixture::{self, Founding},
    refusal,
};
use crate::cell::{
    CellGenesis, Command, DataBatch, HostAction, HostReport, Outcome, TenantAction, Write,
    billing::{Action, Item},
    bucket::BucketRetention,
    data::Data,
    state::{BUCKET_BYTES_KEY, BUCKET_STORE, RULES_OF_BUCKETS, RULES_OF_INTEGRITY},
};

fn size(mib: u64) -> Vec<Write> {
    let value = (mib << 20).to_string().as_str().into();
    vec![Write::Set { store: BUCKET_STORE.into(), key: BUCKET_BYTES_KEY.into(), value }]
}

pub(super) fn bucket(rules: u32) -> Story {
    let mut founding = Founding::of(&fixture::hosts(3));
    founding.release.policy.needs = Some(Capabilities::BLOBS | Capabilities::BUCKET);
    let mut story = Story::found(founding);
    story.state = State::found(&CellGenesis { rules, ..story.founding.genesis() }).unwrap();
    report(&mut story);
    story
}

fn report(story: &mut Story) {
    let report = HostReport { cell: story.state.cell(), line: 1, action: HostAction::Billing(Box::new(Action::Open)) };
    assert_eq!(story.apply(Command::Report(Signed::seal(&story.host(0).keys, &report))), Outcome::Done);
}

fn store(story: &mut Story, mib: u64) {
    let (op, instance) = (story.op(), story.state.leases().next().unwrap().instance);
    let batch = DataBatch { cell: instance.cell, line: 1, writer: 1, instance, generation: 1, op, writes: size(mib) };
    assert!(matches!(story.apply(Command::Data(Signed::seal(&story.host(0).keys, &batch))), Outcome::Written { .. }));
}

/// In MiB. The release and the index add one to the bill.
fn reserved_and_billed(story: &Story) -> (u64, u64) {
    let mut meters = story.state.account().unwrap().meters.values();
    let meter = meters.find(|it| it.stopped.is_none() && it.tariff.item == Item::Storage.name()).unwrap();
    let reserved = story.state.policy().replica.disk_bytes - story.founding.release.policy.replica.disk_bytes;
    (reserved >> 20, meter.tariff.resources.disk_bytes >> 20)
}

#[test]
fn the_reservation_and_the_bill_follow_the_stored_bytes() {
    let mut story = bucket(RULES_OF_BUCKETS);
    for (mib, followed) in [(4_000, 4_000), (100, 100), (110, 100)] {
        store(&mut story, mib);
        assert_eq!(reserved_and_billed(&story), (followed, followed + 1));
    }
    report(&mut story);
    assert_eq!(reserved_and_billed(&story), (110, 111));
    assert_eq!(story.tenant(TenantAction::Rollback { to: 1 }), Outcome::Released(2));
    assert_eq!(reserved_and_billed(&story), (110, 111));
}

#[test]
fn older_rules_know_no_buckets() {
    let mut story = bucket(RULES_OF_BUCKETS - 1);
    store(&mut story, 100);
    assert_eq!(reserved_and_billed(&story), (0, 1));
}

#[test]
fn a_tenant_can_neither_edit_the_index_nor_deploy_over_it() {
    let mut story = bucket(RULES_OF_BUCKETS);
    definite(&refusal(story.tenant(TenantAction::Write(size(0)))), Code::Invalid);
    definite(&refusal(story.containers(None, 3)), Code::Conflict);
}

fn annotate(story: &mut Story, voter: usize, key: &str, value: codec::Blob) {
    let action = HostAction::Annotate { key: key.into(), expected: 0, value };
    let report = HostReport { cell: story.state.cell(), line: 1, action };
    story.apply(Command::Report(Signed::seal(&story.host(voter).keys, &report)));
}

#[test]
fn the_bill_follows_the_median_of_the_voters_measurements() {
    let mut story = bucket(RULES_OF_INTEGRITY);
    store(&mut story, 9_000);
    for (serial, (voter, mib, billed)) in (1..).zip([(0, 9_000, 0), (1, 100, 100), (2, 102, 102), (0, 0, 100)]) {
        let mut data = Data::default();
        let own = data.members.entry(story.state.replica_of(story.host(voter).node()).unwrap()).or_default();
        (own.serial, own.report.object_bytes) = (serial, Some(mib << 20));
        annotate(&mut story, voter, Data::KEY, codec::encode(&data));
        assert_eq!(reserved_and_billed(&story), (billed, billed + 1));
    }
}

#[test]
fn only_the_tenant_changes_the_retention_and_only_in_order() {
    let (mut story, usual) = (bucket(RULES_OF_INTEGRITY), BucketRetention::default());
    let none = BucketRetention { period: Duration::ZERO, purged: Timestamp(u64::MAX), ..usual };
    annotate(&mut story, 0, BucketRetention::KEY, codec::encode(&none));
    let op = story.op();
    story.refused(fixture::Party::tenant("other").command(&story.state, op, none.action()));
    assert_eq!(story.state.description().bucket_retention(), Some(usual));

    assert_eq!(story.tenant(none.action()), Outcome::Done);
    let expected = BucketRetention { serial: 1, purged: story.state.time(), ..none };
    definite(&refusal(story.tenant(usual.action())), Code::Conflict);
    assert_eq!(story.state.description().bucket_retention(), Some(expected));
    definite(&refusal(bucket(RULES_OF_INTEGRITY - 1).tenant(none.action())), Code::Invalid);
}
