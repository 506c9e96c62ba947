//! Holds, terminations, trials, refusals and changes of billing hoster.

use std::time::Duration;

use bocage_base::{codec, refusal::Code};
use bocage_membership::identity::{NodeIdentity, Signed};

use super::{
    RULES_MAX, Story,
    bucket::bucket,
    definite,
    fixture::{FOUNDED, Host},
    refusal,
};
use crate::cell::{
    Command, HostAction, HostReport, Outcome, TenantAction,
    billing::{Action, Clauses, Terms, Trial},
    contract::{Contract, Directive, TERMINATION_MIN, Takedown, Update},
};

const MAY_HOLD: Clauses = Clauses { margin_basis_points: 0, may_hold: true, trial: None, operator_notice_ms: 0 };
/// Of the fixture's invites.
const NOTICE: Duration = Duration::from_mins(1);

fn hoster() -> Host {
    Host::new("hoster", "site", "FR")
}

impl Story {
    fn billed(mut self, clauses: Clauses) -> Self {
        assert_eq!(self.accepts(&hoster(), clauses), Outcome::Done);
        self
    }

    pub(super) fn accepts(&mut self, hoster: &Host, clauses: Clauses) -> Outcome {
        let mut sponsorship = hoster.sponsor(self.state.tenant_id());
        let (keys, certificate) = (hoster.keys.clone(), hoster.certificate.clone());
        let identity = NodeIdentity::new(keys, certificate, self.state.mesh(), FOUNDED).unwrap();
        sponsorship.invitation = clauses.seal(&identity, &sponsorship.invitation.open().unwrap());
        let (cell, serial) = (self.state.cell(), self.state.applied());
        let terms = Terms { cell, serial, voters: Vec::new(), budget: None, sponsorship: Some(sponsorship) };
        self.bills(hoster, Action::Agree(self.founding.tenant.mandate(&terms)))
    }

    pub(super) fn updates(&mut self, update: &Update) -> Outcome {
        self.updates_through(0, update)
    }

    fn updates_through(&mut self, voter: usize, update: &Update) -> Outcome {
        let action = HostAction::Annotate { key: Contract::KEY.into(), expected: 0, value: codec::encode(update) };
        self.apply(Command::Report(Signed::seal(
            &self.host(voter).keys,
            &HostReport { cell: self.state.cell(), line: 1, action },
        )))
    }

    /// A directive with each order that `orders` names. It claims that notice was given long ago.
    fn directive(&self, by: &Host, orders: &str) -> Update {
        let (tenant, now) = (self.state.tenant_id(), self.state.time());
        let hold =
            |app: &str| Signed::seal(&by.keys, &Takedown::hold(tenant, Some(app.into()), "phishing".into(), now));
        let directive = Directive {
            tenant,
            serial: now.0 + self.state.applied(),
            suspension: orders.contains("suspend").then(|| ("unpaid".into(), now - TERMINATION_MIN)),
            terminates: orders.contains("terminate"),
            holds: vec![hold(if orders.contains("hold") { self.state.app() } else { "another" })],
            is_trial_over: orders.contains("end trial"),
            certificate: Some(by.certificate.clone()),
            leaves: orders.contains("leave").then_some(now),
        };
        Update::Directive(Signed::seal(&by.keys, &directive))
    }

    /// Returns the app's maximum after the next round.
    fn is_ordered(&mut self, orders: &str) -> u32 {
        let outcome = self.updates(&self.directive(&hoster(), orders));
        assert!(matches!(outcome, Outcome::Written { .. }), "{outcome:?}");
        self.passes(Duration::ZERO)
    }

    fn passes(&mut self, time: Duration) -> u32 {
        self.wait(time);
        self.round(&[0; 2]);
        self.state.policy().scale.max
    }

    pub(super) fn incident_kinds(&self) -> String {
        self.state.events_after(0).iter().filter_map(|it| it.change.incident_kind()).collect::<Vec<_>>().join(" ")
    }
}

#[test]
fn only_the_billing_hoster_holds_and_only_if_the_invite_said_so() {
    assert_eq!(Story::metered().billed(Clauses::default()).is_ordered("hold"), 20);
    let mut story = Story::metered().billed(MAY_HOLD);
    definite(&refusal(story.updates(&story.directive(&story.host(0), "hold"))), Code::Unauthorised);
    let replayed = story.directive(&hoster(), "hold");
    assert_eq!(story.is_ordered("hold"), 0);
    definite(&refusal(story.tenant(TenantAction::Scale { min: 1, max: 1 })), Code::Conflict);
    definite(&refusal(story.accepts(&story.host(1), Clauses::default())), Code::Conflict);
    assert_eq!(story.is_ordered(""), 20);
    definite(&refusal(story.updates(&replayed)), Code::Conflict);
    assert_eq!(story.incident_kinds(), "held hold_lifted");
}

#[test]
fn the_scale_survives_holds_and_suspensions_in_any_order() {
    for (first, last) in [("hold", "hold"), ("hold", "suspend"), ("suspend", "hold"), ("suspend", "suspend")] {
        let mut story = Story::metered().billed(MAY_HOLD);
        let scale = story.state.policy().scale;
        for orders in [first, "hold suspend", last] {
            assert_eq!((story.is_ordered(orders), story.state.capture().release.policy.scale), (0, scale));
        }
        story.is_ordered("");
        assert_eq!(story.state.policy().scale, scale);
    }
}

#[test]
fn a_bucket_keeps_a_gateway_when_suspended_but_not_when_held() {
    let mut story = bucket(RULES_MAX).billed(MAY_HOLD);
    assert_eq!(["suspend", "hold suspend", "suspend"].map(|it| story.is_ordered(it)), [1, 0, 1]);
}

#[test]
fn an_established_app_gets_its_notice_and_thirty_days_whatever_the_hoster_claims() {
    let mut story = Story::metered().billed(MAY_HOLD);
    story.is_ordered("terminate");
    story.passes(TERMINATION_MIN * 2);
    story.is_ordered("suspend terminate");
    story.is_ordered("");
    story.passes(TERMINATION_MIN * 2);
    assert_eq!((story.is_ordered("suspend terminate"), story.passes(NOTICE)), (20, 0));
    story.passes(TERMINATION_MIN.saturating_sub(NOTICE));
    story.wait(NOTICE);
    story.round(&[0]);
    assert_eq!(story.state.removed(), None, "one clock is not enough");
    story.round(&[0; 2]);
    assert!(story.state.removed().is_some() && story.statement(&[0; 3]).is_final);
    assert_eq!(story.incident_kinds(), "termination_scheduled termination_scheduled terminated");
}

#[test]
fn each_billing_hoster_gets_the_statements_of_its_own_period() {
    let (mut story, next) = (Story::metered().billed(MAY_HOLD), Host::new("next", "site", "DE"));
    assert_eq!(story.accepts(&next, Clauses { margin_basis_points: 500, ..MAY_HOLD }), Outcome::Done);
    for expected in [("hoster".to_owned(), 0), ("next".to_owned(), 500)] {
        let statement = story.statement(&[1; 3]);
        let margin = statement.clauses().margin_basis_points;
        assert_eq!((statement.billing_hoster.unwrap().operator, margin), expected);
    }
    definite(&refusal(story.updates(&story.directive(&hoster(), "hold"))), Code::Unauthorised);

    story.accepts(&hoster(), MAY_HOLD);
    story.updates(&story.directive(&next, "hold"));
    story.statement(&[1; 3]);
    assert_eq!(story.incident_kinds(), "transferred held", "a hold cancels a transfer that is under way");
}

#[test]
fn a_trial_limits_growth_until_it_ends() {
    let trial = Some(Trial { memory_bytes: 128 << 20, ..Trial::default() });
    let mut story = Story::metered().billed(Clauses { trial, ..MAY_HOLD });
    assert_eq!(story.tenant(TenantAction::Scale { min: 2, max: 9 }), Outcome::Done);
    definite(&refusal(story.tenant(TenantAction::Scale { min: 3, max: 9 })), Code::Conflict);
    story.is_ordered("end trial");
    story.accepts(&hoster(), Clauses { trial, ..MAY_HOLD });
    assert_eq!(story.tenant(TenantAction::Scale { min: 3, max: 9 }), Outcome::Done);
}

#[test]
fn a_refusal_is_recorded_once_and_stops_no_other_node() {
    let mut story = Story::metered();
    let (tenant, app, now) = (story.state.tenant_id(), story.state.app().to_owned(), story.state.time());
    let update = |app: &str, reason: Option<&str>, made| {
        Update::Refusal(
            "edge".into(),
            Signed::seal(&hoster().keys, &Takedown::refusal(tenant, app.into(), reason.map(Into::into), made)),
        )
    };
    definite(&refusal(story.updates(&update("another", Some("spam"), now))), Code::Invalid);
    for (reason, made) in [(Some("spam"), now), (Some("spam"), now), (None, now + NOTICE)] {
        story.updates(&update(&app, reason, made));
        assert_eq!(story.state.policy().scale.max, 20);
    }
    definite(&refusal(story.updates(&update(&app, Some("spam"), now))), Code::Conflict);
    assert_eq!(story.incident_kinds(), "refused refusal_lifted");
}

#[test]
fn any_node_of_the_billing_hoster_gives_orders_from_rules_30_on() {
    let rebuilt = Host::new("hoster", "another site", "FR");
    let mut story = Story::metered().billed(MAY_HOLD);
    story.updates(&story.directive(&rebuilt, "hold"));
    assert_eq!(story.passes(Duration::ZERO), 0);
    let borrowed = Host { keys: Host::new("thief", "site", "FR").keys, ..rebuilt.clone() };
    definite(&refusal(story.updates(&story.directive(&borrowed, ""))), Code::Unauthorised);

    let mut older = bucket(RULES_MAX - 1).billed(MAY_HOLD);
    definite(&refusal(older.updates(&older.directive(&rebuilt, "hold"))), Code::Unauthorised);
    definite(&refusal(older.updates(&Update::Excluded(hoster().operator.operator_id()))), Code::Invalid);
}

#[test]
fn an_app_whose_hoster_is_gone_can_always_transfer() {
    for is_excluded in [true, false] {
        let (mut story, next) = (Story::metered().billed(MAY_HOLD), Host::new("next", "site", "DE"));
        story.is_ordered("hold suspend");
        assert_eq!(story.passes(NOTICE), 0);
        if is_excluded {
            let report = Update::Excluded(hoster().operator.operator_id());
            story.updates_through(0, &report);
            definite(&refusal(story.accepts(&next, MAY_HOLD)), Code::Conflict);
            story.updates_through(1, &report);
        } else {
            story.is_ordered("hold suspend leave");
        }
        assert_eq!(story.accepts(&next, MAY_HOLD), Outcome::Done);
        story.statement(&[1; 3]);
        assert_eq!(story.passes(NOTICE), 20);
        // Each of the story's directives dates its hold anew.
        assert_eq!(story.incident_kinds().replace("held ", ""), "hoster_gone transferred");
        definite(&refusal(story.updates(&story.directive(&story.host(0), "suspend"))), Code::Unauthorised);
    }
}

#[test]
fn the_hosts_of_an_app_without_a_hoster_can_give_notice_but_not_hold_it() {
    let mut story = Story::metered().billed(MAY_HOLD);
    story.is_ordered("leave");
    let stranger = Host::new("stranger", "site", "FR");
    definite(&refusal(story.updates(&story.directive(&stranger, "suspend"))), Code::Unauthorised);
    story.updates(&story.directive(&story.host(1), "hold suspend"));
    assert_eq!((story.passes(Duration::ZERO), story.passes(NOTICE)), (20, 0));
    story.is_ordered("");
    definite(&refusal(story.updates(&story.directive(&story.host(1), "suspend"))), Code::Unauthorised);
}
