use std::{fs, os::unix::fs::PermissionsExt as _, time::Duration};

use bocage_node::settings::{Folder, Settings, wall};
use bocage_protocol::charter::Token;
use toml_edit::{Array, value};

use super::{Hoster, eventually, refused};
use crate::common::nodes::within;

#[test]
fn joiners_serve_the_meshs_zone_and_a_lone_app_grows_to_three_voters() {
    let a = Hoster::founder("--zone apps.example.org");
    let host = a.deploy("book", "voters = 3\nallow_degraded = true");
    assert!(host.ends_with(".apps.example.org"), "{host}");
    a.sign(&host, "first");
    let (b, mut c) = (a.recruit("b"), Hoster::new("c"));
    c.create("node init");
    let cosigned = a.ask(&format!("mesh cosign {}", a.invite("localhost")));
    c.ask(&format!("node join {}", cosigned["invite"]));
    c.start();
    for joiner in [&b, &c] {
        joiner.serves(&host, "first");
        let votes = || joiner.apps().iter().any(|app| app["replica"] == "voter" || app["replica"] == "leader");
        within(Duration::from_mins(3), "the joiner votes", votes);
    }
}

#[test]
fn invites_work_across_releases() {
    let a = Hoster::founder("--zone apps.example.org");
    let without_zone = Token::parse(&a.invite("127.0.0.1")).unwrap().text();
    let b = Hoster::new("b");
    b.create("node init");
    let joined = b.attempt(&format!("node join {without_zone}"));
    assert!(joined.code == 0 && joined.err.contains("names no zone"), "{}", joined.err);
}

#[test]
fn the_check_passes_an_expired_certificate_only_if_the_node_can_renew_it() {
    let mut a = Hoster::new("a");
    a.create("mesh found m");
    let operator = Folder::operator(&a.file("")).unwrap().unwrap();
    let expired = Folder::certify(&a.file(""), &operator, wall() - Duration::from_hours(400 * 24)).unwrap();
    fs::rename(a.file("keys/operator.key"), a.file("away")).unwrap();
    for command in ["node run --check-config", "node run"] {
        refused(&a.attempt(command), "bocage node renew");
    }
    fs::rename(a.file("away"), a.file("keys/operator.key")).unwrap();
    a.ask("node run --check-config");
    assert_eq!(Folder::certificate(&a.file("")).unwrap(), expired, "the check writes nothing");
    a.start();
    a.ask("node run --check-config");
}

#[test]
fn the_check_and_the_node_reject_the_same_mistakes() {
    let a = Hoster::new("a");
    a.create("mesh found m");
    let both = |why| ["node run --check-config", "node run"].map(|command| refused(&a.attempt(command), why));
    let sound = fs::read(a.file("bocage.toml")).unwrap();
    for (section, key, entry, why) in [
        ("listen", "mesh", "/ip4/127.0.0.1/udp/0", "cannot listen"),
        ("listen", "mesh", "localhost:0", "cannot listen"),
        ("accept", "kinds", "vm", "expected one of component"),
    ] {
        a.edit(|settings| settings[section][key] = value(Array::from_iter([entry])));
        both(why);
        fs::write(a.file("bocage.toml"), &sound).unwrap();
    }
    fs::write(a.file("conditions.json"), "{").unwrap();
    both("conditions.json");
}

#[test]
fn data_is_closed_to_other_users_even_in_an_older_directory() {
    let mut a = Hoster::founder("");
    let paths = ["disk", "content", "blobs", "cache", "keys"].map(|name| a.file(name));
    for _ in 0..2 {
        for path in &paths {
            assert_eq!(path.metadata().unwrap().permissions().mode() & 0o77, 0, "{}", path.display());
            fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        }
        a.start();
    }
}

#[test]
fn tenant_commands_find_the_local_node_while_it_runs() {
    let mut a = Hoster::founder("");
    a.tenant();
    a.ask("apps");
    a.stop();
    refused(&a.attempt("apps"), "no-node");
}

#[test]
fn a_node_starts_in_a_39_bit_address_space() {
    let mut a = Hoster::new("a");
    a.create("mesh found m");
    a.person.wrapper = vec!["prlimit".into(), format!("--as={}", 512_u64 << 30)];
    a.start();
    eventually("it is ready", || a.get("/readyz") == "ready\n");
}

#[test]
fn a_public_address_is_announced_to_peers() {
    let a = Hoster::new("a");
    a.ask("node init --name a --site a --jurisdiction FR --public node.example");
    let listen = Settings::read(&a.file("")).unwrap().listen;
    assert_eq!(listen.announce, ["/dns/node.example/udp/4001/quic-v1", "/dns/node.example/tcp/4001"]);
    assert_eq!(listen.edge.port(), 80);
}

#[test]
fn subcommands_have_man_pages() {
    let a = Hoster::new("a");
    assert_eq!(a.attempt("completion --man man").code, 0);
    assert!(fs::read_to_string(a.person.path("man/bocage-node-evict.1")).unwrap().contains("undo"));
}
