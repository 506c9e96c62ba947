use std::time::{Duration, Instant};

use super::with_vault;
use crate::{
    common::{
        faults::{DAEMON, VOLUMES},
        hedge::Demo,
        nodes::{PATIENCE, Process, within},
    },
    hosting::image,
};

impl Demo {
    fn timed(&self, what: &str, script: &str) -> String {
        self.sh("sync");
        let began = Instant::now();
        let output = self.vault(&format!("export RESTIC_PASSWORD=a RESTIC_REPOSITORY=s3:$AWS_ENDPOINT_URL/vault/restic AWS_DEFAULT_REGION=garage\n{script}; sync"));
        println!("{what}: {:.1?}", began.elapsed());
        output
    }
}

/// Also prints the times beside restic's, for docs/benchmarks.md.
#[test]
#[ignore = "slow: .ci/full large"]
fn a_small_append_to_two_gib_makes_a_small_backup() {
    let busybox = image("busybox");
    let mesh = Demo::isolated(3);
    let _garage = mesh.garage();
    mesh.deploy_files(&busybox, "3 GiB", "restore.window = '0s'");
    mesh.add_noise("noise", 2_048);
    mesh.timed("backup", "bocage backups set files s3://vault/files");
    mesh.timed("restore", "bocage backups restore files --to out");
    mesh.timed("restic init", "restic init");
    mesh.timed("restic backup", "restic backup out");
    mesh.timed("restic restore", "restic restore latest --target theirs");

    let stored = || {
        mesh.vault("rclone size --json s3:vault/files").parse::<serde_json::Value>().unwrap()["bytes"].as_u64().unwrap()
    };
    let before = stored();
    mesh.sh("head -c 21M /dev/urandom | tee -a out/volumes/data/noise | bocage exec files -- sh -c 'dd conv=fsync bs=1M >>/www/noise'");
    mesh.timed("next backup", "bocage backups now files");
    mesh.timed("restic next backup", "restic backup out");
    let sent = stored() - before;
    println!("the next backup sent {sent} bytes");
    assert!((21 << 20..(2 << 30) / 20).contains(&sent));
    let sum = mesh.sh("md5sum <out/volumes/data/noise; rm -r out theirs; bocage rm files --purge --yes >&2");
    mesh.timed("restore into three replicas", "bocage backups restore s3://vault/files");
    assert_eq!(mesh.sh("bocage exec files -- sh -c 'md5sum </www/noise'"), sum);
}

#[test]
#[ignore = "slow: .ci/full large"]
fn a_restore_of_two_gib_finishes_without_its_command_and_without_the_node_that_began_it() {
    const VOLUME_BYTES: u64 = 2 << 30;
    const COPY_PATIENCE: Duration = Duration::from_mins(15);
    let busybox = image("busybox");
    let mesh = Demo::isolated(4);
    let _garage = mesh.garage();
    mesh.deploy_files(&busybox, "3 GiB", "restore.window = '0s'");
    mesh.add_noise("noise", 2_048);
    let checksum = "exec files -- sh -c 'md5sum </www/noise'";
    let expected = mesh.sh(&format!("bocage {checksum}"));
    mesh.vault("bocage backups set files s3://vault/files; bocage rm files --purge --yes");

    // The command has a group of its own, by which both directions of its connections are counted.
    let chain = "type filter hook output priority 0; meta skgid 4242 ct mark set 1; ct mark 1 counter name moved;";
    mesh.sh(&format!("nft 'table ip cli {{ counter moved {{}}; chain out {{ {chain} }}; }}'"));
    let node = mesh.field(0, "control");
    let restore =
        format!("exec setpriv --regid 4242 --clear-groups bocage --node {node} backups restore s3://vault/files");
    let command = Process(mesh.shell(&with_vault(&restore)).spawn().unwrap());
    let operation = || mesh.json("status files")["operation"].clone();
    within(PATIENCE, "the operation is committed", || operation()["state"] == "copying");
    drop(command);
    let counted: serde_json::Value = mesh.sh("nft -j list counter ip cli moved").parse().unwrap();
    let moved_bytes = counted["nftables"][1]["counter"]["bytes"].as_u64().unwrap();
    println!("the command moved {moved_bytes} bytes");
    assert!((1..VOLUME_BYTES / 100).contains(&moved_bytes));

    within(PATIENCE, "a tenth is copied", || operation()["copied_bytes"].as_u64() > Some(VOLUME_BYTES / 10));
    let runner = operation()["node_id"].clone();
    let victim = mesh.indices().find(|node| runner == mesh.field(*node, "node_id")).unwrap();
    mesh.burn(victim);
    let bocage = format!("bocage --node {}", mesh.field(usize::from(victim == 0), "control"));
    let is_done = || mesh.tries(&format!("sleep 1; {bocage} exec files -- true")).code == 0;
    within(COPY_PATIENCE, "another node finishes the restore", is_done);
    assert_eq!(mesh.sh(&format!("{bocage} {checksum}")), expected);
}

/// Prints the peak memory of each process, for docs/benchmarks.md. It needs 32 GiB of free disk.
#[test]
#[ignore = "a benchmark"]
fn benchmark_memory_from_one_to_ten_gib() {
    let busybox = image("busybox");
    let mesh = Demo::isolated(3);
    let _garage = mesh.garage();
    mesh.deploy_files(&busybox, "11 GiB", "restore.window = '0s'\nplace.voters = 1");
    let node = mesh.host_of("files");
    for (gib, added) in [(1, 1), (10, 9)] {
        mesh.add_noise(&gib.to_string(), added << 10);
        mesh.sh(&format!("echo 5 | tee /proc/{{{},{}}}/clear_refs", mesh.pid(node, DAEMON), mesh.pid(node, VOLUMES)));
        mesh.timed("backup", "bocage backups set files s3://vault/files");
        let peaks = [DAEMON, VOLUMES].map(|process| mesh.process_status(node, process, "VmHWM:") >> 10);
        let cli = mesh.timed(
            "restore",
            "/usr/bin/time -f %M -o peak bocage backups restore files --to out --path volumes/data/1 >&2; cat peak",
        );
        println!("{gib} GiB: daemon and runner {peaks:?} MiB, CLI {} KiB", cli.trim());
        assert_eq!(
            mesh.sh("md5sum <out/volumes/data/1; rm -r out"),
            mesh.sh("bocage exec files -- sh -c 'md5sum </www/1'")
        );
    }
}

/// Prints how many seconds of writes the archive lacked at worst, for docs/benchmarks.md.
#[test]
#[ignore = "a benchmark"]
fn benchmark_the_lag_of_the_archive() {
    let busybox = image("busybox");
    let mesh = Demo::isolated(3);
    let _garage = mesh.garage();
    mesh.deploy_files(&busybox, "1 GiB", "");
    mesh.add_noise("base", 100);
    // The node that makes the first backup goes on to archive.
    let said = mesh.vault("bocage backups set files s3://vault/files 2>&1");
    let uploader = mesh.indices().find(|node| said.contains(&mesh.field(*node, "node_id")[..8])).unwrap();
    let write = "bocage exec files -- dd if=/dev/urandom of=/www/noise bs=1M count=2 conv=fsync";
    let _load = Process(mesh.shell(&format!("while sleep 1; do {write} 2>/dev/null || :; done")).spawn().unwrap());

    let worst = || {
        let lags = (0..90).map(|_| {
            mesh.sh("sleep 1");
            let archived_ms = mesh.json("status files")["backups"]["archived_until_ms"].as_u64().unwrap();
            bocage_node::settings::wall().0 - archived_ms
        });
        lags.max().unwrap() / 1_000
    };
    println!("steady: {} s", worst());

    mesh.burn(uploader);
    println!("after losing the node that uploads: {} s", worst());
    mesh.sh("bocage backups verify files");
}
