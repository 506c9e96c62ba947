//! No code: the manifest pins the features of the dependencies of the daemon and the crates above it, so that
//! `cargo test -p` reuses the workspace build. See `.ci/features.py`.
