//! `bocage node backup` and `node restore`: all that a hoster cannot get back from the mesh, in one encrypted file.

use std::{
    fs, io,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, lchown},
    path::{Path, PathBuf},
};

use bocage_api::{directory::FILE, durable, words::Code};
use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
};
use bocage_node::settings::{Folder as NodeFolder, Settings};
use clap::Args;
use serde_json::json;

use super::{Folder, init::refused};
use crate::{
    say::{self, Results as _},
    verb::keys::{
        backup::{encrypt, write_new},
        passphrase::From,
        restore::decrypt,
    },
};

/// Never `disk/` or any other replica: a node that forgets its Raft votes without noticing could lose data.
const PARTS: [&str; 9] =
    [FILE, "keys", "conditions.json", "billing", "customers", "invites", "directives", "deleted", "acme"];

#[derive(Debug, Args)]
#[command(after_help = "The file has the node's keys, settings, quotas, customers, invoices and CA accounts, but no \
tenants' data. It also opens with `age -d FILE | tar -t`.")]
pub(crate) struct Backup {
    /// Output file, which must not exist
    file: PathBuf,
    #[command(flatten)]
    folder: Folder,
    #[command(flatten)]
    passphrase: From,
}

#[derive(Debug, Args)]
#[command(
    after_help = "The node's copies of apps are fetched from the mesh again. The old disk must never start again."
)]
pub(crate) struct Restore {
    /// A file from `bocage node backup`
    file: PathBuf,
    #[command(flatten)]
    folder: Folder,
    #[command(flatten)]
    passphrase: From,
}

impl Backup {
    pub(super) fn run(self, at: &Invocation) -> Result<(), Failure> {
        let (path, flag) = (self.folder.path()?, self.folder.flag());
        Settings::read(&path).map_err(|error| refused(&error, &flag))?;
        let archive = pack(&path).map_err(|error| Failure::io(format!("cannot read {}", path.display()), &error))?;
        write_new(
            &self.file,
            &encrypt(self.passphrase.new_one()?, &archive)?,
            "name another file, such as one with the date",
        )?;
        let has_operator_key = matches!(NodeFolder::operator(&path), Ok(Some(_)));
        if !has_operator_key {
            say::warning("the operator key is not in the node's directory. Back it up too: bocage keys backup FILE");
        }
        let (file, invoices) = (self.file.display(), count_invoices(&path));
        at.say.done(
            &json!({ "backup": self.file, "dir": path, "invoices": invoices, "operator_key": has_operator_key }),
            format!(
                "Wrote an encrypted backup to {file}, with {}.\n  Store it on another machine, and repeat this after \
                 you issue invoices.\n  To restore it: bocage node restore {file}",
                say::counted(invoices, "invoice")
            ),
        );
        Ok(())
    }
}

impl Restore {
    pub(super) fn run(self, at: &Invocation) -> Result<(), Failure> {
        let path = self.folder.path()?;
        if fs::read_dir(&path).is_ok_and(|mut entries| entries.next().is_some()) {
            let what = format!("{} is not empty; nothing was changed", path.display());
            return Err(Failure::new(Exit::Conflict, "exists", what)
                .next("restore onto a new disk, or stop the node and move that directory away"));
        }
        let sealed = fs::read(&self.file).map_err(|error| Failure::io(self.file.display(), &error))?;
        let archive = decrypt(&self.file, &sealed, &self.passphrase)?;
        let failed = |error: io::Error| Failure::io(format!("cannot restore into {}", path.display()), &error);
        durable::create_parents(&path).map_err(failed)?;
        let parent = std::path::absolute(&path).map_err(failed)?.with_file_name("");
        let draft = tempfile::tempdir_in(&parent).map_err(failed)?;
        let is_unpacked = tar::Archive::new(&archive[..]).unpack(draft.path()).is_ok();
        if !is_unpacked || !draft.path().join(FILE).exists() {
            let what = format!("{} is not a node's backup, or the disk is full", self.file.display());
            return Err(
                Failure::new(Exit::Usage, Code::Backup, what).next("for a key's backup, run: bocage keys restore")
            );
        }
        // Root restores for the service's user, who owns the directory above.
        let owner = parent.metadata().map_err(failed)?;
        let owner = rustix::process::geteuid().is_root().then(|| (owner.uid(), owner.gid()));
        settle(draft.path(), owner).and_then(|()| durable::rename(draft.path(), &path)).map_err(failed)?;
        let invoices = count_invoices(&path);
        at.say.done(
            &json!({ "dir": path, "invoices": invoices }),
            format!(
                "Restored the node to {}, with {}.\n  If you issued more after the backup, their numbers and use \
                 would be invoiced again: copy their files to billing/invoices first, or change invoice_prefix under \
                 [billing] and waive that use.\n  Start it: {}",
                path.display(),
                say::counted(invoices, "invoice"),
                self.folder.start_command()
            ),
        );
        Ok(())
    }
}

/// The node replaces each file atomically, so it can run meanwhile.
fn pack(directory: &Path) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    let mut pending: Vec<PathBuf> = PARTS.iter().map(PathBuf::from).collect();
    while let Some(name) = pending.pop() {
        let path = directory.join(&name);
        let added = if path.is_dir() {
            fs::read_dir(&path).map(|entries| pending.extend(entries.flatten().map(|it| name.join(it.file_name()))))
        } else {
            fs::read(&path).and_then(|bytes| {
                let mut header = tar::Header::new_gnu();
                header.set_size(bytes.len() as u64);
                header.set_mode(0o600);
                header.set_mtime(path.metadata()?.mtime().try_into().unwrap_or(0));
                archive.append_data(&mut header, &name, &bytes[..])
            })
        };
        match added {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            other => other?,
        }
    }
    archive.into_inner()
}

/// Makes a restored tree private, its owner's and durable.
fn settle(path: &Path, owner: Option<(u32, u32)>) -> io::Result<()> {
    let kind = path.symlink_metadata()?.file_type();
    if kind.is_symlink() {
        return Err(io::Error::other("the backup holds a link"));
    }
    if kind.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| settle(&entry?.path(), owner))?;
    }
    fs::set_permissions(path, fs::Permissions::from_mode(if kind.is_dir() { 0o700 } else { 0o600 }))?;
    owner.map_or(Ok(()), |(user, group)| lchown(path, Some(user), Some(group)))?;
    fs::File::open(path)?.sync_all()
}

fn count_invoices(directory: &Path) -> usize {
    fs::read_dir(directory.join("billing/invoices")).map_or(0, Iterator::count)
}
