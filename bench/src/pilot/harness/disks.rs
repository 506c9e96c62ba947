//! File systems of their own for a node's volumes and buckets, so that they can be filled.
//!
//! They are mounted in a mount namespace of the calling thread. Their loop devices vanish with it.
use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::Context as _;
use nix::{
    mount::{MntFlags, MsFlags, mount, umount2},
    sched::{CloneFlags, unshare},
    sys::statvfs::statvfs,
};

use super::cli::Cli;
use crate::{demo::Node, process::output};

/// The images are sparse. This one holds the reservations of all volumes, or their snapshots would be refused.
const VOLUMES_BYTES: u64 = 32 << 30;
const BUCKETS_BYTES: u64 = 4 << 30;
const NONE: Option<&str> = None;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Disk {
    Volumes,
    Buckets,
}

/// Mount points, which are unmounted when this is dropped.
#[derive(Default)]
pub(super) struct Mounts(Vec<PathBuf>);

pub(super) fn enter_mount_namespace() -> anyhow::Result<()> {
    unshare(CloneFlags::CLONE_NEWNS).context("cannot create a mount namespace, which needs root")?;
    Ok(mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE)?)
}

impl Mounts {
    /// Moves a directory of a stopped node to a new file system.
    pub(super) fn add(&mut self, home: &Path, node: &Node, disk: Disk) -> anyhow::Result<()> {
        let root = home.join(disk.root(node));
        let image = root.with_extension("ext4");
        fs::create_dir_all(&root)?;
        // A new file, because a loop device may still hold the image of a replaced disk.
        let empty = tempfile::NamedTempFile::new_in(&root)?;
        empty.as_file().set_len(disk.size_bytes())?;
        empty.persist(&image)?;
        output(Command::new("mkfs.ext4").args(["-q", "-m0", "-N20000", "-Elazy_journal_init"]).arg(&image))?;
        output(Command::new("mount").args(["-o", "loop,noinit_itable"]).arg(&image).arg(&root))?;
        self.0.push(root.clone());

        // The node sees only a subdirectory, and so neither the filler nor lost+found.
        let data = root.join("data");
        let directory = node.dir.join(disk.directory());
        fs::create_dir_all(&directory)?;
        output(Command::new("cp").arg("-aT").arg(&directory).arg(&data))?;
        mount(Some(&data), &directory, NONE, MsFlags::MS_BIND, NONE)?;
        self.0.push(directory);
        Ok(())
    }

    /// Unmounts a stopped node's file systems, and returns which it had.
    pub(super) fn remove_all_of(&mut self, home: &Path, node: &Node) -> Vec<Disk> {
        let mut disks = vec![Disk::Volumes, Disk::Buckets];
        disks.retain(|disk| self.0.contains(&home.join(disk.root(node))));
        for disk in &disks {
            let own = [node.dir.join(disk.directory()), home.join(disk.root(node))];
            self.0.retain(|path| !own.contains(path));
            for path in &own {
                unmount(path);
            }
        }
        disks
    }
}

impl Drop for Mounts {
    fn drop(&mut self) {
        for path in self.0.iter().rev() {
            unmount(path);
        }
    }
}

fn unmount(path: &Path) {
    if let Err(error) = umount2(path, MntFlags::MNT_DETACH) {
        eprintln!("cannot unmount {}: {error}", path.display());
    }
}

impl Disk {
    pub(crate) async fn fill(self, cli: &Cli, node: &Node, bytes_left: u64) -> anyhow::Result<()> {
        let space = statvfs(&cli.home().join(self.root(node)))?;
        let bytes = (space.blocks_available() * space.fragment_size()).saturating_sub(bytes_left);
        cli.tool("fallocate", &["--length", &bytes.to_string(), &self.filler(node)]).await.map(drop)
    }

    pub(crate) async fn free(self, cli: &Cli, node: &Node) -> anyhow::Result<()> {
        cli.tool("rm", &[&self.filler(node)]).await.map(drop)
    }

    fn filler(self, node: &Node) -> String {
        format!("{}/filler", self.root(node))
    }

    fn root(self, node: &Node) -> String {
        format!("disks/{}-{}", node.operator, self.directory().replace('/', "-"))
    }

    const fn size_bytes(self) -> u64 {
        match self {
            Self::Volumes => VOLUMES_BYTES,
            Self::Buckets => BUCKETS_BYTES,
        }
    }

    fn directory(self) -> &'static str {
        match self {
            Self::Volumes => "runner/volumes",
            Self::Buckets => "buckets",
        }
    }
}
