use std::{collections::BTreeSet, fs};

use serde_json::json;

use super::{curl, items, manifest, node, operator_id, settle, text};
use crate::common::{
    Person,
    hedge::{Demo, control},
};

#[test]
fn claims_decide_where_an_app_runs() {
    let demo = Demo::start("mesh");
    the_electors_appoint_an_attestor(&demo);
    an_app_follows_its_certification(&demo);
    bad_claims_are_rejected(&demo);
    a_tenant_names_its_own_attestor(&demo);
    one_owner_holds_one_vote(&demo);
    shares_are_shown(&demo);
}

fn certify(operator: &str, more: &str) -> String {
    format!("claims issue {operator} --certification HDS {more}")
}

/// The operators of the app's voters, and of all its replicas and instances.
fn holders(demo: &Demo, app: &str) -> (BTreeSet<String>, BTreeSet<String>) {
    let status = demo.json(&format!("status {app}"));
    let all = items(&status["cells"][0]["replicas"]).iter().chain(items(&status["instances"]));
    let voters = all.clone().filter(|it| it["role"] == "voter");
    (voters.map(|it| text(&it["operator"])).collect(), all.map(|it| text(&it["operator"])).collect())
}

fn await_gossip(demo: &Demo) {
    let expected = demo.ask("claims list");
    for node in demo.nodes() {
        settle(|| demo.json(&format!("claims list --node {}", control(node))), |claims| *claims == expected);
    }
}

fn the_electors_appoint_an_attestor(demo: &Demo) {
    let id = text(&demo.ask("attestor create audit")["attestor_id"]);
    for elector in ["alder", "birch", "cornel"] {
        demo.attempt(&certify("alder", "--expires 1d")).failed(5, &[&id, "the charter does not name it"]);
        let key = format!("--dir mesh/alder --operator-key mesh/{elector}/keys/operator.key");
        demo.ask(&format!("attestor appoint {id} --name audit {key}"));
    }
    assert_eq!(demo.ask("attestor list"), json!([{ "attestor_id": id, "name": "audit" }]));
}

fn an_app_follows_its_certification(demo: &Demo) {
    manifest(demo, "clinic", "require.certifications = ['HDS']\nscale.min = 3");
    demo.attempt("deploy clinic.toml").failed(1, &["it has no HDS certification"]);
    demo.ask(&certify("alder", "--expires 1d"));
    demo.ask(&certify("cornel", "--expires 3y"));
    demo.ask(&certify("birch", "--site lyon --expires 1d --out birch.claim"));
    let birch = text(&demo.ask("claims publish birch.claim")["id"]);
    await_gossip(demo);
    demo.ask("deploy clinic.toml");
    demo.ask("kv set clinic record kept");
    assert_eq!(Vec::from_iter(holders(demo, "clinic").1), ["alder", "birch", "cornel"]);

    demo.ask(&certify("dogrose", "--expires 1d"));
    // On a busy machine this renewal can expire before it arrives.
    settle(|| demo.attempt(&certify("cornel", "--expires 2s")).code, |code| *code == 0);
    settle(|| holders(demo, "clinic"), |(voters, all)| voters == all && all.iter().eq(["alder", "birch", "dogrose"]));

    demo.ask(&format!("claims revoke {}", &birch[..8]));
    settle(|| demo.attempt("status clinic").out, |status| status.contains("its HDS certification was revoked on"));
    assert!(holders(demo, "clinic").0.contains("birch"), "no other operator qualifies");
    assert_eq!(demo.ask("kv get clinic record")["value"], "kept");
}

fn bad_claims_are_rejected(demo: &Demo) {
    let claim = fs::read_to_string(demo.person.path("birch.claim")).unwrap();
    let (head, tail) = claim.split_at(claim.len() - 20);
    demo.person.has("mailed.claim", format!("\u{feff}{head}\r\n  {tail}"));
    demo.attempt("claims publish mailed.claim").failed(4, &["it was revoked on"]);
    demo.person.has("forged.claim", format!("{head}AAAAAAAA{}", &tail[8..]));
    demo.attempt("claims publish forged.claim").failed(2, &["forged or altered"]);
    demo.attempt("claims publish clinic.toml").failed(2, &["is not a claim"]);

    demo.ask(&certify("elder", "--expires 1ms --out old.claim"));
    demo.attempt("claims publish old.claim").failed(1, &["it expired on"]);
    let (mesh, nobody) = (text(&demo.ask("node status")["mesh"]), "a".repeat(52));
    demo.ask(&certify(&nobody, &format!("--expires 1d --mesh {mesh} --out nobody.claim")));
    demo.attempt("claims publish nobody.claim").failed(1, &["is not a member"]);
}

fn a_tenant_names_its_own_attestor(demo: &Demo) {
    let id = text(&demo.ask("attestor create own --attestor-key own.key")["attestor_id"]);
    demo.attempt("claims revoke birch.claim --attestor-key own.key").failed(5, &["another attestor"]);
    for claim in ["alder --owner-jurisdiction US", "birch --owner-jurisdiction fr"] {
        demo.ask(&format!("claims issue {claim} --expires 1d --attestor-key own.key --unlisted"));
    }
    let file = demo.person.path("birch.claim");
    Person::new()
        .types(&["claims", "publish", file.to_str().unwrap(), "--unlisted", "--node", control(node(demo, "alder"))])
        .failed(5, &["only this node's operator"]);
    await_gossip(demo);

    let keys = "place = {voters = 1, home = ['FR']}\n[require]\nowner_jurisdictions = ['EU']";
    manifest(demo, "own", keys);
    demo.attempt("plan own.toml").failed(1, &["which the app does not trust"]);
    let keys = format!("{keys}\nattestors = ['{id}']");
    manifest(demo, "own", &keys);
    let placed: Vec<_> = items(&demo.ask("plan own.toml")["placed"]).iter().map(|it| text(&it["operator"])).collect();
    assert_eq!(placed, ["birch", "birch"]);
    manifest(demo, "own", &format!("{keys}\nexclude_operators = ['{}']", operator_id(demo, "birch")));
    demo.attempt("plan own.toml").failed(1, &["subject to US", "require.exclude_operators"]);
    for (keys, error) in [("operators = []", "allows nothing"), ("exclude_operators = ['birch']", "not unique")] {
        manifest(demo, "own", &format!("require.{keys}"));
        demo.attempt("plan own.toml").failed(2, &[error]);
    }
}

fn one_owner_holds_one_vote(demo: &Demo) {
    let group = ["cornel", "dogrose"];
    for operator in group {
        demo.ask(&format!("claims issue {operator} --owner Holding --expires 1d"));
    }
    manifest(demo, "split", "place.home = ['DE', 'BE', 'CN']");
    settle(|| demo.attempt("plan split.toml").err, |error| error.contains("same owner count as one"));
    // The guestbook began with one voter in each of FR, DE and BE.
    let is_spread = |voters: &BTreeSet<String>| voters.len() == 3 && !group.iter().all(|it| voters.contains(*it));
    settle(|| holders(demo, "guestbook").0, is_spread);
}

/// Both apps now have their votes at alder, birch and the group.
fn shares_are_shown(demo: &Demo) {
    let expected = [
        r#"bocage_mesh_nakamoto_coefficient{by="country",measure="votes"} 1"#,
        r#"bocage_mesh_nakamoto_coefficient{by="owner",measure="votes"} 2"#,
        r#"bocage_mesh_herfindahl_index{by="owner",measure="votes"} 0.333"#,
        r#"name="Holding",measure="votes"} 0.333"#,
    ];
    let url = format!("http://{}/metrics", control(node(demo, "alder")));
    settle(|| curl(&[&url]).unwrap_or_default(), |metrics| expected.iter().all(|line| metrics.contains(line)));
    settle(|| demo.attempt("mesh status").out, |table| table.contains("Holding (cornel, dogrose)  33% (2)"));
}
