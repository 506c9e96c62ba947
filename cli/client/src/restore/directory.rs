//! Unpacks a source into ordinary files. `docs/reference/exports.md` has the layout.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::{self, Write as _},
    path::{Component, Path, PathBuf},
};

use bocage_api::backup_format::{OBJECTS, RELEASE, VOLUMES};
use bocage_protocol::cell::{Capture, Workload};
use bocage_task::bridge;
use data_encoding::BASE64;
use serde_json::{Value, json};

use super::{Source, scratch::Scratch};
use crate::{
    failure::{Exit, Failure},
    say::Say,
    streams,
};

const BUCKETS: &str = "buckets";

/// The paths to restore, below some directory. The empty path stands for all of it.
#[derive(Clone)]
struct Selection(Vec<PathBuf>);

impl Selection {
    fn of(paths: &[PathBuf]) -> Self {
        let relative = |path: &PathBuf| {
            path.components().filter(|it| !matches!(it, Component::RootDir | Component::CurDir)).collect()
        };
        Self(if paths.is_empty() { vec![PathBuf::new()] } else { paths.iter().map(relative).collect() })
    }

    /// `None` if nothing in `name` is wanted.
    fn within(&self, name: impl AsRef<Path>) -> Option<Self> {
        if self.covers(name.as_ref()) {
            return Some(Self::of(&[]));
        }
        let below: Vec<_> =
            self.0.iter().filter_map(|path| path.strip_prefix(&name).ok()).map(Path::to_owned).collect();
        (!below.is_empty()).then_some(Self(below))
    }

    fn covers(&self, path: &Path) -> bool {
        self.0.iter().any(|wanted| path.starts_with(wanted))
    }
}

/// The files appear in `directory`, which must be new or empty, only once all of them are whole.
pub async fn unpack(source: &Source, paths: &[PathBuf], directory: &Path, say: Say) -> Result<(), Failure> {
    let (wanted, failed) = (Selection::of(paths), |error| {
        streams::failure(format!("cannot restore into {}", directory.display()), &error)
    });
    let (policy, files) = (&source.capture.release.policy, documents(&source.capture));
    let mut tops: BTreeSet<_> =
        files.iter().map(|it| it.0).chain(["secrets.json", RELEASE]).map(String::from).collect();
    tops.extend(
        policy
            .volumes
            .iter()
            .map(|it| format!("{VOLUMES}/{}", it.name))
            .chain(policy.is_bucket().then(|| BUCKETS.into())),
    );
    let absent = |path: &PathBuf| {
        Failure::new(Exit::NotFound, "not-found", format!("the backup has no {}; nothing was restored", path.display()))
            .next(format!("a path starts with one of: {}", tops.iter().cloned().collect::<Vec<_>>().join(", ")))
    };
    if let Some(path) =
        wanted.0.iter().find(|path| !tops.iter().any(|top| path.starts_with(top) || Path::new(top).starts_with(path)))
    {
        return Err(absent(path));
    }
    if !cfg!(target_os = "linux") && !policy.volumes.is_empty() && wanted.within(VOLUMES).is_some() {
        return Err(Failure::new(Exit::Usage, "unsupported", "only Linux can restore a volume into a directory")
            .next("restore it as a new app with --name, and download it with `bocage volumes export`"));
    }
    create_empty(directory)?;
    let scratch = Scratch::inside(directory).map_err(failed)?;
    let root = scratch.path().join("files");
    fs::create_dir(&root).map_err(failed)?;
    let secrets: Value = source.secrets.iter().map(|(name, value)| (name, bytes(value))).collect();
    for (name, value) in files.into_iter().chain([("secrets.json", secrets)]).filter(|it| wanted.covers(it.0.as_ref()))
    {
        let file = bocage_system::create_private_file(&root.join(name));
        file.and_then(|mut file| file.write_all(format!("{value:#}\n").as_bytes())).map_err(failed)?;
    }
    for (name, part, exists) in [
        (RELEASE, RELEASE, !policy.is_bucket()),
        (BUCKETS, OBJECTS, policy.is_bucket()),
        (VOLUMES, VOLUMES, !policy.volumes.is_empty()),
    ] {
        let Some(wanted) = wanted.within(name).filter(|_| exists) else { continue };
        let (into, scratch, until_ms) = (root.join(name), scratch.path().to_owned(), source.until_ms());
        let is_component = matches!(source.capture.release.workload, Workload::Component { .. });
        let work = move |input: &mut dyn io::Read| {
            fs::create_dir(&into)?;
            match part {
                VOLUMES => unpack_volumes(input, until_ms, &scratch, &wanted, &into),
                _ if is_component => io::copy(input, &mut fs::File::create(into.join("component.wasm"))?).map(drop),
                _ => unpack_tar(input, &wanted, &into),
            }
        };
        let input = source.open(part, say).await?;
        let input = if part == OBJECTS { streams::naming_missing_objects(input) } else { input };
        bridge::consume(input, work).await.map_err(failed)?;
    }
    if let Some(path) = wanted.0.iter().find(|path| is_absent(&root.join(path))) {
        return Err(absent(path));
    }
    let publish = || {
        sync_tree(&root)?;
        fs::read_dir(&root)?
            .try_for_each(|entry| entry.and_then(|it| fs::rename(it.path(), directory.join(it.file_name()))))
    };
    publish().map_err(failed)
}

/// Only a volume has directories that their owner cannot search, and extracting it fails on a path that it lacks.
fn is_absent(path: &Path) -> bool {
    path.symlink_metadata().is_err_and(|error| error.kind() != io::ErrorKind::PermissionDenied)
}

/// Only its owner may enter a new one, because it will hold secrets.
fn create_empty(directory: &Path) -> Result<(), Failure> {
    let entries = bocage_system::create_private_directory(directory).and_then(|()| fs::read_dir(directory));
    if entries
        .map_err(|error| Failure::io(directory.display(), &error))?
        .flatten()
        .any(|it| it.file_name() != "lost+found")
    {
        return Err(Failure::new(Exit::Conflict, "exists", format!("{} is not empty", directory.display()))
            .next("choose a new directory"));
    }
    Ok(())
}

#[cfg(target_os = "linux")]
fn sync_tree(root: &Path) -> io::Result<()> {
    Ok(rustix::fs::syncfs(fs::File::open(root)?)?)
}

#[cfg(not(target_os = "linux"))]
fn sync_tree(root: &Path) -> io::Result<()> {
    if root.is_dir() {
        fs::read_dir(root)?.try_for_each(|entry| sync_tree(&entry?.path()))?;
    }
    bocage_system::sync(root)
}

#[cfg(not(target_os = "linux"))]
fn unpack_volumes(_: &mut dyn io::Read, _: Option<u64>, _: &Path, _: &Selection, _: &Path) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(target_os = "linux")]
fn unpack_volumes(
    input: &mut dyn io::Read,
    until_ms: Option<u64>,
    scratch: &Path,
    wanted: &Selection,
    into: &Path,
) -> io::Result<()> {
    let replay = bocage_volume::Replay::open(input, until_ms, scratch)?;
    for name in replay.volumes().into_iter().map(|it| it.name) {
        if !bocage_protocol::cell::state::is_volume_name(&name) {
            return Err(io::Error::other(format!("invalid volume name {name:?}")));
        }
        if let Some(paths) = wanted.within(&name) {
            replay.extract(&name, if paths.covers("".as_ref()) { &[] } else { &paths.0 }, &into.join(&name))?;
        }
    }
    Ok(())
}

fn unpack_tar(input: &mut dyn io::Read, wanted: &Selection, into: &Path) -> io::Result<()> {
    let mut unpacked = BTreeSet::new();
    for entry in tar::Archive::new(input).entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        // Only a file system that ignores case, or the form of accents, has a file under a name that is new.
        if wanted.covers(&path) && unpacked.insert(path.clone()) && into.join(&path).exists() {
            return Err(io::Error::other(format!("this file system takes {} for another file's name", path.display())));
        }
        if wanted.covers(&path) && !(entry.header().entry_type().is_file() && entry.unpack_in(into)?) {
            return Err(io::Error::other("the archive holds something other than plain files"));
        }
    }
    Ok(())
}

/// An app's settings and keys as JSON files, by name.
pub fn documents(capture: &Capture) -> [(&'static str, Value); 2] {
    let (release, policy) = (&capture.release, &capture.release.policy);
    let app = json!({
        "app": release.app,
        "kind": bocage_protocol::app::Kind::of(&release.workload, policy).name(),
        "env": release.env.iter().cloned().collect::<BTreeMap<_, _>>(),
        "domains": release.domains,
        "home": policy.home.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "volumes": policy.volumes.iter().map(|it| (&it.name, it.size_bytes)).collect::<Value>(),
        "crdt_stores": policy.converging,
    });
    let stores = capture
        .stores
        .iter()
        .map(|store| (&store.name, store.keys.iter().map(|(key, value)| (key, bytes(value))).collect::<Value>()));
    [("app.json", app), ("stores.json", stores.collect())]
}

fn bytes(value: &[u8]) -> Value {
    str::from_utf8(value).map_or_else(|_| json!({ "base64": BASE64.encode(value) }), Value::from)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use rustix::thread::{CapabilitySet, capabilities, set_capabilities};

    use super::*;

    /// Capabilities belong to a thread, so modes bind this one even if the tests run as root.
    fn without_privileges(test: fn()) {
        let thread = std::thread::spawn(move || {
            let mut sets = capabilities(None).unwrap();
            sets.effective = CapabilitySet::empty();
            set_capabilities(None, sets).unwrap();
            test();
        });
        thread.join().unwrap();
    }

    #[test]
    fn a_file_below_a_closed_directory_counts_as_restored_and_is_not_left_behind() {
        without_privileges(|| {
            let (output, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
            let set_mode = |path: &Path, mode| fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
            let scratch = Scratch::inside(output.path()).unwrap();
            for mode in [0o555, 0o600, 0o000] {
                let outer = scratch.path().join(format!("{mode:o}"));
                let file = outer.join("inner/file");
                fs::create_dir_all(outer.join("inner")).unwrap();
                fs::write(&file, "text").unwrap();
                set_mode(&outer.join("inner"), mode);
                set_mode(&outer, mode);
                assert_eq!(file.exists(), mode == 0o555, "the mode binds this thread");
                assert!(!is_absent(&file));
            }
            assert!(is_absent(&scratch.path().join("555/other")));

            set_mode(outside.path(), 0o500);
            symlink(outside.path(), scratch.path().join("link")).unwrap();
            drop(scratch);
            assert_eq!(fs::read_dir(output.path()).unwrap().count(), 0);
            assert_eq!(outside.path().metadata().unwrap().permissions().mode() & 0o777, 0o500);
        });
    }
}
