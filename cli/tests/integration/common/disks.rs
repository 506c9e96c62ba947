//! Gives each runner a real file system of its own for its volumes, and makes it fail.

use std::process::Command;

use super::{
    faults::{RUNNER, VOLUMES},
    hedge::Demo,
    nodes::eventually,
    succeed,
};

#[derive(Clone, Copy, Debug)]
pub(crate) enum DiskFault {
    /// The kernel finds an error, and refuses further writes.
    ReadOnly,
    Full,
    /// The file system is shut down without a flush, and returns `EIO`.
    Dead,
}

impl Demo {
    /// An isolated demo, whose mounts only this thread and its children see.
    pub(crate) fn with_disks(nodes: usize) -> Self {
        // SAFETY: only this thread's mounts change, not its file descriptor table.
        unsafe { rustix::thread::unshare_unsafe(rustix::thread::UnshareFlags::NEWNS) }.expect("this test needs root");
        succeed(Command::new("mount").args(["--make-rprivate", "/"]));
        let demo = Self::isolated(nodes);
        // A demo that resumes is ready only when every node knows that the others offer volumes again.
        demo.sh("bocage demo stop");
        demo.indices().for_each(|node| demo.mount_empty_disk(node));
        demo.sh("bocage demo --detach --bare --dir ~/demo");
        demo
    }

    /// Restarts the runners on empty disks.
    pub(crate) fn replace_disks(&self, nodes: &[usize]) {
        self.signal("KILL", nodes, &[VOLUMES, RUNNER]);
        for &node in nodes {
            self.remove_disk(node);
            self.mount_empty_disk(node);
            self.restart(node, &[VOLUMES, RUNNER]);
        }
        for &node in nodes {
            let socket = self.dir(node).join("runner.sock");
            eventually("the runner listens", || std::os::unix::net::UnixStream::connect(&socket).is_ok());
        }
    }

    fn mount_empty_disk(&self, node: usize) {
        self.sh(&format!(
            "truncate -s 6G disk; mkfs.ext4 -q -m0 -N 20000 -E lazy_journal_init disk
            mount -o loop,errors=remount-ro,noinit_itable disk {}; rm disk",
            self.groups(node)
        ));
    }

    pub(super) fn remove_disk(&self, node: usize) {
        self.tries(&format!("umount --lazy {}", self.groups(node)));
    }

    pub(crate) fn break_disk(&self, node: usize, fault: DiskFault) {
        let script = match fault {
            DiskFault::ReadOnly => "echo test >/sys/fs/ext4/${device#/dev/}/trigger_fs_error",
            DiskFault::Full => "fallocate -l 6G filler || cat /dev/zero >rest || true",
            // EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH.
            DiskFault::Dead => {
                r#"python3 -c 'import fcntl, os, struct; fcntl.ioctl(os.open(".", 0), 0x8004587D, struct.pack("I", 2))'"#
            }
        };
        self.sh(&format!(
            "cd {} || exit 1; device=$(findmnt -no SOURCE --mountpoint .)
            case $device in /dev/loop*) {script} ;; *) exit 1 ;; esac",
            self.groups(node)
        ));
    }

    fn groups(&self, node: usize) -> String {
        format!("{}/runner/volumes/groups", self.field(node, "dir"))
    }
}
