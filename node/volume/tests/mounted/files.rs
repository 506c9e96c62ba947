//! The file system's behaviour on one node.
use std::{
    fs::{self, File},
    io::{self, BufRead, BufReader, ErrorKind},
    os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, PermissionsExt, lchown, symlink},
    path::Path,
    process::{Command, Stdio},
};

use rand_chacha::{
    ChaCha8Rng,
    rand_core::{Rng as _, SeedableRng},
};
use rustix::fs::{
    Advice, AtFlags, CWD, FallocateFlags, RenameFlags, fadvise, fallocate, linkat, renameat_with, statvfs,
};

use crate::cluster::{Cluster, MIB, listing, noise, shell, until, write_synced};

/// Performs the operation that `seed` selects, and returns what it observed.
fn operate(root: &Path, open: &mut Vec<File>, seed: u64) -> io::Result<Vec<u8>> {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut below = |bound: usize| random.next_u32() as usize % bound;
    let mut name = || root.join(["", "", "", "a", "b", "a/b"][below(6)]).join(["a", "b", "c", "d", "e"][below(5)]);
    let (path, other) = (name(), name());
    let mut amount = || [below(100), below(9000), 4096 * below(40), below(300_000)][below(4)] as u64;
    let (offset, length) = (amount(), amount());
    let file = open.get(below(open.len().max(1))).ok_or(ErrorKind::NotFound);
    match below(24) {
        0..=2 => {
            open.insert(0, File::options().read(true).write(true).create(true).truncate(below(5) == 0).open(path)?);
            open.truncate(4);
        }
        3..=7 => file?.write_all_at(&noise(seed, length), offset)?,
        8 => file?.set_len(length)?,
        9 | 10 => {
            let modes = [
                FallocateFlags::empty(),
                FallocateFlags::KEEP_SIZE,
                FallocateFlags::KEEP_SIZE | FallocateFlags::PUNCH_HOLE,
            ];
            fallocate(file?, modes[below(3)], offset, length)?;
        }
        11..=13 => {
            fadvise(file?, 0, None, Advice::DontNeed)?;
            let metadata = file?.metadata()?;
            let mut bytes = vec![0; metadata.len().try_into().unwrap()];
            file?.read_exact_at(&mut bytes, 0)?;
            bytes.extend(metadata.nlink().to_le_bytes());
            return Ok(bytes);
        }
        14 => fs::create_dir(path)?,
        15 => fs::remove_dir(path)?,
        16 | 17 => fs::remove_file(path)?,
        18 | 19 => renameat_with(
            CWD,
            path,
            CWD,
            other,
            [RenameFlags::empty(), RenameFlags::NOREPLACE, RenameFlags::EXCHANGE][below(3)],
        )?,
        20 => fs::hard_link(path, other)?,
        21 => symlink(other.file_name().unwrap(), path)?,
        22 => fs::set_permissions(path, fs::Permissions::from_mode([0o600, 0o2775, 0o755][below(3)]))?,
        _ => lchown(path, Some([0, 33][below(2)]), Some([0, 999][below(2)]))?,
    }
    Ok(Vec::new())
}

#[test]
fn random_operations_match_a_native_directory() {
    let cluster = Cluster::new(3, 64 * MIB);
    let native = cluster.directory.path().join("native");
    shell(cluster.directory.path(), "mkdir -m 755 native");
    for round in 0..4 {
        // Each round reads what another replica wrote, with cold caches.
        let (attachment, data) = cluster.attach(round % 3, round.into());
        assert_eq!(listing(&data), listing(&native));
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for seed in (u64::from(round) << 32..).take(800) {
            let found = operate(&data, &mut ours, seed).map_err(|error| error.raw_os_error());
            let expected = operate(&native, &mut theirs, seed).map_err(|error| error.raw_os_error());
            assert!(found == expected, "seed {seed}: {:?} instead of {:?}", found.err(), expected.err());
        }
        assert_eq!(listing(&data), listing(&native));
        cluster.run(attachment.detach()).unwrap();
    }
    let (_attachment, data) = cluster.attach(0, 9);
    shell(&data, "rm -r *");
    until(|| statvfs(&data).is_ok_and(|space| space.f_bfree == space.f_blocks && space.f_files - space.f_ffree == 1));
    until(|| cluster.status(1).volumes[0].used == 0);
}

#[test]
fn a_full_volume_gives_enospc_and_grows_while_mounted() {
    let mut cluster = Cluster::new(1, MIB);
    let (_attachment, data) = cluster.attach(0, 1);
    let reserved = File::create(data.join("a")).unwrap();
    fallocate(&reserved, FallocateFlags::empty(), 0, MIB).unwrap();
    assert_eq!(fs::write(data.join("b"), "x").unwrap_err().kind(), ErrorKind::StorageFull);
    reserved.write_all_at(&noise(1, MIB), 0).unwrap();
    drop(reserved);
    fs::remove_file(data.join("a")).unwrap();
    until(|| write_synced(data.join("b"), &noise(2, MIB)).is_ok());

    let error = (0..2000).find_map(|index| File::create(data.join(index.to_string())).err());
    assert_eq!(error.unwrap().kind(), ErrorKind::StorageFull);
    assert_eq!(fs::hard_link(data.join("b"), data.join("c")).unwrap_err().kind(), ErrorKind::StorageFull);
    assert_eq!(fs::read_dir(&data).unwrap().count(), 1023);

    cluster.change(|desired| desired.volumes = [("data".into(), 8 * MIB)].into());
    until(|| statvfs(&data).unwrap().f_blocks == 2048);
    write_synced(data.join("c"), &noise(3, 7 * MIB)).unwrap();
    assert_eq!(cluster.status(0).volumes[0].used, 8 * MIB);
}

#[test]
fn a_volume_without_free_blocks_or_inodes_is_mounted_and_emptied() {
    let cluster = Cluster::new(1, MIB);
    let (attachment, data) = cluster.attach(0, 1);
    shell(&data, "mkdir d; head -c 1M /dev/urandom >big; cd d; ! touch $(seq 1100)");
    cluster.run(attachment.detach()).unwrap();
    let (_attachment, data) = cluster.attach(0, 2);
    assert_eq!(shell(&data, "stat -fc '%f %d' ."), "0 0");
    shell(&data, "truncate -s -1 big; mv big d; sync .; rm -r d; sync .");
    until(|| shell(&data, "stat -fc '%f %d' .") == "256 1023");
}

#[test]
fn an_unnamed_file_stays_only_if_it_is_linked() {
    let cluster = Cluster::new(1, MIB);
    let (attachment, data) = cluster.attach(0, 1);
    let [linked, closed, open] = [(); 3].map(|()| {
        let file = File::options().write(true).custom_flags(libc::O_TMPFILE).open(&data).unwrap();
        file.write_all_at(b"text", 0).unwrap();
        file
    });
    assert_eq!((linked.metadata().unwrap().nlink(), fs::read_dir(&data).unwrap().count()), (0, 0));
    assert_eq!(rustix::fs::ioctl_blksszget(&linked), Err(rustix::io::Errno::NOTTY));
    linkat(&linked, "", CWD, data.join("named"), AtFlags::EMPTY_PATH).unwrap();
    drop((linked, closed));
    until(|| shell(&data, "stat -fc '%f %d' .") == "254 1021");
    open.sync_all().unwrap();
    attachment.abort();
    let (_attachment, data) = cluster.attach(0, 2);
    assert_eq!(shell(&data, "stat -fc '%f %d' .; stat -c '%n %h' *; cat named"), "255 1022\nnamed 1\ntext");
}

#[test]
fn mappings_locks_sockets_times_and_owners_work() {
    let cluster = Cluster::new(1, MIB);
    let attachment = cluster.try_attach(0, 1, 10_000).unwrap();
    let data = attachment.path("data").unwrap();
    assert!(attachment.is_new("data"));
    shell(
        &data,
        r#"python3 - <<END
import mmap, os, socket
file = os.open("mapped", os.O_RDWR | os.O_CREAT)
os.ftruncate(file, 5)
with mmap.mmap(file, 5) as memory:
    memory[:] = b"hello"
server = socket.socket(socket.AF_UNIX)
server.bind("socket")
server.listen()
socket.socket(socket.AF_UNIX).connect("socket")
END
        mkfifo fifo; echo through > fifo & test "$(cat fifo)" = through
        flock mapped sh -c '! flock -n mapped true'
        truncate -s 1T sparse; echo end >> sparse
        chown 10033:10044 mapped; touch -d @-1.5 mapped"#,
    );
    assert!(shell(&data, "findmnt -no OPTIONS -T .").contains("nosuid,nodev"));
    cluster.run(attachment.mark_seeded("data")).unwrap();
    cluster.run(attachment.detach()).unwrap();
    assert!(!data.exists() && !attachment.is_leased());

    let (attachment, data) = cluster.attach(0, 1);
    assert!(!attachment.is_new("data"));
    assert_eq!(shell(&data, "cat mapped; stat -c ' %u %g %.1Y' mapped"), "hello 33 44 -1.5");
    assert_eq!(shell(&data, "tail -c 4 sparse; stat -c '%b %u' sparse; stat -c %F socket"), "end\n8 0\nsocket");
}

#[test]
fn a_killed_process_does_not_wait_for_its_own_mount() {
    const CHILD: &str = "BOCAGE_VOLUME_TEST_CHILD";
    if std::env::var_os(CHILD).is_some() {
        let cluster = Cluster::new(3, MIB);
        let (_attachment, data) = cluster.attach(0, 1);
        cluster.isolate(0);
        let file = File::create(data.join("file")).unwrap();
        println!("syncing");
        panic!("fsync returned {:?} without a quorum", file.sync_all());
    }
    let directory = tempfile::tempdir().unwrap();
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["a_killed_process_does_not_wait", "--nocapture"])
        .env(CHILD, "1")
        .env("TMPDIR", directory.path())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    assert!(BufReader::new(child.stdout.as_mut().unwrap()).lines().any(|line| line.unwrap().ends_with("syncing")));
    std::thread::sleep(std::time::Duration::from_millis(300));
    child.kill().unwrap();
    until(|| child.try_wait().unwrap().is_some());
    assert_eq!(child.wait().unwrap().code(), None);
}
