//! Extended attributes, and the set-id bits that the file system clears along with them.
use std::{fs, path::Path};

use rustix::{
    fs::{XattrFlags, getxattr, removexattr, setxattr, statvfs},
    io::{Errno, Result},
};

use crate::cluster::{Cluster, GROUP, MIB, listing, noise, shell, until};

fn set(path: impl AsRef<Path>, name: &str, value: &[u8]) -> Result<()> {
    setxattr(path.as_ref(), name, value, XattrFlags::empty())
}

fn describe(root: &Path) -> String {
    let script = "import os, sys
for p in sorted(sys.argv[1:]): print(p, [(n, os.getxattr(p, n)) for n in sorted(os.listxattr(p)) if n[0] == 'u'])";
    listing(root) + &shell(root, &format!("python3 -c \"{script}\" $(find .)"))
}

#[test]
fn attributes_survive_copies_failover_restore_and_archives() {
    let mut cluster = Cluster::new(3, 16 * MIB);
    let work = &cluster.directory.path().to_owned();
    let long = "n".repeat(150);
    shell(
        work,
        &format!("mkdir -p tree/sub; cd tree; echo x >{long}; ln {long} hard; truncate -s 1M hole; echo y >>hole"),
    );
    for (seed, name) in (0..).zip([".", "sub", "hard", "hole"]) {
        set(work.join("tree").join(name), "user.a=%3D", &noise(seed, 2_000)).unwrap();
        set(work.join("tree").join(name), "user.empty", b"").unwrap();
    }
    let expected = describe(&work.join("tree"));
    let (_lost, data) = cluster.attach(0, 1);
    // In a user namespace, as in a pod.
    shell(work, &format!("unshare -Ur cp -a --preserve=xattr tree/. {0}; sync {0}", data.display()));
    cluster.kill(0);

    let (client, (attachment, data)) = (cluster.client(1), cluster.attach(1, 2));
    assert_eq!(describe(&data), expected);
    let snapshot = cluster.run(client.snapshot(GROUP)).unwrap();
    set(&data, "user.later", b"x").unwrap();
    cluster.run(attachment.detach()).unwrap();
    cluster.run(client.restore(GROUP, snapshot.id, None)).unwrap();
    fs::write(work.join("ours.tar"), cluster.export(1, None)).unwrap();
    shell(work, "mkdir out; tar --xattrs -C out -xf ours.tar");
    assert_eq!(describe(&work.join("out")), expected);

    set(work.join("tree/hard"), "trusted.dropped", b"x").unwrap();
    shell(work, "tar --xattrs --xattrs-include='*' --sparse -C tree -cf theirs.tar .");
    for archive in ["ours.tar", "theirs.tar"] {
        cluster.run(client.import(GROUP, "data", &fs::read(work.join(archive)).unwrap()[..])).unwrap();
        let (attachment, data) = cluster.attach(1, 2);
        assert_eq!(describe(&data), expected, "{archive}");
        assert!(!String::from_utf8_lossy(&cluster.export(1, None)).contains("trusted.dropped"));
        cluster.run(attachment.detach()).unwrap();
    }
}

#[test]
fn attributes_are_checked_and_charged() {
    let cluster = Cluster::new(1, MIB);
    let (_attachment, data) = cluster.attach(0, 1);
    let (file, large) = (&data.join("file"), noise(1, 64 << 10));
    fs::write(file, "").unwrap();
    let capability = [[1, 0, 0, 2], [0, 4, 0, 0], [0; 4], [0; 4], [0; 4]].concat();
    for name in ["security.capability", "trusted.a"] {
        assert_eq!(set(file, name, &capability), Err(Errno::OPNOTSUPP), "{name}");
    }
    assert_eq!(setxattr(file, "user.a", b"", XattrFlags::REPLACE), Err(Errno::NODATA));
    assert_eq!(removexattr(file, "user.a"), Err(Errno::NODATA));
    set(file, "user.a", &large).unwrap();
    assert_eq!(setxattr(file, "user.a", b"", XattrFlags::CREATE), Err(Errno::EXIST));
    assert_eq!(set(file, "user.b", &large), Err(Errno::TOOBIG));
    let mut read = vec![0; large.len()];
    assert_eq!(getxattr(file, "user.a", &mut read[..9]), Err(Errno::RANGE));
    assert!(getxattr(file, "user.a", &mut read[..]) == Ok(large.len()) && read == large);
    until(|| cluster.status(0).volumes[0].used == 17 * 4096);

    shell(&data, "! dd if=/dev/zero of=file bs=4k");
    assert_eq!(set(&data, "user.a", b""), Err(Errno::NOSPC));
    set(file, "user.a", b"smaller").unwrap();
    assert_eq!(statvfs(&data).unwrap().f_bfree, 16);
    fs::remove_file(file).unwrap();
    until(|| statvfs(&data).unwrap().f_bfree == 256 && cluster.status(0).volumes[0].used == 0);
}

#[test]
fn set_id_bits_are_cleared_as_on_a_native_file_system() {
    let cluster = Cluster::new(1, MIB);
    let (_attachment, data) = cluster.attach(0, 1);
    let script = r#"for change in 'echo >>f' ': >f' 'truncate -s 9 f' 'fallocate -l 9 f' 'chown 0 f' 'touch f' \
            'dd if=/dev/zero of=f bs=4k count=1 oflag=direct conv=notrunc'; do
        for mode in 6777 6767; do for capability in +fsetid -fsetid; do
            echo >f; chmod $mode f; setpriv --bounding-set $capability sh -c "$change"
            stat -c "$change $mode $capability: %a %s" f
        done; done; done"#;
    assert_eq!(shell(&data, script), shell(cluster.directory.path(), script));
}
