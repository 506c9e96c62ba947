//! The integration tests' container images, built from this machine's packages.
use std::{fs, path::Path, process::Command};

use anyhow::Context as _;

use crate::process::output;

const SOURCES: [(&str, &str); 3] = [
    ("build", include_str!("../../cli/tests/images/build")),
    ("postgres.sh", include_str!("../../cli/tests/images/postgres.sh")),
    ("ledger.sh", include_str!("../../cli/tests/images/ledger.sh")),
];

/// Builds an image below `home` unless it is there, and returns its `oci:` reference.
pub(crate) fn image(home: &Path, name: &str) -> anyhow::Result<String> {
    let directory = home.join("images");
    fs::create_dir_all(&directory)?;
    SOURCES.iter().try_for_each(|(file, text)| fs::write(directory.join(file), text))?;
    output(Command::new("unshare").args(["--mount", "bash", "build", ".", name]).current_dir(&directory))
        .with_context(|| format!("cannot build the {name} image, which needs root, umoci and busybox-static"))?;
    Ok(format!("oci:{}/{name}:latest", directory.display()))
}
