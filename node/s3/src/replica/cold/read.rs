//! Reads a coded chunk from any four holders.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bocage_blob::Owner;
use bocage_task::{blocking, lock};
use bytes::Bytes;
use futures::{StreamExt as _, stream::FuturesUnordered};
use s3s::{S3ErrorCode, s3_error};
use tokio::time::timeout;

use super::audit::{Flaw, Piece};
use crate::{
    Data, Node, Replica, Reply, Result, error,
    model::Extent,
    shards::{Id, NEEDED, Segment, ShardMessage},
};

/// A read of cold data asks a further holder whenever none has answered for this long.
const HEDGE: Duration = Duration::from_millis(500);

impl Replica {
    /// `None` if this replica has the chunk in no segment.
    pub(in crate::replica) async fn get_cold(&self, extent: Extent) -> Result<Option<Bytes>> {
        let (catalog, mut result) = (self.cold.catalog(), Ok(None));
        for place in catalog.position(&extent).map(|it| catalog.places(it)).unwrap_or_default() {
            result = self.decode(place.segment.id, place.index, extent).await.map(Some);
            if result.is_ok() {
                break;
            }
        }
        result
    }

    async fn decode(&self, id: Id, index: usize, extent: Extent) -> Result<Bytes> {
        let (segment, piece) = (self.manifest(id).await?, Piece { segment: id, index });
        let mut holders: Vec<_> = self.cell.layout().unwrap_or_default().holders().collect();
        holders.sort_by_cached_key(|(_, node)| lock(&self.cold.holders).get(node).is_some_and(|it| !it.has(&id)));

        let (mut holders, mut pieces, mut reads) = (holders.into_iter(), BTreeMap::new(), FuturesUnordered::new());
        let mut is_slow = false;
        let (mut lacking, mut silent) = (BTreeSet::new(), BTreeSet::new());
        while pieces.len() < NEEDED {
            while (std::mem::take(&mut is_slow) || pieces.len() + reads.len() < NEEDED)
                && let Some((slot, node)) = holders.find(|(slot, _)| !pieces.contains_key(slot))
            {
                let segment = &*segment;
                reads.push(async move { (slot, node, self.read_piece(segment, index, slot, node).await) });
            }
            match timeout(HEDGE, reads.next()).await {
                Ok(Some((slot, _, Ok(data)))) => _ = pieces.insert(slot, data),
                Ok(Some((slot, node, Err(flaw)))) => {
                    if flaw == Flaw::Unanswered {
                        silent.insert(slot);
                    } else {
                        lacking.insert(slot);
                    }
                    if self.suspect(node, piece) {
                        self.check_shards();
                    }
                }
                Ok(None) => {
                    // A slot has two holders while its shards move.
                    let lost = lacking.difference(&silent).filter(|slot| !pieces.contains_key(slot)).count();
                    let shortage =
                        if lost + NEEDED > segment.shards.len() { error::lost_shards } else { error::too_few_shards };
                    return Err(shortage(pieces.len(), NEEDED));
                }
                Err(_) => is_slow = true,
            }
        }
        drop(reads);
        let (coder, owner) = (segment.coder(), Owner(self.cell.id()));
        let decode = move || {
            coder.decode(index, extent.chunk_bytes, &pieces).filter(|it| Extent::of(owner, it).hash == extent.hash)
        };
        blocking(decode).await.ok_or_else(|| s3_error!(InternalError, "Cannot decode the object's shards."))
    }

    pub(super) async fn read_piece(
        &self,
        segment: &Segment,
        index: usize,
        slot: usize,
        node: Node,
    ) -> std::result::Result<Bytes, Flaw> {
        let (offset, bytes) = segment.piece(index).ok_or(Flaw::Unanswered)?;
        match self.cell.send_about_shards(node, ShardMessage::Read { shard: segment.shards[slot], offset, bytes }).await
        {
            Ok(Reply::Data(Data(data))) if segment.is_intact(index, slot, &data) => Ok(data),
            Ok(_) => Err(Flaw::Altered),
            Err(error) if *error.code() == S3ErrorCode::NoSuchKey => Err(Flaw::Missing),
            Err(_) => Err(Flaw::Unanswered),
        }
    }
}
