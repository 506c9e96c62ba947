//! Compatibility with release `b1834d26`. The fixtures are described in `cli/tests/released/README.md`.
mod data;
mod interface;

use std::path::{Path, PathBuf};

use serde_json::Value;

fn fixture(name: &str) -> PathBuf {
    crate::common::root().join(format!("cli/tests/released/b1834d26-{name}"))
}

fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
}
