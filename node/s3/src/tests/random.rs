//! The model test: random operations against flushes, compaction, sealing, collection and crashes.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use tokio::time::sleep;

use super::{world::FIRST_HOLDER, *};
use crate::planted::{Bug, PLANTED};

#[test]
fn nothing_acknowledged_is_lost_and_nothing_deleted_returns() {
    (0..std::env::var("BOCAGE_SEEDS").map_or(4, |count| count.parse().unwrap())).for_each(run);
}

#[test]
#[ignore = "slow: .ci/full hosting"]
fn the_model_test_finds_each_planted_bug() {
    for (bug, first) in
        [(Bug::BlindEviction, 0), (Bug::NoTombstone, 0), (Bug::UnmarkedVersions, 1), (Bug::HastyRelease, 3)]
    {
        PLANTED.set(Some(bug));
        let found = (first..80).step_by(4).find(|seed| std::panic::catch_unwind(|| run(*seed)).is_err());
        println!("{bug:?}: seed {found:?}");
        assert!(found.is_some(), "{bug:?} goes unnoticed");
    }
}

/// Each writer compares its own keys with a map, while both gateways flush and crash and all replicas collect. With half
/// of the seeds the replicas also seal and release segments, crash and take turns to lead, and holders fail.
#[tokio::main(flavor = "current_thread")]
async fn run(seed: usize) {
    let (world, dir) = &World::start().await;
    let is_coded = seed % 4 >= 2;
    if is_coded {
        world.appoint_holders(dir.path()).await;
    }
    if seed % 2 == 1 {
        world.client(0).configure(Setting::Versioning(true)).await;
    }
    let flush = async |gateway| {
        loop {
            sleep(Duration::from_millis(1)).await;
            world.flush_until_crash(gateway).await;
        }
    };
    let collect = async {
        loop {
            world.collect().await;
        }
    };
    let tend = async |node| {
        loop {
            sleep(Duration::from_millis(1)).await;
            Box::pin(world.on_replica(node, async |it| it.tend().await)).await;
        }
    };
    let review = async {
        loop {
            sleep(Duration::from_millis(1)).await;
            world.review_holders().await;
        }
    };
    let (stop, mut sealed) = (&tokio_util::sync::CancellationToken::new(), 0);
    let writers = async {
        let models = join_all((0..4).map(|writer| write_randomly(world, seed, writer))).await;
        stop.cancel();
        models
    };
    let faults = async {
        let mut dice = Dice::new(usize::MAX - seed);
        while is_coded && !stop.is_cancelled() {
            sleep(Duration::from_millis(100)).await;
            sealed = sealed.max(world.shard_bytes());
            disturb(world, dir.path(), &mut dice).await;
        }
    };
    let (models, ()) = tokio::select! {
        ended = futures::future::join(writers, faults) => ended,
        _ = join_all((0..3).map(tend)), if is_coded => unreachable!(),
        never = review, if is_coded => never,
        never = flush(0) => never,
        never = flush(1) => never,
        never = collect => never,
    };
    assert_eq!(sealed > 0, is_coded, "seed {seed}");
    lock(&world.0).delays = false;
    lock(&world.0).down.clear();
    (0..2).for_each(|gateway| world.restart_gateway(gateway));
    world.flush().await;
    world.settle().await;
    assert_eq!(world.buffered(), [], "seed {seed}");
    let versions = models.iter().flat_map(BTreeMap::values).map(Vec::len).sum::<usize>();
    assert_eq!(world.client(0).usage().await.0, versions as u64, "seed {seed}");
    read_from_each_replica(world, &models, seed).await;
    // Repair hides a faulty release unless all replicas release at once, which the random faults seldom cause.
    for cold_after in [Some(Duration::ZERO), None].into_iter().filter(|_| is_coded) {
        lock(&world.0).layout.cold_after = cold_after;
        world.settle().await;
        // An upload that a fault interrupted stays for an hour.
        let files = (FIRST_HOLDER..FIRST_HOLDER + 6).flat_map(|holder| super::cold::files(dir.path(), holder));
        let shards: Vec<_> = files.filter(|it| it.extension().is_none_or(|it| it != "part")).collect();
        assert_eq!(shards.is_empty(), cold_after.is_none(), "seed {seed}: {shards:?}");
        read_from_each_replica(world, &models, seed).await;
    }
}

/// With the other replicas and two holders down.
async fn read_from_each_replica(world: &Arc<World>, models: &[BTreeMap<String, Versions>], seed: usize) {
    for node in 0..3 {
        lock(&world.0).down = (0..3).filter(|other| *other != node).collect();
        let holders = lock(&world.0).layout.holders().map(|(_, [node, ..])| node).collect::<Vec<_>>();
        lock(&world.0).down.extend(holders.into_iter().skip(usize::from(node)).take(2));
        world.restart_gateway(0);
        for (key, versions) in models.iter().flatten() {
            assert!(read_versions(&world.client(0), key).await.unwrap() == *versions, "seed {seed}, {key}");
        }
    }
    lock(&world.0).down.clear();
}

/// One fault. At most two holders lack their shards at any time: one that keeps losing them, and one that is down.
async fn disturb(world: &Arc<World>, dir: &Path, dice: &mut Dice) {
    let (node, holder) =
        (u8::try_from(dice.below(3)).unwrap(), FIRST_HOLDER + 3 + u8::try_from(dice.below(3)).unwrap());
    lock(&world.0).down.clear();
    match dice.below(8) {
        0 => world.restart_replica(dir, node).await,
        1 => lock(&world.0).leader = node,
        2 => _ = lock(&world.0).down.insert(holder),
        3 => super::cold::files(dir, FIRST_HOLDER + 3).iter().for_each(|path| _ = fs::remove_file(path)),
        4 => lock(&world.0).layout.cold_after = (dice.below(3) > 0).then_some(Duration::ZERO),
        _ => lock(&world.0).layout.cold_after = Some(Duration::ZERO),
    }
}

/// Newest first. A delete marker has no content.
type Versions = Vec<(u64, Vec<u8>)>;

async fn read_versions(client: &Client, key: &str) -> Result<Versions> {
    let Some(newest) = client.object(key, Version::Current).await?.1 else { return Ok(Vec::new()) };
    let (mut older, mut objects, mut all) = (client.older_versions(key, newest.sequence), vec![newest], Vec::new());
    while let Some((_, object)) = older.next().await? {
        objects.push(object);
    }
    for Object { sequence, content, .. } in objects {
        let content = client.read(content.extent, 0..content.extent.size).await?;
        all.push((sequence, content.try_collect::<Vec<_>>().await?.concat()));
    }
    Ok(all)
}

async fn write_randomly(world: &Arc<World>, seed: usize, writer: usize) -> BTreeMap<String, Versions> {
    let (mut dice, mut model) = (Dice::new(seed * 4 + writer), BTreeMap::<String, Versions>::new());
    for step in 0..120 {
        match dice.below(40) {
            0 => world.restart_gateway(dice.below(2)),
            1 => lock(&world.0).delays = true,
            2 => world.land_delayed().await,
            _ => {}
        }
        let (key, client) = (format!("{writer}/{}", dice.below(12)), world.client(dice.below(2)));
        let before = model.remove(&key).unwrap_or_default();
        let (mut after, body, action) = (before.clone(), data(dice.below(24), 200), dice.below(5));
        let delete = |version| {
            client.mutate(Mutation::Delete {
                key: key.clone(),
                version,
                condition: Condition::default(),
                bypass: false,
            })
        };
        let is_versioned = seed % 2 == 1;
        after.retain(|_| is_versioned);
        let outcome = match action {
            0 | 1 if is_versioned && !before.is_empty() => {
                delete(Version::Numbered(after.remove(dice.below(before.len())).0)).await.map(drop)
            }
            0..=2 => {
                after.splice(..0, is_versioned.then(|| (0, Vec::new())));
                delete(Version::Current).await.map(drop)
            }
            _ => {
                after.insert(0, (0, body.to_vec()));
                client.clone().put(&key, body).await.map(drop)
            }
        };
        drop(client);
        // After a fence, a write that failed has either happened or never will.
        while outcome.is_err() && world.client(0).mutate(Mutation::Fence).await.is_err() {}

        let reader = world.client(dice.below(2));
        let found = read_versions(&reader, &key).await.unwrap();
        if let Some(((new, _), (sequence, _))) = after.first_mut().filter(|it| it.0 == 0).zip(found.first()) {
            *new = *sequence;
        }
        assert!(found == after || (outcome.is_err() && found == before), "seed {seed}, step {step}, {key}");
        model.extend((!found.is_empty()).then_some((key, found)));
        let listed = reader.keys(&format!("{writer}/")).await.unwrap();
        assert!(listed.iter().eq(model.keys()), "seed {seed}, step {step}: {listed:?}");
    }
    model
}
