//! The large parts of an export file: a site's or container app's files, its volumes, and a bucket's objects. Each is
//! a plain tar archive, and none is held in memory.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Read, Seek as _, SeekFrom},
    path::{Path, PathBuf},
};

use bocage_api::volumes::VolumeAction;
use bocage_blob::{Builder, Hash, Local, Owner, Store};
use bocage_protocol::{
    bundle::Part,
    cell::Release,
    id::{CellId, ContentHash},
};
use bocage_task::bridge;
use bytes::Bytes;

use crate::{
    control::{Control, hosts},
    failure::{Exit, Failure},
    holders, say, streams,
    volumes::{choice::Wanted, replica::Replica},
};

pub const RELEASE: &str = "release.tar";
pub const OBJECTS: &str = "objects.tar";
pub const VOLUMES: &str = "volumes/";

pub fn volume(name: &str) -> String {
    format!("{VOLUMES}{name}.tar")
}

/// A range of a local file.
#[derive(Debug)]
pub struct Attachment {
    pub part: Part,
    file: PathBuf,
    offset: u64,
}

impl Attachment {
    /// Hashes `content`, which starts at `offset` of `file`.
    pub fn at(file: &Path, offset: u64, content: impl Read) -> io::Result<Self> {
        let mut hasher = blake3::Hasher::new();
        hasher.update_reader(content)?;
        Ok(Self {
            part: Part { content: ContentHash(hasher.finalize().into()), size_bytes: hasher.count() },
            file: file.to_owned(),
            offset,
        })
    }

    pub fn open(&self) -> io::Result<io::Take<File>> {
        let mut file = File::open(&self.file)?;
        file.seek(SeekFrom::Start(self.offset))?;
        Ok(file.take(self.part.size_bytes))
    }
}

/// Makes a tree of [`RELEASE`] for its new owner.
pub fn tree(archive: impl Read, owner: Owner, scratch: &Path) -> io::Result<Local> {
    let mut tree = Builder::new(owner);
    for (path, copy) in unpack(archive, scratch)? {
        tree.add_file(&path, &copy)?;
    }
    Ok(tree.finish())
}

/// The files of [`RELEASE`], by their paths. They are unpacked under numbers, never under their names.
pub(crate) fn unpack(archive: impl Read, scratch: &Path) -> io::Result<BTreeMap<String, PathBuf>> {
    let mut files = BTreeMap::new();
    for (number, entry) in tar::Archive::new(archive).entries()?.enumerate() {
        let (mut entry, copy) = (entry?, scratch.join(number.to_string()));
        if !entry.header().entry_type().is_file() {
            return Err(io::Error::other("the release holds something other than files"));
        }
        io::copy(&mut entry, &mut File::create(&copy)?)?;
        if files.insert(entry.path()?.to_string_lossy().into_owned(), copy).is_some() {
            return Err(io::Error::other("the release holds a file twice"));
        }
    }
    Ok(files)
}

/// Downloads a release's files and one snapshot of its volumes into `folder`.
pub async fn download(
    control: &Control,
    cell: CellId,
    release: &Release,
    folder: &Path,
) -> Result<Vec<(String, Attachment)>, Failure> {
    let failed = |error| Failure::io(folder.display(), &error);
    let mut names = vec![RELEASE.to_owned()];
    download_tree(control, cell, release, folder).await?;
    if release.policy.is_bucket() {
        let objects =
            control.download(&format!("{}/parts/objects", holders::holder(control, cell, None).await?)).await?;
        let objects = streams::with_progress(control.say, "exporting the objects".into(), 0, objects);
        let objects = streams::naming_missing_objects(objects);
        let mut file = File::create(folder.join(OBJECTS)).map_err(failed)?;
        bridge::consume(objects, move |input| io::copy(input, &mut file)).await.map_err(failed)?;
        names.push(OBJECTS.into());
    }
    if !release.policy.volumes.is_empty() {
        fs::create_dir_all(folder.join(VOLUMES)).map_err(failed)?;
        let replica = Replica::find(control, cell, Wanted::Readable).await?;
        // Only several changing volumes need a snapshot to be consistent, and it needs room and a quorum.
        let needs_snapshot = replica.is_current() && release.policy.volumes.len() > 1;
        let snapshot = if needs_snapshot { Some(replica.snapshot().await?.id) } else { None };
        let exported = async {
            for name in release.policy.volumes.iter().map(|it| &it.name).filter(|name| bocage_workload::is_name(name)) {
                replica.export(name, snapshot, File::create(folder.join(volume(name))).map_err(failed)?).await?;
                names.push(volume(name));
            }
            Ok::<_, Failure>(())
        }
        .await;
        if let Some(snapshot) = snapshot
            && let Err(failure) = replica.act::<()>(&VolumeAction::DeleteSnapshot { snapshot }).await
        {
            say::warning(format!("cannot delete the export's snapshot {snapshot}: {}", failure.what));
        }
        exported?;
    }
    let attach =
        |name: String| Attachment::at(&folder.join(&name), 0, File::open(folder.join(&name))?).map(|it| (name, it));
    names.into_iter().map(attach).collect::<Result<_, _>>().map_err(failed)
}

async fn download_tree(control: &Control, cell: CellId, release: &Release, folder: &Path) -> Result<(), Failure> {
    let absent = || Failure::new(Exit::Failed, "unreachable", "no node can send the release's files").next("try again");
    let (root, size_bytes) = release.workload.stored().ok_or_else(absent)?;
    let leader = control.app_status(cell).await?.cells.pop().and_then(|cell| cell.leader).ok_or_else(absent)?;
    control.say.step(format!("reading {} of files", say::in_bytes(size_bytes)));
    let store = Store::open(folder.join("blobs"))?;
    let stream = control.upgrade(&format!("{}/tree?root={root}", hosts::prefix(cell, &leader)), Bytes::new()).await?;
    bocage_blob::pull(&store, Hash(root.0), size_bytes, stream).await?;
    let tree = store.tree(Hash(root.0))?.ok_or_else(absent)?;
    let write = || {
        let mut archive = tar::Builder::new(File::create(folder.join(RELEASE))?);
        for file in tree.files() {
            crate::bundle::append(&mut archive, &file.path, file.size, store.reader(&tree, &file.path)?)?;
        }
        archive.finish()
    };
    write().map_err(|error| Failure::io(folder.display(), &error))
}
