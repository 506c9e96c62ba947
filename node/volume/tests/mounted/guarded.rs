//! Log version 4: orders, snapshots that each replica makes, and what outlasts a faulty or lying peer.
use std::{fs, path::PathBuf};

use bocage_membership::attestation::{Fault, Proof};
use bocage_volume::{Deed, Error, Guard, Notice, Order};
use tokio::io::AsyncReadExt;

use crate::{
    cluster::{Cluster, GROUP, MIB, key, node, nodes, noise, shell, until, write_synced},
    history::{HOUR, moment},
    tamper,
};

impl Cluster {
    pub(crate) fn guarded(mut self) -> Self {
        self.is_guarded = true;
        self.change(|_| ());
        until(|| self.services.keys().all(|index| self.condition(*index).log_version == 4));
        self.settle();
        self
    }

    /// Only node 0 may write. After a recovery, only node 2 has the data.
    pub(crate) fn guard(&self, index: u8) -> Guard {
        let (mut guard, desired) = (Guard::new(key(index)), &self.desired);
        guard.operators = desired.voters.iter().chain(&desired.learners).map(|node| (*node, node.0)).collect();
        guard.writers.push((node(0), 0..=9));
        guard.holders = if desired.recovery > 0 { nodes([2]) } else { desired.voters.clone() };
        guard
    }

    /// Every daemon has verified an order for node 0.
    fn order(&self, deed: Deed) {
        let nonce = u128::from(moment()).to_le_bytes();
        let order = Order::new(node(0), deed, moment(), nonce, nonce.into());
        for index in self.services.keys() {
            self.run(self.client(*index).authorise(GROUP, order.clone())).unwrap();
        }
    }

    fn generation(&self, index: u8) -> PathBuf {
        self.files(index, "*/groups/07*/replica-*/blocks")[0].with_file_name("")
    }

    /// As node 0 hears of it.
    fn next_fault(&self) -> (u8, Fault) {
        loop {
            if let (_, Notice::Proof(proof)) = self.run(self.client(0).notice()).unwrap() {
                let finding = minicbor::decode::<Proof>(&proof).unwrap().verify().unwrap();
                return (finding.node.0[0], finding.fault);
            }
        }
    }

    fn await_repair(&self, index: u8) {
        until(|| !self.files(index, "*/aside/*/blocks").is_empty());
        self.settle();
        assert_eq!(self.export(index, None), self.export(0, None));
    }
}

#[test]
fn each_destructive_call_needs_an_order_of_its_own() {
    let mut cluster = Cluster::new(3, 32 * MIB).guarded();
    let (client, (writer, data)) = (cluster.client(0), cluster.attach(0, 1));
    write_synced(data.join("file"), &noise(1, 4 * MIB)).unwrap();
    drop(writer);
    let archive = [1, 2].map(|index| cluster.export(index, None))[0].clone();
    let sent = || cluster.network.lock().unwrap().uplinks.values().map(|it| it.0).sum::<u64>();
    let (before, snapshot) = (sent(), cluster.run(client.snapshot(GROUP)).unwrap().id);
    (0..3).for_each(|index| assert_eq!(cluster.export(index, Some(snapshot)), archive));
    assert!(sent() - before < MIB, "no snapshot crosses the network");

    let check = |cluster: &Cluster, deed, call: &dyn Fn() -> Option<Error>| {
        let is_refused = || matches!(call(), Some(Error::Invalid(text)) if text.contains("the tenant has signed"));
        assert!(is_refused(), "{deed:?}");
        cluster.order(deed);
        assert_eq!(call(), None);
    };
    check(&cluster, Deed::Replace(Some("data".into())), &|| cluster.run(client.empty(GROUP, "data")).err());
    check(&cluster, Deed::Replace(None), &|| cluster.run(client.restore(GROUP, snapshot, None)).err());
    check(&cluster, Deed::DeleteSnapshot(snapshot), &|| cluster.run(client.delete_snapshot(GROUP, snapshot)).err());
    cluster.change(|desired| desired.volumes = [("new".into(), 32 * MIB)].into());
    check(&cluster, Deed::DeleteVolume("data".into()), &|| cluster.run(client.delete_volume(GROUP, "data")).err());
    cluster.change(|desired| desired.volumes = [("data".into(), 32 * MIB)].into());
    let undelete = || cluster.run(client.undelete_volume(GROUP, "data", "data")).err();
    check(&cluster, Deed::Undelete("data".into(), "data".into()), &undelete);
    check(&cluster, Deed::PurgeVolume("new".into()), &|| cluster.run(client.purge_volume(GROUP, "new")).err());
    assert_eq!((cluster.export(1, None), cluster.run(client.deleted(GROUP)).unwrap()), (archive, vec![]));
    until(|| cluster.run(cluster.client(1).retained(GROUP)).unwrap().is_empty());
}

#[test]
fn snapshots_and_history_outlast_a_recovery_from_a_copy_that_lacks_them() {
    let mut cluster = Cluster::new(3, 8 * MIB).guarded();
    cluster.keep_history(HOUR);
    let (client, (writer, data)) = (cluster.client(0), cluster.attach(0, 1));
    cluster.kill(2);
    write_synced(data.join("file"), b"precious").unwrap();
    let (archive, time) = (cluster.export(0, None), moment());
    cluster.run(client.snapshot(GROUP)).unwrap();
    drop(writer);
    (0..2).for_each(|index| cluster.kill(index));
    cluster.start(2);
    cluster.recover(2, &[0, 1]);
    (0..2).for_each(|index| cluster.start(index));
    cluster.settle();
    cluster.run(client.snapshot(GROUP)).unwrap();
    assert_ne!(cluster.export(0, Some(1)), archive);

    let [retained] = &cluster.run(client.retained(GROUP)).unwrap()[..] else { panic!("one snapshot is retained") };
    let (mut past, mut export) = (Vec::new(), cluster.run(client.export_at(GROUP, "data", time)).unwrap());
    cluster.run(export.read_to_end(&mut past)).unwrap();
    assert_eq!((&past, &cluster.export(1, Some(retained.id))), (&archive, &archive));
    cluster.order(Deed::Replace(None));
    cluster.run(client.restore(GROUP, retained.id, None)).unwrap();
    assert_eq!(cluster.export(2, None), archive);
    cluster.order(Deed::DeleteSnapshot(retained.id));
    assert_eq!(cluster.run(client.retained(GROUP)).unwrap(), []);
}

#[test]
fn an_old_disk_and_altered_blocks_are_proven_and_repaired() {
    // Its data is older than the running digest, so the first snapshot anchors the copies.
    let cluster = Cluster::new(3, 8 * MIB);
    let (_writer, data) = cluster.attach(0, 1);
    write_synced(data.join("file"), b"pay 100").unwrap();
    let mut cluster = cluster.guarded();
    cluster.run(cluster.client(0).snapshot(GROUP)).unwrap();
    until(|| tamper::is_indexed(&cluster.generation(1), b"pay 100"));
    cluster.kill(1);
    tamper::alter_block(&cluster.generation(1), b"pay 100", b"pay 999");
    cluster.start(1);
    assert!(cluster.export(1, None).windows(7).any(|it| it == b"pay 999"), "no checksum shows it");
    cluster.run(cluster.client(0).snapshot(GROUP)).unwrap();
    assert_eq!(cluster.next_fault(), (1, Fault::Altered));
    cluster.await_repair(1);

    cluster.kill(2);
    shell(&cluster.home(2), "cp -a groups old");
    cluster.start(2);
    write_synced(data.join("file"), b"paid").unwrap();
    cluster.run(cluster.client(2).snapshot(GROUP)).unwrap();
    cluster.kill(2);
    fs::remove_dir_all(cluster.home(2).join("groups")).unwrap();
    shell(&cluster.home(2), "mv old groups");
    cluster.start(2);
    assert_eq!(cluster.next_fault(), (2, Fault::RolledBack));
    cluster.await_repair(2);
}
