//! A coded bucket's holders are found, replaced and paid, while nodes crash and the gateway's voter lies about them.
//!
//! Shards are not modelled. Holders 1 and 2 have lost theirs, and any other has them.

use std::{cell::RefCell, collections::BTreeSet};

use bocage_protocol::{
    app::{
        Action, Controller as _, View,
        shards::{Findings, Seen, ShardReporter},
    },
    cell::{
        Description, Release,
        shards::{COLD_AFTER_VARIABLE, HolderFault, Shards},
    },
    command::Command,
    identity::NodeIdentity,
    metering::Order,
    time::Now,
};
use bocage_simulator::{Cores, Options, run_with};

use crate::{
    bucketed::{self, Bucketed, Part},
    common::{fault, parsed},
};

const SLOT_BYTES: u64 = 100 << 20;

thread_local! {
    static NEWEST: RefCell<Option<Description>> = RefCell::default();
}

#[derive(Default)]
struct Voter(ShardReporter);

impl Part for Voter {
    fn configure(release: &mut Release) {
        release.env = vec![(COLD_AFTER_VARIABLE.into(), "0".into())];
    }

    fn look(&mut self, me: &NodeIdentity, app: &Description, now: Now) -> Option<Vec<Command>> {
        NEWEST.with_borrow_mut(|newest| {
            if newest.as_ref().is_none_or(|it| it.applied < app.applied) {
                *newest = Some(app.clone());
            }
        });
        let (shards, lies) =
            (app.shards()?, app.leases.iter().any(|it| it.node == me.node() && it.instance.number == 1));
        assert!(shards.holders.is_empty() || (0..6).all(|slot| (1..=2).contains(&shards.of_slot(slot).count())));
        let mut findings = Findings::default();
        findings.slot_bytes = if lies { SLOT_BYTES * 9 } else { SLOT_BYTES };
        for holder in &shards.holders {
            let is_lost = lies || holder.number <= 2;
            findings
                .holders
                .insert(holder.at.node, if is_lost { Seen::Faulty(HolderFault::Missing) } else { Seen::Complete });
        }
        let mut commands =
            Vec::from_iter(app.account()?.last.as_ref().map(|(id, _)| Command::Meter(Order::Stored(*id))));
        if let Action::Write(write) = self.0.step(&View::new(app, me.node(), now, true), &Some(findings)) {
            commands.push(bucketed::report(me, app, write.action()));
        }
        Some(commands)
    }
}

/// The bucket at the end, in a mesh of so many operators in two countries.
fn run(operators: u64, seed: u64) -> (Description, Shards) {
    let crash = |n: u64| fault(2 + n * 9 + seed % 7, 1 + seed % 4, "crash", "who = { any = 1 }");
    let scenario = parsed(&format!(
        "name = 'shards'\nduration_s = 40\nsettle_s = 80\nworkload = {{ clients = 0 }}\napp = [{{ name = 'shop' }}]\n\
         population = [{{ jurisdiction = 'FR', operators = 4 }}, {{ jurisdiction = 'DE', operators = {} }}]\n{}",
        operators - 4,
        (0..3).map(crash).collect::<String>()
    ));
    let (report, _) =
        run_with::<Bucketed<Voter>>(&scenario, seed, &Options { cores: Cores::One, ..Options::default() });
    assert_eq!(report.violations, [], "seed {seed}");
    let app = NEWEST.take().expect("the bucket was deployed");
    (app.clone(), app.shards().unwrap())
}

fn replaces_and_pays(seed: u64) {
    let (app, shards) = run(11, seed);
    let operators: BTreeSet<_> = shards.holders.iter().map(|it| it.at.operator_id).collect();
    assert!(shards.holders.iter().map(|it| it.number).eq(3..=8), "seed {seed}: {shards:?}");
    assert_eq!((operators.len(), shards.slot_bytes), (6, SLOT_BYTES), "seed {seed}");
    let meters = app.account().unwrap().meters.values().filter(|it| it.tariff.item == Shards::ITEM);
    assert!(meters.clone().all(|it| it.tariff.resources.disk_bytes == SLOT_BYTES), "seed {seed}");
    let paid = meters.filter(|it| it.stopped.is_none() && it.accrued_ms > 0).map(|it| it.tariff.operator_id);
    assert_eq!(paid.collect::<BTreeSet<_>>(), operators, "seed {seed}");
}

#[test]
fn lost_holders_are_replaced_and_the_others_paid() {
    replaces_and_pays(1);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn coding_needs_seven_operators() {
    assert_eq!([6, 7].map(|operators| run(operators, 1).1.holders.len() >= 6), [false, true]);
}

mod slow {
    #[test]
    #[ignore = "takes minutes"]
    fn lost_holders_are_replaced_in_a_hundred_seeds() {
        (2..102).for_each(super::replaces_and_pays);
    }
}
