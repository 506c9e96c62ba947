//! Busy databases keep every acknowledged commit through faults other than a dead machine.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use super::{
    fire::{Ledger, MACHINE},
    under_load,
};
use crate::common::{
    disks::DiskFault,
    faults::{RUNNER, VOLUMES},
    hedge::Demo,
    nodes::{PATIENCE, within},
};

impl Ledger {
    /// Calls `fault` with the writer and the two standbys, and sends the load through the first standby.
    fn endure(&self, name: &str, fault: impl FnOnce(usize, [usize; 2])) {
        self.mesh.await_three_copies("ledger");
        self.mesh.await_output("bocage status ledger", "is healthy");
        let (writer, mut standbys) = (self.mesh.host_of("ledger"), self.mesh.members("ledger", "voter"));
        standbys.retain(|node| *node != writer);
        let standbys @ [edge, _] = standbys.try_into().unwrap();
        under_load(
            3,
            |store| _ = self.insert(edge, store),
            || {
                (0..5).for_each(|_| self.await_commits(edge));
                let began = Instant::now();
                fault(writer, standbys);
                self.await_commits(edge);
                println!("{name}: next commit after {:.1?}", began.elapsed());
            },
        );
        self.verify(edge);
    }

    fn lose_the_writers_disk(&self, fault: DiskFault) {
        let (mesh, mut broken) = (&self.mesh, 0);
        self.endure(&format!("{fault:?}"), |writer, [edge, _]| {
            broken = writer;
            within(PATIENCE, "the fault shows", || {
                mesh.break_disk(writer, fault);
                // A replica can free a little space, which the filler then takes too.
                !matches!(fault, DiskFault::Full) || !self.insert(edge, 2) || mesh.host_of("ledger") != writer
            });
            mesh.await_output(
                "bocage apps --output json",
                if matches!(fault, DiskFault::Full) { ") is full" } else { ") has failed" },
            );
        });
        within(PATIENCE, "the replica is replaced", || {
            sleep(Duration::from_secs(1));
            let voters = mesh.members("ledger", "voter");
            voters.len() == 3 && !voters.contains(&broken)
        });
        mesh.await_three_copies("ledger");
        mesh.replace_disks(&[broken]);
    }

    fn lose_both_standbys(&self) {
        let mesh = &self.mesh;
        self.endure("two wiped runners", |_, standbys| {
            mesh.tries("bocage recover ledger --yes").failed(4, &["needs no recovery"]);
            mesh.replace_disks(&standbys);
            mesh.await_output("bocage status ledger", "is down. The volumes have no quorum");
            let export = mesh.tries("bocage volumes export ledger sqlite | tar -t");
            assert!(export.out.contains("wal.db") && export.err.contains("complete until"), "{}", export.err);
            let recovery = mesh.sh("bocage recover ledger --yes 2>&1");
            assert!(recovery.contains("worst case: writes acknowledged in the last"), "{recovery}");
            assert_eq!(recovery.matches("it has no copy of the volumes").count(), 2, "{recovery}");
        });
        mesh.await_three_copies("ledger");
        assert!(mesh.sh("bocage events ledger").contains("Recovered the volumes"));
    }
}

#[test]
fn a_read_only_disk_is_replaced_and_the_last_copy_is_recovered() {
    let ledger = Ledger::deploy_on(|| Demo::with_disks(4));
    ledger.lose_the_writers_disk(DiskFault::ReadOnly);
    ledger.lose_both_standbys();
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn full_dead_and_wiped_disks_lose_nothing() {
    let ledger = Ledger::deploy_on(|| Demo::with_disks(4));
    ledger.lose_the_writers_disk(DiskFault::Full);
    ledger.lose_the_writers_disk(DiskFault::Dead);
    ledger.endure("a wiped runner", |writer, _| ledger.mesh.replace_disks(&[writer]));
    ledger.mesh.await_three_copies("ledger");
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn a_move_gives_way_to_the_repair_of_a_dead_voter() {
    let ledger = Ledger::deploy(4);
    let mesh = &ledger.mesh;
    ledger.endure("a death during a move", |writer, [leaving, dying]| {
        let spare = mesh.indices().find(|node| ![writer, leaving, dying].contains(node)).unwrap();
        mesh.signal("STOP", &[spare], &[VOLUMES, RUNNER]);
        mesh.sh(&format!("bocage node evict ledger --reason test --dir {}", mesh.field(leaving, "dir")));
        within(PATIENCE, "a learner joins", || mesh.members("ledger", "learner") == [spare]);
        mesh.signal("KILL", &[dying], MACHINE);
        mesh.await_output("bocage status ledger", "is not responding");
        mesh.signal("CONT", &[spare], &[VOLUMES, RUNNER]);
        mesh.await_three_copies("ledger");
        assert!(mesh.members("ledger", "voter").into_iter().eq(mesh.indices().filter(|node| *node != dying)));
    });
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn silence_between_all_nodes_only_pauses_a_database() {
    let ledger = Ledger::deploy(3);
    let mesh = &ledger.mesh;
    let started = || mesh.sh("bocage exec ledger -s db -- psql -Atc 'select pg_postmaster_start_time()'");
    let first = started();
    for seconds in [2, 5, 8, 12] {
        ledger.endure(&format!("{seconds} s of silence"), |_, _| {
            mesh.silence();
            sleep(Duration::from_secs(seconds));
            mesh.heal();
        });
        assert_eq!(started(), first);
    }
}
