//! What comes back with an app's data, and what the tenant is told does not match it.

use std::fs;

use serde_json::Value;

use super::with_vault;
use crate::{
    common::{
        hedge::Demo,
        nodes::{PATIENCE, within},
    },
    hosting::{buckets::CREATE, image},
};

const MIB: u64 = 1 << 20;
const DAY_MS: u64 = 86_400_000;

impl Demo {
    fn reserved_disk_mib(&self, app: &str) -> u64 {
        let apps = self.ask(&format!("node apps --dir {}", self.field(0, "dir")));
        let app = apps.as_array().unwrap().iter().find(|listed| listed["app"] == app).unwrap().clone();
        app["reserved"]["disk_bytes"].as_u64().unwrap() / MIB
    }

    fn write_note(&self, text: &str) {
        self.await_output(&format!("echo {text} | bocage exec files -- dd of=/www/note conv=fsync 2>&1"), "records");
    }

    fn tcp_port(&self) -> u64 {
        let port = || self.json("status files")["addresses"][0]["port"].as_u64();
        within(PATIENCE, "it has a port", || port().is_some());
        port().unwrap()
    }
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn a_bucket_over_its_size_returns_with_its_settings_and_is_reserved_once() {
    let mesh = Demo::isolated(3);
    let _garage = mesh.garage();
    mesh.sh(CREATE);
    mesh.with_bucket("photos.json", "photos", "import os; b.put_object(Key='large', Body=os.urandom(24 << 20))");
    within(PATIENCE, "the object is reserved", || mesh.reserved_disk_mib("photos") >= 128 + 20);
    let reserved_mib = mesh.reserved_disk_mib("photos");
    mesh.sh("bocage bucket update photos --size 2MiB; bocage bucket retention photos 30d; bocage budget photos 20 EUR");
    mesh.vault("bocage backups set photos s3://vault/photos; bocage export photos photos.tar");
    mesh.sh("bocage bucket rm photos --yes");

    for command in ["undelete photos", "backups restore s3://vault/photos", "import photos.tar"] {
        mesh.vault(&format!("bocage {command}"));
        assert_eq!(mesh.with_bucket("photos.json", "photos", "print(len(b.read('large')) >> 20)"), "24\n", "{command}");
        assert_eq!(mesh.json("bucket retention photos")["retention_ms"], 30 * DAY_MS, "{command}");
        mesh.await_output("bocage budget photos", "20.00 EUR");
        within(PATIENCE, "the object is reserved", || mesh.reserved_disk_mib("photos") >= 128 + 20);
        assert!(mesh.reserved_disk_mib("photos") < reserved_mib + 12, "{command} counts the object twice");
        let cell = mesh.json("status photos")["cells"][0]["cell"].clone();
        mesh.sh(&format!("bocage rm {cell} --purge --yes"));
    }
    // The newer apps of that name are erased.
    mesh.sh("bocage export photos again.tar");
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn an_undeleted_app_keeps_its_port_and_deleted_volume_and_is_degraded_without_its_backups() {
    let busybox = image("busybox");
    let mesh = Demo::isolated(3);
    let _garage = mesh.garage();
    let port = "tcp = [80]";
    mesh.deploy_files(&busybox, "16 MiB", &format!("{port}\nvolumes.old = {{ path = '/old', size = '8 MiB' }}"));
    mesh.deploy_files(&busybox, "16 MiB", port);
    mesh.vault("bocage volumes rm files old --yes; bocage backups set files s3://vault/files");
    let port = mesh.tcp_port();

    mesh.vault("bocage rm files --yes; rclone purge s3:vault/files");
    let said = mesh.tries("bocage undelete files");
    assert!(said.code == 0 && said.err.contains("files is not backed up"), "{}", said.err);
    assert_eq!(mesh.tcp_port(), port);
    mesh.sh("bocage undelete files --volume old");
    mesh.await_output("bocage status files", "set backups again");
    mesh.vault("bocage backups set files s3://vault/files");
    mesh.await_output("bocage status files", "is healthy");
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn a_restore_names_the_release_secrets_jobs_and_bucket_that_do_not_match_and_its_advice_works() {
    let busybox = image("busybox");
    let mesh = Demo::isolated(3);
    let _garage = mesh.garage();
    let shared = "bucket.name = 'photos'\ncron = [{ name = 'invoices', schedule = '0 3 * * *', path = '/note' }]";
    mesh.sh(CREATE);
    mesh.deploy_files(&busybox, "16 MiB", &format!("{shared}\nenv.SCHEMA = 'one'"));
    mesh.sh("printf old | bocage secrets set files PASSWORD");
    mesh.write_note("one");
    mesh.vault("bocage backups set files s3://vault/files");
    let backup = mesh.json("backups list files")["backups"][0]["id"].clone();
    mesh.deploy_files(&busybox, "16 MiB", &format!("{shared}\nenv.SCHEMA = 'two'"));
    mesh.sh("printf new | bocage secrets set files PASSWORD");
    mesh.write_note("two");

    let restore = format!("bocage backups restore files --backup {backup}");
    let warned = mesh.tries(&format!("{restore} --in-place"));
    warned.failed(2, &["changed since the backup: PASSWORD", "--with-secrets", "wrote this data", "bocage rollback"]);
    let in_place = format!("{restore} --in-place --with-secrets --yes 2>&1");
    mesh.sh(&format!("exec 3< <(exec {in_place}); grep -m 1 'nodes are copying' <&3; kill -KILL $!"));
    mesh.await_output("bocage exec files -- sh -c 'echo $PASSWORD $SCHEMA $(cat /www/note)'", "old two one");
    let advice = warned.err.lines().find_map(|line| line.split_once("To run that one again: ")).unwrap().1;
    mesh.sh(advice);
    mesh.await_output("bocage exec files -- sh -c 'echo $PASSWORD $SCHEMA $(cat /www/note)'", "old one one");

    mesh.sh("bocage bucket keys revoke $(bocage secrets get files AWS_ACCESS_KEY_ID)");
    let copied = mesh.tries(&format!("{restore} --name copy")).err;
    assert!(copied.contains("for the bucket photos is revoked"), "{copied}");
    assert!(copied.contains("jobs of files: invoices") && copied.contains("uses the bucket photos"), "{copied}");
    mesh.sh("bocage rm copy --purge --yes");
    let alone = mesh.tries(&with_vault(&format!("{restore} --name copy --without-jobs --without-bucket")));
    assert!(alone.code == 0 && !alone.err.contains("warning"), "{}", alone.err);
    assert_eq!(mesh.sh("bocage exec copy -- sh -c 'echo $PASSWORD ${AWS_SECRET_ACCESS_KEY:-none}'"), "old none\n");
    assert!(!mesh.sh("bocage status copy").contains("invoices"));
}

#[test]
fn secrets_that_no_key_opens_are_named_and_do_not_block_an_import() {
    let mesh = Demo::isolated(3);
    mesh.sh("bocage deploy $ROOT/examples/visits; bocage kv set visits a kept");
    mesh.sh("printf old | bocage secrets set visits TOKEN");
    mesh.sh("bocage export visits visits.tar");
    let retired = mesh.ask("keys rotate")["retired"].clone();
    fs::remove_file(retired.as_str().unwrap()).unwrap();
    let said = mesh.tries("bocage import visits.tar --name again");
    assert!(said.code == 0 && said.err.contains("comes back without them: TOKEN"), "{}", said.err);
    assert_eq!(mesh.sh("bocage kv get again a").trim(), "kept");
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn a_repeated_import_continues_with_the_volume_that_was_interrupted() {
    let busybox = image("busybox");
    let mesh = Demo::isolated(3);
    mesh.deploy_files(&busybox, "16 MiB", "volumes.logs = { path = '/logs', size = '8 MiB' }");
    mesh.write_note("kept");
    mesh.sh("bocage exec files -- cp /www/note /logs/note; bocage exec files -- sync; bocage export files files.tar");

    let import = "bocage import files.tar --name again 2>&1";
    mesh.sh(&format!("exec 3< <(exec {import}); grep -m 1 'importing volume logs' <&3; kill -KILL $!"));
    let said = mesh.sh(import);
    assert!(said.contains("resuming") && !said.contains("importing volume data"), "{said}");
    assert_eq!(mesh.sh("bocage exec again -- cat /www/note /logs/note"), "kept\nkept\n");
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn an_app_that_is_undeleted_with_only_the_kit_gets_its_backups_back_with_their_history() {
    let busybox = image("busybox");
    let mesh = Demo::isolated(3);
    let _garage = mesh.garage();
    mesh.deploy_files(&busybox, "16 MiB", "");
    // The kit then lacks the key to which the settings of the backups are encrypted.
    mesh.sh("mv $XDG_CONFIG_HOME/bocage/tenant.key.kit-* kit; bocage keys rotate");
    mesh.vault("bocage backups set files s3://vault/files");
    mesh.write_note("one");
    mesh.sh("bocage backups now files");
    let ranges = || mesh.json("backups list files")["restorable"].as_array().unwrap().clone();
    let noted_ms = ranges().last().unwrap()["until_ms"].as_i64();
    mesh.sh("bocage rm files --yes; rm $XDG_CONFIG_HOME/bocage/tenant.key*");

    mesh.sh("unset ${!AWS_*}; bocage keys recover --kit kit");
    let said = mesh.tries("bocage undelete files");
    assert!(said.code == 0 && said.err.contains("files is not backed up"), "{}", said.err);
    mesh.vault("bocage keys rewrap --recovery-key kit");
    mesh.sh("bocage backups now files");
    let listed = ranges();
    let covers = |range: &Value| (range["from_ms"].as_i64()..=range["until_ms"].as_i64()).contains(&noted_ms);
    assert!(listed.iter().any(covers), "{noted_ms:?} is not in {listed:?}");
    let time = jiff::Timestamp::from_millisecond(noted_ms.unwrap()).unwrap();
    assert_eq!(
        mesh.sh(&format!("bocage backups restore files --at {time} --to out >&2; cat out/volumes/data/note")),
        "one\n"
    );
}
