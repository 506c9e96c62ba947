//! Races and faults that a test on real daemons cannot time. Those tests are in `cli/tests`.

mod access;
mod answers;
mod archive;
mod cold;
mod conditions;
mod encryption;
mod flushing;
mod history;
mod random;
mod pages;
mod website;
mod user;
mod world;

use std::{fs, time::Duration};

use bocage_task::lock;
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, future::join_all, stream};

use self::world::World;
use crate::{
    Cell as _, Data, Limits, Result, Row,
    client::Client,
    gateway::{Change, Condition, Mutation, Setting},
    model::{self, Attributes, Content, DAY_MS, Document, Object, Upload, Usage, Version},
};

fn data(seed: usize, length: usize) -> Bytes {
    let mut bytes = vec![0; length];
    blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof().fill(&mut bytes);
    bytes.into()
}

struct Dice(blake3::OutputReader);

impl Dice {
    fn new(seed: usize) -> Self {
        Self(blake3::Hasher::new().update(&seed.to_be_bytes()).finalize_xof())
    }

    fn below(&mut self, bound: usize) -> usize {
        let mut bytes = [0; 2];
        self.0.fill(&mut bytes);
        usize::from(u16::from_le_bytes(bytes)) % bound
    }
}

fn code<T>(result: Result<T>) -> String {
    result.map_or_else(|error| error.code().as_str().into(), |_| "OK".into())
}

impl Client {
    async fn send(&self, data: Bytes) -> Result<Content> {
        self.write(stream::iter([Ok(data)]).boxed(), None).await
    }

    async fn link(&self, key: &str, content: Content, condition: Condition) -> Result<Object> {
        self.commit(Mutation::Put { key: key.into(), content, attributes: Attributes::default(), condition }).await
    }

    async fn put(self, key: &str, data: Bytes) -> Result<Object> {
        self.link(key, self.send(data).await?, Condition::default()).await
    }

    async fn bytes(self, key: &str, version: Version) -> Result<Vec<u8>> {
        let extent = self.object(key, version).await?.1.ok_or_else(crate::error::no_key)?.content.extent;
        Ok(self.read(extent, 0..extent.size).await?.try_collect::<Vec<_>>().await?.concat())
    }

    async fn delete(&self, key: &str, version: Version) -> Option<Object> {
        self.mutate(Mutation::Delete { key: key.into(), version, condition: Condition::default(), bypass: false })
            .await
            .unwrap()
    }

    async fn configure(&self, setting: Setting) {
        self.mutate(Mutation::Configure(setting)).await.unwrap();
    }

    async fn usage(&self) -> (u64, u64) {
        self.get::<Usage>(Row::usage(&self.name)).await.unwrap().map_or((0, 0), |it| (it.objects, it.bytes))
    }
}

async fn until_empty(world: &World) {
    tokio::time::timeout(Duration::from_mins(2), async { while world.collect().await > 0 {} })
        .await
        .expect("garbage is collected");
}

#[tokio::test]
async fn collection_spares_open_uploads_and_downloads() {
    let ((world, _dir), body) = (World::start().await, data(0, 5 << 20));
    let uploader = world.client(1);
    let content = uploader.send(body.clone()).await.unwrap();
    world.collect().await;
    let extent = uploader.link("a", content, Condition::default()).await.unwrap().content.extent;
    drop(uploader);
    let download = world.client(0).read(extent, 0..extent.size).await.unwrap();
    world.client(0).delete("a", Version::Current).await;
    world.collect().await;
    assert!(download.try_collect::<Vec<_>>().await.unwrap().concat() == body);
    until_empty(&world).await;
}

#[tokio::test]
async fn a_commit_that_timed_out_cannot_land_after_its_chunks_were_collected() {
    let (world, _dir) = World::start().await;
    lock(&world.0).delays = true;
    assert_eq!(code(world.client(0).put("a", data(0, 100)).await), "ServiceUnavailable");
    until_empty(&world).await;
    let (expected, rows) = lock(&world.0).delayed.take().unwrap();
    assert_eq!(world.write(expected, rows).await.unwrap(), None);
}

/// Each key's versions are compared with a list. Contents repeat, so uploads keep reviving garbage.
#[tokio::test]
async fn versions_match_a_model_while_collectors_race_with_uploads() {
    let (world, _dir) = &World::start().await;
    let history = |writer: usize| async move {
        let (key, mut model) = (&writer.to_string(), Vec::<(Object, Bytes)>::new());
        for (step, draw) in data(writer, 80).into_iter().map(usize::from).enumerate() {
            let (client, body) = (world.client(draw / 8), data(writer * 3 + draw % 3, 500));
            if step % 10 == 9 {
                client.configure(Setting::Versioning(step % 20 == 9)).await;
            }
            let new = match draw % 8 {
                0..3 if !model.is_empty() => {
                    let (Object { sequence, is_versioned, .. }, _) = model.remove(draw / 8 % model.len());
                    assert!(
                        client
                            .delete(key, if is_versioned { Version::Numbered(sequence) } else { Version::Null })
                            .await
                            .is_some()
                    );
                    None
                }
                3 if step > 9 => client.delete(key, Version::Current).await.map(|marker| (marker, Bytes::new())),
                _ => Some((client.put(key, body.clone()).await.unwrap(), body)),
            };
            model.retain(|(old, _)| old.is_versioned || new.as_ref().is_none_or(|(new, _)| new.is_versioned));
            model.extend(new);
            for (object, body) in &model {
                assert!(world.client(0).bytes(key, Version::Numbered(object.sequence)).await.unwrap() == *body);
            }
            let (_, current) = world.client(0).object(key, Version::Current).await.unwrap();
            assert_eq!(current.map(|it| it.sequence), model.last().map(|(it, _)| it.sequence));
        }
        model.len() as u64
    };
    let collect = async {
        loop {
            world.collect().await;
        }
    };
    let counts = tokio::select! { counts = join_all((0..4).map(history)) => counts, never = collect => never };
    assert_eq!(world.client(0).usage().await.0, counts.iter().sum::<u64>());
}

#[tokio::test]
async fn one_conditional_writer_wins_across_gateways() {
    let (world, _dir) = &World::start().await;
    let create = |number: usize| async move {
        let absent = Condition { none_match: Some("*".into()), ..Condition::default() };
        code(world.client(number / 100).link(&(number % 100).to_string(), Content::default(), absent).await)
    };
    let codes = join_all((0..2_000).map(create)).await;
    assert_eq!(
        ["OK", "PreconditionFailed"].map(|wanted| codes.iter().filter(|it| *it == wanted).count()),
        [100, 1_900]
    );
    assert_eq!(world.client(0).usage().await, (100, 0));
}

#[tokio::test]
async fn a_write_needs_two_copies_and_the_third_follows() {
    let ((world, _dir), body) = (World::start().await, data(0, 3 << 19));
    lock(&world.0).down = [1, 2].into();
    assert_eq!(code(world.client(0).put("a", body.clone()).await), "ServiceUnavailable");
    let returns = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        lock(&world.0).down = [2].into();
    };
    tokio::join!(world.client(0).put("a", body.clone()), returns).0.unwrap();
    world.replica(2).pass().await.unwrap();
    lock(&world.0).down = [0, 1].into();
    assert!(world.client(0).bytes("a", Version::Current).await.unwrap() == body);
}

#[tokio::test]
async fn flipped_bits_are_never_served_and_are_repaired() {
    let ((world, dir), body) = (World::start().await, data(0, 1_000));
    world.client(0).put("a", body.clone()).await.unwrap();
    let corrupt = |node| {
        for pack in fs::read_dir(dir.path().join(format!("{node}/packs"))).unwrap().flatten() {
            let _ = fs::write(pack.path(), data(1, 2_000));
        }
    };
    for node in 0..3 {
        world.collect().await;
        lock(&world.0).down = (0..3).filter(|other| *other != node).collect();
        corrupt(node);
        assert_eq!(code(world.client(0).bytes("a", Version::Current).await), "ServiceUnavailable");
        lock(&world.0).down.clear();
        assert!(world.client(0).bytes("a", Version::Current).await.unwrap() == body);
    }
}

#[tokio::test]
async fn a_bucket_at_a_limit_refuses_only_growth() {
    let usual = Limits::default();
    for limits in [
        Limits { index_bytes: 1, ..usual },
        Limits { bytes: Some(10), ..usual },
        Limits { is_over_budget: true, ..usual },
    ] {
        let (world, _dir) = World::start().await;
        world.client(0).put("a", data(0, 10)).await.unwrap();
        world.gateway(0).set_limits(limits);
        assert_eq!(code(world.client(0).put("b", data(1, 10)).await), "QuotaExceeded");
        world.client(0).put("a", data(2, 10)).await.unwrap();
        world.client(0).delete("a", Version::Current).await.unwrap();
        assert_eq!(world.client(0).usage().await, (0, 0));
    }
}

#[tokio::test]
async fn a_lower_limit_or_growth_near_it_warns_once() {
    let (world, _dir) = World::start().await;
    let mut warnings = world.gateway(0).warnings();
    world.client(0).put("a", data(0, 90)).await.unwrap();
    world.gateway(0).set_limits(Limits { bytes: Some(100), ..Limits::default() });
    assert_eq!(warnings.try_recv().map(|it| (it.is_index, it.percent)), Ok((false, 80)));
    for (key, size, expected) in [("b", 1, None), ("c", 5, Some(95)), ("d", 1, None)] {
        world.client(0).put(key, data(0, size)).await.unwrap();
        assert_eq!(warnings.try_recv().ok().map(|it| it.percent), expected);
    }
}

#[tokio::test]
async fn expiry_deletes_old_versions_and_abandoned_uploads_but_nothing_on_hold() {
    let (world, _dir) = World::start().await;
    let rules = "<LifecycleConfiguration><Rule><ID>a</ID><Status>Enabled</Status><Expiration><Days>5</Days></Expiration>\
        <NoncurrentVersionExpiration><NoncurrentDays>2</NoncurrentDays></NoncurrentVersionExpiration></Rule>\
        </LifecycleConfiguration>";
    let client = world.client(0);
    client.configure(Setting::Versioning(true)).await;
    for (kind, xml) in [(Document::Lifecycle, rules), (Document::Lock, "<ObjectLockConfiguration/>")] {
        client.configure(Setting::Document(kind, Some(Data(xml.into())))).await;
    }
    for (key, size) in [("a", 1), ("a", 10), ("held", 100)] {
        world.client(0).put(key, data(0, size)).await.unwrap();
    }
    client
        .mutate(Mutation::Change { key: "held".into(), version: Version::Current, change: Change::LegalHold(true) })
        .await
        .unwrap();
    let upload =
        client.commit(Mutation::Initiate(Upload { key: "b".into(), ..Upload::default() })).await.unwrap().sequence;
    let content = client.send(data(0, 10)).await.unwrap();
    for number in 1..=100 {
        client.mutate(Mutation::PutPart { key: "b".into(), upload, number, content: content.clone() }).await.unwrap();
    }
    for (days, usage) in [(1, (3, 1_111)), (4, (2, 1_110)), (7, (4, 1_110)), (10, (2, 1_100)), (32, (2, 100))] {
        world.gateway(0).expire(model::now_ms() + days * DAY_MS).await.unwrap();
        assert_eq!(client.usage().await, usage, "after {days} days");
    }
    assert!(lock(&world.0).rows.keys().all(|row| row.table != Row::parts(0).table));
}
