//! Errors that point into a file.

use std::{
    fmt,
    path::{Path, PathBuf},
    sync::Arc,
};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Error {
    pub file: PathBuf,
    /// From 1.
    pub line: usize,
    /// From 1, in characters.
    pub column: usize,
    pub message: String,
    pub help: String,
    /// Further problems, in file order. `Display` prints them all.
    pub others: Vec<Error>,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}: {}\n  {}", self.file.display(), self.line, self.column, self.message, self.help)?;
        self.others.iter().try_for_each(|other| write!(f, "\n{other}"))
    }
}

impl std::error::Error for Error {}

pub(crate) type Result<T = ()> = std::result::Result<T, Error>;

/// A position in a file, counted from 1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    pub file: Arc<Path>,
    pub line: usize,
    pub column: usize,
}

impl Location {
    pub(crate) fn start(file: &Path) -> Self {
        Self { file: file.into(), line: 1, column: 1 }
    }

    pub(crate) fn error(&self, message: impl Into<String>, help: impl Into<String>) -> Error {
        let (file, line, column) = (self.file.to_path_buf(), self.line, self.column);
        Error { file, line, column, message: message.into(), help: help.into(), others: Vec::new() }
    }

    /// The absolute directory against which paths in this file resolve.
    pub(crate) fn directory(&self) -> PathBuf {
        let parent = Path::new(".").join(self.file.parent().unwrap_or(&self.file));
        parent.canonicalize().unwrap_or(parent)
    }
}
