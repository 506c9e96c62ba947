//! What `bocage bucket status` shows of the index.

use std::sync::Arc;

use bocage_formats::fill;

use crate::{
    Cell, INDEX_BYTES_MAX, Result, Row,
    client::Client,
    model::{Bucket, Pages, Root, Usage},
    policy::Policy,
};

pub use bocage_formats::bucket::Summary;

/// The cell's buckets whose names start with `prefix`.
pub async fn summarise(cell: Arc<dyn Cell>, prefix: &str) -> Result<Vec<Summary>> {
    let client = Client::of_index(cell);
    let root: Root = client.get(Row::root()).await?.unwrap_or_default();
    let pages: Pages = client.get(Row::pages()).await?.unwrap_or_default();
    let (mut buckets, mut all) = (client.scan(Row::bucket(prefix), None), Vec::new());
    while let Some((name, bucket)) = buckets.next::<Bucket>().await? {
        let Usage { objects, bytes } = client.get(Row::usage(&name)).await?.unwrap_or_default();
        all.push(fill!(Summary {
            created_ms: bucket.created_ms,
            objects,
            bytes,
            index_bytes: root.index_bytes,
            index_limit_bytes: INDEX_BYTES_MAX,
            index_disk_bytes: pages.bytes,
            versioning: bucket.versioning.map_or("off", |on| if on { "enabled" } else { "suspended" }).into(),
            public: Policy::of(&name, &bucket)?.exposes(&bucket),
            object_lock: bucket.has_lock(),
            bucket: name,
        }));
    }
    Ok(all)
}
