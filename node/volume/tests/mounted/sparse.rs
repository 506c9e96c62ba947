//! Files with holes. They are so large that reading the holes would never finish.
use std::{
    fs::{self, File},
    os::unix::fs::FileExt,
};

use rustix::{
    fs::{
        FallocateFlags,
        SeekFrom::{Data, Hole},
        fallocate, seek,
    },
    io::Errno,
};

use crate::cluster::{Cluster, GROUP, MIB, noise, shell};

const FAR: u64 = 1 << 42;

#[test]
fn seeking_finds_pending_and_stored_holes() {
    let cluster = Cluster::new(1, MIB);
    let (_attachment, data) = cluster.attach(0, 1);
    let file = File::create(data.join("file")).unwrap();
    file.write_all_at(&noise(1, MIB / 2), 0).unwrap();
    file.sync_all().unwrap();
    fallocate(&file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, 4096, 4096).unwrap();
    file.write_all_at(b"end", FAR).unwrap();
    for _ in 0..2 {
        for (from, data, hole) in
            [(5, 5, 4096), (5000, 8192, 5000), (8192, 8192, MIB / 2), (MIB, FAR, MIB), (FAR + 2, FAR + 2, FAR + 3)]
        {
            assert_eq!([seek(&file, Data(from)), seek(&file, Hole(from))], [Ok(data), Ok(hole)], "from {from}");
        }
        assert_eq!([seek(&file, Data(FAR + 3)), seek(&file, Hole(FAR + 3))], [Err(Errno::NXIO); 2]);
        file.sync_all().unwrap();
    }
    file.set_len(2 * FAR).unwrap();
    assert_eq!(seek(&file, Data(FAR + 4096)), Err(Errno::NXIO));
}

#[test]
fn copies_imports_and_exports_skip_holes() {
    let cluster = Cluster::new(1, MIB);
    let (work, (attachment, data)) = (cluster.directory.path(), cluster.attach(0, 1));
    shell(&data, "truncate -s 4T a; echo middle >>a; truncate -s 8T a hole; cp a b");
    shell(&data, &format!("for it in gnu posix; do tar --sparse --format=$it -cf {}/$it .; done", work.display()));
    cluster.run(attachment.detach()).unwrap();
    for archive in [cluster.export(0, None), fs::read(work.join("gnu")).unwrap(), fs::read(work.join("posix")).unwrap()]
    {
        cluster.run(cluster.client(0).import(GROUP, "data", &archive[..])).unwrap();
        let (attachment, data) = cluster.attach(0, 1);
        let seen = shell(&data, "stat -c '%n %b %s' *; dd if=b bs=1 skip=4T count=6");
        assert_eq!(seen, format!("a 8 {0}\nb 8 {0}\nhole 0 {0}\nmiddle", 2 * FAR));
        cluster.run(attachment.detach()).unwrap();
    }
}
