//! Where things are in a site's tree.
//!
//! Published files keep their own paths, and everything else is under the hidden directory `.bocage`. The version and
//! the options are empty marker files, so opening a site needs only the manifest.

pub(crate) const VERSION_MARKER: &str = ".bocage/site-1";
pub const SPA_MARKER: &str = ".bocage/spa";
pub(crate) const INDEX: &str = "index.html";
pub(crate) const NOT_FOUND: &str = "404.html";
pub(crate) const WELL_KNOWN: &str = ".well-known";
pub(crate) const REDIRECTS: &str = "_redirects";
pub(crate) const HEADERS: &str = "_headers";
pub(crate) const RULE_FILES: [&str; 2] = [REDIRECTS, HEADERS];

/// A content coding that files are precompressed with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Gzip,
    Brotli,
}

impl Encoding {
    /// The most preferred comes last.
    pub(crate) const ALL: [Self; 2] = [Self::Gzip, Self::Brotli];

    pub(crate) fn token(self) -> &'static str {
        match self {
            Self::Gzip => "gzip",
            Self::Brotli => "br",
        }
    }

    pub(crate) fn path_of(self, path: &str) -> String {
        format!(".bocage/{}/{path}", self.token())
    }
}

/// Hidden, so that a node that knows no rules does not serve the file. An older CLI leaves it under its own name.
pub(crate) fn rule_path(name: &str) -> String {
    format!(".bocage/{name}")
}

/// The request paths that lead to a file, without a final slash.
pub(crate) fn aliases(file: &str) -> impl Iterator<Item = &str> {
    let directory = file.strip_suffix(INDEX).and_then(|it| if it.is_empty() { Some(it) } else { it.strip_suffix('/') });
    [Some(file), file.strip_suffix(".html"), directory].into_iter().flatten()
}

/// Hidden paths are neither packed nor served.
pub(crate) fn is_hidden(path: &str) -> bool {
    path.split('/').any(|name| name.starts_with('.') && name != WELL_KNOWN)
}
