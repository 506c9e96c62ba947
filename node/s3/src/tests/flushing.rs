//! Buckets whose index moves between the cell and the pages.

use tokio::time::timeout;

use super::{
    archive::{destroy, missing},
    history::archive,
    *,
};
use crate::{
    Filling,
    index::{Found, Reader, SCAN_CACHE_BYTES_MAX, key_of, row_of},
    model::{Bucket, Head, Pages, Retention, Root},
    wire,
};

impl World {
    async fn fill(&self, count: usize) {
        let puts = (0..count).map(|number| async move { self.client(0).put(&key(number), data(number, 100)).await });
        futures::future::try_join_all(puts).await.unwrap();
    }

    pub(super) async fn flush(&self) {
        self.gateway(0).flush().await.unwrap();
    }

    fn stored<T: wire::Stored>(&self, row: &Row) -> Option<T> {
        lock(&self.0).rows.get(row).map(|it| wire::decode(&it.bytes).unwrap())
    }

    pub(super) fn buffered(&self) -> Vec<Row> {
        lock(&self.0).rows.keys().filter(|row| row.is_paged()).cloned().collect()
    }
}

impl Client {
    pub(super) async fn keys(&self, prefix: &str) -> Result<Vec<String>> {
        let (mut heads, mut keys) = (self.scan(Row::head(&self.name, prefix), None), Vec::new());
        while let Some((key, _)) = heads.next::<Head>().await? {
            keys.push(key);
        }
        Ok(keys)
    }
}

fn key(number: usize) -> String {
    format!("{}/{number:03}", number % 3)
}

#[tokio::test]
async fn a_flushed_bucket_answers_and_exports_as_before() {
    let (world, _dir) = World::start().await;
    world.fill(200).await;
    world.client(0).configure(Setting::Versioning(true)).await;
    world.fill(50).await;
    world.client(0).delete(&key(7), Version::Current).await;
    let answers = async || {
        let mut all = vec![world.export().await];
        for line in
            ["/?list-type=2", "/?delimiter=%2F", "/?marker=1%2F100&max-keys=9", "/?versions", "/0/003", "/1/007"]
        {
            let answer = world.owner().send(&format!("GET {line}"), "").await;
            all.push(answer.element("Code").map_or_else(|| answer.0.body().to_vec(), Into::into));
        }
        all
    };
    let before = answers().await;
    world.flush().await;
    world.collect().await;
    assert_eq!(world.buffered(), []);
    assert_eq!(world.stored::<Pages>(&Row::pages()).unwrap().rows, 251);
    assert!(world.stored::<Root>(&Row::root()).unwrap().index_bytes < 1_000);
    assert!(answers().await == before);
    assert_eq!(world.owner().with("if-none-match", "*").code("PUT /0/003", "").await, "PreconditionFailed");
}

#[tokio::test]
async fn only_older_nodes_that_read_the_cell_are_shut_out() {
    let (world, _dir) = World::start().await;
    world.fill(3).await;
    world.flush().await;
    world.client(0).configure(Setting::Versioning(true)).await;
    assert_eq!(world.stored::<Root>(&Row::root()).unwrap().format, 2);
    assert!(world.stored::<Bucket>(&Row::bucket("bucket")).unwrap().documents.keys().eq([&Document::Paged]));
    assert!(world.client(0).bucket().await.unwrap().documents.is_empty());
}

#[tokio::test]
async fn a_bucket_migrates_by_itself_once_its_voters_are_new_enough() {
    let (world, _dir) = World::start().await;
    lock(&world.0).has_old_voter = true;
    world.gateway(0).set_limits(Limits { index_bytes: 400 << 10, ..Limits::default() });
    let (client, mut warnings) = (world.client(0), world.gateway(0).warnings());
    let put = async |number| {
        let attributes = Attributes { metadata: [("a".into(), "x".repeat(8_000))].into(), ..Attributes::default() };
        let (content, condition) = Default::default();
        code(client.mutate(Mutation::Put { key: key(number), content, attributes, condition }).await)
    };
    let mut count = 0;
    while put(count).await == "OK" {
        count += 1;
    }
    assert_eq!((put(count).await.as_str(), world.buffered().len()), ("QuotaExceeded", count));
    let warned = [(); 3].map(|()| warnings.try_recv().ok().map(|Filling { is_index, percent }| (is_index, percent)));
    assert_eq!(warned, [Some((true, 80)), Some((true, 95)), None]);

    lock(&world.0).has_old_voter = false;
    let grow = async {
        for number in count..count * 3 {
            while put(number).await != "OK" {}
        }
    };
    timeout(Duration::from_mins(2), grow).await.expect("the bucket grows past the limit");
    assert_eq!(client.keys("").await.unwrap().len(), count * 3);
}

#[tokio::test]
async fn deleting_everything_frees_the_pages_too() {
    let (world, _dir) = World::start().await;
    world.fill(150).await;
    world.flush().await;
    // Even at the limit, and although each tombstone is a new row in the cell.
    world.gateway(0).set_limits(Limits { index_bytes: 1, bytes: Some(1), is_over_budget: true });
    for number in 0..150 {
        assert_eq!(code(world.client(0).mutate(Mutation::Remove).await), "BucketNotEmpty");
        assert!(world.client(0).delete(&key(number), Version::Current).await.is_some());
    }
    world.client(0).mutate(Mutation::Remove).await.unwrap();
    world.flush().await;
    assert!(lock(&world.0).rows.keys().map(|row| &row.key).eq(["bytes", "pages", "root"]));
    until_empty(&world).await;
}

#[tokio::test]
async fn locked_versions_and_their_heads_stay_in_the_cell() {
    let (world, _dir) = World::start().await;
    let client = world.client(0);
    client.configure(Setting::Versioning(true)).await;
    client.configure(Setting::Document(Document::Lock, Some(Data("<ObjectLockConfiguration/>".into())))).await;
    let old = world.client(0).put(&key(0), data(0, 1)).await.unwrap().sequence;
    world.fill(4).await;
    world.flush().await;
    let until_ms = model::now_ms() + DAY_MS;
    for (number, version, until_ms, is_compliance) in [
        (0, Version::Numbered(old), until_ms, true),
        (1, Version::Current, until_ms, true),
        (2, Version::Current, until_ms, false),
        (3, Version::Current, 1, true),
    ] {
        let change = Change::Retention { retention: Some(Retention { until_ms, is_compliance }), bypass: false };
        client.mutate(Mutation::Change { key: key(number), version, change }).await.unwrap();
    }
    world.flush().await;
    let head = |number| Row::head("bucket", &key(number));
    assert_eq!(world.buffered(), [head(0), head(1), Row::version("bucket", &key(0), old)]);
}

#[tokio::test]
async fn pages_wait_for_every_voter_so_that_any_one_has_the_whole_index() {
    let (world, _dir) = World::start().await;
    world.fill(50).await;
    lock(&world.0).down = [2].into();
    assert_eq!(code(world.gateway(0).flush().await), "ServiceUnavailable");
    assert_eq!((world.buffered().len(), world.gateway(0).flush_problem().as_deref()), (50, Some("down")));
    lock(&world.0).down.clear();
    world.flush().await;
    assert_eq!(world.gateway(0).flush_problem(), None);
    lock(&world.0).down = [0, 1].into();
    assert_eq!(world.client(1).keys("").await.unwrap().len(), 50);
}

#[tokio::test]
async fn snapshots_keep_the_pages_and_objects_of_older_trees() {
    let ((world, _dir), start) = (World::start().await, model::now_ms());
    let (replica, mut exports) = (world.replica(0), Vec::new());
    replica.set_retention(Duration::from_hours(7 * 24), 0).await.unwrap();
    world.fill(120).await;
    for round in 0..4 {
        world.flush().await;
        world.client(0).put(&key(round), data(round, (1 << 20) + 1)).await.unwrap();
        world.client(0).delete(&key(round * 30 + 10), Version::Current).await;
        replica.follow_clock(start + (round as u64 + 1) * DAY_MS).await.unwrap();
        exports.push(world.export().await);
    }
    assert!(replica.snapshots().await.iter().map(|it| it.objects).eq([119, 118, 117, 116]));
    for number in 0..120 {
        world.client(0).delete(&key(number), Version::Current).await;
    }
    world.flush().await;
    for (number, export) in exports.iter().enumerate() {
        world.collect().await;
        lock(&world.0).down = [1, 2].into();
        assert!(archive(replica.clone()).await == *export, "snapshot {number}");
        lock(&world.0).down.clear();
        replica.set_retention(Duration::from_hours(7 * 24), start + (number as u64 + 1) * DAY_MS).await.unwrap();
    }
    until_empty(&world).await;
}

#[tokio::test]
async fn a_lost_page_fails_only_its_keys_and_stops_collection() {
    let (world, _dir) = World::start().await;
    world.fill(60).await;
    world.flush().await;
    let (reader, row) = (Reader::of_cell(world.clone(), SCAN_CACHE_BYTES_MAX), Row::head("bucket", &key(1)));
    let root = world.stored::<Pages>(&Row::pages()).unwrap().root;
    let Found::At(leaf) = reader.seek(root, &key_of(&row.table, &row.key), 0).await.unwrap() else { unreachable!() };
    lock(&world.0).withheld = Some(leaf.extent);
    world.restart_gateway(1);

    let client = world.client(1);
    assert_eq!(code(client.object(&key(1), Version::Current).await), "InternalError");
    assert_eq!(code(client.keys("").await), "InternalError");
    assert_eq!(code(world.client(1).put(&key(1), data(0, 1)).await), "InternalError");
    assert_eq!(client.keys("2/").await.unwrap().len(), 20);
    world.client(1).put(&key(2), data(0, 1)).await.unwrap();

    let dir = tempfile::tempdir().unwrap();
    let (learner, work) = crate::Replica::open(dir.path().into(), world.clone()).await.unwrap();
    tokio::spawn(work);
    assert!(learner.pass().await.is_err());
    assert_eq!((learner.health().doubts, learner.health().missing_chunks), (0, 1));
    assert!(learner.health().repaired_chunks > 60, "it copies the objects behind the lost page's");

    lock(&world.0).withheld = None;
    assert!(world.client(1).bytes(&key(1), Version::Current).await.unwrap() == data(1, 100));
}

#[tokio::test]
async fn an_archive_has_the_keys_around_a_lost_page_and_says_where_that_begins() {
    let ((old, dir), (new, _new)) = (World::start().await, World::start().await);
    old.fill(60).await;
    old.flush().await;
    old.collect().await;
    let all = old.client(0).keys("").await.unwrap();
    let (reader, row) = (Reader::of_cell(old.clone(), SCAN_CACHE_BYTES_MAX), Row::head("bucket", &key(31)));
    let root = old.stored::<Pages>(&Row::pages()).unwrap().root;
    let Found::At(leaf) = reader.seek(root, &key_of(&row.table, &row.key), 0).await.unwrap() else { unreachable!() };
    let page = reader.open(&leaf).await.unwrap().unwrap();
    let lost: Vec<_> = page.entries().map(|(key, _)| row_of(&key).unwrap().key).collect();
    destroy(dir.path(), &old.replica(0).load(leaf.extent).await.unwrap());

    lock(&old.0).down = [1, 2].into();
    assert!(old.try_export().await.unwrap_err().to_string().contains("do not answer"));
    lock(&old.0).down.clear();

    let archive = old.export().await;
    let before = all.iter().take_while(|key| **key != lost[0]).last().unwrap();
    let expected = format!(r#"the objects in a lost part of the index of "bucket" (after {before:?})"#);
    assert_eq!(missing(&archive).await.unwrap(), expected);
    assert_eq!(new.import(&archive).await, None);
    let kept: Vec<_> = all.iter().filter(|key| !lost.contains(key)).cloned().collect();
    assert!(kept.last() > lost.last());
    assert_eq!(new.client(0).keys("").await.unwrap(), kept);
}

#[tokio::test]
async fn only_a_long_routine_pass_gives_way_to_a_repair() {
    let (world, dir) = World::start().await;
    let (replica, _idle) = crate::Replica::open(dir.path().join("idle"), world.clone()).await.unwrap();
    for (is_long, is_routine, gives_way) in [(true, true, true), (true, false, false), (false, true, false)] {
        replica.pass().await.unwrap();
        if !is_routine {
            replica.doubt();
        }
        let mut pass = Box::pin(async { if is_long { replica.long_pass().await } else { replica.pass().await } });
        assert!(futures::poll!(&mut pass).is_pending());
        replica.doubt();
        assert_eq!((pass.await.is_err(), replica.health().doubts), (gives_way, 1), "{is_long} {is_routine}");
    }
}
