//! A node's folder: made, checked, told whom to dial.
use crate::common::{Person, nodes::free_port};

const FOUND: [&str; 12] =
    ["node", "init", "--dir", "n", "--found", "m", "--name", "alder", "--jurisdiction", "FR", "--site", "home"];

/// On free ports, because `--check-config` tries them.
fn create(person: &Person, command: &[&str]) -> serde_json::Value {
    let edge = format!("127.0.0.1:{}", free_port());
    person.asks(&[command, &["--port", "0", "--edge", &edge, "--control", "127.0.0.1:0"]].concat())
}

#[test]
fn a_node_is_made_checked_and_told_whom_to_dial() {
    let person = Person::new();
    let made = create(&person, &FOUND);
    let mesh = made["mesh"].as_str().unwrap();
    let checked = person.asks(&["node", "run", "--dir", "n", "--check-config"]);
    assert_eq!(checked["node_id"], made["node_id"]);
    let address = made["address"].as_str().unwrap().replace("ADDRESS", "203.0.113.7");
    let joined = person.asks(&["node", "join", &address, "--mesh", mesh, "--dir", "n"]);
    assert_eq!(joined["added"], 1);
    assert_eq!(person.asks(&["node", "join", &address, "--mesh", mesh, "--dir", "n"])["added"], 0);
    let text = std::fs::read_to_string(person.path("n/bocage.toml")).unwrap();
    assert!(text.starts_with("# Bocage node settings"), "the comments stay:\n{text}");
    assert!(text.contains(&address), "{text}");
    assert_eq!(person.types(&["node", "run", "--dir", "n", "--check-config"]).code, 0);
}

#[test]
fn a_folder_is_made_once() {
    let person = Person::new();
    create(&person, &FOUND);
    person.types(&FOUND).failed(4, &["already contains a node", "bocage node run --dir n"]);
}

#[test]
fn a_folder_that_is_no_nodes_names_init() {
    Person::new().types(&["node", "run", "--dir", "none"]).failed(3, &["none", "bocage node init --dir none"]);
}

#[test]
fn a_setting_with_a_typo_names_line_and_column() {
    let person = Person::new();
    create(&person, &FOUND);
    let file = person.path("n/bocage.toml");
    let text = std::fs::read_to_string(&file).unwrap().replace("[listen]\n", "[listen]\nmdsn = true\n");
    let line = text.lines().position(|line| line.starts_with("mdsn")).unwrap() + 1;
    std::fs::write(&file, text).unwrap();
    let said = person.types(&["node", "run", "--dir", "n", "--check-config"]);
    said.failed(2, &[&format!("bocage.toml:{line}:1"), "mdsn", "--check-config"]);
}

#[test]
fn what_would_keep_a_node_from_starting_is_found_before() {
    let person = Person::new();
    create(&person, &FOUND);
    let check = || person.types(&["node", "run", "--dir", "n", "--check-config"]);
    let file = person.path("n/bocage.toml");
    let sound = std::fs::read_to_string(&file).expect("init wrote it");
    let edge = sound.lines().find(|line| line.starts_with("edge = ")).expect("init says where");
    let control = edge.replace("edge", "control");
    let twice = sound.lines().map(|line| if line.starts_with("control = ") { &control } else { line });
    std::fs::write(&file, twice.collect::<Vec<_>>().join("\n")).expect("the folder is ours");
    check().failed(2, &["bocage.toml:", "listen.edge and listen.control", "port of its own"]);
    std::fs::write(&file, sound).expect("the folder is ours");
    assert_eq!(check().code, 0);
    let key = person.path("n/keys/operator.key");
    let whole = std::fs::read(&key).expect("init made it");
    std::fs::write(&key, &whole[..whole.len() / 2]).expect("the folder is ours");
    check().failed(5, &["operator.key"]);
    std::fs::write(&key, whole).expect("the folder is ours");
    let disk = format!("format = 1\nnode = \"{}\"\n", "a".repeat(52));
    std::fs::create_dir_all(person.path("n/disk")).expect("the folder is ours");
    assert_eq!(check().code, 0, "an empty disk is anybody's");
    std::fs::write(person.path("n/disk/bocage.toml"), disk).expect("the folder is ours");
    check().failed(1, &["it belongs to node aaaaaaaa"]);
}

#[test]
fn an_uncertified_location_is_a_warning_because_the_node_would_start() {
    let person = Person::new();
    create(&person, &FOUND);
    let file = person.path("n/bocage.toml");
    let sound = std::fs::read_to_string(&file).expect("init wrote it");
    let check = |from: &str, to: &str| {
        assert!(sound.contains(from), "{sound}");
        std::fs::write(&file, sound.replace(from, to)).expect("the folder is ours");
        person.types(&["node", "run", "--dir", "n", "--check-config"])
    };
    for (said, warnings) in [
        (check("\"FR\"", "\"XX\""), ["unknown jurisdiction XX", "differ from the certificate"]),
        (check("\"home\"", "\"barn\""), ["barn", "bocage node renew --dir n"]),
    ] {
        assert!(said.code == 0 && warnings.iter().all(|it| said.err.contains(it)), "{}", said.err);
    }
}

#[test]
fn another_meshs_id_is_refused() {
    let person = Person::new();
    let made = create(&person, &FOUND);
    let other = person.asks(&["login"])["tenant"].as_str().unwrap().to_owned();
    let address = made["address"].as_str().unwrap().replace("ADDRESS", "203.0.113.7");
    person
        .types(&["node", "join", &address, "--mesh", &other, "--dir", "n"])
        .failed(4, &["certified for mesh", "bocage node init"]);
    person.types(&["node", "join", "here", "--mesh", &other, "--dir", "n"]).failed(2, &["\"here\"", "/p2p/"]);
}

#[test]
fn a_node_founds_a_mesh_or_is_of_one_or_waits_to_join() {
    let person = Person::new();
    let node = ["node", "init", "--dir", "n", "--name", "a", "--jurisdiction", "FR", "--site", "s"];
    let both = ["--found", "m", "--mesh", "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"];
    person.types(&[&node[..], &both].concat()).failed(2, &["--mesh", "--found"]);
    let made = create(&person, &node);
    assert!(made["mesh"].is_null());
    person
        .types(&["node", "run", "--dir", "n", "--check-config"])
        .failed(4, &["no mesh yet", "bocage node join INVITE"]);
    let founded = person.asks(&["mesh", "found", "hedge", "--dir", "n"]);
    assert_eq!(person.asks(&["node", "run", "--dir", "n", "--check-config"])["mesh"], founded["mesh"]);
    person.types(&["mesh", "found", "again", "--dir", "n"]).failed(4, &["belongs to mesh", "--dir OTHER"]);
}

#[test]
fn what_a_node_needs_is_asked_by_its_flag_where_nobody_can_answer() {
    let person = Person::new();
    person.types(&["node", "init", "--dir", "n"]).failed(2, &["--name is required", "node init --help"]);
    person
        .types(&["node", "init", "--dir", "n", "--name", "a", "--jurisdiction", "france", "--site", "s"])
        .failed(2, &["france", "two-letter"]);
    person
        .types(&["node", "init", "--dir", "n", "--name", "a", "--jurisdiction", "EU", "--site", "s"])
        .failed(2, &["group of countries", "member state"]);
    assert!(!person.path("n").exists(), "nothing was made");
    let made = person.types(&["node", "init", "--dir", "n", "--name", "a", "--jurisdiction", "qq", "--site", "s"]);
    assert!(made.code == 0 && made.err.contains("warning: unknown jurisdiction QQ"), "{}", made.err);
}

#[test]
fn a_taken_port_is_named_with_what_to_do() {
    let person = Person::new();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    person.asks(&[&FOUND[..], &["--edge", &address, "--port", "0"]].concat());
    person.types(&["node", "run", "--dir", "n"]).failed(1, &["error[port]", &address, "listen.edge"]);
    person.types(&["node", "run", "--dir", "n", "--check-config"]).failed(1, &["error[port]", &address]);
}
