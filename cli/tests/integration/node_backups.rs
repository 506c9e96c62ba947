//! `bocage node backup` and `node restore`, which need no running node. The pilot starts a restored one.
use std::{fs, os::unix::fs::PermissionsExt as _};

use crate::common::{
    Person,
    nodes::{node, with},
};

#[test]
fn a_backup_has_the_keys_and_books_but_no_replica_and_overwrites_nothing() {
    let person = Person::new();
    person.asks(&with(&["mesh", "found", "ours"], &node("alder")));
    person.has("n/billing/invoices/000001.json", "an invoice");
    person.has("n/disk/segment", "votes");
    person.has("phrase", "a long passphrase");
    person.has("wrong", "another passphrase");
    let run = |verb, dir, phrase| person.types(&["node", verb, "file", "--dir", dir, "--passphrase-file", phrase]);

    assert!(run("backup", "n", "phrase").err.contains("1 invoice"));
    assert!(!String::from_utf8_lossy(&fs::read(person.path("file")).unwrap()).contains("an invoice"));
    run("restore", "n", "phrase").failed(4, &["is not empty"]);
    assert!(run("restore", "new", "wrong").err.contains("passphrase"));
    assert!(!person.path("new").exists());

    assert!(run("restore", "new", "phrase").err.contains("1 invoice"));
    for file in ["bocage.toml", "keys/node.key", "keys/operator.key", "billing/invoices/000001.json"] {
        let [old, new] = ["n", "new"].map(|dir| person.path(&format!("{dir}/{file}")));
        assert_eq!(fs::read(old).unwrap(), fs::read(&new).unwrap(), "{file}");
        assert_eq!(new.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
    assert!(!person.path("new/disk").exists());
    person.asks(&["node", "run", "--dir", "new", "--check-config"]);
}
