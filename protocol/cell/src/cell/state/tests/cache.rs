//! What purges an app's cache, and the appointment, pay and dismissal of its remote caches.

use std::time::Duration;

use bocage_base::{
    refusal::Code,
    resources::{Money, Price},
};
use bocage_membership::identity::Signed;

use super::{
    Story, definite,
    fixture::{self, Host},
    refusal,
};
use crate::cell::{
    Answer, Command, HostReport, Outcome, Query, Release, Role, TenantAction, TokenRole,
    cache::{Cache, DECLINED_FOR, Finding, LOST_CACHE_WAIT, Report, Settings},
    history::Location,
    state::rules::RULES_OF_CACHES,
};

fn abroad(operator: &str) -> Host {
    Host::new(operator, "Shanghai", "CN")
}

fn settings() -> Settings {
    Settings { at: vec![fixture::law("CN")], ..Settings::default() }
}

impl Story {
    fn caching() -> Self {
        Self::metered().by_the_newest_rules().with_cache()
    }

    fn with_cache(mut self) -> Self {
        self.redeploy(|it| settings().store(&mut it.env, &mut it.policy));
        self
    }

    fn with_remote(host: &Host) -> Self {
        let mut story = Self::caching();
        story.appoint(host).unwrap();
        story.reports(&Report::Found(host.node(), Finding::Willing)).unwrap();
        story
    }

    fn changed_release(&self, change: impl FnOnce(&mut Release)) -> TenantAction {
        let mut release = self.state.capture().release;
        change(&mut release);
        TenantAction::Release(release.into())
    }

    fn redeploy(&mut self, change: impl FnOnce(&mut Release)) {
        let outcome = self.tenant(self.changed_release(change));
        assert!(matches!(outcome, Outcome::Released(_)), "{outcome:?}");
    }

    fn cache_generation(&self) -> Option<u64> {
        let app = self.state.description();
        Cache::of(&app)?.generation(&app)
    }

    fn remote_operators(&self) -> Vec<String> {
        let cache = Cache::of(&self.state.description()).unwrap_or_default();
        cache.remotes.into_iter().map(|remote| remote.at.operator).collect()
    }

    fn paid_caches(&self) -> usize {
        let meters = self.state.account().unwrap().meters.values();
        meters.filter(|it| it.stopped.is_none() && it.tariff.item == Cache::ITEM).count()
    }

    fn cache_appointment(&self, host: &Host) -> Report {
        let country = host.certificate.open().unwrap().jurisdiction;
        let (purpose, policy) =
            (Cache::purpose(self.state.cell(), country), settings().remote_policy(self.state.policy(), country));
        let mut terms = host.terms(purpose, Role::Learn, self.state.tenant_id(), &policy);
        terms.expires = self.state.time() + Duration::from_mins(1);
        Report::Appoint(Box::new(host.candidate()), Signed::seal(&host.keys, &terms))
    }

    fn appoint(&mut self, host: &Host) -> Result<(), Code> {
        self.reports(&self.cache_appointment(host))
    }

    fn reports(&mut self, report: &Report) -> Result<(), Code> {
        self.reported_by(&self.host(0), report)
    }

    fn reported_by(&mut self, by: &Host, report: &Report) -> Result<(), Code> {
        let report = HostReport { cell: self.state.cell(), line: 1, action: report.action() };
        match self.apply(Command::Report(Signed::seal(&by.keys, &report))) {
            Outcome::Refused(refusal) => Err(refusal.code),
            _ => Ok(()),
        }
    }
}

#[test]
fn whatever_changes_the_pages_changes_the_generation() {
    type Change = fn(&mut Story);
    let cases: [(&str, Change, bool); 6] = [
        ("purge", |it| _ = it.tenant(Cache::purge()), true),
        ("deploy", |it| it.redeploy(|release| release.env.push(("Z".into(), "1".into()))), true),
        ("secrets", |it| _ = it.tenant(TenantAction::Secrets(it.sealed("new"))), true),
        ("time", |it| it.wait(Duration::from_secs(5)), false),
        ("write", |it| _ = it.tenant(TenantAction::Write(vec![fixture::set("default", "a", "b")])), false),
        ("remote cache", |it| it.appoint(&abroad("east")).unwrap(), false),
    ];
    for (name, change, is_purge) in cases {
        let mut story = Story::caching();
        let before = story.cache_generation().unwrap();
        change(&mut story);
        assert_eq!(story.cache_generation().unwrap() != before, is_purge, "{name}");
    }
}

#[test]
fn a_rollback_does_not_bring_back_an_earlier_generation() {
    let mut story = Story::caching();
    let (release, first) = (story.state.description().current, story.cache_generation());
    story.redeploy(|it| it.env.push(("Z".into(), "1".into())));
    let second = story.cache_generation();
    assert!(matches!(story.tenant(TenantAction::Rollback { to: release }), Outcome::Released(_)));
    assert!(![first, second, None].contains(&story.cache_generation()));
}

#[test]
fn a_stopped_or_removed_app_has_no_pages() {
    for action in [TenantAction::Scale { min: 0, max: 0 }, TenantAction::Remove] {
        let mut story = Story::with_remote(&abroad("east"));
        story.tenant(action);
        assert_eq!(story.cache_generation(), None);
    }
}

#[test]
fn a_purge_needs_a_cache_and_the_newest_rules() {
    definite(&refusal(Story::of(3).by_the_newest_rules().tenant(Cache::purge())), Code::Conflict);
    let mut old = Story::of(3).by_rules(RULES_OF_CACHES - 1).with_cache();
    assert_eq!(old.cache_generation(), None);
    old = old.by_the_newest_rules();
    assert!(old.cache_generation().is_some());
}

#[test]
fn a_deployer_purges_but_sends_no_traffic_abroad() {
    let mut story = Story::claimed();
    story.redeploy(|it| Settings::default().store(&mut it.env, &mut it.policy));
    let (viewer, deployer) = (story.role(TokenRole::Viewer), story.role(TokenRole::Deployer));
    definite(&refusal(story.signed_by(&viewer, Cache::purge())), Code::Unauthorised);
    assert_eq!(story.signed_by(&deployer, Cache::purge()), Outcome::Done);
    let widened = story.changed_release(|it| {
        Settings::remove(&mut it.env, &mut it.policy);
        settings().store(&mut it.env, &mut it.policy);
    });
    assert!(refusal(story.signed_by(&deployer, widened)).detail.contains("cache.at"));
}

#[test]
fn a_remote_cache_needs_a_listed_country_its_own_grant_and_a_voter() {
    let (mut story, east) = (Story::caching(), abroad("east"));
    assert_eq!(story.appoint(&Host::new("west", "Dallas", "US")), Err(Code::Conflict));
    assert_eq!(story.reported_by(&east, &story.cache_appointment(&east)), Err(Code::Unauthorised));
    let as_member = Report::Appoint(Box::new(east.candidate()), east.grant_to(&story.state, Role::Learn));
    assert_eq!(story.reports(&as_member), Err(Code::Unauthorised));
    assert_eq!((story.appoint(&east), story.appoint(&abroad("other"))), (Ok(()), Err(Code::Conflict)));
}

#[test]
fn a_remote_cache_is_no_member_and_is_paid_and_listed_once_it_accepts() {
    let (mut story, east) = (Story::caching(), abroad("east"));
    story.appoint(&east).unwrap();
    assert_eq!(story.paid_caches(), 0);
    story.reports(&Report::Found(east.node(), Finding::Willing)).unwrap();
    assert_eq!((story.paid_caches(), story.state.replica_of(east.node())), (1, None));

    story.redeploy(|it| Settings::remove(&mut it.env, &mut it.policy));
    assert_eq!((story.paid_caches(), Cache::of(&story.state.description())), (0, None));
    let Answer::Ledger(Some(ledger)) = story.state.answer(&Query::Ledger) else { unreachable!() };
    let tenures = ledger.0.replicas.iter().filter(|it| it.holder.site.0.ends_with(Location::OF_CACHE));
    assert_eq!(tenures.map(|it| (&it.holder.operator[..], it.until.is_some())).collect::<Vec<_>>(), [("east", true)]);
    assert!(story.incident_kinds().ends_with("cache_added cache_removed"), "{}", story.incident_kinds());
}

#[test]
fn a_remote_cache_obeys_requirements_now_and_later() {
    let east = abroad("east");
    let mut story = Story::with_remote(&east);
    story.redeploy(|it| it.policy.requires.get_or_insert_default().exclude_operators.push(east.operator.operator_id()));
    assert_eq!((story.remote_operators().len(), story.paid_caches()), (0, 0));
    assert_eq!((story.appoint(&east), story.appoint(&abroad("other"))), (Err(Code::Unplaceable), Ok(())));
}

#[test]
fn a_remote_cache_obeys_max_price_and_gives_way_to_the_app() {
    let dear = Host { price: Price { memory_gib_hour: 1_000_000_000, ..fixture::price() }, ..abroad("dear") };
    let limit = |minor| Some(Money { minor, currency: fixture::price().currency });
    let mut story = Story::with_remote(&abroad("east"));
    story.redeploy(|it| it.policy.max_price = limit(1_000_000));
    story.reports(&Report::Found(abroad("east").node(), Finding::Leaving)).unwrap();
    story.appoint(&dear).unwrap();
    story.redeploy(|it| it.policy.max_price = limit(10_000));
    assert_eq!(story.remote_operators().len(), 0);
    assert_eq!((story.appoint(&dear), story.appoint(&abroad("east"))), (Err(Code::Unplaceable), Ok(())));
}

#[test]
fn a_silent_cache_keeps_its_place_for_a_while_and_a_refusal_is_remembered() {
    let (east, other) = (abroad("east"), abroad("other"));
    let mut story = Story::with_remote(&east);
    story.reports(&Report::Found(east.node(), Finding::Silent)).unwrap();
    assert_eq!(story.appoint(&other), Err(Code::Conflict));
    story.wait(LOST_CACHE_WAIT);
    story.appoint(&other).unwrap();
    assert_eq!(story.remote_operators(), ["other"]);

    story.reports(&Report::Found(other.node(), Finding::Declining)).unwrap();
    assert_eq!(story.appoint(&other), Err(Code::Unplaceable));
    for _ in 0..DECLINED_FOR.as_secs() / 60 {
        story.wait(Duration::from_mins(1));
    }
    assert_eq!(story.appoint(&other), Ok(()));
}
