//! Compatibility with earlier releases. The fixtures are described in `cli/tests/released/README.md`.
mod data;
mod interface;

use std::path::{Path, PathBuf};

use serde_json::Value;

const RELEASES: [&str; 3] = ["b1834d26", "53db2aa4", "1a49f8d7"];

fn fixture(release: &str, name: &str) -> PathBuf {
    crate::common::root().join(format!("cli/tests/released/{release}-{name}"))
}

fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
}
