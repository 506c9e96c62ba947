//! No code: the manifest pins the features of the dependencies of the protocol, the simulator and the link emulator,
//! so that `cargo test -p` reuses the workspace build. See `.ci/features.py`.
