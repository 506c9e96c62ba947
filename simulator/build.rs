//! Records the commit of the simulator and the protocol, for result manifests and tapes, and embeds the scenarios.
//!
//! The script watches the sources and not `HEAD`, so a commit rebuilds nothing. The value is the commit that was
//! checked out when those sources last changed, with `-dirty` if they differed from it, or `unknown` outside a
//! repository. Set `BOCAGE_COMMIT` to override it.
use std::{fs, path::Path, process::Command};

const SOURCES: [&str; 5] = ["src", "data", "templates", "../protocol", "../Cargo.lock"];

fn main() {
    embed_scenarios();
    let commit = std::env::var("BOCAGE_COMMIT").ok().filter(|commit| !commit.is_empty()).or_else(checked_out);
    println!("cargo::rustc-env=BOCAGE_COMMIT={}", commit.as_deref().unwrap_or("unknown"));
    println!("cargo::rerun-if-env-changed=BOCAGE_COMMIT");
    // Cargo treats a missing path as always changed, and a vendored copy has no workspace around it.
    for path in SOURCES.iter().filter(|path| Path::new(path).exists()) {
        println!("cargo::rerun-if-changed={path}");
    }
}

fn checked_out() -> Option<String> {
    let commit = git(&["rev-parse", "HEAD"])?;
    let changes = git(&[&["--no-optional-locks", "status", "--porcelain", "--"], &SOURCES[..]].concat())?;
    Some(if changes.is_empty() { commit } else { format!("{commit}-dirty") })
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}

/// Writes the list that `scenario::shipped` includes.
fn embed_scenarios() {
    println!("cargo::rerun-if-changed=scenarios");
    let entries = fs::read_dir("scenarios").expect("the package has scenarios");
    let files = entries.map(|entry| entry.expect("the directory is readable").file_name());
    let mut names: Vec<_> = files.filter_map(|file| Some(file.to_str()?.strip_suffix(".toml")?.to_owned())).collect();
    names.sort_unstable();
    let items: Vec<_> = names.iter().map(|name| format!("shipped!({name:?})")).collect();
    let out = std::env::var_os("OUT_DIR").expect("cargo sets OUT_DIR");
    fs::write(Path::new(&out).join("scenarios.rs"), format!("[{}]", items.join(", "))).expect("OUT_DIR is writable");
}
