//! A component, containers, volumes and a bucket take writes while a node is killed every minute.
//!
//! One node, which has a replica of everything, is never killed, so that a leak shows in its rows of the report.
//! `BOCAGE_SOAK_MINUTES` sets the length.

use std::{
    fs,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    thread::sleep,
    time::{Duration, Instant},
};

use super::{
    buckets::CREATE,
    fire::{Ledger, MACHINE, STORES},
    under_load,
};
use crate::common::{
    faults::{DAEMON, RUNNER, VOLUMES},
    hedge::Demo,
    nodes::{PATIENCE, within},
    root,
};

const KEY_WRITERS: usize = 4;
/// About twice what a process holds under this load.
const LEAKING_DESCRIPTORS: usize = 128;

/// The component's side. Each write sets a new key, to a value whose length depends on the key.
struct Keys<'a> {
    mesh: &'a Demo,
    host: String,
    next: AtomicUsize,
    acknowledged: Mutex<Vec<usize>>,
}

impl<'a> Keys<'a> {
    fn deploy(mesh: &'a Demo) -> Self {
        let component = root().join("examples/fixtures/probe/probe.wasm");
        mesh.has("keys/bocage.toml", format!("app = 'keys'\ncomponent.path = '{}'", component.display()));
        Self { mesh, host: mesh.live("bocage deploy keys"), next: 0.into(), acknowledged: Mutex::default() }
    }

    fn write(&self, node: usize) -> bool {
        let key = self.next.fetch_add(1, Relaxed);
        let result = self.mesh.request(node, &self.host, &format!("POST /store/{}/{key}", key % 32), 5);
        result.map(|_| self.acknowledged.lock().unwrap().push(key)).is_ok()
    }

    fn verify(&self, node: usize) {
        for key in self.acknowledged.lock().unwrap().iter() {
            self.mesh.await_page(node, &self.host, &format!("/load/0/{key}"), &"x".repeat(key % 32));
        }
    }
}

fn report(mesh: &Demo, began: Instant) {
    for node in mesh.indices() {
        let [daemon, runner, volumes] = [DAEMON, RUNNER, VOLUMES].map(|process| {
            let descriptors = fs::read_dir(format!("/proc/{}/fd", mesh.pid(node, process))).unwrap().count();
            assert!(descriptors < LEAKING_DESCRIPTORS, "a process of node {node} holds {descriptors} descriptors");
            let [kib, threads] = ["RssAnon:", "Threads:"].map(|field| mesh.process_status(node, process, field));
            format!("{} MiB, {descriptors} fds, {threads} threads", kib >> 10)
        });
        let disk = mesh.tries(&format!("cd {}; du -smx --threshold=1M * | xargs", mesh.field(node, "dir"))).out;
        let minute = began.elapsed().as_secs() / 60;
        println!(
            "minute {minute}, node {node} | daemon {daemon} | runner {runner} | volumes {volumes} | disk MiB: {}",
            disk.trim()
        );
    }
}

#[test]
#[ignore = "takes half an hour: .ci/full soak"]
fn nothing_acknowledged_is_lost() {
    let minutes = std::env::var("BOCAGE_SOAK_MINUTES").map_or(30, |it| it.parse().expect("a number of minutes"));
    let ledger = Ledger::deploy(3);
    let (mesh, keys) = (&ledger.mesh, Keys::deploy(&ledger.mesh));
    mesh.sh(CREATE);
    let spared = (mesh.host_of("ledger") + 1) % mesh.indices().len();
    let victims: Vec<_> = mesh.indices().filter(|node| *node != spared).collect();
    println!("node {spared} is never killed");

    let (mut uploads, began) = (mesh.write_objects(spared), Instant::now());
    let write = |thread: usize| {
        _ = if thread < STORES.len() {
            ledger.insert(spared, thread)
        } else {
            keys.write(thread % mesh.indices().len())
        };
        sleep(Duration::from_millis(150));
    };
    under_load(STORES.len() + KEY_WRITERS, write, || {
        for round in (0..).take_while(|_| began.elapsed() < Duration::from_mins(minutes)) {
            let (next, victim) = (Instant::now() + Duration::from_mins(1), victims[round % victims.len()]);
            mesh.await_three_copies("ledger");
            mesh.await_replicas(|_, _| true);
            report(mesh, began);
            let processes = if round % 4 == 1 { &[DAEMON] } else { MACHINE };
            if round % 4 == 3 {
                mesh.burn(victim);
            } else {
                mesh.signal("KILL", &[victim], processes);
            }
            let objects = mesh.acknowledged_objects();
            ledger.await_commits(spared);
            within(PATIENCE, "a key is written", || keys.write(spared));
            within(PATIENCE, "an object is stored", || mesh.acknowledged_objects() > objects + 1);
            mesh.restart(victim, processes);
            sleep(next.saturating_duration_since(Instant::now()));
        }
    });
    mesh.has("stop", "");
    assert!(uploads.0.wait().unwrap().success());
    report(mesh, began);

    ledger.verify(spared);
    keys.verify(spared);
    mesh.workload("verify", spared);
    let rows: usize = ledger.acknowledged.iter().map(|rows| rows.lock().unwrap().len()).sum();
    println!(
        "kept {rows} rows, {} keys and {} objects",
        keys.acknowledged.lock().unwrap().len(),
        mesh.acknowledged_objects()
    );
}
