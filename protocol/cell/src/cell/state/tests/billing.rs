//! Accrual, statements, budgets and suspensions.

use std::time::Duration;

use bocage_base::{refusal::Code, resources::Money};
use bocage_membership::identity::Signed;
use bocage_scheduling::placement::Policy;

use super::{
    RULES_MAX, State, Story, definite,
    fixture::{self, Host, Party},
    refusal,
};
use crate::cell::{
    CellGenesis, Command, HostAction, HostReport, InstanceState, Outcome, TenantAction,
    billing::{Account, Action, Reading, Statement, Terms, Vote},
};

/// An hour of the fixture's instance, in millionths of a cent.
const INSTANCE_HOUR: u64 = 56_250;

impl Story {
    pub(super) fn metered() -> Self {
        let story = Self::of(3);
        let state = State::found(&CellGenesis { rules: RULES_MAX, ..story.founding.genesis() }).unwrap();
        Self { state, ..story }.with_meters()
    }

    fn with_meters(mut self) -> Self {
        self.apply(self.host(0).renewal(&self.state, 1, InstanceState::Running));
        assert_eq!(self.bills(&self.host(0), Action::Open), Outcome::Done);
        self
    }

    pub(super) fn bills(&mut self, by: &Host, action: Action) -> Outcome {
        let report = HostReport { cell: self.state.cell(), line: 1, action: HostAction::Billing(Box::new(action)) };
        self.apply(Command::Report(Signed::seal(&by.keys, &report)))
    }

    fn account(&self) -> &Account {
        self.state.account().unwrap()
    }

    /// The first voters report these hours more on each running meter.
    pub(super) fn round(&mut self, hours: &[u64]) {
        let account = self.account().clone();
        let vote = Vote { round: account.round + 1, wall: self.state.time(), is_due: false };
        for (voter, hours) in hours.iter().enumerate() {
            let running = account.meters.iter().filter(|(_, it)| it.stopped.is_none());
            let totals_ms = running.map(|(number, it)| (*number, it.accrued_ms + hours * 3_600_000)).collect();
            let reading = Action::Read(Reading { vote, totals_ms });
            assert_eq!(self.bills(&self.host(voter), reading.clone()), Outcome::Done);
            definite(&refusal(self.bills(&self.host(voter), reading)), Code::Conflict);
        }
    }

    pub(super) fn statement(&mut self, hours: &[u64]) -> Statement {
        self.bills(&self.host(0), Action::Request);
        self.round(hours);
        self.bills(&self.host(0), Action::Draft);
        for voter in [self.host(0), self.host(1)] {
            let signature = Action::Sign(self.account().draft.as_ref().unwrap().0.attest(&voter.identity()));
            assert_eq!(self.bills(&voter, signature.clone()), Outcome::Done);
            definite(&refusal(self.bills(&voter, signature)), Code::Conflict);
        }
        self.account().last.as_ref().unwrap().1.verify().unwrap()
    }

    fn agrees(&mut self, by: &Party, serial: u64, budget: Option<Money>, hoster: Option<&Host>) -> Outcome {
        let sponsorship = hoster.map(|it| it.sponsor(by.tenant_id()));
        let terms = Terms { cell: self.state.cell(), serial, voters: Vec::new(), budget, sponsorship };
        self.bills(&Host::new("relay", "site", "FR"), Action::Agree(by.mandate(&terms)))
    }

    fn doubles_the_instance(&mut self, max_price: Option<Money>) -> Outcome {
        let old = self.state.policy();
        let policy = Policy { instance: old.instance.plus(&old.instance), max_price, ..old.clone() };
        self.apply(fixture::releasing(&self.state, &self.founding.voters, policy))
    }
}

fn cost(statement: &Statement, item: &str) -> u64 {
    statement.lines.iter().filter(|it| it.tariff.item == item).map(|it| it.amount_micros).sum()
}

fn cents(minor: u64, code: &str) -> Option<Money> {
    code.parse().ok().map(|currency| Money { minor, currency })
}

#[test]
fn only_time_that_a_quorum_reports_is_billed() {
    for hours in [&[100, 9_000, 100][..], &[0, 100, 100], &[9_000, 100]] {
        assert_eq!(cost(&Story::metered().statement(hours), "instance"), INSTANCE_HOUR);
    }
    definite(&refusal(Story::metered().bills(&Host::new("other", "site", "FR"), Action::Request)), Code::Unauthorised);
    definite(&refusal(Story::of(3).by_rules(20).bills(&fixture::hosts(1)[0], Action::Open)), Code::Invalid);
}

#[test]
fn more_statements_cost_no_more_and_none_follows_the_final_one() {
    let mut story = Story::metered();
    let parts = [1, 1, 98].map(|hours| cost(&story.statement(&[hours; 3]), "instance"));
    assert_eq!(parts.iter().sum::<u64>(), INSTANCE_HOUR);
    story.round(&[100; 3]);
    story.tenant(TenantAction::Remove);
    let last = story.statement(&[5; 3]);
    assert_eq!((last.id.number, last.is_final, cost(&last, "instance")), (4, true, INSTANCE_HOUR));
    definite(&refusal(story.bills(&story.host(0), Action::Request)), Code::Conflict);
}

#[test]
fn a_release_changes_the_cost_from_then_on_also_under_a_grant_from_before_billing() {
    for (mut story, rounding) in [(Story::metered(), 0), (Story::of(3).by_the_newest_rules().with_meters(), 4)] {
        story.round(&[100; 3]);
        definite(&refusal(story.doubles_the_instance(cents(85, "EUR"))), Code::Unplaceable);
        assert_eq!(story.doubles_the_instance(None), Outcome::Released(2));
        assert!(cost(&story.statement(&[100; 3]), "instance").abs_diff(3 * INSTANCE_HOUR) <= rounding);
    }
}

#[test]
fn volumes_cost_their_size_on_each_replica() {
    let mut story = Story::metered();
    for gibibytes in [1, 5] {
        assert!(matches!(story.containers(Some(gibibytes << 30), 3), Outcome::Released(_)));
        assert_eq!(cost(&story.statement(&[100; 3]), "volume"), 3 * gibibytes * fixture::price().disk_gib_hour);
    }
}

#[test]
fn a_used_budget_stops_growth_until_the_next_month() {
    let mut story = Story::metered();
    let tenant = story.founding.tenant.clone();
    definite(&refusal(story.agrees(&Party::tenant("other"), 1, None, None)), Code::Unauthorised);
    definite(&refusal(story.agrees(&tenant, 1, cents(10, "USD"), None)), Code::Invalid);
    assert_eq!(story.agrees(&tenant, 2, cents(10, "EUR"), None), Outcome::Done);
    definite(&refusal(story.agrees(&tenant, 1, None, None)), Code::Conflict);
    story.statement(&[100; 3]);
    assert!(!story.state.is_over_budget());
    story.round(&[20; 3]);
    definite(&refusal(story.doubles_the_instance(None)), Code::Conflict);
    definite(&refusal(story.tenant(TenantAction::Scale { min: 2, max: 2 })), Code::Conflict);
    assert_eq!(story.tenant(TenantAction::Scale { min: 1, max: 1 }), Outcome::Done);
    story.later(Duration::from_hours(20 * 24), story.host(0).renewal(&story.state, 2, InstanceState::Running));
    story.statement(&[1; 3]);
    assert_eq!(story.tenant(TenantAction::Scale { min: 2, max: 2 }), Outcome::Done);
}

#[test]
fn only_the_billing_hoster_suspends_and_only_after_its_notice() {
    let (mut story, hoster) = (Story::metered(), Host::new("hoster", "site", "FR"));
    let (tenant, scale) = (story.founding.tenant.clone(), story.state.policy().scale);
    let notice = || Action::Suspend { serial: 1, reason: Some("unpaid".into()) };
    assert_eq!(story.agrees(&tenant, 1, None, Some(&hoster)), Outcome::Done);
    definite(&refusal(story.bills(&story.host(0), notice())), Code::Unauthorised);
    assert_eq!(story.bills(&hoster, notice()), Outcome::Done);
    definite(&refusal(story.agrees(&tenant, 2, None, None)), Code::Conflict);
    story.round(&[0; 3]);
    story.wait(Duration::from_mins(2));
    story.round(&[0]);
    assert_eq!(story.state.policy().scale, scale, "one clock is not enough");
    story.round(&[0; 2]);
    assert_eq!((story.state.policy().scale.max, story.state.capture().release.policy.scale), (0, scale));
    definite(&refusal(story.tenant(TenantAction::Rollback { to: 1 })), Code::Conflict);
    story.bills(&hoster, Action::Suspend { serial: 2, reason: None });
    assert_eq!(story.state.policy().scale, scale);
    definite(&refusal(story.bills(&hoster, notice())), Code::Conflict);
}
