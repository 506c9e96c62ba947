//! Orders for a restore, and the voters' reports on them.

use std::time::Duration;

use bocage_base::{
    codec::{self, Blob},
    id::ContentHash,
    refusal::Code,
};
use bocage_membership::identity::Signed;

use super::{
    State, Story, definite,
    fixture::{self, FOUNDED, Founding},
    refusal,
};
use crate::cell::{
    CellGenesis, Command, HostAction, HostReport, Outcome, Secrets, TenantAction,
    operation::{Data, Kind, Loaded, Operation, Order, Phase, RUNNER_SILENCE_MAX, Report, STAGING_KEPT, Step},
    state::rules::RULES_OF_OPERATIONS,
};

const SOURCE: ContentHash = ContentHash([5; 32]);
const CLAIM: Step = Step::Claim { chain: Some(1) };
const FINISH: Step = Step::Finish(Loaded { previous: None, missing: None });

fn live(rules: u32) -> Story {
    let mut story = Story::found(Founding::of(&fixture::hosts(3)));
    story.state = State::found(&CellGenesis { rules, ..story.founding.genesis() }).unwrap();
    story
}

fn staged() -> Story {
    let mut story = live(RULES_OF_OPERATIONS);
    assert_eq!(story.tenant(TenantAction::Scale { min: 0, max: 0 }), Outcome::Done);
    story.state.stage_operation(SOURCE);
    story
}

fn order(scale: Option<(u32, u32)>) -> Order {
    let data = Data::Backup { plan: SOURCE, key: "secret".into(), size_bytes: 9, until_ms: None, time: FOUNDED };
    Order { kind: Kind::Restore, source: SOURCE, release: 1, data, only: None, scale, secrets: None }
}

impl Story {
    fn operation(&self) -> Option<Operation> {
        Operation::of(&self.state.description())
    }

    fn order(&mut self, order: &Order) -> Outcome {
        self.tenant(Operation::action(Some(order)))
    }

    fn put_record(&mut self, voter: usize, key: &str, value: Blob) -> Outcome {
        let action = HostAction::Annotate { key: key.into(), expected: 0, value };
        let report = HostReport { cell: self.state.cell(), line: 1, action };
        self.apply(Command::Report(Signed::seal(&self.host(voter).keys, &report)))
    }

    /// Whether apply takes it.
    fn step(&mut self, voter: usize, step: Step) -> bool {
        let report = Report { id: self.operation().unwrap().id, step };
        matches!(self.put_record(voter, Report::KEY, codec::encode(&report)), Outcome::Written { .. })
    }

    fn instances_max(&self) -> u32 {
        self.state.policy().scale.max
    }
}

#[test]
fn a_new_app_starts_only_when_its_runner_has_finished() {
    let mut story = staged();
    assert_eq!(story.order(&order(Some((1, 2)))), Outcome::Done);
    assert!(!story.step(0, FINISH), "it has not claimed the copy");
    assert!(story.step(0, CLAIM) && !story.step(1, CLAIM) && !story.step(1, FINISH));
    story.wait(RUNNER_SILENCE_MAX);
    assert!(story.step(1, CLAIM) && !story.step(0, FINISH), "the silent runner is replaced");
    assert_eq!(story.instances_max(), 0);

    assert!(story.step(1, FINISH));
    let done = story.operation().unwrap();
    assert_eq!((done.phase, done.order.unwrap().data, story.instances_max()), (Phase::Done, Data::Present, 2));
    definite(&refusal(story.order(&order(Some((1, 2))))), Code::Conflict);
    assert_eq!((story.tenant(Operation::action(None)), story.operation()), (Outcome::Done, None));
}

#[test]
fn an_order_whose_data_is_present_starts_the_app_at_once() {
    let mut story = staged();
    assert_eq!(story.order(&Order { data: Data::Present, ..order(Some((1, 1))) }), Outcome::Done);
    assert_eq!((story.operation().unwrap().phase, story.instances_max()), (Phase::Done, 1));
}

#[test]
fn repeating_an_order_renews_it_and_another_is_refused_by_name() {
    let mut story = staged();
    story.order(&order(Some((1, 1))));
    story.step(0, CLAIM);
    let before = story.operation().unwrap();
    assert_eq!(story.order(&order(Some((1, 1)))), Outcome::Done);
    let after = story.operation().unwrap();
    assert_eq!((after.id, after.runner), (before.id, before.runner));

    let other = Order { source: ContentHash([6; 32]), ..order(Some((1, 1))) };
    let actions = [
        Operation::action(Some(&other)),
        Operation::action(Some(&order(None))),
        Operation::action(None),
        TenantAction::Scale { min: 1, max: 1 },
        TenantAction::Release(Box::new(story.founding.release.clone())),
    ];
    for action in actions {
        let refused = refusal(story.tenant(action));
        assert!(refused.detail.contains("unfinished restore") && refused.detail.contains("rm guestbook"), "{refused}");
    }
    definite(&refusal(story.order(&Order { release: 2, ..order(Some((1, 1))) })), Code::Conflict);
}

#[test]
fn a_failed_copy_can_be_ordered_again_and_an_abandoned_app_is_erased() {
    let mut story = staged();
    story.order(&order(Some((1, 1))));
    assert!(story.step(0, CLAIM) && story.step(0, Step::Fail { error: "damaged".into(), is_final: true }));
    assert_eq!((story.operation().unwrap().phase, story.instances_max()), (Phase::Failed, 0));
    assert_eq!(story.order(&order(Some((1, 1)))), Outcome::Done);
    assert!(story.step(2, CLAIM) && story.step(2, FINISH));
    story.wait(STAGING_KEPT);
    assert!(!story.step(0, Step::Expire), "a finished app never expires");

    let mut story = staged();
    story.wait(STAGING_KEPT.saturating_sub(Duration::from_secs(1)));
    assert!(!story.step(0, Step::Expire));
    story.wait(Duration::from_secs(1));
    assert!(story.step(0, Step::Expire) && story.state.description().is_erased());
}

#[test]
fn the_tenant_may_accept_a_staged_app_as_it_is_and_deleting_one_leaves_nothing_to_undelete() {
    let mut story = staged();
    let deploy = refusal(story.tenant(TenantAction::Release(Box::new(story.founding.release.clone()))));
    assert!(deploy.detail.contains("repeat its command"), "{deploy}");
    story.tenant(TenantAction::Scale { min: 1, max: 1 });
    assert_eq!(story.operation(), None);
    let mut story = staged();
    story.tenant(TenantAction::Remove);
    assert!(story.state.description().is_erased());
}

#[test]
fn a_restore_in_place_ends_with_a_cancellation_a_rollback_or_a_deletion() {
    for action in [Operation::action(None), TenantAction::Rollback { to: 1 }, TenantAction::Remove] {
        let mut story = live(RULES_OF_OPERATIONS);
        assert_eq!(story.order(&order(None)), Outcome::Done);
        let report = Report { id: story.operation().unwrap().id, step: FINISH };
        assert!(story.step(0, CLAIM));
        assert!(!matches!(story.tenant(action), Outcome::Refused(_)));
        assert!(story.operation().is_none_or(|operation| operation.phase == Phase::Failed));
        refusal(story.put_record(0, Report::KEY, codec::encode(&report)));
        assert!(!story.state.description().is_erased());
    }
}

#[test]
fn an_orders_secrets_are_set_with_the_data_and_overwrite_no_newer_ones() {
    let secrets = |value: &str| Secrets {
        key_generation: 1,
        own: "own".into(),
        values: vec![("PASSWORD".into(), value.into())],
        ..Secrets::default()
    };
    let damaged = Step::Fail { error: "damaged".into(), is_final: true };
    for (case, meanwhile, end, expected) in [
        ("it finishes", None, FINISH, secrets("restored")),
        ("it fails", None, damaged, Secrets::default()),
        ("they were set meanwhile", Some(secrets("newer")), FINISH, secrets("newer")),
    ] {
        let mut story = live(RULES_OF_OPERATIONS);
        let with_secrets = Order { secrets: Some(Box::new(secrets("restored"))), ..order(None) };
        assert_eq!(story.order(&with_secrets), Outcome::Done);
        assert!(story.step(0, CLAIM));
        assert_eq!(story.state.description().secrets, Secrets::default(), "{case}");
        if let Some(newer) = meanwhile {
            assert_eq!(story.tenant(TenantAction::Secrets(newer)), Outcome::Done);
        }

        assert!(story.step(0, end));
        assert_eq!(story.state.description().secrets, expected, "{case}");
        assert_eq!(story.operation().unwrap().order.unwrap().secrets, None, "{case}");
    }
}

#[test]
fn no_member_can_write_an_operation_and_older_rules_have_none() {
    let mut ordered = live(RULES_OF_OPERATIONS);
    ordered.order(&order(None));
    let forged = codec::encode(&ordered.operation().unwrap());
    for rules in [RULES_OF_OPERATIONS - 1, RULES_OF_OPERATIONS] {
        let mut story = live(rules);
        story.put_record(0, Operation::KEY, forged.clone());
        assert_eq!(story.operation(), None);
    }
    refusal(live(RULES_OF_OPERATIONS - 1).order(&order(None)));
}
