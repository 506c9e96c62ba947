//! Uploads and prunes that are paused, killed and interleaved at every request.
use std::pin::pin;

use futures::future::maybe_done;

use super::*;

#[tokio::test]
async fn an_upload_and_a_prune_may_each_stop_at_any_step() {
    let origin = Client::new().await;
    origin.backup(b"oldest").await;
    origin.backup(&noise(1, 3000)).await;
    for (kind, data) in [(Kind::Backup, noise(1, 5000)), (Kind::Journal, noise(1, PACK))] {
        'upload: for upload_steps in 0.. {
            for prune_steps in 0.. {
                let client = Client::on(origin.store.copy()).await;
                let (node, pruner) = (client.other().await, client.other().await);
                let time_ms = client.store.now_ms() + 10;
                let mut upload = pin!(write(&node.writer, kind, SERIES, time_ms, &data));
                if node.store.step(upload_steps, &mut upload).await.is_some() {
                    break 'upload;
                }
                // This makes the paused upload's base expire.
                client.backup(b"").await;
                let mut prune = pin!(maybe_done(pruner.prune(0, 0)));
                let has_ended = pruner.store.step(prune_steps, &mut prune).await.is_some();
                assert!(!client.restorable(Kind::Backup).await.is_empty());
                node.store.resume();
                let entry = upload.await.unwrap();
                pruner.store.resume();
                prune.as_mut().await;
                assert_eq!(prune.take_output().unwrap().unwrap().damaged, []);
                assert!(client.restorable(kind).await.contains(&entry), "{upload_steps} {prune_steps}");
                if has_ended {
                    break;
                }
            }
        }
    }
}

#[tokio::test]
async fn random_histories_lose_nothing_and_leave_no_garbage() {
    for seed in 0..6 {
        let client = Client::new().await;
        let nodes = [client.other().await, client.other().await, client.other().await];
        nodes[0].store.restrict_to_put();
        let mut committed = Vec::new();
        for dice in noise(seed, 15 * 13).chunks(13) {
            client.store.wait([1, HOUR, DAY, 5 * DAY][usize::from(dice[12] % 4)]);
            let actions = nodes.iter().zip(dice.chunks(4)).map(|(node, dice)| {
                node.store.step(usize::from(dice[0] % 64), async move {
                    let data = [dice[1], dice[2]].map(|part| noise((part % 4).into(), PACK / 2)).concat();
                    match dice[3] % 5 {
                        0 | 1 => Some(node.backup(&data).await),
                        2 => Some(node.write(Kind::Journal, &data).await.unwrap()),
                        _ => node.prune(DAY, DAY).await.ok().and(None),
                    }
                })
            });
            committed.extend(futures::future::join_all(actions).await.into_iter().flatten().flatten());
            committed.retain(|entry| entry.time_ms + DAY >= client.store.now_ms());
            let listed = [client.restorable(Kind::Backup).await, client.restorable(Kind::Journal).await].concat();
            assert!(committed.iter().all(|entry| listed.contains(entry)), "seed {seed}");
        }
        client.store.wait(9 * DAY);
        client.backup(b"").await;
        client.prune(0, 0).await.unwrap();
        assert_eq!(client.store.names("").len(), 2, "seed {seed} leaves only a key file and a manifest");
    }
}
