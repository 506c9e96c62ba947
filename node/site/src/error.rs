//! Errors from packing and opening a site. Serving reports failures as HTTP responses.

use std::io;
use std::path::{Path, PathBuf};

use bocage_blob::Hash;

use crate::walk::{DEPTH_MAX, ENTRIES_MAX};

pub type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0} is not a directory\nBuild the site first, and name the directory that contains its index.html.")]
    NoDirectory(PathBuf),
    #[error("{0} has no files to publish (dotfiles are skipped)\nBuild the site first, or add an index.html.")]
    Empty(PathBuf),
    #[error("{0} has no index.html, which a single-page app needs\nName the build's output directory, or unset `spa`.")]
    NoIndex(PathBuf),
    #[error("the link {path} leads outside the site, to {target}\nReplace the link with a copy, or remove it.")]
    EscapingLink { path: PathBuf, target: PathBuf },
    #[error(
        "the link {path} leads to the hidden file {target}\nRemove the link, or replace it with a copy to publish."
    )]
    HiddenLink { path: PathBuf, target: PathBuf },
    #[error("the link {path} cannot be followed: {cause}\nPoint it at a file inside the site, or remove it.")]
    BrokenLink { path: PathBuf, cause: io::Error },
    #[error("{0} leads to a directory that contains it, which makes a loop\nRemove the link.")]
    Loop(PathBuf),
    #[error("{0} is a socket, pipe or device, and cannot be published\nMove it out of the site.")]
    Special(PathBuf),
    #[error("the name of {0} is not valid UTF-8\nRename it.")]
    Name(PathBuf),
    #[error(
        "the site exceeds {ENTRIES_MAX} entries or {DEPTH_MAX} directory levels at {0}\n\
         Publish only the build's output directory."
    )]
    TooLarge(PathBuf),
    /// With [`io::ErrorKind::InvalidData`], the file has a rule that cannot be honoured.
    #[error("{}", unusable(.path, .cause))]
    Io { path: PathBuf, cause: io::Error },
    #[error("tree {0} is not a site in a format that this node knows\nUpgrade the node, or deploy the site again.")]
    Format(Hash),
    #[error(transparent)]
    Blob(#[from] bocage_blob::Error),
}

fn unusable(path: &Path, cause: &io::Error) -> String {
    match cause.kind() {
        io::ErrorKind::InvalidData => format!("{}: {cause}", path.display()),
        _ => format!("cannot read {}: {cause}\nMake it readable, or move it out of the site.", path.display()),
    }
}

impl Error {
    pub(crate) fn io(path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |cause| Self::Io { path: path.to_owned(), cause }
    }
}
