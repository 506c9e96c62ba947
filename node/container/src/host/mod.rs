//! The machine that the runner runs on.

pub(crate) mod probe;
pub(crate) mod privilege;
pub(crate) mod directory;
pub(crate) mod cgroup;
pub(crate) mod queue;
pub(crate) mod child;
pub(crate) mod sys;

/// A file of `/proc` or `/sys`, trimmed. Empty if this kernel lacks it.
pub(crate) fn read(path: impl AsRef<std::path::Path>) -> String {
    std::fs::read_to_string(path).unwrap_or_default().trim().to_owned()
}

pub(crate) fn random() -> u32 {
    getrandom::u32().expect("the kernel has a random number generator")
}
