//! A file system of fixed size for all that a pod writes outside volumes. It bounds inodes too, on any host disk.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::fs::{SeekFrom, XattrFlags, seek};

use super::{Plan, created, staged};
use crate::Result;
use crate::api::Context;
use crate::host::privilege::Mode;
use crate::host::{child, sys};

/// Mount points and the file system's own tables need some room.
const BYTES_MIN: u64 = 8 << 20;
const BYTES_PER_INODE: u64 = 8 << 10;

pub(super) fn path() -> PathBuf {
    staged("scratch")
}

pub(super) fn device() -> io::Result<u64> {
    Ok(path().metadata()?.dev())
}

pub(super) fn mount(plan: &Plan) -> Result<()> {
    let bytes = plan.launch.app.scratch_bytes.max(BYTES_MIN);
    let target = created(path()).or_cannot("create a mount point")?;
    if plan.mode != Mode::Root {
        return mount_rootless(plan, bytes, &target).or_cannot("mount the scratch space");
    }
    // `mkfs` flushes, which takes seconds on a busy disk. So it formats in memory, and its few blocks are copied.
    let template = staged("scratch.img");
    File::create(&template).and_then(|file| file.set_len(bytes)).or_cannot("size the scratch space")?;
    let options = format!(
        "-qF -T default -b 4096 -I 256 -i {BYTES_PER_INODE} -m 0 -O ^has_journal,^resize_inode,sparse_super2 \
         -E lazy_itable_init=1,nodiscard,num_backup_sb=0"
    );
    child::run(child::tool("mkfs.ext4").args(options.split(' ')).arg(&template), "")?;
    let image = move_to_disk(&template, &plan.scratch).or_cannot("create the scratch space")?;
    let (device, _open) = sys::attach_loop(&image).or_cannot("attach a loop device")?;
    sys::mount("ext4", &device, &target, "nobarrier,noinit_itable,discard").or_cannot("mount the scratch space")
}

/// The copy is sparse and unlinked, so its space is freed with the loop device.
fn move_to_disk(template: &Path, path: &Path) -> io::Result<File> {
    let (from, to) = (File::open(template)?, File::create_new(path)?);
    fs::remove_file(template)?;
    fs::remove_file(path)?;
    to.set_len(from.metadata()?.len())?;
    let (mut next, mut block) = (0, [0; 4096]);
    while let Ok(offset) = seek(&from, SeekFrom::Data(next)) {
        let length = from.read_at(&mut block, offset)?;
        to.write_all_at(&block[..length], offset)?;
        next = offset + block.len() as u64;
    }
    Ok(to)
}

/// Before Linux 6.6 a tmpfs lacks the attributes that overlayfs needs, which leaves a directory without a quota.
fn mount_rootless(plan: &Plan, bytes: u64, target: &Path) -> io::Result<()> {
    sys::mount("tmpfs", "scratch", target, &format!("mode=755,size={bytes},nr_inodes={}", bytes / BYTES_PER_INODE))?;
    rustix::fs::setxattr(target, "user.probe", b"y", XattrFlags::empty())
        .or_else(|_| sys::bind(&created(plan.scratch.clone())?, target))
}
