//! The part of a kit that people read.

use std::collections::BTreeSet;

use bocage_api::keyfile::{Kind, kit::BackupUrl};

use super::{Kit, logins_in};
use crate::{dotenv, say};

const TITLE: &str = "Bocage recovery kit";

pub(crate) fn render(kit: &Kit) -> String {
    say::lines(&[description(kit), kit.block()].concat())
}

/// The text of `new`, followed by the lines that a person has added to the file of `old`.
pub(crate) fn render_over(new: &Kit, old: &Kit, file: &[u8]) -> String {
    let generated = description(old);
    let generated: BTreeSet<&str> = generated.iter().map(|line| line.trim()).collect();
    let file = dotenv::decode(file).unwrap_or_else(|_| String::from_utf8_lossy(file).into_owned());
    let lines = Kit::lines_around_block(file.trim_start_matches('\u{feff}'));
    let notes: Vec<String> = lines.filter(|line| !generated.contains(line.trim())).map(String::from).collect();
    render(new) + &say::lines(&notes)
}

/// As comments, so that the result is still a key file for `age -d` and for release 0.3.0.
pub fn append_to_key_file(file: &[u8], kit: &Kit) -> Vec<u8> {
    let comments: Vec<String> = render(kit).lines().map(|line| format!("# {line}")).collect();
    [key_file_only(file), b"\n", say::lines(&comments).as_bytes()].concat()
}

/// The inverse of [`append_to_key_file`].
pub fn key_file_only(file: &[u8]) -> &[u8] {
    let start = format!("\n# {TITLE}\n");
    let end = file.windows(start.len()).position(|window| window == start.as_bytes());
    &file[..end.unwrap_or(file.len())]
}

fn description(kit: &Kit) -> Vec<String> {
    let (warning, flags) = if kit.keys.is_empty() {
        ("It holds no keys, so you also need your recovery keys.", " --recovery KEY --recovery KEY")
    } else if kit.keys_of(Kind::Recovery).next().is_none() {
        ("Anyone with it can act as you. It covers a lost key, but not a thief who rotates the key first.", "")
    } else {
        ("Anyone with it can take over your apps and read your backups.", "")
    };
    let mut lines = vec![
        TITLE.to_owned(),
        String::new(),
        "Keep this file away from the machine that you deploy from.".to_owned(),
        warning.to_owned(),
        String::new(),
        format!("On a new machine, run: bocage keys recover --kit FILE{flags}"),
        "If no endpoint below accepts you, ask a hoster for an invite and add: --invite INVITE".to_owned(),
        String::new(),
        format!("Tenant {}", kit.tenant),
    ];
    for login in logins_in(kit) {
        lines.push(format!("Mesh {}", one_line(&login.access.zone)));
        let endpoints = login.access.endpoints.iter();
        lines.extend(endpoints.map(|endpoint| format!("  https://{}@{}", endpoint.node, one_line(&endpoint.address))));
    }
    if !kit.backups.is_empty() {
        lines.push("Backups (store their S3 credentials separately)".to_owned());
    }
    for BackupUrl { app, url, endpoint } in &kit.backups {
        let service = endpoint.as_ref().map(|endpoint| format!(" at {endpoint}")).unwrap_or_default();
        lines.push(one_line(&format!("  {app}: {url}{service}")));
    }
    lines.push(String::new());
    lines
}

/// Nodes supply these values. The replacement keeps one of them from passing for the start of the block.
fn one_line(text: &str) -> String {
    let text = text.replace(char::is_control, "");
    let letters: String = text.chars().filter(char::is_ascii_alphanumeric).collect();
    if letters.to_ascii_uppercase().contains("RECOVERYKIT") { "(not shown)".to_owned() } else { text }
}
