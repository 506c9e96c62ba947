//! Buckets whose cold chunks move between the replicas and six holders.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    history::archive,
    world::{FIRST_HOLDER, Seat},
    *,
};
use crate::{
    Replica, Reply,
    replica::Round,
    shards::{Builder, HolderState, Id, ShardMessage, ShardStore, path_of},
};

const OBJECTS: usize = 12;
const OBJECT_BYTES: usize = 60 << 10;

impl World {
    pub(super) async fn appoint_holders(&self, dir: &Path) {
        for slot in 0..6 {
            self.appoint(dir, slot, FIRST_HOLDER + slot).await;
        }
        lock(&self.0).layout.cold_after = Some(Duration::ZERO);
    }

    async fn appoint(&self, dir: &Path, slot: u8, node: u8) {
        let store = ShardStore::open(dir.join(node.to_string())).await.unwrap();
        store.set_limits(u64::MAX, u64::MAX);
        let mut state = lock(&self.0);
        state.stores.insert(node, store);
        state.layout.slots[usize::from(slot)].push([node; 32]);
    }

    /// Each holder deletes what no replica claims, if all of them answer.
    pub(super) async fn review_holders(&self) {
        let stores = lock(&self.0).stores.clone();
        for (node, store) in stores {
            let (review, mut claims) = (store.review().await.unwrap(), Vec::new());
            for replica in 0..3 {
                tokio::task::yield_now().await;
                claims.push(self.on_replica(replica, async |it| it.claims([node; 32])).await.flatten());
            }
            if let Some(claims) = claims.into_iter().collect::<Option<Vec<_>>>() {
                let _ = store.sweep(review, claims.into_iter().flatten().collect()).await;
            }
        }
    }

    pub(super) fn shard_bytes(&self) -> u64 {
        lock(&self.0).stores.values().map(ShardStore::stored_bytes).sum()
    }

    /// Lets everything run until the sizes stay the same. Returns the bytes at the replicas and at the holders.
    pub(super) async fn settle(&self) -> (u64, u64) {
        let mut sizes = Vec::new();
        while !matches!(sizes[..], [.., a, b, c] if a == b && b == c) {
            assert!(sizes.len() < 30, "it does not settle: {sizes:?}");
            for node in 0..3 {
                while self.replica(node).tend().await == Round::Busy {}
            }
            let copies = self.collect().await;
            self.review_holders().await;
            sizes.push((copies, self.shard_bytes()));
        }
        sizes[sizes.len() - 1]
    }

    async fn coded(patience: Duration) -> (Arc<Self>, tempfile::TempDir) {
        let (world, dir) = Self::start().await;
        for number in 0..OBJECTS {
            world.client(0).put(&number.to_string(), data(number, OBJECT_BYTES)).await.unwrap();
        }
        lock(&world.0).layout.patience = patience;
        world.appoint_holders(dir.path()).await;
        assert_eq!(world.settle().await.0, 0);
        (world, dir)
    }

    async fn reads(&self, numbers: std::ops::Range<usize>) -> bool {
        let read = async |number: usize| self.client(0).bytes(&number.to_string(), Version::Current).await;
        let all = join_all(numbers.clone().map(read)).await;
        all.into_iter().zip(numbers).all(|(bytes, number)| bytes.is_ok_and(|it| it == data(number, OBJECT_BYTES)))
    }

    /// As each replica finds a holder, and the fewest shards of a segment.
    fn findings(&self, holder: u8) -> [(HolderState, Option<u8>); 3] {
        [0, 1, 2]
            .map(|node| self.replica(node).shard_health().map(|it| (it.holders[&[holder; 32]], it.fewest)).unwrap())
    }
}

pub(super) fn files(dir: &Path, holder: u8) -> Vec<PathBuf> {
    fs::read_dir(dir.join(holder.to_string())).unwrap().map(|it| it.unwrap().path()).collect()
}

#[tokio::test]
async fn cold_data_takes_half_the_room_and_survives_any_two_holders() {
    let (world, dir) = World::coded(Duration::MAX / 2).await;
    let manifests = (0..3).flat_map(|node| fs::read_dir(dir.path().join(format!("{node}/segments"))).unwrap());
    let all = world.shard_bytes() + manifests.map(|it| it.unwrap().metadata().unwrap().len()).sum::<u64>();
    assert_eq!(all * 100 / (OBJECTS * OBJECT_BYTES) as u64, 150);
    let plain = data(0, OBJECT_BYTES);
    for shard in (0..6).flat_map(|slot| files(dir.path(), FIRST_HOLDER + slot)) {
        assert!(!fs::read(shard).unwrap().windows(16).any(|it| it == &plain[..16]));
    }
    for (first, second) in (0..6).flat_map(|first| (0..first).map(move |second| (first, second))) {
        lock(&world.0).down = [FIRST_HOLDER + first, FIRST_HOLDER + second].into();
        assert!(world.reads(0..OBJECTS).await, "without {first} and {second}");
    }
    lock(&world.0).down = (FIRST_HOLDER..FIRST_HOLDER + 3).collect();
    let failed = world.client(0).bytes("0", Version::Current).await;
    assert!(failed.as_ref().is_err_and(crate::error::is_too_few_shards));
    assert_eq!(code(failed), "ServiceUnavailable");
    world.settle().await;
    assert_eq!(world.findings(FIRST_HOLDER), [(HolderState::Unreachable, Some(3)); 3]);
    lock(&world.0).down.clear();
    assert!(world.reads(0..OBJECTS).await);
}

#[tokio::test]
async fn an_export_skips_lost_shards_but_not_unreachable_ones() {
    let (world, dir) = World::coded(Duration::MAX / 2).await;
    world.client(0).put("new", data(0, 100)).await.unwrap();
    let holders = FIRST_HOLDER..FIRST_HOLDER + 3;
    lock(&world.0).down = holders.clone().collect();
    assert!(world.try_export().await.unwrap_err().to_string().contains("Too few shards"));

    lock(&world.0).down.clear();
    for shard in holders.flat_map(|holder| files(dir.path(), holder)) {
        fs::write(&shard, vec![0; fs::read(&shard).unwrap().len()]).unwrap();
    }
    let missing = super::archive::missing(&world.export().await).await.unwrap();
    assert!(missing.starts_with(&format!("{OBJECTS} objects ")) && !missing.contains("new"), "{missing}");
}

#[tokio::test]
async fn chunks_that_two_leaders_have_sealed_end_up_in_one_segment() {
    let (world, dir) = World::start().await;
    for number in 0..OBJECTS {
        world.client(0).put(&number.to_string(), data(number, OBJECT_BYTES)).await.unwrap();
    }
    world.collect().await;
    lock(&world.0).down = [0, 1, 2].into();
    world.appoint_holders(dir.path()).await;
    for leader in 0..2 {
        lock(&world.0).leader = leader;
        world.replica(leader).pass().await.unwrap();
        while world.replica(leader).tend().await == Round::Busy {}
    }
    let percent = |bytes| bytes * 100 / (OBJECTS * OBJECT_BYTES) as u64;
    assert_eq!(percent(world.shard_bytes()), 300);
    lock(&world.0).down.clear();
    let (copies, shards) = world.settle().await;
    assert_eq!((copies, percent(shards)), (0, 150));
    assert!(world.reads(0..OBJECTS).await);
}

#[tokio::test]
async fn only_old_objects_are_coded() {
    let (world, dir) = World::start().await;
    world.appoint_holders(dir.path()).await;
    lock(&world.0).layout.cold_after = Some(Duration::from_hours(1));
    world.client(0).put("new", data(0, OBJECT_BYTES)).await.unwrap();
    assert_eq!(world.settle().await.1, 0);
}

#[tokio::test]
async fn successors_get_the_shards_of_two_lost_holders() {
    let (world, dir) = World::coded(Duration::MAX / 2).await;
    lock(&world.0).down = [FIRST_HOLDER, FIRST_HOLDER + 4].into();
    world.appoint(dir.path(), 0, 20).await;
    world.appoint(dir.path(), 4, 24).await;
    assert_eq!(world.settle().await.0, 0);
    assert_eq!([20, 24].map(|it| world.findings(it)), [[(HolderState::Complete, Some(6)); 3]; 2]);
    lock(&world.0).down.extend([FIRST_HOLDER + 1, FIRST_HOLDER + 2]);
    assert!(world.reads(0..OBJECTS).await);
}

#[tokio::test]
async fn every_voter_finds_a_holder_that_drops_or_alters_one_shard() {
    for fault in [HolderState::Missing, HolderState::Altered] {
        let (world, dir) = World::coded(Duration::MAX / 2).await;
        let shard = &files(dir.path(), FIRST_HOLDER)[0];
        let mut bytes = fs::read(shard).unwrap();
        bytes[9] ^= 1;
        if fault == HolderState::Missing { fs::remove_file(shard) } else { fs::write(shard, bytes) }.unwrap();
        // Only the first replica serves these, and the others learn of the piece from it.
        assert!(world.reads(0..OBJECTS).await);
        world.settle().await;
        assert_eq!(world.findings(FIRST_HOLDER), [(fault, Some(5)); 3]);

        lock(&world.0).layout.patience = Duration::ZERO;
        world.settle().await;
        assert_eq!(world.findings(FIRST_HOLDER), [(HolderState::Complete, Some(6)); 3], "without a successor");
    }
}

#[tokio::test]
async fn audits_find_altered_parity_that_no_read_needs() {
    let (world, dir) = World::coded(Duration::MAX / 2).await;
    for shard in files(dir.path(), FIRST_HOLDER + 5) {
        fs::write(&shard, data(0, fs::read(&shard).unwrap().len())).unwrap();
    }
    world.restart_replica(dir.path(), 1).await;
    world.settle().await;
    assert_eq!(world.findings(FIRST_HOLDER + 5), [(HolderState::Altered, Some(5)); 3]);
    let store = lock(&world.0).stores[&(FIRST_HOLDER + 5)].clone();
    assert!(store.scrub().await.unwrap() && files(dir.path(), FIRST_HOLDER + 5).is_empty());
}

#[tokio::test]
async fn copies_stay_until_all_six_shards_are_confirmed() {
    let (world, _dir) = World::coded(Duration::MAX / 2).await;
    lock(&world.0).down = [FIRST_HOLDER].into();
    world.client(0).put("again", data(0, OBJECT_BYTES)).await.unwrap();
    world.client(0).put("new", data(99, OBJECT_BYTES)).await.unwrap();
    let before = world.shard_bytes();
    let (copies, shards) = world.settle().await;
    assert_eq!((copies / OBJECT_BYTES as u64, shards), (6, before));
    lock(&world.0).down.clear();
    assert_eq!(world.settle().await.0, 0);

    lock(&world.0).stores[&FIRST_HOLDER].set_limits(0, u64::MAX);
    world.client(0).put("more", data(98, OBJECT_BYTES)).await.unwrap();
    assert_eq!(world.settle().await.0 / OBJECT_BYTES as u64, 3);
    assert_eq!(world.findings(FIRST_HOLDER), [(HolderState::Full, Some(6)); 3]);
}

#[tokio::test]
async fn deletions_free_the_shards_and_the_rest_is_sealed_again() {
    let (world, _dir) = World::coded(Duration::MAX / 2).await;
    for number in (0..OBJECTS).step_by(2) {
        world.client(0).delete(&number.to_string(), Version::Current).await;
    }
    let (copies, shards) = world.settle().await;
    assert_eq!((copies, shards * 100 / (OBJECTS / 2 * OBJECT_BYTES) as u64), (0, 150));
    for number in (1..OBJECTS).step_by(2) {
        assert!(world.reads(number..number + 1).await);
        world.client(0).delete(&number.to_string(), Version::Current).await;
    }
    assert_eq!(world.settle().await, (0, 0));
}

#[tokio::test]
async fn one_replicas_snapshot_keeps_the_shards() {
    let (world, _dir) = World::coded(Duration::MAX / 2).await;
    let (replica, export) = (world.replica(2), world.export().await);
    replica.set_retention(Duration::from_hours(1), 0).await.unwrap();
    replica.take_snapshot().await.unwrap();
    for number in 0..OBJECTS {
        world.client(0).delete(&number.to_string(), Version::Current).await;
    }
    world.settle().await;
    assert!(archive(replica.clone()).await == export);
    replica.set_retention(Duration::ZERO, 0).await.unwrap();
    assert_eq!(world.settle().await, (0, 0));
}

#[tokio::test]
async fn data_returns_to_the_replicas_when_coding_ends_or_no_shard_is_spare() {
    for is_off in [true, false] {
        let (world, _dir) = World::coded(Duration::ZERO).await;
        if is_off {
            lock(&world.0).layout.cold_after = None;
        } else {
            lock(&world.0).down = [FIRST_HOLDER, FIRST_HOLDER + 1].into();
        }
        assert_eq!(world.settle().await.1, 0);
        for node in 0..3 {
            lock(&world.0).down = (0..FIRST_HOLDER + 6).filter(|other| *other != node).collect();
            assert!(world.reads(0..OBJECTS).await, "from replica {node}");
        }
    }
}

#[tokio::test]
async fn a_replica_claims_shards_before_it_adopts_their_segment() {
    let (world, dir) = World::coded(Duration::MAX / 2).await;
    let (replica, _idle) = Replica::open(dir.path().join("new"), Arc::new(Seat(world.clone(), 7))).await.unwrap();
    // One voter's word is not enough, so it reads all of the segment first.
    lock(&world.0).down = [1, 2].into();
    let mut round = Box::pin(replica.tend());
    while replica.claims([FIRST_HOLDER; 32]).unwrap().is_empty() {
        assert!(futures::poll!(&mut round).is_pending());
        tokio::task::yield_now().await;
    }
    assert!(!dir.path().join("new/segments").exists());
    round.await;
    assert_eq!(replica.claims([FIRST_HOLDER; 32]).unwrap().len(), 1);
}

#[tokio::test]
async fn a_pass_that_cannot_release_a_segment_is_due_again() {
    let (world, dir) = World::coded(Duration::MAX / 2).await;
    let (replica, work) = Replica::open(dir.path().join("new"), Arc::new(Seat(world.clone(), 7))).await.unwrap();
    tokio::spawn(work);
    assert!(!replica.pass_has_leftovers().await);
    lock(&world.0).down = (FIRST_HOLDER..FIRST_HOLDER + 3).collect();
    lock(&world.0).layout.cold_after = None;
    assert!(replica.pass_has_leftovers().await);
    lock(&world.0).down.clear();
    assert!(!replica.pass_has_leftovers().await);
}

#[tokio::test]
async fn a_replica_that_lost_its_manifests_takes_them_over_and_copies_no_chunk() {
    let (world, dir) = World::coded(Duration::MAX / 2).await;
    for file in fs::read_dir(dir.path().join("1/segments")).unwrap() {
        fs::write(file.unwrap().path(), "damaged").unwrap();
    }
    world.restart_replica(dir.path(), 1).await;
    world.replica(1).pass().await.unwrap();
    assert_eq!((world.replica(1).health().doubts, world.replica(1).health().repaired_chunks), (0, 0));
    lock(&world.0).down = [0, 2].into();
    assert!(world.reads(0..OBJECTS).await);
}

#[tokio::test]
async fn a_sealer_cannot_make_others_drop_their_copies_for_garbage() {
    let (world, dir) = World::start().await;
    world.appoint_holders(dir.path()).await;
    lock(&world.0).leader = 9;
    let extent = world.client(0).put("0", data(0, OBJECT_BYTES)).await.unwrap().content.extent;
    let mut builder = Builder::new(1);
    let (pieces, segment) = (builder.add(extent, &data(1, OBJECT_BYTES)), builder.finish());
    for (slot, piece) in (0..).zip(pieces) {
        let holder = dir.path().join((FIRST_HOLDER + slot).to_string());
        fs::write(path_of(&holder, &segment.shards[usize::from(slot)]), piece).unwrap();
    }
    let (id, manifest) = segment.encode();
    fs::create_dir(dir.path().join("0/segments")).unwrap();
    fs::write(path_of(&dir.path().join("0/segments"), &id), manifest).unwrap();
    world.restart_replica(dir.path(), 0).await;
    assert_eq!(world.settle().await.0 / OBJECT_BYTES as u64, 2);
    assert!(world.reads(0..1).await);
    assert_eq!(world.replica(1).claims([FIRST_HOLDER; 32]), Some(Vec::new()));
}

#[tokio::test]
async fn a_former_member_still_reads_its_segments() {
    let (world, dir) = World::coded(Duration::MAX / 2).await;
    fs::create_dir(dir.path().join("former")).unwrap();
    std::os::unix::fs::symlink(dir.path().join("0/segments"), dir.path().join("former/segments")).unwrap();
    let (former, _) = Replica::open(dir.path().join("former"), Arc::new(Seat(world.clone(), 7))).await.unwrap();
    let extent = world.client(0).object("3", Version::Current).await.unwrap().1.unwrap().content.extent;
    lock(&world.0).down = [0, 1, 2].into();
    assert!(former.load(extent).await.unwrap() == data(3, OBJECT_BYTES));
}

#[tokio::test]
async fn a_review_spares_a_shard_that_is_confirmed_or_stored_meanwhile() {
    let dir = tempfile::tempdir().unwrap();
    let store = ShardStore::open(dir.path().into()).await.unwrap();
    store.set_limits(100, 30);
    let id = |number| Id::from(*blake3::hash(&data(number, 10)).as_bytes());
    let put = async |number, named| {
        store.answer([0; 32], ShardMessage::Append { offset: 0, data: Data(data(number, 10)) }).await?;
        store.answer([0; 32], ShardMessage::Finish(id(named))).await
    };
    assert_eq!(code(put(0, 1).await), "ServiceUnavailable");
    assert_eq!([code(put(0, 0).await), code(put(1, 1).await)], ["OK", "OK"]);
    let review = store.review().await.unwrap();
    assert!(matches!(store.answer([1; 32], ShardMessage::Confirm(vec![id(1)])).await, Ok(Reply::Data(_))));
    assert_eq!([code(put(2, 2).await), code(put(3, 3).await)], ["OK", "SlowDown"]);
    store.sweep(review, BTreeSet::new()).await.unwrap();
    assert_eq!([0, 1, 2].map(|number| path_of(dir.path(), &id(number)).exists()), [false, true, true]);
}
