use super::with_vault;
use crate::{
    common::{
        hedge::Demo,
        nodes::{PATIENCE, Process, within},
    },
    hosting::image,
};

impl Demo {
    /// Returns a time at which the note has this text.
    fn archive_note(&self, text: &str) -> String {
        self.sh(&format!("echo {text} | bocage exec files -- dd of=/www/note conv=fsync"));
        let time = jiff::Timestamp::now();
        let restore = "sleep 1; rm -rf out; bocage backups restore files --to out --path volumes/data/note >&2";
        self.await_output(&format!("{restore}; cat out/volumes/data/note"), text);
        time.to_string()
    }

    pub(super) fn add_noise(&self, name: &str, mib: u32) {
        self.sh(&format!("bocage exec files -- dd if=/dev/urandom of=/www/{name} bs=1M count={mib} conv=fsync"));
    }
}

#[test]
fn damage_and_a_bad_target_are_reported_and_nothing_partial_is_restored() {
    let busybox = image("busybox");
    let mesh = Demo::isolated(3);
    let garage = mesh.garage();
    mesh.deploy_files(&busybox, "128 MiB", "restore.window = '1h'");
    mesh.add_noise("noise", 12);
    mesh.try_vault("bocage backups set files s3://absent/files").failed(3, &["bucket absent does not exist"]);
    mesh.vault("bocage backups set files s3://vault/files");
    let [one, _] = ["one", "two"].map(|text| mesh.archive_note(text));

    mesh.sh(&format!("bocage volumes export files data one.tar --at {one}"));
    assert_eq!(mesh.sh("tar -xOf one.tar --wildcards '*note'"), "one\n");

    mesh.vault("rclone copy s3:vault/files good");
    let (pack, alter) = ("$(ls -S packs/* | head -1)", "printf damage | dd bs=1 seek=100 conv=notrunc of=");
    for (damage, words) in [
        (format!("rm {pack}"), "is missing"),
        (format!("truncate -s -1 {pack}"), "truncated"),
        (format!("{alter}{pack}"), "altered"),
        (format!("{alter}$(ls backups/* | tail -1)"), "altered"),
        ("rm $(ls journal/* | head -1)".into(), "are missing"),
    ] {
        mesh.vault(&format!("rm -rf bad out; cp -r good bad; cd bad; {damage}; rclone sync -c . s3:vault/bad"));
        for command in ["verify", "restore --to out", "restore --name copy", "restore --in-place --yes"] {
            mesh.try_vault(&format!("bocage backups {command} s3://vault/bad")).failed(1, &[words]);
        }
        assert_eq!(mesh.sh("ls -A out || true; bocage exec files -- cat /www/note"), "two\n");
        within(PATIENCE, "no copy is left", || mesh.tries("bocage status copy").code == 3);
    }

    mesh.sh("garage -c garage/garage.toml bucket set-quotas vault --max-size 1MiB");
    mesh.tries("bocage backups now files").failed(1, &["full or over its quota"]);
    mesh.await_output("bocage status files", "is degraded");
    mesh.await_output("bocage events files", "full or over its quota");
    mesh.sh("garage -c garage/garage.toml bucket set-quotas vault --max-size none");
    drop(garage);
    mesh.add_noise("more", 1);
    mesh.await_output("bocage events files", "failed: cannot reach");
    for command in ["now", "list"] {
        mesh.tries(&format!("bocage backups {command} files")).failed(1, &["cannot reach"]);
    }
    let _garage = mesh.garage();
    mesh.sh("bocage backups now files; bocage backups verify files");
    mesh.await_output("bocage status files", "is healthy");

    mesh.sh(&format!("bocage volumes restore files --at {one} --yes"));
    mesh.await_output("bocage exec files -- cat /www/note", "one");
    // The restore has broken the chain, so this needs a backup that nobody asked for.
    mesh.archive_note("three");
    let first_ms = mesh.json("backups list files")["backups"][0]["time_ms"].as_u64().unwrap();
    within(PATIENCE, "a backup is a minute old", || bocage_node::settings::wall().0 > first_ms + 60_000);
    mesh.try_vault("bocage backups set files s3://vault/files --keep 1m").failed(2, &["permanently deletes"]);
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn a_killed_node_and_a_killed_prune_leave_every_listed_backup_restorable() {
    let busybox = image("busybox");
    let mesh = Demo::isolated(4);
    let _garage = mesh.garage();
    mesh.deploy_files(&busybox, "1 GiB", "restore.window = '0s'");
    mesh.vault("bocage backups set files s3://vault/files");
    mesh.add_noise("noise", 200);
    let sum = mesh.sh("bocage exec files -- sh -c 'md5sum </www/noise'");
    let count = |folder: &str| mesh.vault(&format!("rclone lsf s3:vault/files/{folder}")).lines().count();
    // Slowed down, so that the kills land in the middle.
    let port = mesh.vault("printf ${AWS_ENDPOINT_URL##*:}");
    let throttle = |rate: &str| {
        let rule = format!("tcp dport {port} limit rate over {rate} drop;");
        mesh.sh(&format!("nft 'table ip cut {{ chain in {{ type filter hook input priority 0; {rule} }}; }}'"));
    };
    throttle("8 mbytes/second");
    mesh.sh("bocage backups now files --detach");
    within(PATIENCE, "the upload has begun", || count("packs") > 2);
    let uploader = mesh.json("status files")["backups"]["node_id"].clone();
    mesh.burn(mesh.indices().find(|node| uploader == mesh.field(*node, "node_id")).unwrap());
    mesh.heal();
    assert_eq!(count("backups"), 1);
    mesh.vault("bocage backups verify s3://vault/files");
    within(PATIENCE, "another node finishes it", || count("backups") == 2);

    mesh.await_three_copies("files");
    mesh.sh("bocage backups now files --full; bocage backups now files --full");
    mesh.tries("bocage backups prune files --keep 1s").failed(2, &["permanently deletes 3 backups"]);
    let (packs, prune) = (count("packs"), "exec bocage backups prune s3://vault/files --keep 1s --yes");
    let deletions = || std::fs::read_to_string(mesh.path("garage/log")).unwrap().matches("DELETE /vault").count();
    throttle("100/second");
    for more in [1, 8] {
        let (before, _prune) = (deletions(), Process(mesh.shell(&with_vault(prune)).spawn().unwrap()));
        within(PATIENCE, "the prune deletes", || deletions() >= before + more);
    }
    mesh.heal();
    mesh.sh("bocage backups verify files");
    let left = count("packs");
    mesh.vault(prune);
    assert!(count("packs") < left && left < packs, "it was killed midway");
    assert_eq!(count("backups"), 1);
    assert_eq!(mesh.sh("bocage backups restore files --to out >&2; md5sum <out/volumes/data/noise"), sum);
}
