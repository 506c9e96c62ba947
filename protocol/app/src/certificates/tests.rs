use std::time::Duration;

use super::*;
use crate::{
    Action, Controller as _,
    testing::{Case, World, at, wait},
};

fn names(text: &str) -> Vec<String> {
    text.split_whitespace().map(Into::into).collect()
}

fn facts() -> Facts {
    Facts::new(Vec::new(), names("a b"), true)
}

fn certificate(text: &str, source: Source, expires: u64) -> Certificate {
    let pem = SealedKey::new(format!("{text} {expires}").as_str().into(), BTreeMap::new());
    Certificate::new(names(text), pem, source, "CA".into(), at(0)..at(expires), NodeId([0; 32]))
}

fn edit(world: &mut World, change: impl FnOnce(&mut Certificates)) {
    let mut all = Certificates::of(&world.app);
    change(&mut all);
    world.put(&all);
}

fn issued(world: &mut World, text: &str, source: Source) {
    edit(world, |all| all.install(certificate(text, source, 900)));
}

fn ordered(world: &mut World, by: NodeId, age: u64) {
    edit(world, |all| all.set_order(by, at(0) - Duration::from_secs(age), BTreeMap::new()));
}

fn failures(text: &str, stage: Stage) -> BTreeMap<String, Failure> {
    names(text).iter().map(|name| Certificates::default().failure(name, stage, "no route", |_| at(30))).collect()
}

fn prove(text: &str) -> Action<Task> {
    Action::Run(Task::Prove(names(text)))
}

fn checked(unproven: &str) -> (World, Issuer) {
    let (mut world, mut issuer) = (World::new(), Issuer::default());
    assert_eq!(world.settle(&mut issuer, &facts()), prove("a b"));
    issuer.finished(Outcome::Checked(failures(unproven, Stage::Proof)));
    (world, issuer)
}

fn ended(outcome: Outcome) -> (World, Issuer) {
    let (mut world, mut issuer) = checked("");
    assert_eq!(world.settle(&mut issuer, &facts()), Action::Run(Task::Order(names("a b"))));
    issuer.finished(outcome);
    (world, issuer)
}

#[test]
fn an_attempt_begins_when_a_name_is_due_and_nobody_orders() {
    let cases: &[Case<Action<Task>>] = &[
        ("no certificate", |_| {}, prove("a b")),
        ("a valid one", |it| issued(it, "a b", Source::Acme), wait(600)),
        ("a new name joins the old", |it| issued(it, "a", Source::Acme), prove("a b")),
        ("an upload stays", |it| issued(it, "a", Source::Uploaded), prove("b")),
        ("backing off", |it| edit(it, |all| all.failures = failures("a b", Stage::Ca)), wait(30)),
        ("another member orders", |it| ordered(it, it.node(1), 599), wait(2)),
        ("for too long", |it| ordered(it, it.node(1), 600), prove("a b")),
        ("a former member orders", |it| ordered(it, NodeId([9; 32]), 0), prove("a b")),
        ("its own order from before a restart", |it| ordered(it, it.node(0), 0), prove("a b")),
        ("a deleted app", |it| it.app.removed = Some(at(0)), Action::Idle),
    ];
    for (name, change, expected) in cases {
        let mut world = World::new();
        change(&mut world);
        assert_eq!(world.settle(&mut Issuer::default(), &facts()), *expected, "{name}");
    }
}

#[test]
fn a_follower_takes_over_from_an_unreachable_leader_one_group_at_a_time() {
    let (mut world, mut issuer, facts) = (World::new(), Issuer::default(), Facts::new(names("z"), names("a"), false));
    let leader = world.node(1);
    world.app.leader = Some(leader);
    ordered(&mut world, leader, 0);
    assert_eq!(world.settle(&mut issuer, &facts), wait(2));
    world.second = 2;
    assert_eq!(world.settle(&mut issuer, &facts), prove("z"));
}

#[test]
fn only_proven_names_are_ordered_and_only_under_the_lock() {
    let cases: &[Case<(&str, Action<Task>)>] = &[
        ("one is unproven", |_| {}, ("a", Action::Run(Task::Order(names("b"))))),
        ("both are", |_| {}, ("a b", wait(2))),
        ("another member was first", |it| ordered(it, it.node(1), 0), ("", wait(2))),
        ("and has finished", |it| issued(it, "a b", Source::Acme), ("", wait(2))),
        ("no quorum", |it| it.has_quorum = false, ("", Action::Read)),
    ];
    for (name, change, (unproven, expected)) in cases {
        let (mut world, mut issuer) = checked(unproven);
        change(&mut world);
        assert_eq!(world.settle(&mut issuer, &facts()), *expected, "{name}");
        let all = Certificates::of(&world.app);
        assert_eq!(all.is_ordered_by(world.node(0)), matches!(expected, Action::Run(_)), "{name}");
        assert_eq!(all.failures, failures(unproven, Stage::Proof), "{name}");
    }
}

#[test]
fn a_new_certificate_outlasts_an_outage_and_yields_to_an_upload() {
    let cases: &[Case<(usize, [u64; 2])>] = &[
        ("as usual", |_| {}, (1, [2_000, 2_000])),
        ("one name was uploaded", |it| issued(it, "a", Source::Uploaded), (2, [810, 2_000])),
        ("both were", |it| issued(it, "a b", Source::Uploaded), (1, [810, 810])),
        ("it is due already", |it| it.second = 2_000, (1, [5_600, 5_600])),
    ];
    for (name, change, (count, due)) in cases {
        let (mut world, mut issuer) = ended(Outcome::Issued(certificate("a b", Source::Acme, 3_000)));
        (0..100).for_each(|_| assert_eq!(issuer.step(&world.view(false), &facts()), Action::Read));
        change(&mut world);
        assert_eq!(world.settle(&mut issuer, &facts()), wait(2), "{name}");
        let all = Certificates::of(&world.app);
        assert_eq!((all.issued.len(), [all.due("a"), all.due("b")], all.order), (*count, due.map(at), None), "{name}");
    }
}

#[test]
fn a_certificate_that_the_cell_refuses_pauses_every_member() {
    let (mut world, mut issuer) = ended(Outcome::Issued(certificate("a b", Source::Acme, 3_000)));
    (0..40).for_each(|_| assert!(matches!(issuer.step(&world.view(true), &facts()), Action::Write(_))));
    world.settle(&mut issuer, &facts());
    assert_eq!(world.settle(&mut Issuer::default(), &facts()), wait(3_600));
}

#[test]
fn a_failed_order_frees_the_lock_and_drops_a_lost_account() {
    let failures = failures("a b", Stage::Ca);
    let (mut world, mut issuer) =
        ended(Outcome::Failed { failures: failures.clone(), lost_account: Some("ca".into()) });
    edit(&mut world, |all| all.add_account("ca", "uri", SealedKey::new(Blob::default(), BTreeMap::new())));
    world.settle(&mut issuer, &facts());
    assert_eq!(Certificates::of(&world.app), Certificates { failures, ..Certificates::default() });
}

#[test]
fn a_failing_or_uploaded_name_keeps_its_certificate_while_others_renew() {
    let mut all = Certificates::default();
    all.install(certificate("a b c", Source::Acme, 900));
    all.install(certificate("c", Source::Uploaded, 900));
    let now = all.due("a");
    all.failures.extend([all.failure("b", Stage::Validation, "no route", |_| now + Duration::from_secs(30))]);
    assert_eq!(["a", "b", "c"].map(|name| all.may_order(name, now)), [true, false, false]);
    all.install(certificate("a", Source::Acme, 900));
    assert!(all.issued.iter().map(|it| it.names.join(",")).eq(["b", "c", "a"]));
}

#[test]
fn failed_validations_are_counted_across_other_failures_until_a_certificate() {
    use Stage::{Ca, Proof, Validation};
    let mut all = Certificates::default();
    let steps = [(Validation, 1), (Validation, 2), (Ca, 1), (Ca, 2), (Validation, 3), (Proof, 1), (Validation, 4)];
    for (stage, count) in steps {
        all.record([all.failure("a", stage, "no route", |_| at(0))].into());
        all = Certificates::from_bytes(&all.to_bytes()).unwrap();
        assert_eq!(all.failures["a"].count, count, "{stage:?}");
    }
    all.install(certificate("a", Source::Acme, 900));
    assert_eq!((all.failed_validations("a"), all.failed_validations), (0, None));
}

fn failed(text: &str, stage: Stage) -> Outcome {
    Outcome::Failed { failures: failures(text, stage), lost_account: None }
}

#[test]
fn the_second_ca_is_used_when_the_first_fails_a_name_that_cannot_wait() {
    let cases: &[Case<(usize, Stage, bool)>] = &[
        ("no certificate", |_| {}, (2, Stage::Ca, true)),
        ("no second CA", |_| {}, (1, Stage::Ca, false)),
        ("a wrong address", |_| {}, (2, Stage::Validation, false)),
        ("time to retry", |it| issued(it, "a b", Source::Acme), (2, Stage::Ca, false)),
        ("near expiry", |it| edit(it, |all| all.install(certificate("a b", Source::Acme, 35))), (2, Stage::Ca, true)),
        ("the lock is lost", |it| ordered(it, it.node(1), 0), (2, Stage::Ca, false)),
    ];
    for (name, change, (cas, stage, falls_back)) in cases {
        let (mut world, mut issuer) = ended(failed("a b", *stage));
        change(&mut world);
        let expected = if *falls_back { Action::Run(Task::Fallback(names("a b"))) } else { wait(2) };
        assert_eq!(world.settle(&mut issuer, &facts().acme_cas(*cas)), expected, "{name}");
    }
}

#[test]
fn the_second_cas_outcome_ends_the_attempt() {
    let twice = "no route\nThe second CA failed too: no route";
    for (outcome, reasons) in [
        (Outcome::Issued(certificate("a b", Source::Acme, 900)), vec![]),
        (failed("b", Stage::Validation), vec!["no route"]),
        (failed("a b", Stage::Ca), vec![twice, twice]),
    ] {
        let (mut world, mut issuer) = ended(failed("a b", Stage::Ca));
        world.settle(&mut issuer, &facts().acme_cas(2));
        issuer.finished(outcome);
        assert_eq!(world.settle(&mut issuer, &facts().acme_cas(2)), wait(2));
        let all = Certificates::of(&world.app);
        assert_eq!(all.failures.values().map(|it| it.reason.as_str()).collect::<Vec<_>>(), reasons);
        assert_eq!((all.order, all.issued.len()), (None, usize::from(reasons.is_empty())));
    }
}

#[test]
fn renewal_follows_the_cas_window_and_unchanged_advice_needs_no_quorum() {
    let (own, other) = (certificate("a b", Source::Acme, 90_000), certificate("a", Source::Acme, 90_000));
    for (name, about, window, due) in [
        ("earlier", &own, 10_000..20_000, 10_000..=20_000),
        ("later", &own, 70_000..71_000, 70_000..=71_000),
        ("after expiry", &own, 95_000..99_000, 81_000..=81_000),
        ("a replaced certificate", &other, 10_000..20_000, 60_000..=60_000),
    ] {
        let (mut world, mut issuer, facts) = (World::new(), Issuer::default(), facts().acme_cas(1));
        edit(&mut world, |all| all.install(own.clone()));
        for second in [0, 3_600] {
            (world.second, world.has_quorum) = (second, second == 0);
            assert_eq!(world.settle(&mut issuer, &facts), Action::Run(Task::Advise), "{name}");
            let advice = Advice::new(about, at(window.start)..at(window.end));
            issuer.finished(Outcome::Advised(vec![advice], Some(Duration::ZERO)));
            assert_eq!(world.settle(&mut issuer, &facts), wait(2), "{name}");
            world.second += 2;
            assert_eq!(world.settle(&mut issuer, &facts), wait(3_600), "{name}");
        }
        assert!((at(*due.start())..=at(*due.end())).contains(&Certificates::of(&world.app).due("a")), "{name}");
        world.second = *due.end();
        assert_eq!(world.settle(&mut issuer, &facts), prove("a b"), "{name}");
    }
}

#[test]
fn a_budget_limits_new_names_for_a_week_whoever_ordered_them() {
    let (mut world, mut issuer) = ended(Outcome::Issued(certificate("a b", Source::Acme, 900)));
    world.settle(&mut issuer, &facts());
    let (mut budget, certified, none) = (Budget::default(), Certificates::of(&world.app), Certificates::default());
    budget.observe(&certified, &names("a"), at(0));
    for (name, stored, wanted, day, refused) in [
        ("one place is left", &none, "c d", 1, "d"),
        ("a retry, and a redeployed app", &none, "a c", 2, ""),
        ("a renewal", &certified, "b e", 6, "e"),
        ("the oldest has lapsed", &none, "d e", 7, "e"),
    ] {
        let failures = budget.spend(stored, &names(wanted), 2, at(day * 86_400));
        assert_eq!(failures.into_keys().collect::<Vec<_>>(), names(refused), "{name}");
    }
}

const DAY: u64 = 86_400;

fn exposed(text: &str, source: Source) -> Certificate {
    let mut certificate = certificate(text, source, 90 * DAY);
    certificate.pem.is_exposed = true;
    certificate
}

#[test]
fn only_an_exposed_automatic_certificate_that_no_name_uses_is_revoked() {
    for (name, old, second, expected) in [
        ("replaced", exposed("a", Source::Acme), 0, Some(600)),
        ("no node has left", certificate("a", Source::Acme, 90 * DAY), 0, None),
        ("another name needs it", exposed("a b", Source::Acme), 0, None),
        ("the tenant's own", exposed("a", Source::Uploaded), 0, None),
        ("from a local CA", exposed("a", Source::Local), 0, None),
        ("expired", exposed("a", Source::Acme), 90 * DAY, None),
    ] {
        let mut all = Certificates::default();
        all.install(old.clone());
        all.install(certificate("a", Source::Acme, 1));
        all.retire(&[old], at(second));
        assert_eq!(all.next_revocation().map(|it| it.1), expected.map(at), "{name}");
    }
}

#[test]
fn an_exposed_certificate_is_replaced_and_then_revoked_until_the_ca_confirms() {
    let (mut world, mut issuer, old) = (World::new(), Issuer::default(), exposed("a b", Source::Acme));
    let facts = facts().acme_cas(1);
    edit(&mut world, |all| all.install(old.clone()));
    world.second = 2 * DAY;
    assert_eq!(world.settle(&mut issuer, &facts), prove("a b"));
    issuer.finished(Outcome::Checked(BTreeMap::new()));
    world.settle(&mut issuer, &facts);
    issuer.finished(Outcome::Issued(certificate("a b", Source::Acme, 92 * DAY)));
    world.settle(&mut issuer, &facts);
    for (pause, is_done) in [(600, false), (6 * 3_600, true)] {
        world.second += pause;
        assert_eq!(Certificates::of(&world.app).next_revocation(), Some((&old.pem, at(world.second))));
        assert_eq!(world.settle(&mut issuer, &facts), Action::Run(Task::Revoke(old.pem.clone())));
        issuer.finished(Outcome::Revoked(old.pem.clone(), is_done));
        assert_eq!(world.settle(&mut issuer, &facts), wait(2));
    }
    assert_eq!(Certificates::of(&world.app).retired, None);
}

#[test]
fn constant_departures_stay_below_five_duplicates_a_week() {
    // A CA may backdate a certificate by an hour.
    let next = |issued: &Timestamp| {
        Some(Certificate { not_before: *issued - Duration::from_hours(1), ..exposed("a", Source::Acme) }.renew_at())
    };
    assert_eq!(std::iter::successors(Some(at(0)), next).take_while(|it| *it <= at(7 * DAY)).count(), 4);
}

#[test]
fn an_account_rolls_over_until_no_former_node_knows_its_key() {
    let (safe, known) = (certificate("safe", Source::Acme, 1).pem, exposed("known", Source::Acme).pem);
    let prepare = Some(Rollover::Prepare);
    for (name, secret, next, taken, expected) in [
        ("no node has left", &safe, None, None, None),
        ("one has", &known, None, None, prepare),
        ("a crash before the CA's answer", &known, Some(&safe), None, Some(Rollover::Submit(&safe))),
        ("done", &known, Some(&safe), Some(&safe), None),
        ("another node left meanwhile", &known, Some(&known), Some(&known), prepare),
        ("a late answer for an earlier key", &known, Some(&safe), Some(&known), Some(Rollover::Submit(&safe))),
    ] {
        let mut account = Account { uri: "uri".into(), secret: secret.clone(), next: next.cloned() };
        taken.inspect(|key| account.rolled_over(key));
        assert_eq!(account.rollover(), expected, "{name}");
    }
}
