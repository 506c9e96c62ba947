//! Snapshots, restores and tar archives.
use std::fs;

use bocage_volume::Error;
use tokio::io::AsyncReadExt;

use crate::{
    cluster::{Cluster, GROUP, MIB, listing, noise, shell, until, write_synced},
    replication::damage,
};

#[test]
fn a_restore_fences_the_writer_and_can_be_undone() {
    let mut cluster = Cluster::new(3, 16 * MIB);
    cluster.change(|desired| desired.volumes.extend([("logs".into(), MIB)]));
    let (client, (first, data)) = (cluster.client(2), cluster.attach(0, 1));
    write_synced(data.join("file"), &noise(1, MIB)).unwrap();
    let snapshot = cluster.run(client.snapshot(GROUP)).unwrap();
    fs::write(data.join("file"), "later").unwrap();
    write_synced(first.path("logs").unwrap().join("log"), b"line").unwrap();
    assert!(matches!(cluster.run(client.restore(GROUP, 99, None)), Err(Error::NotFound(_))));

    damage(cluster.files(2, "*/blobs/packs/*"));
    let safety = cluster.run(client.restore(GROUP, snapshot.id, Some("data"))).unwrap();
    cluster.run(first.fenced());
    let (second, data) = cluster.attach(0, 1);
    assert!(fs::read(data.join("file")).unwrap() == noise(1, MIB));
    assert!(second.path("logs").unwrap().join("log").exists());

    assert!(matches!(cluster.run(client.delete_volume(GROUP, "logs")), Err(Error::Invalid(_))));
    cluster.change(|desired| desired.volumes.retain(|name, _| name == "data"));
    until(|| cluster.status(2).volumes.iter().any(|volume| !volume.listed && volume.used > 0));
    cluster.run(client.delete_volume(GROUP, "logs")).unwrap();
    cluster.run(second.fenced());
    assert_eq!(cluster.status(2).volumes.len(), 1);

    cluster.run(client.restore(GROUP, safety.id, None)).unwrap();
    let (third, data) = cluster.attach(0, 1);
    assert_eq!(fs::read(data.join("file")).unwrap(), b"later");
    cluster.run(client.delete_snapshot(GROUP, snapshot.id)).unwrap();
    assert_eq!((cluster.status(2).volumes.len(), &cluster.status(2).snapshots[0]), (2, &safety));

    cluster.run(cluster.client(0).destroy(GROUP)).unwrap();
    cluster.run(third.fenced());
    assert!(cluster.files(0, "*").is_empty());
}

#[test]
fn archives_of_gnu_tar_go_in_and_come_out() {
    let cluster = Cluster::new(1, 16 * MIB);
    let work = cluster.directory.path();
    shell(
        work,
        r#"mkdir tree; cd tree; long=$(printf %0200d 1)
        mkdir -p "a b/$long" empty; seq 70000 > "a b/$long/é"; ln "a b/$long/é" hard; : > none; mkfifo fifo
        ln -s /etc//./passwd absolute; ln -s "../$long" far
        for i in $(seq 30); do echo $i | dd of=sparse bs=20k seek=$i status=none; done; truncate -s 1M sparse hole
        chown -R 999:65535 .; chmod 2750 .; chown 0:0 none; touch -d 2001-02-03 "a b" hard"#,
    );
    let describe = |path: &std::path::Path| listing(path) + &shell(path, "stat -c %Y 'a b' hard");
    let expected = describe(&work.join("tree"));
    for options in ["--format=gnu", "--format=posix", "--sparse"] {
        shell(work, &format!("tar {options} -C tree -cf in.tar ."));
        let mut archive = fs::read(work.join("in.tar")).unwrap();
        for _ in 0..2 {
            cluster.run(cluster.client(0).import(GROUP, "data", &archive[..])).unwrap();
            archive = cluster.export(0, None);
        }
        let (attachment, data) = cluster.attach(0, 1);
        assert!(!attachment.is_new("data"));
        assert_eq!(describe(&data), expected, "{options}");
        fs::write(work.join("out.tar"), archive).unwrap();
        shell(work, "rm -rf out; mkdir out; tar -C out -xf out.tar");
        assert_eq!(describe(&work.join("out")), expected, "{options}");
    }
}

#[test]
fn an_owner_that_no_container_has_becomes_nobody() {
    let cluster = Cluster::new(1, MIB);
    let work = cluster.directory.path();
    shell(
        work,
        "mkdir -p tree/d; touch tree/d/f; chown 100999:33 tree; chown 65536:65535 tree/d; chown 7:3000000 tree/d/f",
    );
    for format in ["gnu", "posix"] {
        shell(work, &format!("tar --format={format} -C tree -cf in.tar ."));
        cluster.run(cluster.client(0).import(GROUP, "data", &fs::read(work.join("in.tar")).unwrap()[..])).unwrap();
        fs::write(work.join("out.tar"), cluster.export(0, None)).unwrap();
        let owners = shell(work, "tar --numeric-owner -tvf out.tar | cut -d' ' -f2 | xargs");
        assert_eq!(owners.trim(), "65534/33 65534/65535 7/65534", "{format}");
    }
}

#[test]
fn a_bad_archive_changes_nothing() {
    let cluster = Cluster::new(1, MIB);
    let (work, (attachment, data)) = (cluster.directory.path(), cluster.attach(0, 1));
    write_synced(data.join("file"), b"kept").unwrap();
    let before = cluster.export(0, None);
    shell(
        work,
        "mkdir sub; echo x > f; echo y > sub/g; ln -s sub link; head -c 2M /dev/zero > big; tar -cf good f sub",
    );
    for (script, reason) in [
        (":", "truncated"),
        ("head -c 513 good", "truncated"),
        ("head -c 1024 good", "truncated"),
        ("seq 1000", "cannot import the archive"),
        ("gzip < good", "compressed"),
        ("cat good good", "after its end"),
        ("tar -C sub -Pc ../f", "outside"),
        ("tar -Pc $PWD/f", "outside"),
        ("tar -c link link/g", "through a link"),
        ("tar -c big", "does not fit"),
    ] {
        shell(work, &format!("{script} > bad"));
        let result = cluster.run(cluster.client(0).import(GROUP, "data", &fs::read(work.join("bad")).unwrap()[..]));
        assert!(matches!(&result, Err(Error::Invalid(text)) if text.contains(reason)), "{script}: {result:?}");
    }
    assert!(cluster.export(0, None) == before && cluster.status(0).snapshots.is_empty());
    cluster.run(attachment.detach()).unwrap();
}

#[test]
fn an_export_is_consistent_and_its_truncation_is_an_error() {
    let mut cluster = Cluster::new(1, 16 * MIB);
    let (_attachment, data) = cluster.attach(0, 1);
    write_synced(data.join("file"), &noise(1, 8 * MIB)).unwrap();
    let (expected, mut archive) = (cluster.export(0, None), Vec::new());
    let [mut whole, mut cut] = [(); 2].map(|()| cluster.run(cluster.client(0).export(GROUP, "data", None)).unwrap());
    write_synced(data.join("file"), &noise(2, 8 * MIB)).unwrap();
    cluster.run(whole.read_to_end(&mut archive)).unwrap();
    assert!(archive == expected);
    cluster.kill(0);
    assert!(cluster.run(cut.read_to_end(&mut archive)).is_err());
}
