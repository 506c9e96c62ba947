//! Buckets on real daemons, with real S3 clients. The clients' side is in `cli/tests/buckets`.

use std::{
    fs,
    process::Command,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    thread::sleep,
    time::Duration,
};

use serde_json::Value;

use super::{image, under_load};
use crate::common::{
    faults::DAEMON,
    hedge::Demo,
    nodes::{PATIENCE, Process, within},
};

pub(super) const CREATE: &str = "bocage bucket create photos -o json >photos.json";
const CLIENTS: &str =
    "export AWS_EC2_METADATA_DISABLED=true AWS_MAX_ATTEMPTS=10 no_proxy='*' PYTHONPATH=$ROOT/cli/tests/buckets";

impl Demo {
    pub(super) fn python(&self, arguments: &str) -> String {
        self.sh(&format!("{CLIENTS}; /usr/bin/python3 -B {arguments}"))
    }

    pub(super) fn workload(&self, name: &str, node: usize) -> String {
        self.python(&format!("-m load {name} http://{}", self.field(node, "edge")))
    }

    /// Uploads until the file `stop` exists.
    pub(super) fn write_objects(&self, node: usize) -> Process {
        self.has("acknowledged", "");
        let edge = self.field(node, "edge");
        let script = format!("{CLIENTS}; exec /usr/bin/python3 -Bm load write http://{edge} >acknowledged");
        Process(self.shell(&script).spawn().unwrap())
    }

    pub(super) fn acknowledged_objects(&self) -> usize {
        fs::read_to_string(self.path("acknowledged")).unwrap().lines().count()
    }

    /// The S3 error code, or 200, for listing `photos` with the key in this file.
    fn listing(&self, file: &str, node: usize) -> String {
        let bucket = format!("Bucket('{file}', bucket='photos', endpoint='http://{}')", self.field(node, "edge"));
        self.python(&format!("-c \"from client import *; print({bucket}.signed('GET', '').code, end='')\""))
    }

    /// Waits for three complete copies of `photos` that pass the check, and returns their nodes.
    pub(super) fn await_replicas(&self, check: impl Fn(usize, &Value) -> bool) -> Vec<usize> {
        let mut nodes = Vec::new();
        within(PATIENCE * 2, "the bucket has three complete copies", || {
            sleep(Duration::from_millis(300));
            let replicas = self.json("bucket status photos")["replicas"].as_array().cloned().unwrap_or_default();
            let node = |it: &Value| {
                self.indices().find(|node| it["node_id"] == self.field(*node, "node_id") && check(*node, it))
            };
            nodes = replicas.iter().filter(|it| it["state"] == "complete").filter_map(node).collect();
            replicas.len() == 3 && nodes.len() == 3
        });
        nodes
    }

    /// Flips a bit in each of the node's packs.
    fn corrupt_packs(&self, node: usize) {
        let bucket = fs::read_dir(self.dir(node).join("buckets")).unwrap().next().unwrap().unwrap().path();
        for pack in fs::read_dir(bucket.join("packs")).unwrap().flatten() {
            if let Ok(mut bytes) = fs::read(pack.path())
                && let Some(last) = bytes.last_mut()
            {
                *last ^= 1;
                fs::write(pack.path(), bytes).unwrap();
            }
        }
    }
}

#[test]
fn s3_clients_round_trip_and_keys_reach_only_their_buckets() {
    let mesh = Demo::isolated(4);
    mesh.sh(CREATE);
    mesh.sh("bocage bucket keys create photos --read-only -o json >reader.json
        bocage bucket keys create --tenant -o json >tenant.json
        bocage --key stranger.key bucket create photos -o json >stranger.json");
    let warned = mesh.sh("bocage bucket keys create photos --allow put --prefix nightly/ -o json 2>&1 >backup.json");
    assert!(warned.contains("can overwrite objects"), "{warned}");
    mesh.python("-m api");
    mesh.sh(&format!(
        r#"{CLIENTS}; set -a; eval "$(bocage bucket create backups)"; bash $PYTHONPATH/clients.sh
        aws --endpoint-url "$AWS_ENDPOINT_URL" s3api put-bucket-versioning --bucket backups \
            --versioning-configuration Status=Enabled"#
    ));
    let versioned = mesh.sh("bocage bucket keys create backups --allow put 2>&1");
    assert!(!versioned.contains("can overwrite objects"), "{versioned}");
    assert_eq!(mesh.listing("reader.json", 3), "200");
    assert_eq!(mesh.listing("tenant.json", 3), "InvalidAccessKeyId", "the key names only the first node");
    assert!(mesh.sh("bocage bucket keys list").contains("put in nightly/"));
    for file in ["reader.json", "backup.json", "tenant.json"] {
        mesh.sh(&format!("bocage bucket keys revoke $(grep -oP 'B[KT]\\w{{60,}}' {file})"));
        assert_eq!(mesh.listing(file, 0), "InvalidAccessKeyId");
    }
    assert_eq!(mesh.json("bucket keys list photos").as_array().unwrap().len(), 1);
    mesh.tries("bocage bucket create photos").failed(4, &["already have"]);
    mesh.tries("bocage bucket create My_Photos").failed(2, &["invalid bucket name"]);
    mesh.tries("bocage deploy $ROOT/examples/site --name photos").failed(4, &["is a bucket"]);

    let backups = &mesh.json("bucket list")[0];
    assert!(backups["bucket"] == "backups" && backups["bytes"].as_u64() > Some(18_000_000), "{backups}");
    mesh.sh("bocage bucket rm backups --yes --purge");
    within(PATIENCE, "its chunks are erased", || {
        mesh.indices().all(|node| !mesh.dir(node).join("buckets").join(backups["cell"].as_str().unwrap()).exists())
    });
}

#[test]
fn encrypted_objects_and_key_rights_survive_an_export() {
    let mesh = Demo::isolated(3);
    mesh.sh(&format!("{CREATE}; bocage bucket keys create photos --allow get -o json >reader.json"));
    mesh.python("-m encrypted write photos.json");
    mesh.sh("bocage export photos photos.tar; bocage bucket rm photos --yes --purge; bocage import photos.tar");
    mesh.python("-m encrypted read reader.json");
    assert_eq!(mesh.listing("reader.json", 0), "AccessDenied");
    for node in mesh.indices() {
        mesh.sh(&format!("! grep -rq 'no disk may show' {}", mesh.dir(node).join("buckets").display()));
    }
}

#[test]
fn an_index_on_disk_survives_its_gateways_node_and_is_in_snapshots() {
    let mesh = Demo::isolated(4);
    mesh.sh(CREATE);
    let first = mesh.host_of("photos");
    let edge = mesh.field(mesh.indices().rfind(|node| *node != first).unwrap(), "edge");
    let run = |step: &str, key: &str| mesh.python(&format!("-m paged {step} {key}.json http://{edge}"));
    run("fill", "photos");
    within(PATIENCE, "the rows have left the cell", || {
        let status = mesh.json("bucket status photos");
        status["index_bytes"].as_u64() < Some(1 << 20) && status["index_disk_bytes"].as_u64() > Some(3 << 20)
    });
    run("delete", "photos");
    let taken = mesh.json("bucket snapshot photos");
    assert!((0..3).all(|it| taken[it]["id"] == taken[0]["id"] && taken[it]["objects"] == 500), "{taken}");
    mesh.sh(&format!("bocage bucket restore photos {} --to again -o json >again.json", taken[0]["id"]));
    run("verify", "again");

    mesh.burn(first);
    mesh.await_replicas(|node, _| node != first);
    run("verify", "photos");
}

#[test]
fn an_event_warns_before_the_size_limit() {
    let mesh = Demo::isolated(3);
    mesh.sh(&format!("{CREATE} --size 5MiB"));
    assert_eq!(mesh.workload("overfill", 0).trim(), "QuotaExceeded");
    within(PATIENCE, "the event is recorded", || mesh.sh("bocage events photos").contains("80% of its size limit"));
}

#[test]
#[ignore = "waits for two repairs"]
fn no_acknowledged_object_is_lost_with_two_nodes_flipped_bits_and_a_drain() {
    let mesh = Demo::isolated(6);
    mesh.sh(CREATE);
    let (founders, first) = (mesh.await_replicas(|_, _| true), mesh.host_of("photos"));
    let edge = mesh.indices().find(|node| !founders.contains(node)).unwrap();
    let others: Vec<_> = founders.into_iter().filter(|node| *node != first).collect();
    let mut writer = mesh.write_objects(edge);
    let count = || mesh.acknowledged_objects();
    for lost in [first, others[0]] {
        let before = count();
        within(PATIENCE, "writes are acknowledged", || count() > before + 20);
        mesh.burn(lost);
        mesh.await_replicas(|node, _| node != lost);
    }
    mesh.sh(&format!("bocage node drain --dir {}", mesh.field(others[1], "dir")));
    mesh.burn(others[1]);
    mesh.has("stop", "");
    assert!(writer.0.wait().unwrap().success());
    let holders = mesh.await_replicas(|node, _| node != others[1]);
    mesh.workload("verify", edge);

    // Each copy is corrupted in turn, so the last reads succeed only from repaired ones.
    for node in holders {
        mesh.signal("TERM", &[node], &[DAEMON]);
        mesh.corrupt_packs(node);
        mesh.restart(node, &[DAEMON]);
        mesh.await_replicas(|other, it| other != node || it["repaired_chunks"].as_u64() > Some(0));
        mesh.workload("verify", edge);
        sleep(Duration::from_secs(5));
        mesh.await_replicas(|_, _| true);
    }
    println!("{} objects survived", count());
}

#[test]
#[ignore = "runs a registry and PostgreSQL"]
fn dockers_registry_and_pgbackrest_round_trip() {
    Demo::isolated(3).sh(&format!(
        "{CLIENTS}; set -a; eval \"$(bocage bucket create store)\"
        bash $PYTHONPATH/registry.sh
        runuser -u postgres -- bash -c \"$(cat $PYTHONPATH/pgbackrest.sh)\""
    ));
}

/// A small file system over a directory, until it is dropped.
struct SmallDisk(std::path::PathBuf);

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

#[test]
#[ignore = "mounts file systems, and waits for garbage collection"]
fn size_limits_quotas_and_full_disks_refuse_uploads_and_stored_bytes_are_billed() {
    let mesh = Demo::isolated(3);
    let disks: Vec<_> = mesh.indices().map(|node| SmallDisk(mesh.dir(node).join("buckets"))).collect();
    for SmallDisk(path) in &disks {
        mesh.sh(&format!("mkdir {0}; mount -t tmpfs -o size=96m tmpfs {0}", path.display()));
    }
    let stored_mib = || mesh.json("bucket status photos")["bytes"].as_u64().unwrap() >> 20;
    let set_quota = |disk| {
        for node in mesh.indices() {
            mesh.sh(&format!("bocage tenant quota --dir {} --default --disk {disk}", mesh.field(node, "dir")));
        }
        sleep(Duration::from_secs(5));
    };
    mesh.sh(&format!("{CREATE} --size 4MiB"));
    assert_eq!((mesh.workload("overfill", 0).trim(), stored_mib()), ("QuotaExceeded", 3));
    mesh.sh("bocage bucket update photos --size 0B");
    set_quota("138MiB");
    assert_eq!((mesh.workload("overfill", 0).trim(), stored_mib()), ("QuotaExceeded", 9));
    set_quota("10GiB");
    assert_eq!(mesh.workload("overfill", 0).trim(), "InsufficientStorage");

    mesh.sh("sleep 2; bocage bill photos --period all --sign --export bill.json");
    let billed = mesh.sh(r#"grep -oP '"disk_bytes": ?\K\d+' bill.json | sort -n | tail -1"#);
    assert!(billed.trim().parse::<u64>().unwrap() >> 20 >= stored_mib() * 4 / 5, "{billed}");
    mesh.python(
        "-c \"from client import *; b = Bucket('photos.json'); [b.delete_object(Key=f'fill/{n}') for n in range(64)]\"",
    );
    mesh.await_replicas(|_, replica| replica["stored_bytes"] == 0);
}

#[test]
#[ignore = "starts containers and compiles a component"]
fn containers_and_components_reach_their_attached_bucket() {
    let (busybox, mesh) = (image("busybox"), Demo::isolated(3));
    let manifest = |name: &str, workload: String| {
        mesh.has(&format!("{name}/bocage.toml"), format!("app = '{name}'\n{workload}\n[bucket]\nname = 'photos'"));
    };
    manifest("pod", format!("[container]\nimage = '{busybox}'\nallowed_outbound_hosts = []"));
    manifest(
        "wasm",
        format!("component.path = '{}/examples/fixtures/exerciser/exerciser.wasm'", crate::common::root().display()),
    );
    mesh.tries("bocage deploy wasm").failed(3, &["no bucket"]);
    mesh.sh(&format!("{CREATE}; bocage deploy pod"));
    within(PATIENCE, "the pod has its key", || {
        mesh.tries("bocage exec pod -- env | grep -E '^(AWS|BUCKET)_' | tee pod.env").out.contains("AWS_SECRET")
    });
    mesh.python("-c \"from client import *; Bucket('photos.json').put_object(Key='a', Body=b'hello')\"");
    // Neither app has an S3 client, so the pod's variables sign a URL here. That makes no connection.
    let url = mesh.sh(&format!(
        "{CLIENTS}; set -a; . ./pod.env; aws --endpoint-url $AWS_ENDPOINT_URL s3 presign s3://$BUCKET_NAME/a"
    ));
    within(PATIENCE, "the pod reads the object", || {
        mesh.tries(&format!("bocage exec pod -- wget -qO- '{}'", url.trim())).out == "hello"
    });
    let has_its_key = || mesh.tries(&format!("bocage exec pod -- wget -qO- '{}'", url.trim())).out == "hello";
    mesh.sh("printf '\nread_only = true' >>pod/bocage.toml");
    mesh.tries("sed 's/^allowed.*/command = \"false\"/' pod/bocage.toml >bad.toml; bocage deploy bad.toml")
        .failed(7, &["is still serving"]);
    assert!(
        has_its_key()
            && mesh.json("bucket keys list photos").as_array().unwrap().iter().all(|it| it["read_only"] == false)
    );
    let host = mesh.live("bocage deploy wasm");
    for (url, expected) in [(url.trim(), "hello"), ("http://s3.bocage.internal/photos/a", "your own keys")] {
        within(PATIENCE, expected, || {
            mesh.get(0, &host, &format!("/fetch?{url}")).is_ok_and(|page| page.contains(expected))
        });
    }
    mesh.sh("bocage deploy pod");
    assert!(!has_its_key(), "the key that could write is revoked");
}

#[test]
#[ignore = "writes 15 GiB"]
fn an_object_of_five_gibibytes_round_trips() {
    let mesh = Demo::isolated(3);
    mesh.sh(CREATE);
    let anonymous_kib = |node| mesh.process_status(node, DAEMON, "RssAnon:");
    let (before, growth) = ([0, 1, 2].map(anonymous_kib), [0; 3].map(AtomicU64::new));
    let sample = |node: usize| _ = growth[node].fetch_max(anonymous_kib(node).saturating_sub(before[node]), Relaxed);
    under_load(3, sample, || mesh.workload("large", mesh.host_of("photos")));
    println!("peak growth of RssAnon by node, in KiB: {growth:?}");
    mesh.await_replicas(|_, replica| replica["stored_bytes"].as_u64() > Some(5 << 30));
}

#[test]
#[ignore = "takes minutes"]
fn a_bucket_holds_a_hundred_thousand_objects() {
    let mesh = Demo::isolated(3);
    mesh.sh(CREATE);
    println!("{}{}", mesh.workload("many", mesh.host_of("photos")), mesh.sh("bocage bucket status photos"));
    assert_eq!(mesh.json("bucket status photos")["objects"], 100_000);
}
