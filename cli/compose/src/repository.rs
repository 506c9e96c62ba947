//! A Git repository as a build context, in Docker's syntax: `URL#REFERENCE:DIRECTORY`.

use std::{
    fmt,
    path::{Component, Path},
};

const SCHEMES: [&str; 5] = ["https", "http", "ssh", "git", "file"];
/// Docker would download and unpack a URL with one of these.
const ARCHIVES: [&str; 6] = [".tar", ".gz", ".tgz", ".bz2", ".xz", ".zip"];

/// `Display` leaves out any user and password.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Repository {
    pub url: String,
    /// A branch, tag, full commit id or other ref. `HEAD` is the default branch.
    pub reference: String,
    /// Relative, and empty for the root.
    pub directory: String,
}

/// A message and its fix. Neither quotes the URL, which may have a password.
type Invalid = (&'static str, &'static str);

impl Repository {
    /// For a [`Build::context`](bocage_image::Build::context) of a project. `None` if that is a local directory.
    #[must_use]
    pub fn of(context: &Path) -> Option<Self> {
        Self::parse(context.to_str()?).ok()?
    }

    pub(crate) fn parse(text: &str) -> Result<Option<Self>, Invalid> {
        let (address, fragment) = text.split_once('#').unwrap_or((text, ""));
        let url = match address.split_once("://") {
            Some((scheme, _)) if SCHEMES.contains(&scheme) => address.to_owned(),
            Some(_) => {
                return Err(("the build context has an unknown scheme", "Give a directory, or an https or ssh URL."));
            }
            None if address.starts_with("git@") => address.to_owned(),
            None if address.starts_with("github.com/") => format!("https://{address}"),
            None => return Ok(None),
        };
        if ARCHIVES.iter().any(|it| url.ends_with(it)) {
            return Err(("an archive cannot be a build context", "Give its Git URL, or unpack it into a directory."));
        }
        if url.contains('?') {
            return Err(("the Git URL has a query", "Write URL#BRANCH:DIRECTORY."));
        }
        let (reference, directory) = fragment.split_once(':').unwrap_or((fragment, ""));
        if reference.starts_with(['-', '+', '^']) || reference.contains(|it: char| it.is_whitespace() || it == '*') {
            return Err(("the Git URL has an invalid reference", "Put a branch, tag or full commit id after #."));
        }
        let directory = directory.trim_matches('/');
        if !Path::new(directory).components().all(|it| matches!(it, Component::Normal(_) | Component::CurDir)) {
            return Err(("the build context is outside its repository", "Name a directory without `..`."));
        }
        let reference = if reference.is_empty() { "HEAD" } else { reference };
        Ok(Some(Self { url, reference: reference.into(), directory: directory.into() }))
    }
}

impl fmt::Display for Repository {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.url.split_once("://") {
            Some((scheme, rest)) => write!(f, "{scheme}://{}", rest.rsplit_once('@').map_or(rest, |it| it.1)),
            None => f.write_str(&self.url),
        }
    }
}
