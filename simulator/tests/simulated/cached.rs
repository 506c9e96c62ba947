//! An app's remote cache is found, replaced and paid, while nodes crash.
//!
//! Pages are not modelled. The first node that is appointed refuses the app, and any other takes it on.

use std::cell::RefCell;

use bocage_protocol::{
    app::{
        Action, Controller as _, View,
        internal::cache::{CheckIns, Warden},
    },
    cell::{Description, Release, fixture::law},
    command::Command,
    identity::NodeIdentity,
    internal::cache::{Cache, Finding, Settings},
    time::Now,
};
use bocage_simulator::{Cores, Options, run_with};

use crate::{
    bucketed::{self, Bucketed, Part},
    common::{fault, parsed},
};

thread_local! {
    static NEWEST: RefCell<Option<Description>> = RefCell::default();
}

#[derive(Default)]
struct Voter(Warden);

impl Part for Voter {
    fn configure(release: &mut Release) {
        (release.policy.needs, release.policy.home) = (None, vec![law("FR")]);
        Settings { at: vec![law("CN")], ..Settings::default() }.store(&mut release.env, &mut release.policy);
    }

    fn look(&mut self, me: &NodeIdentity, app: &Description, now: Now) -> Option<Vec<Command>> {
        NEWEST.with_borrow_mut(|newest| {
            if newest.as_ref().is_none_or(|it| it.applied < app.applied) {
                *newest = Some(app.clone());
            }
        });
        let cache = Cache::of(app)?;
        assert!(cache.remotes.len() <= 1 && app.members.iter().all(|member| member.jurisdiction == law("FR")));
        let finding = if cache.declined.is_empty() { Finding::Declining } else { Finding::Willing };
        let check_ins: CheckIns = cache.remotes.iter().map(|it| (it.at.node, (now.instant, finding))).collect();
        let Action::Write(write) = self.0.step(&View::new(app, me.node(), now, true), &check_ins) else { return None };
        Some(vec![bucketed::report(me, app, write.action())])
    }
}

fn replaces_and_pays(seed: u64) {
    let crash = |n: u64| fault(2 + n * 9 + seed % 7, 1 + seed % 4, "crash", "who = { any = 1 }");
    // The cached app is deployed whenever this one is tried, so both need the same home.
    let scenario = parsed(&format!(
        "name = 'cache'\nduration_s = 40\nsettle_s = 80\nworkload = {{ clients = 0 }}\n\
         app = [{{ name = 'shop', home = ['FR'] }}]\n\
         population = [{{ jurisdiction = 'FR', operators = 4 }}, {{ jurisdiction = 'CN', operators = 2 }}]\n{}",
        (0..3).map(crash).collect::<String>()
    ));
    let (report, _) =
        run_with::<Bucketed<Voter>>(&scenario, seed, &Options { cores: Cores::One, ..Options::default() });
    assert_eq!(report.violations, [], "seed {seed}");
    let app = NEWEST.take().unwrap_or_else(|| panic!("seed {seed}: the app was not deployed"));
    let cache = Cache::of(&app).unwrap();
    let ([remote], [(declined, _)]) = (&cache.remotes[..], &cache.declined[..]) else {
        panic!("seed {seed}: {cache:?}")
    };
    assert!(remote.has_accepted && remote.at.jurisdiction == law("CN"), "seed {seed}: {cache:?}");
    assert_ne!(remote.at.operator_id, *declined, "seed {seed}");
    let meters = app.account().unwrap().meters.values().filter(|it| it.tariff.item == Cache::ITEM);
    let paid: Vec<_> = meters.filter(|it| it.accrued_ms > 0).map(|it| it.tariff.node).collect();
    assert_eq!(paid, [remote.at.node], "seed {seed}");
}

#[test]
fn a_remote_cache_that_refuses_is_replaced_and_only_its_successor_is_paid() {
    replaces_and_pays(1);
}

mod slow {
    #[test]
    #[ignore = "takes minutes"]
    fn a_remote_cache_is_replaced_in_fifty_seeds() {
        (2..52).for_each(super::replaces_and_pays);
    }
}
