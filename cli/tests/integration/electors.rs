//! Three electors, each with a node of his own, decide who belongs, by which rules, and who is called how: by a majority, one
//! after the other, whoever of them is away.
use std::process::{Command, Stdio};

use crate::common::{
    Person,
    hoster::Hoster,
    nodes::{eventually, members, node, node_in, with},
    said,
};
use bocage_node::transport::peer_of;
use bocage_protocol::id::NodeId;
use serde_json::Value;

impl Hoster {
    /// Starts the node in the directory `n`.
    fn running(person: Person, name: &'static str) -> Self {
        let mut hoster = Self::of(person, name);
        hoster.dir = Some("n");
        hoster.comes_back();
        hoster
    }

    fn queries(&self, words: &[&str]) -> Value {
        self.person.asks(&[words, &["--dir", "n"]].concat())
    }

    /// What a person reads of it.
    fn reads(&self, words: &[&str]) -> String {
        let said = self.person.types(&[words, &["--dir", "n"]].concat());
        assert_eq!(said.code, 0, "{words:?}: {}", said.err);
        said.out + &said.err
    }

    fn fails(&self, code: i32, words: &[&str], because: &[&str]) {
        self.person.types(&[words, &["--dir", "n"]].concat()).failed(code, because);
    }

    fn comes_back(&mut self) {
        self.start();
        eventually("the node runs", || self.person.types(&["operator", "list", "--dir", "n"]).code == 0);
    }

    /// Where others dial it, with its key.
    fn address(&self) -> String {
        let settings = std::fs::read_to_string(self.person.path("n/bocage.toml")).unwrap();
        let port = settings.split("/udp/").nth(1).unwrap().split('/').next().unwrap();
        let node: NodeId = self.queries(&["node", "status"])["node_id"].as_str().unwrap().parse().unwrap();
        format!("/ip4/127.0.0.1/udp/{port}/quic-v1/p2p/{}", peer_of(node).unwrap())
    }

    fn members(&self) -> Vec<String> {
        let mut names = members(&self.person);
        names.sort();
        names
    }
}

fn with_a_clock_to_set() -> Person {
    Person::who_says("BOCAGE_CLOCK_FAULTS", "../clock")
}

/// By the notice of the first charter, and an hour.
fn set_ahead(person: &Person) {
    person.has("clock", "ahead_ms = 90_000_000");
}

/// Their nodes are off for so long.
fn a_day_passes(hosters: &mut [Hoster]) {
    hosters.iter_mut().for_each(Hoster::stop);
    for hoster in hosters {
        set_ahead(&hoster.person);
        hoster.comes_back();
    }
}

/// The founders alder, in FR, birch and cornel, in DE.
fn electors() -> [Hoster; 3] {
    let others = ["birch", "cornel"].map(|name| {
        let person = with_a_clock_to_set();
        person.asks(&with(&["node", "init"], &node_in("DE", name)));
        let card = person.asks(&["keys", "show", "n/keys/operator.key"])["card"].as_str().unwrap().to_owned();
        (person, card, name)
    });
    let person = with_a_clock_to_set();
    person.asks(&with(&["node", "init"], &node("alder")));
    person.asks(&["mesh", "found", "hedge", "--with", &others[0].1, "--with", &others[1].1, "--dir", "n"]);
    let alder = Hoster::running(person, "alder");
    let invite = alder.queries(&["mesh", "invite"])["invite"].as_str().unwrap().to_owned();
    let [birch, cornel] = others.map(|(person, _, name)| {
        let joined = person.asks(&["node", "join", &invite, "--dir", "n"]);
        assert_eq!(joined["member"], true, "a founder is a member: {joined}");
        Hoster::running(person, name)
    });
    for hoster in [&alder, &birch, &cornel] {
        assert_eq!(hoster.members(), ["alder", "birch", "cornel"]);
        assert!(hoster.reads(&["operator", "requests"]).contains("No admission requests"), "nor need a founder ask");
    }
    [alder, birch, cornel]
}

/// Whether these electors are named as not heard yet, in whatever order.
fn waits_for(said: &str, electors: [&str; 2]) -> bool {
    let silent = said.split("Not voted yet: ").nth(1).unwrap_or_default();
    electors.iter().all(|elector| silent.contains(elector))
}

/// Joins with an invite, while the electors do what they do.
fn joins_meanwhile(name: &'static str, invite: &str, meanwhile: impl FnOnce()) -> Hoster {
    joins_as(Person::new(), name, invite, meanwhile)
}

fn joins_as(person: Person, name: &'static str, invite: &str, meanwhile: impl FnOnce()) -> Hoster {
    let flags = node(name);
    let mut command = person.command(&with(&["node", "join", invite, "--output", "json"], &flags));
    let joining = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    meanwhile();
    let joined = said(joining.wait_with_output().unwrap());
    assert_eq!(joined.code, 0, "{}", joined.err);
    Hoster::running(person, name)
}

#[test]
fn two_of_three_electors_admit_amend_and_exclude_while_the_third_is_dead() {
    let [alder, birch, mut cornel] = electors();
    let invite =
        cornel.queries(&["mesh", "invite", "--address", &alder.address()])["invite"].as_str().unwrap().to_owned();
    cornel.stop();

    // The node that counts the invite's uses is dead: the other two decide without it.
    let dogrose = joins_meanwhile("dogrose", &invite, || {
        eventually("dogrose's request is heard", || birch.reads(&["operator", "requests"]).contains("dogrose"));
        let one = alder.reads(&["operator", "admit", "dogrose"]);
        assert!(one.contains("dogrose: 1 of 2") && waits_for(&one, ["birch", "cornel"]), "{one}");
        eventually("birch hears of alder's ballot", || birch.reads(&["operator", "requests"]).contains("1 of 2"));
        let two = birch.reads(&["operator", "admit", "dogrose"]);
        assert!(two.contains("dogrose: passed"), "{two}");
    });
    for hoster in [&alder, &birch, &dogrose] {
        eventually("everybody counts four", || hoster.members() == ["alder", "birch", "cornel", "dogrose"]);
    }

    let moved = alder.reads(&["charter", "amend", "--admissions", "3", "--without", "cornel"]);
    assert!(moved.contains("Version 1: 1 of 2") && waits_for(&moved, ["birch", "cornel"]), "{moved}");
    let id = moved.split("bocage charter vote ").nth(1).unwrap().trim().to_owned();
    for hoster in [&birch, &dogrose] {
        eventually("the others hear of it", || hoster.reads(&["charter", "show"]).contains(&id));
    }
    let shown = birch.reads(&["charter", "show"]);
    assert!(shown.contains(&format!("proposal {id}")) && shown.contains("3 in 24 hours"), "he reads it first: {shown}");
    let rival = alder.queries(&["charter", "amend", "--quorum", "700"]);
    let rival = rival["motion"].as_str().expect("it says which motion it made");
    dogrose.fails(5, &["charter", "vote", &id], &["dogrose is not an elector", "alder, birch, cornel"]);
    let no = birch.reads(&["charter", "vote", &id, "--no"]);
    assert!(no.contains("1 of 2"), "a no is no yes: {no}");
    let yes = birch.reads(&["charter", "vote", &id]);
    assert!(yes.contains("amend: passed"), "and may become one: {yes}");
    let shown = birch.reads(&["charter", "show"]);
    assert!(shown.contains("version 0") && shown.contains("version 1") && shown.contains("3 in 24 hours"), "{shown}");
    eventually("the rival motion is in vain", || birch.reads(&["charter", "show"]).contains("overtaken"));
    birch.fails(4, &["charter", "vote", rival], &["version 1 has already passed"]);
    birch.fails(4, &["charter", "amend", "--dominance", "500"], &["cannot take effect", "after it takes effect"]);
    birch.fails(3, &["charter", "vote", "zzzz"], &["proposal zzzz not found", "bocage charter show"]);

    let one = alder.reads(&["operator", "exclude", "dogrose", "--reason", "floods us"]);
    assert!(one.contains("Exclude dogrose: 1 of 2") && one.contains("bocage operator exclude dogrose"), "{one}");
    eventually("birch hears of it", || birch.reads(&["charter", "show"]).contains("exclude"));
    let two = birch.reads(&["operator", "exclude", "dogrose"]);
    assert!(two.contains("Exclude dogrose: passed"), "{two}");
    for hoster in [&alder, &birch] {
        eventually("dogrose counts no more", || hoster.members() == ["alder", "birch", "cornel"]);
    }
    alder.fails(4, &["operator", "exclude", "dogrose"], &["already excluded"]);
    let peers = |hoster: &Hoster| hoster.queries(&["node", "status"])["peers"].as_array().unwrap().len();
    eventually("dogrose is hung up on", || peers(&dogrose) == 0 && peers(&alder) == 1);

    cornel.comes_back();
    eventually("who was away learns all of it", || {
        let shown = cornel.reads(&["charter", "show"]);
        cornel.members() == ["alder", "birch", "cornel"] && shown.contains("version 1") && shown.contains("dogrose")
    });
}

#[test]
fn an_invite_that_two_of_three_cosigned_admits_with_nobody_doing_anything_more() {
    let [alder, birch, _cornel] = electors();
    let made = alder.queries(&["mesh", "invite"]);
    let cosigned = birch.queries(&["mesh", "cosign", made["invite"].as_str().unwrap()]);
    assert_eq!((&cosigned["ballots"], &cosigned["needed"]), (&2.into(), &2.into()), "{cosigned}");
    let dogrose = joins_meanwhile("dogrose", cosigned["invite"].as_str().unwrap(), || {});
    assert_eq!(dogrose.members().len(), 4);
    dogrose.fails(5, &["mesh", "cosign", made["invite"].as_str().unwrap()], &["not an elector"]);
}

/// He was told that he is no elector, and a mesh of one founder could admit nobody any more.
#[test]
fn an_elector_who_has_changed_his_key_still_invites() {
    let [alder, birch, _cornel] = electors();
    let rotated = alder.reads(&["keys", "rotate", "n/keys/operator.key"]);
    assert!(rotated.contains("can still cast their votes"), "{rotated}");
    let made = alder.queries(&["mesh", "invite"]);
    let cosigned = birch.queries(&["mesh", "cosign", made["invite"].as_str().expect("an invite is text")]);
    let dogrose = joins_meanwhile("dogrose", cosigned["invite"].as_str().expect("an invite is text"), || {});
    assert_eq!(dogrose.members().len(), 4);
    std::fs::remove_file(alder.person.path("n/keys/operator.key.retired-0")).expect("the first key was kept");
    alder.fails(5, &["mesh", "invite"], &["key for alder matches neither", "operator.key.retired-0", "charter amend"]);
}

#[test]
fn an_elector_who_has_lost_the_key_of_his_seat_votes_again_after_an_amendment() {
    let mut hosters = electors();
    let [alder, birch, cornel] = &hosters;
    let changes_his_key = || birch.reads(&["keys", "rotate", "n/keys/operator.key"]);
    let is_stale = |charter: &Value| charter["by_other_keys"][0]["name"] == "birch";
    let amends = || {
        let moved = alder.queries(&["charter", "amend"]);
        let id = moved["motion"].as_str().expect("it says which motion it made").to_owned();
        eventually("cornel hears of it", || cornel.queries(&["charter", "show"])["motions"][0]["id"] == id);
        id
    };
    alder.fails(2, &["charter", "amend"], &["would not change the charter"]);
    changes_his_key();
    eventually("alder hears of the new key", || is_stale(&alder.queries(&["charter", "show"])["charter"]));

    // To the others a key that is no longer birch's is like one that alder has made up.
    let outdated = amends();
    changes_his_key();
    eventually("cornel is warned", || cornel.reads(&["charter", "show"]).contains("Do not approve"));
    for hoster in [alder, cornel] {
        eventually("both know the newest", || is_stale(&hoster.queries(&["charter", "show"])["motions"][0]["charter"]));
    }
    cornel.fails(4, &["charter", "vote", &outdated], &["the vote of birch to a key that is not theirs", "--no"]);
    cornel.reads(&["charter", "vote", &outdated, "--no"]);

    std::fs::remove_file(birch.person.path("n/keys/operator.key.retired-0")).expect("the first key was kept");
    birch.fails(5, &["operator", "exclude", "cornel"], &["key for birch matches neither"]);
    assert!(cornel.reads(&["charter", "vote", &amends()]).contains("amend: passed"));
    a_day_passes(&mut hosters);
    let [alder, birch, _] = &hosters;
    for hoster in [alder, birch] {
        eventually("it is in force", || hoster.queries(&["charter", "show"])["charter"]["version"] == 1);
    }
    assert!(!birch.reads(&["operator", "list"]).lines().any(|line| line.ends_with("founder")), "all are electors");
    let made = alder.queries(&["mesh", "invite", "--expires", "7d"]);
    let cosigned = birch.queries(&["mesh", "cosign", made["invite"].as_str().expect("an invite is text")]);
    let person = with_a_clock_to_set();
    set_ahead(&person);
    let dogrose = joins_as(person, "dogrose", cosigned["invite"].as_str().expect("an invite is text"), || {});
    assert_eq!(dogrose.members().len(), 4);
    eventually("birch counts him", || birch.members().len() == 4);
    assert!(birch.reads(&["operator", "exclude", "dogrose"]).contains("1 of 2"));
    let has_voted = || alder.queries(&["charter", "show"])["motions"][0]["yes"][0]["name"] == "birch";
    eventually("alder hears of birch's ballot", has_voted);
}

fn answers(edge: &str, host: &str) -> bool {
    let url = format!("http://{edge}/entries");
    let host = format!("Host: {host}");
    let curl = Command::new("curl").args(["-s", "-m", "10", "--fail", "-o", "/dev/null", "-H", &host, &url]).status();
    curl.is_ok_and(|status| status.success())
}

#[test]
fn a_tenant_is_given_a_short_name_by_two_of_three_electors_and_its_app_answers_to_both() {
    let [mut alder, birch, cornel] = electors();
    let place = "[place]\nhome = [\"FR\"]\nvoters = 1\nallow_degraded = true\n";
    let wren = &alder.person;
    wren.has("app.wasm", std::fs::read(crate::common::root().join("examples/guestbook/guestbook.wasm")).unwrap());
    wren.has("bocage.toml", format!("app = \"book\"\n[component]\npath = \"app.wasm\"\n{place}"));
    let deployed = wren.types(&["deploy", "bocage.toml", "--node", "n"]);
    assert_eq!(deployed.code, 0, "{}", deployed.err);
    let me = wren.asks(&["whoami", "--node", "n"])["tenant"].as_str().unwrap().to_owned();
    let own = format!("book.{me}.localhost");
    let edge = birch.queries(&["node", "status"])["edge"].as_str().unwrap().to_owned();
    eventually("the app answers", || answers(&edge, &own));
    assert!(!answers(&edge, "book.bakery.localhost"), "nobody is called bakery");

    wren.types(&["alias", "request", "Bakery!", "--node", "n"]).failed(2, &["invalid alias", "1 to 63 of a-z"]);
    let asked = wren.asks(&["alias", "request", "bakery", "--node", "n"]);
    assert_eq!((&asked["yes"], &asked["needed"]), (&0.into(), &2.into()), "{asked}");
    let again = wren.asks(&["alias", "request", "bakery", "--node", "n"]);
    assert_eq!(again["motion"], asked["motion"], "asked twice it is one request");
    eventually("birch hears of it", || birch.reads(&["alias", "requests"]).contains("bakery"));
    birch.fails(
        3,
        &["alias", "admit", "brewery"],
        &["no tenant has requested the alias brewery", "bocage alias requests"],
    );
    let one = birch.reads(&["alias", "admit", "bakery"]);
    assert!(one.contains("bakery: 1 of 2") && waits_for(&one, ["alder", "cornel"]), "{one}");

    // Before it is decided another tenant asks for the same name: an elector signs for one of them.
    let finch = &cornel.person;
    finch.asks(&["login", "--name", "finch"]);
    finch.asks(&["alias", "request", "bakery", "--node", "n"]);
    eventually("birch hears of both", || birch.queries(&["alias", "requests"]).as_array().unwrap().len() == 2);
    birch.fails(2, &["alias", "admit", "bakery"], &["more than one tenant has requested bakery", "--tenant ID"]);
    let finchs = finch.asks(&["whoami", "--node", "n"])["tenant"].as_str().unwrap().to_owned();
    birch.fails(4, &["alias", "admit", "bakery", "--tenant", &finchs], &["you already voted to give the alias bakery"]);

    eventually("alder hears of both", || alder.queries(&["alias", "requests"]).as_array().unwrap().len() == 2);
    let two = alder.reads(&["alias", "admit", "bakery", "--tenant", &me[..8]]);
    assert!(two.contains("bakery: passed"), "{two}");
    for hoster in [&alder, &birch, &cornel] {
        eventually("everybody knows it", || hoster.reads(&["alias", "list"]).contains("bakery"));
    }
    assert!(answers(&edge, "book.bakery.localhost") && answers(&edge, &own));
    assert!(alder.person.types(&["apps", "--node", "n"]).out.contains("book.bakery.localhost"));
    finch.types(&["alias", "request", "bakery", "--node", "n"]).failed(4, &["belongs to tenant", "bocage alias list"]);
    cornel.fails(4, &["alias", "admit", "bakery", "--tenant", &finchs], &["belongs to tenant"]);

    // No app needs the electors: with two of three gone, a node that restarts serves both hosts.
    drop((birch, cornel));
    alder.stop();
    alder.comes_back();
    let edge = alder.queries(&["node", "status"])["edge"].as_str().unwrap().to_owned();
    eventually("alder's app answers again", || answers(&edge, &own) && answers(&edge, "book.bakery.localhost"));
}
