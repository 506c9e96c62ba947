//! A release and its secrets take effect together, and are undone together.

use bocage_base::{
    codec,
    id::{ContentHash, ReplicaId},
    refusal::Code,
};
use bocage_scheduling::placement::Policy;

use super::{Story, definite, refusal};
use crate::cell::{
    Command, Eviction, Evidence, HostAction, Outcome, Repair, Role, Secrets, State, TenantAction, fixture,
    history::Incident,
    rollout::{Ceiling, Intent, Observation, Observations, Phase, Revision, Rollout},
};

/// Release 1 was serving when the cell reached the newest rules.
fn serving() -> Story {
    let mut story = Story::of(3).by_rules(23);
    story.serves();
    story.by_the_newest_rules()
}

impl Story {
    fn rollout(&self) -> Rollout {
        State::decode(&self.state.encode()).unwrap().description().rollout().unwrap()
    }

    fn serves(&mut self) {
        self.apply(self.host(0).serving(&self.state, self.state.applied(), self.state.description().current, None));
    }

    fn intends(&mut self, intent: Intent, action: TenantAction) -> Outcome {
        let (op, tenant) = (self.op(), &self.founding.tenant);
        let command = tenant.sign(Some(self.state.cell()), op, self.state.time(), action).open().unwrap();
        self.apply(Command::Tenant { signed: intent.sign(&tenant.keys, command), receipts: Vec::new() })
    }

    fn rolls_out(&mut self, intent: Intent, change: fn(&mut Policy)) -> Outcome {
        let mut release = self.founding.release.clone();
        change(&mut release.policy);
        self.intends(intent, TenantAction::Release(Box::new(release)))
    }

    pub(super) fn sealed(&self, value: &str) -> Secrets {
        Secrets {
            key_generation: self.state.secrets.key_generation + 1,
            wraps: vec![(self.host(0).node(), value.into())],
            own: value.into(),
            values: vec![("KEY".into(), value.into())],
        }
    }

    fn stages(&mut self, value: &str) -> Intent {
        let secrets = self.sealed(value);
        let hash = ContentHash::of(&codec::encode(&secrets));
        self.intends(Intent { stages: true, ..Intent::default() }, TenantAction::Secrets(secrets));
        Intent { secrets: Some(hash), file_secrets: vec!["KEY".into()], ..Intent::default() }
    }

    fn fails(&mut self, rollout: Rollout) -> Outcome {
        let value = codec::encode(&Rollout { phase: Phase::Failed("no".into()), ..rollout });
        self.report(&self.host(1), HostAction::Annotate { key: Rollout::KEY.into(), expected: 0, value })
    }

    fn incidents(&self) -> Vec<Incident> {
        self.state.events_after(0).iter().filter_map(|it| it.change.incident()).collect()
    }
}

fn larger(policy: &mut Policy) {
    policy.instance.cpu_millis += 1;
}

#[test]
fn a_failure_restores_the_last_healthy_pair_after_any_number_of_changes() {
    let mut story = serving();
    let good = story.stages("good");
    assert_eq!((story.rollout().phase, &story.state.secrets), (Phase::Healthy, &Secrets::default()));
    story.rolls_out(good, |_| {});
    story.serves();
    story.tenant(TenantAction::Scale { min: 1, max: 7 });
    for _ in 0..12 {
        let bad = story.stages("bad");
        story.rolls_out(bad, larger);
    }
    let failing = story.rollout();
    assert_eq!((failing.target, failing.can_revert), (Revision::new(14, 13), true));
    story.fails(failing.clone());
    let app = story.state.description();
    assert_eq!((app.release().unwrap().rolled_back_to, app.releases.len()), (Some(2), 10));
    assert_eq!((&app.secrets.own[..], app.secrets.key_generation, app.policy.scale.max), (&b"good"[..], 14, 7));
    definite(&refusal(story.fails(failing)), Code::Conflict);
    story.serves();
    definite(&refusal(story.fails(story.rollout())), Code::Conflict);
}

#[test]
fn failed_deploys_leave_the_history_before_working_releases() {
    for (rules, has_first) in [(29, false), (30, true)] {
        let mut story = Story::of(3).by_rules(rules);
        story.serves();
        story.rolls_out(Intent::default(), |it| it.instance.cpu_millis += 2);
        story.serves();
        for _ in 0..20 {
            story.rolls_out(Intent::default(), larger);
            story.fails(story.rollout());
            story.serves();
        }
        let numbers: Vec<_> = story.state.description().releases.iter().map(|it| it.number).collect();
        assert_eq!(numbers.starts_with(&[1, 2]), has_first, "{numbers:?}");
        assert!(numbers.ends_with(&[41, 42]) && numbers.len() == 10, "{numbers:?}");
    }
}

#[test]
fn failed_deploys_displace_at_most_three_of_ten_working_releases() {
    let mut story = serving();
    for _ in 2..=10 {
        story.rolls_out(Intent::default(), |_| {});
        story.serves();
    }
    for _ in 0..20 {
        story.rolls_out(Intent::default(), larger);
        story.fails(story.rollout());
        story.serves();
        let numbers: Vec<_> = story.state.description().releases.iter().map(|it| it.number).collect();
        assert!((4..=10).all(|working| numbers.contains(&working)), "{numbers:?}");
    }
}

#[test]
fn a_first_release_that_never_started_is_marked_once_it_is_replaced() {
    for (starts, is_marked) in [(true, false), (false, true)] {
        let mut story = Story::of(3).by_the_newest_rules();
        story.state.begin_first_rollout(&story.founding.genesis().release).unwrap();
        story.fails(story.rollout());
        if starts {
            story.serves();
        }
        story.rolls_out(Intent::default(), larger);
        let marks = story.state.releases.iter().map(|it| it.provenance.as_ref().unwrap().was_reverted);
        assert_eq!(marks.collect::<Vec<_>>(), [is_marked, false]);
    }
}

#[test]
fn a_release_records_a_short_commit_under_the_newest_rules() {
    for (rules, commit, is_recorded) in
        [(30, "a".repeat(64), true), (30, "a".repeat(65), false), (29, "a".into(), false)]
    {
        let mut story = serving();
        story.state.rules = rules;
        story.rolls_out(Intent { commit: Some(commit.clone()), ..Intent::default() }, larger);
        let recorded = story.state.releases.current().provenance.clone().unwrap().commit;
        assert_eq!(recorded, is_recorded.then_some(commit), "rules {rules}");
    }
}

#[test]
fn a_release_never_takes_effect_without_its_secrets() {
    let mut story = serving();
    let (first, second) = (story.stages("one"), story.stages("two"));
    definite(&refusal(story.rolls_out(first, larger)), Code::Conflict);
    story.tenant(TenantAction::Secrets(story.sealed("three")));
    definite(&refusal(story.rolls_out(second, larger)), Code::Conflict);
}

#[test]
fn only_the_lease_holder_confirms_new_secrets() {
    let mut story = serving();
    story.tenant(TenantAction::Secrets(story.sealed("one")));
    story.serves();
    assert_eq!((story.rollout().phase, story.rollout().has_old_client), (Phase::Starting, true));
    let observation = Observation { started: Some(Revision::new(1, 1)), ..Observation::default() };
    let value = codec::encode(&Observations { instances: [(1, (1, observation))].into() });
    let action = HostAction::Annotate { key: Observations::KEY.into(), expected: 0, value };
    definite(&refusal(story.report(&story.host(1), action.clone())), Code::Unauthorised);
    story.report(&story.host(0), action.clone());
    assert_eq!(story.rollout().phase, Phase::Healthy);
    definite(&refusal(story.report(&story.host(0), action)), Code::Conflict);
}

#[test]
fn neither_a_move_nor_a_revert_is_reverted() {
    let mut story = serving();
    story.rolls_out(Intent::default(), |it| it.home = vec![fixture::law("CH")]);
    assert!(!story.rollout().can_revert);
    story.rolls_out(Intent::default(), larger);
    story.fails(story.rollout());
    story.fails(story.rollout());
    assert_eq!((story.rollout().target.release, story.rollout().phase), (4, Phase::Failed("no".into())));
    story.tenant(TenantAction::Secrets(story.sealed("a repair")));
    assert!(!story.rollout().can_revert);
}

#[test]
fn a_file_secret_stays_one_until_it_is_deleted() {
    let mut story = serving();
    let intent = story.stages("one");
    story.rolls_out(intent, larger);
    story.rolls_out(Intent { file_secrets: vec!["OTHER".into()], ..Intent::default() }, larger);
    story.tenant(TenantAction::Rollback { to: 1 });
    story.serves();
    story.tenant(TenantAction::Secrets(Secrets { key_generation: 2, ..Secrets::default() }));
    assert_eq!(story.rollout().file_secrets, ["OTHER"]);
    story.fails(story.rollout());
    assert_eq!(story.state.capture().file_secrets(), ["KEY", "OTHER"]);
}

#[test]
fn the_ceiling_limits_instances_and_never_replicas() {
    let (mut story, newcomer) = (serving(), &fixture::hosts(4)[3]);
    let ceiling = Some(Ceiling::new(1, fixture::price().currency, story.state.policy().instance));
    story.rolls_out(Intent { ceiling, ..Intent::default() }, |_| {});
    let [grant, as_learner] = [Role::Instance, Role::Learn].map(|role| newcomer.grant_to(&story.state, role));
    let lease = Repair::GrantLease { candidate: newcomer.candidate(), grant, relieves: None };
    definite(&refusal(story.repair(lease.clone())), Code::Unplaceable);
    let replaces = Some(ReplicaId(3));
    let eviction = Eviction { replica: replaces, instance: None, reason: String::new(), made: fixture::FOUNDED };
    story.report(&story.host(2), HostAction::Evict(eviction));
    let (evidence, candidate) = (Evidence::Policy, newcomer.candidate());
    assert_eq!(story.repair(Repair::AddLearner { replaces, evidence, candidate, grant: as_learner }), Outcome::Done);
    story.rolls_out(Intent::default(), |it| it.max_price = crate::quantity::monthly_price("9000 EUR/month").ok());
    assert_eq!(story.repair(lease), Outcome::Done);
}

#[test]
fn a_rise_by_a_fifth_is_an_event_and_an_overlap_is_not() {
    let (mut story, host) = (serving(), &fixture::hosts(2)[1]);
    story.rolls_out(Intent::default(), larger);
    let grant = host.grant_to(&story.state, Role::Instance);
    story.repair(Repair::GrantLease { candidate: host.candidate(), grant, relieves: None });
    assert_eq!(story.incidents(), []);
    story.tenant(TenantAction::Scale { min: 2, max: 2 });
    story.serves();
    assert!(matches!(story.incidents()[..], [Incident::RateRose { from, to, .. }] if to * 5 >= from * 6));
}

#[test]
fn a_repeated_report_is_one_event_and_older_rules_ignore_intents() {
    let (mut story, restored) = (serving(), Incident::Restored { snapshot: 1, volume: None, previous: 2 });
    for _ in 0..2 {
        story.report(&story.host(0), restored.report());
    }
    assert_eq!(story.incidents(), [restored]);
    let mut old = Story::of(3).by_rules(23);
    old.stages("at once");
    assert_eq!((old.state.secrets.key_generation, old.state.rollouts.is_none()), (1, true));
}

#[test]
fn a_deployers_failure_does_not_undo_the_tenants_change() {
    for is_resizing in [false, true] {
        let mut story = serving();
        story.tenant(story.founding.tenant.claim(&story.state));
        let (deployer, mut release) = (story.role(crate::cell::TokenRole::Deployer), story.founding.release.clone());
        if is_resizing {
            story.rolls_out(Intent::default(), larger);
            larger(&mut release.policy);
        }
        release.env.push(("BROKEN".into(), "yes".into()));
        story.signed_by(&deployer, TenantAction::Release(Box::new(release.clone())));
        story.fails(story.rollout());
        assert_eq!(story.rollout().reverts.is_empty(), is_resizing);
        assert_eq!(story.state.policy.instance, release.policy.instance);
    }
}
