//! `SQLite`, in both journal modes, and `PostgreSQL` lose no acknowledged commit when their writer's machine fails.

use std::{
    collections::BTreeSet,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Instant,
};

use super::{image, under_load};
use crate::common::{
    faults::{DAEMON, RUNNER, VOLUMES},
    hedge::Demo,
    nodes::{PATIENCE, within},
};

pub(super) const STORES: [&str; 3] = ["delete", "wal", "postgres"];
const FAULTS: [Fault; 4] = [Fault::Fire, Fault::Partition, Fault::Pause, Fault::Blackout];
pub(super) const MACHINE: &[&str] = &[VOLUMES, RUNNER, DAEMON];

#[derive(Clone, Copy, Debug)]
enum Fault {
    Fire,
    Partition,
    Pause,
    /// All replicas are killed at once.
    Blackout,
}

pub(super) struct Ledger {
    pub(super) mesh: Demo,
    host: String,
    next: AtomicUsize,
    pub(super) acknowledged: [Mutex<BTreeSet<usize>>; 3],
}

impl Ledger {
    pub(super) fn deploy(nodes: usize) -> Self {
        Self::deploy_on(|| Demo::isolated(nodes))
    }

    pub(super) fn deploy_on(start: impl FnOnce() -> Demo) -> Self {
        let (python, postgres) = (image("python"), image("postgres"));
        let mesh = start();
        mesh.has(
            "compose.yaml",
            format!(
                "
name: ledger
services:
  web:
    image: {python}
    command: python3 /ledger.py
    ports: [8080]
    volumes: [./ledger.py:/ledger.py:ro, sqlite:/data]
    depends_on: {{db: {{condition: service_healthy}}}}
  db:
    image: {postgres}
    ports: [5432]
    volumes: [postgres:/data]
    healthcheck: {{test: [CMD, pg_isready], start_period: 3m}}
volumes: {{sqlite: , postgres: }}"
            ),
        );
        let host = mesh.live("cp $ROOT/cli/tests/images/ledger.py .; bocage deploy");
        Self { mesh, host, next: AtomicUsize::new(1), acknowledged: Default::default() }
    }

    pub(super) fn insert(&self, node: usize, store: usize) -> bool {
        let row = self.next.fetch_add(1, Ordering::Relaxed);
        let result = self.mesh.request(node, &self.host, &format!("POST /{}/{row}", STORES[store]), 5);
        result.is_ok() && self.acknowledged[store].lock().unwrap().insert(row)
    }

    /// Whether the read succeeded. It must never be stale.
    fn check(&self, node: usize, store: usize, seconds: u64) -> bool {
        let mut missing = self.acknowledged[store].lock().unwrap().clone();
        let Ok(rows) = self.mesh.request(node, &self.host, &format!("GET /{}", STORES[store]), seconds) else {
            return false;
        };
        for row in rows.lines() {
            missing.remove(&row.parse().unwrap());
        }
        assert!(missing.is_empty(), "{} lacks acknowledged rows through node {node}: {missing:?}", STORES[store]);
        true
    }

    pub(super) fn await_commits(&self, node: usize) {
        for store in 0..STORES.len() {
            within(PATIENCE, "a commit is acknowledged", || self.insert(node, store));
        }
    }

    fn survive(&self, fault: Fault) {
        let mesh = &self.mesh;
        mesh.await_three_copies("ledger");
        let writer = mesh.host_of("ledger");
        let other = (writer + 1) % mesh.indices().len();
        under_load(
            6,
            |thread| _ = self.insert([writer, other][thread % 2], thread / 2),
            || {
                (0..5).for_each(|_| self.await_commits(other));
                let began = Instant::now();
                match fault {
                    Fault::Fire => mesh.burn(writer),
                    Fault::Partition => mesh.partition(writer),
                    Fault::Pause => mesh.signal("STOP", &[writer], MACHINE),
                    Fault::Blackout => {
                        mesh.signal("KILL", &mesh.indices().collect::<Vec<_>>(), MACHINE);
                        mesh.indices().for_each(|node| mesh.restart(node, MACHINE));
                    }
                }
                self.await_commits(other);
                println!("{fault:?}: next commit after {:.1?}", began.elapsed());
                match fault {
                    Fault::Fire => {
                        if mesh.indices().len() > 3 {
                            mesh.await_three_copies("ledger");
                        }
                        mesh.restart(writer, MACHINE);
                    }
                    Fault::Partition => {
                        assert!(!self.check(writer, 2, 1), "the partition does not hold");
                        mesh.heal();
                    }
                    Fault::Pause => mesh.signal("CONT", &[writer], MACHINE),
                    Fault::Blackout => {}
                }
                within(PATIENCE, "the old writer's edge answers", || self.check(writer, 2, 5));
            },
        );
        self.verify(other);
    }

    pub(super) fn verify(&self, node: usize) {
        for store in 0..STORES.len() {
            within(PATIENCE, "the database is intact", || self.check(node, store, 60));
        }
        self.mesh.sh("bocage exec ledger -s db -- pg_amcheck --install-missing --heapallindexed");
    }
}

fn survive(nodes: usize, faults: &[Fault], runs: usize) {
    let ledger = Ledger::deploy(nodes);
    faults.iter().cycle().take(runs).for_each(|fault| ledger.survive(*fault));
    println!("{runs} runs kept {:?} commits", ledger.acknowledged.each_ref().map(|rows| rows.lock().unwrap().len()));
}

/// The pilot covers the death of a node and the repair, which needs a fourth node.
#[test]
fn databases_survive_a_partition_a_pause_and_a_blackout() {
    survive(3, &[Fault::Partition, Fault::Pause, Fault::Blackout], 3);
}

#[test]
#[ignore = "slow: .ci/full large"]
fn databases_survive_many_faults_with_a_spare_node() {
    survive(4, &FAULTS, 24);
}

#[test]
#[ignore = "slow: .ci/full large"]
fn databases_survive_many_faults_on_three_nodes() {
    survive(3, &FAULTS, 28);
}
