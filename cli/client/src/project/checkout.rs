//! Warns where the files of a release differ from the commit because of this machine, as they do on Windows and macOS.
//!
//! Git's index has what a checkout on Linux would contain, so this compares the files with it. Files that Git does not
//! track are shipped as they are.

use std::{
    collections::BTreeMap,
    fs,
    path::Path,
    process::{Command, Stdio},
};

use crate::say;

/// Files that one warning names. The others are counted.
const NAMED_MAX: usize = 3;
const EXECUTABLE: &str = "100755";
const REGULAR: &str = "100644";
const LINK: &str = "120000";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    NotExecutable,
    Executable,
    LinkIsFile,
    LineEnds,
    MergedNames,
}

/// One record of `git ls-files --stage --eol`.
struct Tracked<'a> {
    mode: &'a str,
    /// It is committed with LF, and has CRLF on disk.
    has_gained_crlf: bool,
    path: &'a str,
}

/// The short id of the commit that a project is in, with `-dirty` if tracked files differ from it.
pub(super) fn commit_of(project: &Path) -> Option<String> {
    let project = std::path::absolute(project).ok()?;
    let directory = if project.is_dir() { &project } else { project.parent()? };
    let git = |arguments: &[&str]| {
        let mut git = Command::new("git");
        git.args(["-c", "core.fsmonitor=false", "--no-optional-locks"]).args(arguments).current_dir(directory);
        let output = git.stdin(Stdio::null()).output().ok().filter(|output| output.status.success())?;
        Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };
    // A project that Git does not track may lie within an unrelated checkout.
    git(&["ls-files", "--error-unmatch", "--", "."])?;
    let commit = git(&["rev-parse", "--short=12", "HEAD"])?;
    let is_dirty = !git(&["status", "--porcelain", "--untracked-files=no", "--", "."])?.is_empty();
    Some(if is_dirty { commit + "-dirty" } else { commit })
}

/// `keeps_modes` is false for a site, whose release has no executable bits.
pub(super) fn warn(shipped: &Path, keeps_modes: bool) {
    warnings(shipped, keeps_modes).iter().for_each(say::warning);
}

fn warnings(shipped: &Path, keeps_modes: bool) -> Vec<String> {
    let Ok(shipped) = std::path::absolute(shipped) else { return Vec::new() };
    let (directory, name) = match (shipped.parent(), shipped.file_name()) {
        (Some(parent), Some(name)) if shipped.is_file() => (parent, name),
        _ => (shipped.as_path(), ".".as_ref()),
    };
    let mut git = Command::new("git");
    // A repository's own settings could otherwise name a program to run.
    git.args(["--literal-pathspecs", "-c", "core.fsmonitor=false", "ls-files", "-z", "--stage", "--eol", "--"]);
    let Ok(listing) = git.arg(name).current_dir(directory).stdin(Stdio::null()).output() else { return Vec::new() };
    let listing = String::from_utf8_lossy(&listing.stdout);
    let tracked: Vec<_> = listing.split('\0').filter_map(Tracked::parse).collect();

    let mut found = BTreeMap::<Change, Vec<&str>>::new();
    let mut spellings = BTreeMap::<String, Vec<&str>>::new();
    for file in &tracked {
        spellings.entry(file.path.to_lowercase()).or_default().push(file.path);
        let matters = |change: &Change| keeps_modes || !matches!(change, Change::NotExecutable | Change::Executable);
        for change in file.changes(directory).into_iter().filter(matters) {
            found.entry(change).or_default().push(file.path);
        }
    }
    for names in spellings.into_values().filter(|names| names.len() > 1) {
        if names.iter().any(|name| is_spelt_otherwise(&directory.join(name))) {
            found.entry(Change::MergedNames).or_default().extend(names);
        }
    }
    found.into_iter().map(|(change, paths)| change.warning(directory, &paths)).collect()
}

/// Whether the file exists, but its directory lists it under another name.
fn is_spelt_otherwise(path: &Path) -> bool {
    let entries = path.parent().and_then(|parent| fs::read_dir(parent).ok());
    let is_listed = entries.into_iter().flatten().flatten().any(|entry| Some(&*entry.file_name()) == path.file_name());
    path.exists() && !is_listed
}

impl<'a> Tracked<'a> {
    fn parse(record: &'a str) -> Option<Self> {
        let (stage, rest) = record.split_once('\t')?;
        let (line_ends, path) = rest.split_once('\t')?;
        let words: Vec<_> = line_ends.split_whitespace().collect();
        // With that attribute, Linux has CRLF too.
        let has_gained_crlf = words.starts_with(&["i/lf", "w/crlf"]) && !line_ends.contains("eol=crlf");
        Some(Self { mode: stage.split(' ').next()?, has_gained_crlf, path })
    }

    fn changes(&self, directory: &Path) -> Vec<Change> {
        let path = directory.join(self.path);
        let Some(metadata) = path.symlink_metadata().ok().filter(fs::Metadata::is_file) else { return Vec::new() };
        let of_mode = match (self.mode, bocage_system::ownership(&path, &metadata).is_executable()) {
            (LINK, _) => Some(Change::LinkIsFile),
            (EXECUTABLE, false) => Some(Change::NotExecutable),
            (REGULAR, true) => Some(Change::Executable),
            _ => None,
        };
        of_mode.into_iter().chain(self.has_gained_crlf.then_some(Change::LineEnds)).collect()
    }
}

impl Change {
    fn warning(self, directory: &Path, paths: &[&str]) -> String {
        let (what, advice) = match self {
            Self::NotExecutable => {
                ("are executable in Git, but not in this release", "run chmod +x, or deploy from Linux")
            }
            Self::Executable => ("are executable in this release, but not in Git", "run git update-index --chmod=+x"),
            Self::LinkIsFile => {
                ("are links in Git, but plain files here", "clone again with git clone -c core.symlinks=true")
            }
            Self::LineEnds => {
                ("have CRLF line ends here, but LF in Git", "clone again with git clone -c core.autocrlf=input")
            }
            Self::MergedNames => ("differ only in case, so this file system keeps one of them", "rename one"),
        };
        let mut named = paths[..paths.len().min(NAMED_MAX)].join(", ");
        if paths.len() > NAMED_MAX {
            named = format!("{named} and {} more", paths.len() - NAMED_MAX);
        }
        say::printable(&format!("files in {} {what} ({named}): {advice}", directory.display()))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use super::*;

    fn git(directory: &Path, arguments: &str) {
        let mut git = Command::new("git");
        git.env("GIT_CONFIG_GLOBAL", "/dev/null").env("GIT_CONFIG_NOSYSTEM", "1").current_dir(directory);
        assert!(git.args(arguments.split(' ')).output().unwrap().status.success(), "{arguments}");
    }

    #[test]
    fn a_checkout_as_git_makes_it_on_windows_is_reported_and_one_on_linux_is_not() {
        let repository = tempfile::tempdir().unwrap();
        let root = repository.path();
        let set_mode = |mode| fs::set_permissions(root.join("start.sh"), fs::Permissions::from_mode(mode)).unwrap();
        for name in ["start.sh", "run.bat", "a.txt", "A.txt"] {
            fs::write(root.join(name), "one\ntwo\n").unwrap();
        }
        fs::write(root.join(".gitattributes"), "*.bat eol=crlf\n*.txt -text\n.git* -text\n").unwrap();
        symlink("start.sh", root.join("link")).unwrap();
        set_mode(0o755);
        assert_eq!(warnings(root, true), [""; 0], "outside a repository");
        git(root, "init");
        git(root, "add .");
        assert_eq!(warnings(root, true), [""; 0]);

        for name in ["start.sh", "run.bat", "link"] {
            fs::remove_file(root.join(name)).unwrap();
        }
        git(root, "-c core.autocrlf=true -c core.symlinks=false checkout-index --all");
        set_mode(0o644);
        let found = warnings(root, true);
        let expected = ["not in this release (start.sh)", "plain files here (link)", "LF in Git (start.sh)"];
        assert!(found.len() == 3 && found.iter().zip(expected).all(|(it, words)| it.contains(words)), "{found:?}");
        assert_eq!(warnings(root, false).len(), 2);
        assert_eq!(warnings(&root.join("link"), true).len(), 1);
    }
}
