//! With `--output json`, a failure is one object on the last line of stderr.

use std::fs::File;

use serde_json::{Value, json};

use crate::common::{LAB, Person, Said, said};

fn object(output: &Said, exit: i32, code: &str) -> Value {
    assert_eq!(output.code, exit, "{}", output.err);
    let object: Value = serde_json::from_str(output.err.lines().last().unwrap()).expect(&output.err);
    assert_eq!(object["code"], code, "{object}");
    assert!(object["message"].is_string() && object.get("next").is_some(), "{object}");
    object
}

fn run(person: &Person, line: &str) -> Said {
    person.types(&line.split(' ').collect::<Vec<_>>())
}

#[test]
fn a_failure_is_an_object_and_keeps_its_exit_code() {
    let person = Person::new();
    person.has("empty.toml", "");
    person.has("compose.yaml", "services:\n  web:\n    imag: nginx\n");
    person.has("one.yaml", "services:\n  web:\n    image: nginx\n    comand: run\n");
    for (line, exit, code, message, next) in [
        ("whoami", 5, "no-key", "key", "bocage login"),
        ("staus", 2, "usage", "'staus'", "status"),
        ("status", 2, "usage", "<APP>", "--help"),
        ("secrets", 2, "usage", "subcommand", "--help"),
        ("scale shop --min many", 2, "usage", "'many'", "--help"),
        ("deploy empty.toml", 2, "manifest", "app", "app"),
        ("deploy compose.yaml", 2, "compose", "compose.yaml:3:5", "each"),
        ("deploy one.yaml", 2, "compose", "one.yaml:4:5", "command"),
    ] {
        let output = run(&person, &format!("{line} -o json"));
        let object = object(&output, exit, code);
        assert_eq!((&output.out[..], output.err.lines().count()), ("", 1), "{line}");
        assert!(
            object["message"].to_string().contains(message) && object["next"].to_string().contains(next),
            "{object}"
        );
        assert_eq!(run(&person, line).code, exit, "{line}");
    }
    let help = run(&person, "-o json status --help");
    assert_eq!((help.code, &help.err[..]), (0, ""));
    let full = File::options().write(true).open("/dev/full").unwrap();
    object(&said(person.command(&["sim", "list", "-o", "json"]).stdout(full).output().unwrap()), 1, "io");
}

#[test]
fn a_mistake_in_a_manifest_has_a_location_and_no_drawing() {
    let person = Person::new();
    person.has("shop.toml", "app = 'shop'\n[place]\nhom = ['FR']\n");
    let output = run(&person, "deploy shop.toml -o json");
    let mistake = object(&output, 2, "manifest");
    assert_eq!(mistake["location"], json!({"file": "shop.toml", "line": 3, "column": 1}));
    assert!(output.err.is_ascii() && mistake["next"].to_string().contains("home"), "{mistake}");
    let flag = object(&run(&person, "deploy --image nginx --name A/B -o json"), 2, "manifest");
    assert_eq!(flag.get("location"), None);
}

#[test]
fn a_command_that_fails_after_its_result_leaves_stdout_to_the_result() {
    let person = Person::new();
    person.has("lab.toml", format!("{LAB}[[expect]]\nmeasure = 'silent_app_max_ms'\nat_least = 1e9\n"));
    let output = run(&person, "sim run lab.toml --seeds 1 -o json");
    object(&output, 1, "violated");
    assert_eq!(serde_json::from_str::<Value>(&output.out).unwrap()["scenario"], "lab");
    let text = run(&person, "sim run lab.toml --seeds 1 --quiet");
    assert_eq!((text.code, &text.err[..]), (1, ""));
}

#[test]
fn a_site_without_a_manifest_is_rejected_for_its_files_and_not_for_their_names_in_a_warning() {
    for (file, exit, code) in
        [("id_rsa", 2, "site"), ("node_modules/a.js", 2, "site"), (".will be public", 1, "no-node")]
    {
        let person = Person::new();
        person.has("site/index.html", "hello");
        person.has(&format!("site/{file}"), "text");
        object(&run(&person, "deploy site --node unix:absent.sock -o json"), exit, code);
    }
}
