//! Evidence, app records, stored logs and webhook URLs. No mutation may yield a history that nobody signed.
use std::sync::{Arc, LazyLock};

use bocage_node::history::{
    evidence::{self, Proof, Report},
    logs,
};
use bocage_protocol::{
    app::{
        Action, Controller as _, View, certificates::Certificates, cron, failure, health::Journal,
        release_command::ReleaseCommand, rollout::Judge, webhook,
    },
    capacity::Capabilities,
    cell::{
        Annotation, Description, State,
        fixture::{genesis, hosts},
        rollout::Rollout,
        state::RULES_MAX,
    },
    codec,
    internal::{Domains, Ledger, Obstacle, Promise, Reserve, Successor, Waits, Wanted},
    manifest::{Manifest, webhook_url},
    time::Now,
};

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "history",
    about: "evidence, app records, stored logs and webhook URLs",
    run,
    seeds,
    bytes_max: 32 << 10,
    heap: None,
};

static SIGNED: LazyLock<(Proof, Report)> = LazyLock::new(|| {
    let hosts = hosts(4);
    let proof = evidence::fixture::proof(&hosts[..3], &hosts[..2], &hosts[1..]);
    let report = proof.verify().expect("a majority signed each step");
    (proof, report)
});

fn run(bytes: &[u8]) {
    read_records(bytes);
    read_reserves(bytes);
    let bare = codec::decode::<Proof>("proof", bytes).ok().and_then(|proof| proof.verify().ok());
    for report in bare.into_iter().chain(evidence::read_file(bytes)) {
        assert_eq!(Report { signers: SIGNED.1.signers.clone(), ..report }, SIGNED.1);
    }
    assert!(logs::parse(bytes).all(|line| line.text.len() < bytes.len()));
    if let Ok(url) = webhook_url(&String::from_utf8_lossy(bytes)) {
        assert_eq!(webhook_url(&url), Ok(url));
    }
}

/// Any of an app's nodes can put any bytes in a record.
fn read_records(bytes: &[u8]) {
    static APP: LazyLock<Description> = LazyLock::new(|| {
        let mut app = State::found(&genesis(&hosts(3))).expect("three nodes can create it").description();
        let manifest = "app = 'a'\n[component]\npath = 'a'\n[[cron]]\nname = 'a'\nschedule = '@daily'\npath = '/'";
        app.policy = Manifest::parse(manifest).expect("it is valid").policy;
        app
    });
    let (mut app, by) = (APP.clone(), APP.members[0].node);
    for key in ["release-command", "failure", "cron", "tls/1", "webhook/1", "rollout/1", "observations/1", "health/1"] {
        let annotation = Annotation { version: 1, by, value: bytes.into() };
        app.hosting.get_or_insert_default().annotations.insert(key.into(), annotation);
    }
    let action = ReleaseCommand::new(1, 1).step(&View::new(&app, by, Now::default(), false), &());
    assert_ne!(action, Action::Run(()), "it needs a current read");
    assert!(failure::back_off(&app).as_secs() <= 300 && cron::last_runs(&app, app.time).len() <= 1);
    assert_eq!(webhook::error(&app), None, "the app has no webhook");
    (app.rules, app.leader) = (RULES_MAX, Some(by));
    let view = View::new(&app, by, Now::default(), false);
    if matches!(Judge::default().step(&view, &()), Action::Write(_)) {
        assert!(failure::message(&app).is_some(), "nothing else has failed");
    }
    assert!(!matches!(Journal::default().step(&view, &Default::default()), Action::Write(_)), "it waits first");
    let all = Certificates::of(&app);
    assert!(all.failures.iter().all(|(name, failure)| all.due(name) >= failure.retry));
}

/// A container app whose first member runs it.
static CONTAINER: LazyLock<Description> = LazyLock::new(|| {
    let mut app = State::found(&genesis(&hosts(3))).expect("three nodes can create it").description();
    app.policy.needs = Some(Capabilities::AMD64);
    app
});

/// A promise binds only the voter that wrote it, and a reserve in an offer overflows no sum.
fn read_reserves(bytes: &[u8]) {
    let mut app = CONTAINER.clone();
    let [author, other] = [1, 2].map(|index| app.members[index].node);
    for key in [Promise::KEY, "waits/1"] {
        let annotation = Annotation { version: 1, by: author, value: bytes.into() };
        app.hosting.get_or_insert_default().annotations.insert(key.into(), annotation);
    }
    assert!(Successor::of(&app).is_none_or(|successor| successor.node == author));
    let _ = Obstacle::summary(Waits::of(&app).for_a(Wanted::Successor).map(|wait| (wait.obstacle, wait.at.named())));
    let (app, member) = (Arc::new(app), &CONTAINER.members[0]);
    assert_eq!(Ledger::of(other, [&app]).promises().count(), 0);
    let own = Ledger::of(author, [&app]).reserve();
    if let Ok(published) = codec::decode::<Reserve>("reserve", bytes) {
        let domains = Domains::new(member.operator, member.jurisdiction, &member.site);
        assert!(published.merged(&own).total_with(domains, &app.policy.instance).covers(&own.total()));
    }
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let (proof, report) = &*SIGNED;
    let instance = serde_json::json!({ "cell": report.cell, "number": 1 });
    let line = serde_json::json!({ "at": 1, "instance": instance, "release": 1, "stream": "stdout", "text": "a" });
    let promise = Promise::wanted_by(&CONTAINER).expect("it has one instance");
    let mut reserve = Reserve::default();
    reserve.add(promise.domains, &promise.size);
    vec![
        ("promise".into(), codec::encode(&Some(promise)).to_vec()),
        ("reserve".into(), codec::encode(&reserve).to_vec()),
        ("proof".into(), codec::encode(proof).to_vec()),
        ("file".into(), evidence::write_file(proof, report).into()),
        ("rollout".into(), codec::encode(&Rollout::default()).to_vec()),
        ("log".into(), line.to_string().into()),
        ("cron".into(), r#"{"a":{"tick":1,"instance":1,"deadline":2,"result":null}}"#.into()),
        ("failure".into(), r#"{"release":1,"secrets":0,"attempts":2,"message":"a"}"#.into()),
        ("webhook".into(), "https://hooks.example.org:8443/a?b=c".into()),
    ]
}
