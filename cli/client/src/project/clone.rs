//! Checks out a build context from a Git repository, with the user's own `git` and credentials.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use bocage_compose::internal::Repository;

use crate::failure::{Exit, Failure};

/// A Git hook that runs the deploy sets these, and they would direct every command at the user's repository.
const LOCATION_VARIABLES: [&str; 7] = [
    "GIT_DIR",
    "GIT_WORK_TREE",
    "GIT_INDEX_FILE",
    "GIT_COMMON_DIR",
    "GIT_OBJECT_DIRECTORY",
    "GIT_ALTERNATE_OBJECT_DIRECTORIES",
    "GIT_QUARANTINE_PATH",
];

/// The files of one commit, with its submodules and without `.git`. Dropping it deletes them.
pub(super) struct Checkout {
    pub(super) context: PathBuf,
    root: PathBuf,
    _lock: File,
}

impl Checkout {
    /// Its path in `parent` is the same at each deploy, because that identifies a build's cache.
    pub(super) fn fetch(repository: &Repository, parent: &Path) -> Result<Self, Failure> {
        let unwritable = |error: io::Error| {
            failure(format!("cannot check out {repository} in {}: {error}", parent.display()))
                .next("check that directory's permissions and free space")
        };
        let mut checkout = Self::empty(repository, parent).map_err(unwritable)?;
        checkout.fill(repository)?;
        remove_history(&checkout.root).map_err(unwritable)?;
        // A link in the repository must not make a directory of this machine the context.
        let context = checkout.root.join(&repository.directory).canonicalize().ok();
        checkout.context = context.filter(|it| it.is_dir() && it.starts_with(&checkout.root)).ok_or_else(|| {
            let Repository { reference, directory, .. } = repository;
            failure(format!("{repository} has no directory {directory} at {reference}"))
                .next("correct the end of the build context: URL#BRANCH:DIRECTORY")
        })?;
        Ok(checkout)
    }

    fn empty(repository: &Repository, parent: &Path) -> io::Result<Self> {
        let identity = blake3::hash(format!("{repository}#{}", repository.reference).as_bytes());
        let home = parent.join(&identity.to_hex()[..16]);
        fs::create_dir_all(&home)?;
        let lock = File::create(home.with_extension("lock"))?;
        lock.lock()?;
        // The image is named after its directory.
        let last = repository.url.trim_end_matches('/').trim_end_matches(".git").rsplit(['/', ':']).next();
        let name = last.unwrap_or_default().replace(|it: char| !it.is_ascii_alphanumeric(), "-");
        let root = home.canonicalize()?.join(name);
        // An interrupted deploy leaves its files.
        if root.exists() {
            fs::remove_dir_all(&root)?;
        }
        fs::create_dir(&root)?;
        Ok(Self { context: root.clone(), root, _lock: lock })
    }

    fn fill(&self, repository: &Repository) -> Result<(), Failure> {
        let git = |arguments: &[&str]| self.git(arguments, repository);
        let reference = &repository.reference;
        git(&["init", "--quiet"])?;
        // A submodule's URL may be relative to this one.
        git(&["remote", "add", "--", "origin", &repository.url])?;
        // Only smart servers can leave out the history.
        match git(&["fetch", "--quiet", "--no-tags", "--depth=1", "--", "origin", reference]) {
            Err(failure) if failure.what.contains("shallow") => {
                git(&["fetch", "--quiet", "--no-tags", "--", "origin", reference])?;
            }
            fetched => fetched?,
        }
        git(&["checkout", "--quiet", "--detach", "FETCH_HEAD"])?;
        git(&["submodule", "--quiet", "update", "--init", "--recursive"])
    }

    fn git(&self, arguments: &[&str], repository: &Repository) -> Result<(), Failure> {
        let mut git = Command::new("git");
        // The files are for Linux, whatever this machine is.
        git.args(["-c", "core.autocrlf=false", "-c", "core.eol=lf"]).args(arguments);
        for name in LOCATION_VARIABLES {
            git.env_remove(name);
        }
        let output = git.current_dir(&self.root).stdin(Stdio::null()).output().map_err(|error| {
            failure(format!("cannot run git to fetch {repository}: {error}"))
                .next("install Git, or give a directory as the build context")
        })?;
        if output.status.success() {
            return Ok(());
        }
        let said = String::from_utf8_lossy(&output.stderr).replace(&repository.url, &repository.to_string());
        let reason = said.lines().find(|line| line.starts_with("fatal: ")).unwrap_or(said.trim());
        Err(failure(format!(
            "cannot fetch {} from {repository}: {}",
            repository.reference,
            crate::say::printable(reason)
        ))
        .next(format!("check that `git ls-remote {repository}` works and lists it, or give a full commit id after #")))
    }
}

impl Drop for Checkout {
    fn drop(&mut self) {
        // The next checkout removes what is left.
        let _ = fs::remove_dir_all(&self.root);
    }
}

/// `.git` has the URL with its password, and `COPY .` would put that in the image.
fn remove_history(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        match (entry.file_name() == ".git", entry.file_type()?.is_dir()) {
            (true, true) => fs::remove_dir_all(entry.path())?,
            (true, false) => fs::remove_file(entry.path())?,
            (false, true) => remove_history(&entry.path())?,
            (false, false) => {}
        }
    }
    Ok(())
}

fn failure(message: String) -> Failure {
    Failure::new(Exit::Failed, "build-failed", message)
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    /// `shop.git` has the tag `v1`, and then a second commit.
    fn origin() -> (TempDir, String) {
        let home = tempfile::tempdir().unwrap();
        let script =
            "git init -q -b main shop.git; cd shop.git; git config user.name Ada; git config user.email a@b.test
            mkdir web; echo 1 >web/version; ln -s / out; git add .; git commit -qm one; git tag v1; git rev-parse HEAD
            echo 2 >web/version; git commit -qam two";
        let mut shell = Command::new("sh");
        shell.env("GIT_CONFIG_GLOBAL", "/dev/null").env("GIT_CONFIG_NOSYSTEM", "1").current_dir(&home);
        let output = shell.args(["-ec", script]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        (home, String::from_utf8(output.stdout).unwrap().trim().into())
    }

    fn fetch(home: &TempDir, rest: &str) -> Result<Checkout, Failure> {
        let context = format!("file://{}/{rest}", home.path().display());
        Checkout::fetch(&Repository::of(context.as_ref()).unwrap(), &home.path().join("cache"))
    }

    #[test]
    fn a_branch_tag_or_commit_is_checked_out_without_its_history_and_then_deleted() {
        let (home, first) = origin();
        for (fragment, file, expected) in [
            ("", "web/version", "2\n"),
            ("#main", "web/version", "2\n"),
            ("#:web", "version", "2\n"),
            ("#v1:web/", "version", "1\n"),
            (&format!("#{first}"), "web/version", "1\n"),
        ] {
            let checkout = fetch(&home, &format!("shop.git{fragment}")).unwrap();
            assert_eq!(fs::read_to_string(checkout.context.join(file)).unwrap(), expected, "{fragment}");
            let root = checkout.root.clone();
            assert!(root.ends_with("shop") && !root.join(".git").exists());
            drop(checkout);
            assert!(!root.exists());
        }
    }

    #[test]
    fn an_error_names_what_is_missing() {
        let (home, _) = origin();
        for (rest, expected) in [
            ("other.git", "cannot fetch HEAD from file://"),
            ("shop.git#v2", "cannot fetch v2"),
            ("shop.git#main:api", "has no directory api at main"),
            ("shop.git#main:out", "has no directory out"),
        ] {
            let message = fetch(&home, rest).err().unwrap().what;
            assert!(message.contains(expected), "{message}");
        }
    }
}
