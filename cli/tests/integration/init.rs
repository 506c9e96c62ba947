//! `bocage init`, which needs no node.
use std::fs;

use crate::common::Person;

#[test]
fn every_template_has_a_valid_manifest_and_prints_its_build_commands() {
    for (template, source, build) in [
        ("rust", "src/lib.rs", "cargo build"),
        ("JS", "src/app.js", "npm run build"),
        ("python", "app.py", "componentize-py"),
    ] {
        let person = Person::new();
        let out = person.types(&["init", "My Shop", "--template", template]).out;
        assert!(out.starts_with("cd 'My Shop'\n") && out.contains(build), "{out}");
        assert!(person.path("My Shop").join(source).is_file());
        assert!(fs::read_to_string(person.path("My Shop/bocage.toml")).unwrap().starts_with("app = \"my-shop\""));
        person.types(&["deploy", "My Shop"]).failed(3, &["app.wasm", "build the component first"]);
    }
}

#[test]
fn existing_files_are_never_overwritten() {
    let person = Person::new();
    let mine = [person.has("shop/src/lib.rs", "mine"), person.has("shop/README.md", "mine")];
    person.types(&["init", "shop"]).failed(4, &["src/lib.rs", "nothing was written"]);
    assert!(!person.path("shop/bocage.toml").exists());
    assert_eq!(person.asks(&["init", "shop", "--template", "python"])["app"], "shop");
    assert_eq!(mine.map(|path| fs::read_to_string(path).unwrap()), ["mine"; 2]);
}

#[test]
fn a_failure_leaves_no_files() {
    let person = Person::new();
    person.types(&["init", "--name", "My Shop"]).failed(2, &["invalid app name"]);
    person.types(&["init", "商店"]).failed(2, &["--name"]);
    person.has("wit", "not a directory");
    person.types(&["init"]).failed(1, &["cannot create", "wit"]);
    person.types(&["deploy"]).failed(3, &["no manifest", "bocage init"]);
}
