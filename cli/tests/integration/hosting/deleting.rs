//! Deleting, undeleting, purging and expiry.

use std::fs;

use serde_json::Value;

use super::{buckets::CREATE, image};
use crate::common::{
    Person,
    faults::{DAEMON, RUNNER, VOLUMES},
    hedge::Demo,
    nodes::{PATIENCE, within},
};

const MARKER: &str = "Zq7marker4Xw";

impl Demo {
    fn files_with_marker(&self, node: usize) -> String {
        self.tries(&format!("grep -rlsa -D skip {MARKER} {}", self.field(node, "dir"))).out
    }

    fn await_erasure(&self, members: &[usize]) {
        self.await_output("bocage apps --deleted", "erased, confirmed by 3 of 3");
        for node in members {
            assert_eq!(self.files_with_marker(*node), "");
        }
    }

    fn through(&self, node: usize) -> String {
        format!("bocage --node {}", self.field(node, "control"))
    }

    /// Runs Python with `b` as the bucket of this key file.
    pub(super) fn with_bucket(&self, file: &str, bucket: &str, code: &str) -> String {
        self.python(&format!("-c \"from client import *; b = Bucket('{file}', bucket='{bucket}'); {code}\""))
    }

    /// Restarts these nodes with their clocks ahead.
    fn start_after(&self, days: u64, nodes: &[usize]) {
        for node in nodes {
            fs::write(self.dir(*node).join("clock"), format!("ahead_ms = {}", days * 86_400_000)).unwrap();
            self.restart(*node, &[DAEMON]);
        }
    }
}

fn confirmed(nodes: &Value, field: &str) -> usize {
    nodes.as_array().unwrap().iter().filter(|it| !it[field].is_null()).count()
}

#[test]
fn an_app_is_undeleted_and_purged_through_any_node_while_a_member_is_down() {
    let mesh = Demo::isolated(5);
    mesh.sh("bocage deploy $ROOT/examples/visits");
    let members = mesh.members("visits", "voter");
    mesh.sh(&format!(
        "echo hidden | bocage secrets set visits {MARKER}; bocage kv set visits a {MARKER}
        {} kv set visits b {MARKER} --store visits",
        mesh.through(members[0])
    ));
    let removed = mesh.tries("bocage rm visits --yes").err;
    assert!(removed.contains("kept for 7 days, until 2") && removed.contains("bocage undelete visits"), "{removed}");

    let (down, outsider) = (members[2], mesh.indices().rfind(|it| !members.contains(it)).unwrap());
    mesh.signal("KILL", &[0, 1, 2, 3, 4], &[DAEMON]);
    mesh.indices().filter(|it| *it != down).for_each(|node| mesh.restart(node, &[DAEMON]));
    let bocage = mesh.through(outsider);
    mesh.await_output(&format!("{bocage} apps --deleted"), "kept until");
    let cell = mesh.ask("apps --deleted")[0]["cell"].clone();
    mesh.await_output("bocage deploy $ROOT/examples/site --name visits", "http");
    mesh.tries("bocage undelete visits").failed(4, &["--name"]);
    mesh.tries("bocage rm visits --purge --yes").failed(2, &["(live)", "(deleted 2"]);
    mesh.sh("bocage rm visits --yes");
    mesh.sh(&format!("{bocage} undelete visits --cell {cell} --name again"));
    for read in ["kv get again a", "kv get again b --store visits", "secrets list again"] {
        mesh.await_output(&format!("bocage {read}"), MARKER);
    }
    mesh.sh("bocage undelete visits");
    assert_eq!(mesh.ask("status visits")["kind"], "site", "the newest is the default");

    assert_eq!(confirmed(&mesh.ask("rm again --purge --yes")["nodes"], "erased_ms"), 3);
    let purged = mesh.tries(&format!("{bocage} rm {cell} --purge --yes")).err;
    assert!(purged.contains("has not confirmed") && purged.contains("Backups outside the mesh"), "{purged}");
    assert_eq!(mesh.sh(&format!("{bocage} evidence {cell}")).matches("has not confirmed").count(), 1);
    mesh.tries("bocage undelete again").failed(3, &["was erased"]);
    assert_ne!(mesh.files_with_marker(down), "");
    mesh.restart(down, &[DAEMON]);
    mesh.await_output("bocage apps --deleted | grep -c 'by 3 of 3'", "2");
    mesh.await_erasure(&members);
    for node in members {
        assert_eq!(mesh.sh(&format!("cd {}; find content cache -type f", mesh.field(node, "dir"))), "");
    }
    mesh.sh(&format!("bocage evidence {cell} --out erased.json; bocage demo stop"));
    assert_eq!(confirmed(&mesh.ask("evidence verify erased.json")["erasures"], "erased"), 3);
}

#[test]
fn volumes_come_back_alone_or_with_their_app_until_they_are_purged() {
    let busybox = image("busybox");
    let mesh = Demo::isolated(3);
    let deploy = |volume: &str| {
        let container = format!("[container]\nimage = '{busybox}'\ncommand = 'echo {MARKER}; exec httpd -f -h /www'");
        mesh.has(
            "bocage.toml",
            format!("app = 'notes'\n{container}\n[volumes.{volume}]\npath = '/www'\nsize = '8 MiB'"),
        );
        mesh.live("bocage deploy")
    };
    deploy("data");
    mesh.sh(&format!("echo {MARKER} | bocage exec notes -- dd of=/www/note conv=fsync"));
    deploy("other");
    assert!(mesh.sh("bocage volumes rm notes data --yes 2>&1").contains("kept for 7 days"));
    assert_eq!(mesh.ask("volumes list notes")["deleted"][0]["name"], "data");
    mesh.tries("bocage undelete notes --volume data --name other").failed(4, &["--name"]);
    mesh.sh("bocage undelete notes --volume data");
    mesh.await_page(0, &deploy("data"), "/note", MARKER);
    mesh.sh("bocage volumes rm notes other --yes --purge; bocage volumes snapshot notes");
    mesh.tries("bocage undelete notes --volume other").failed(3, &["no deleted volume"]);

    let cell = mesh.ask("rm notes --yes")["cell"].clone();
    mesh.signal("TERM", &[0, 1, 2], &[DAEMON, VOLUMES, RUNNER]);
    mesh.indices().for_each(|node| mesh.restart(node, &[VOLUMES, RUNNER, DAEMON]));
    mesh.await_output("bocage plan && echo placed", "placed");
    mesh.await_page(0, &mesh.live("bocage undelete notes --name again"), "/note", MARKER);
    mesh.sh(&format!("bocage rm {cell} --purge --yes; bocage restart again; bocage rm again --purge --yes"));
    mesh.await_output("bocage apps --deleted | grep -c 'by 3 of 3'", "2");
    mesh.await_erasure(&[0, 1, 2]);
    assert_eq!(mesh.sh("find demo -name busybox -o -path '*/volumes/groups/*'"), "");
}

#[test]
fn a_bucket_is_named_and_undeleted_and_a_compliance_lock_protects_it() {
    let mesh = Demo::isolated(3);
    mesh.sh(&format!("{CREATE}; bocage bucket keys create --tenant -o json >tenant.json"));
    mesh.with_bucket("tenant.json", "plain", "b.create_bucket()");
    let put = "b.put_object(Key='tax', ObjectLockRetainUntilDate='2099-03-01T00:00:00Z', ObjectLockMode=";
    mesh.with_bucket(
        "tenant.json",
        "books",
        &format!("b.create_bucket(ObjectLockEnabledForBucket=True); {put}'GOVERNANCE')"),
    );
    mesh.tries("bocage bucket rm s3").failed(2, &["2 buckets (books, plain)"]);
    for (change, flag) in [(&format!("{put}'COMPLIANCE')")[..], ""), ("b.delete_object(Key='tax')", "--purge")] {
        mesh.with_bucket("tenant.json", "books", change);
        mesh.tries(&format!("bocage bucket rm s3 --yes {flag}")).failed(4, &["books/tax", "2099-03-01"]);
    }

    mesh.with_bucket("photos.json", "photos", &format!("b.put_object(Key='a', Body='{MARKER}')"));
    assert_eq!(mesh.ask("bucket rm photos --yes")["buckets"][0], "photos");
    mesh.sh("bocage undelete photos --name again; bocage bucket rm photos --yes --purge");
    assert!(mesh.with_bucket("tenant.json", "again", "print(b.read('a'))").contains(MARKER));
    mesh.sh("bocage bucket rm again --yes --purge");
    mesh.await_erasure(&[0, 1, 2]);
}

#[test]
fn a_deleted_app_counts_against_the_disk_quota_until_it_is_purged() {
    let mesh = Demo::isolated(3);
    mesh.has("site/index.html", MARKER);
    mesh.sh("bocage deploy site --name first; bocage rm first --yes");
    let dir = mesh.field(0, "dir");
    let reserved = mesh.ask(&format!("node apps --deleted --dir {dir}"))[0]["reserved"]["disk_bytes"].as_u64().unwrap();
    mesh.ask(&format!("tenant quota --default --apps 1 --disk {}KiB --dir {dir}", reserved * 2 / 1024 - 1));
    let deploy = "bocage deploy $ROOT/examples/site";
    assert!(mesh.tries(deploy).err.contains("purge a deleted one"));
    mesh.sh("bocage rm first --purge --yes");
    mesh.await_erasure(&[0, 1, 2]);
    mesh.sh(deploy);
}

#[test]
fn data_is_kept_for_seven_days_and_then_erased_even_by_a_node_that_missed_the_deletion() {
    let mesh = Demo::of(Person::who_says("BOCAGE_CLOCK_FAULTS", "clock"), "demo", &["--bare", "--operators", "3"]);
    mesh.sh(CREATE);
    mesh.with_bucket("photos.json", "photos", &format!("b.put_object(Key='{MARKER}', Body='{MARKER}')"));
    let has_chunks = |node| mesh.files_with_marker(node).contains("/buckets/");
    within(PATIENCE, "every node has the object", || mesh.indices().all(has_chunks));
    mesh.signal("TERM", &[2], &[DAEMON]);
    mesh.sh("bocage bucket rm photos --yes");
    // Requests on the socket need no signature, which the nodes would take to be days old.
    let list = format!("bocage apps --deleted --node {}/control.sock", mesh.field(0, "dir"));
    for (days, state, is_kept) in [(6, "kept until", true), (7, "confirmed by 2 of 3", false)] {
        mesh.signal("TERM", &[0, 1], &[DAEMON]);
        mesh.start_after(days, &[0, 1]);
        mesh.await_output(&list, state);
        assert_eq!([0, 1].map(has_chunks), [is_kept; 2]);
    }
    mesh.signal("TERM", &[0, 1], &[DAEMON]);
    mesh.start_after(30, &[0, 1, 2]);
    mesh.await_output(&list, "confirmed by 3 of 3");
    assert_eq!([0, 1, 2].map(|node| mesh.files_with_marker(node)), [""; 3]);
}
