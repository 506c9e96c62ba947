use futures::TryStreamExt as _;

use super::*;
use crate::read::plan::ReadPlan;

const LASTS: Duration = Duration::from_hours(24);

/// Reads as a node does, which has only the sealed plan and its key.
async fn follow(store: &Arc<Memory>, plan: &ReadPlan) -> Result<Vec<u8>> {
    let (key, sealed) = plan.seal();
    assert!(ReadPlan::open(&[0; 32], sealed.clone()).is_none());
    let store = store.clone();
    let stream = ReadPlan::open(&key, sealed).unwrap().read_with(move |_, object, range| {
        let store = store.clone();
        async move { Ok(store.get(&object, range).await?.0.to_vec()) }
    });
    let pieces: Vec<_> = stream.try_collect().await.map_err(|error| Error::find(&error).unwrap().clone())?;
    Ok(pieces.concat())
}

#[tokio::test]
async fn a_plan_yields_a_backup_and_its_changes_although_they_expire_meanwhile() {
    let (client, parts) = (Client::new().await, [noise(1, 5 * PACK), noise(2, PACK / 4), noise(3, 2 * PACK)]);
    let mut entries = vec![client.backup(&parts[0]).await];
    for part in &parts[1..] {
        entries.push(client.write(Kind::Journal, part).await.unwrap());
    }
    let plan = ReadPlan::new(&client.reader, &entries, "data", LASTS).await.unwrap();
    assert_eq!(plan.size_bytes(), parts.concat().len() as u64);

    client.backup(b"newer").await;
    assert_eq!(client.prune(0, 0).await.unwrap().backups, entries[..1]);
    assert_eq!(follow(&client.store, &plan).await.unwrap(), parts.concat());
}

#[tokio::test]
async fn a_plan_notices_an_altered_or_missing_pack() {
    let client = Client::new().await;
    let entry = client.backup(&noise(1, 3 * PACK)).await;
    let plan = ReadPlan::new(&client.reader, &[entry], "data", LASTS).await.unwrap();
    let pack = client.store.names("packs/").pop().unwrap();
    client.store.alter(&pack, 20);
    assert!(matches!(follow(&client.store, &plan).await, Err(Error::Damaged { object, .. }) if object == pack));
    client.store.bucket().objects.remove(&pack);
    assert!(follow(&client.store, &plan).await.unwrap_err().is_missing());
}
