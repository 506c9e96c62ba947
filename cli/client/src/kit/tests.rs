use bocage_protocol::time::Timestamp;

use super::{text::render, *};
use crate::say;

fn backup(url: &str, endpoint: Option<&str>) -> BackupUrl {
    BackupUrl { app: "shop".into(), url: url.into(), endpoint: endpoint.map(String::from) }
}

fn kit() -> Kit {
    let (key, mut keys) = KeyFile::generate_with_recovery(Kind::Tenant, "anna", Timestamp(1), 1, 1);
    let tenant = key.genesis().unwrap().tenant();
    keys.push(key);
    Kit { backups: vec![backup("s3://vault/shop", Some("https://s3.example"))], ..Kit::new(tenant, keys) }
}

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect()
}

#[test]
fn a_kit_reads_back_however_it_was_saved_or_pasted() {
    let kit = kit();
    let text = render(&kit);
    assert!(text.contains("  shop: s3://vault/shop at https://s3.example\n"), "{text}");
    for (how, file) in [
        ("as written", text.clone().into_bytes()),
        ("by Notepad", format!("\u{feff}{}", text.replace('\n', "\r\n")).into_bytes()),
        ("by PowerShell", utf16(&text, u16::to_le_bytes)),
        ("as big-endian UTF-16", utf16(&text, u16::to_be_bytes)),
        ("quoted in a mail", format!("Hi,\n> {}\nBye", text.replace('\n', "\n> ")).into_bytes()),
        ("in a field of one line", text.replace('\n', " ").into_bytes()),
        ("by a word processor", text.replace("-----", "\u{2014}").replace(' ', "\u{a0}").into_bytes()),
        ("typed in lower case", text.to_lowercase().into_bytes()),
    ] {
        assert_eq!(Kit::parse(&file).expect(how).block(), kit.block(), "{how}");
    }
}

#[test]
fn a_damaged_kit_is_rejected_with_the_reason() {
    let kit = kit();
    let without = |line: usize| {
        let mut lines = kit.block();
        lines.remove(line);
        say::lines(&lines)
    };
    let mut changed = kit.block();
    changed[2] = changed[2].chars().rev().collect();
    for (file, error) in [
        (without(0), KitError::Absent),
        (without(kit.block().len() - 1), KitError::Truncated),
        (without(3), KitError::Damaged),
        (say::lines(&changed), KitError::Damaged),
    ] {
        assert_eq!(Kit::parse(file.as_bytes()).unwrap_err(), error);
    }
    let foreign = Kit { tenant: TenantId([1; 32]), ..kit };
    assert!(matches!(Kit::parse(render(&foreign).as_bytes()), Err(KitError::Unreadable(_))));
}

#[test]
fn text_from_a_node_cannot_spoil_the_kit() {
    let mut kit = kit();
    kit.backups.push(backup("s3://vault/begin-bocage-recovery-kit", None));
    kit.backups.push(backup("s3://vault/a\nsecret = 1", None));
    assert_eq!(Kit::parse(render(&kit).as_bytes()).unwrap().backups, kit.backups);
    assert!(!render(&kit).contains("\nsecret"));
}

#[test]
fn an_update_keeps_the_notes_that_a_person_added() {
    let (old, mut new) = (kit(), kit());
    new.backups.clear();
    let edited = format!("S3 key: in the safe\n{}Call Bjørn\n", render(&old)).replace('\n', "\r\n");
    for file in [edited.clone().into_bytes(), utf16(&edited, u16::to_le_bytes)] {
        assert_eq!(text::render_over(&new, &old, &file), render(&new) + "S3 key: in the safe\nCall Bjørn\n");
    }
}

#[test]
fn a_key_backup_is_both_a_key_file_and_a_kit() {
    let (kit, directory) = (kit(), tempfile::tempdir().unwrap());
    let (key, path) = (kit.keys_of(Kind::Tenant).next().unwrap(), directory.path().join("tenant.key"));
    key.create(&path).unwrap();
    let plain = std::fs::read(&path).unwrap();
    let both = append_to_key_file(&plain, &kit);
    assert_eq!(Kit::parse(&both).unwrap().backups, kit.backups);
    assert_eq!(Kit::of_key_file(&both).unwrap().keys[0].keys.public(), key.keys.public());
    assert_eq!(key_file_only(&both), plain);
    assert_eq!(append_to_key_file(&both, &kit), both, "a backup of a decrypted backup has one kit");
}

#[test]
fn an_update_adds_only_the_tenants_keys_and_none_to_a_kit_without_keys() {
    let (mut own, other) = (kit(), kit());
    let key = own.keys.pop().unwrap();
    let mut keyless = Kit::new(own.tenant, Vec::new());
    for kit in [&mut own, &mut keyless] {
        add_keys(kit, [key.clone(), other.keys[1].clone(), key.clone()].into_iter());
    }
    let added: Vec<_> = own.keys_of(Kind::Tenant).map(|key| key.keys.public()).collect();
    assert_eq!((added, keyless.keys.len()), (vec![key.keys.public()], 0));
}

#[test]
fn an_update_keeps_earlier_backup_urls_and_their_services() {
    let mut kit = kit();
    let before = kit.backups[0].clone();
    let (moved, elsewhere) = (backup("s3://vault/shop-2", None), backup("s3://vault/shop", Some("https://other")));
    for new in [backup("s3://vault/shop", None), moved.clone(), elsewhere.clone()] {
        add_backup(&mut kit, new);
    }
    assert_eq!(kit.backups, [before, moved, elsewhere]);
}

#[test]
fn the_kits_keys_become_retired_keys_once_and_overwrite_none() {
    let (kit, directory) = (kit(), tempfile::tempdir().unwrap());
    let path = directory.path().join("tenant.key");
    let other = KeyFile::generate(Kind::Tenant, "other", Timestamp(1));
    other.create(&beside(&path, ".retired-0")).unwrap();
    for _ in 0..2 {
        restore_retired_keys(&kit, &path).unwrap();
    }
    let retired: Vec<_> = KeyFile::retired(&path).map(|key| key.keys.public()).collect();
    assert_eq!(retired, [other.keys.public(), kit.keys[1].keys.public()]);
}
