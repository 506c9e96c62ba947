//! Takes over the segments that other replicas rely on. One peer's word is not enough: it may have sealed garbage.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bocage_task::lock;
use futures::future::join_all;
use minicbor::{Decode, Encode};
use tokio::time::timeout;

use super::{Round, audit::Piece};
use crate::{
    Data, Node, Replica, Reply, Result, error,
    shards::{Confirmed, Id, Layout, Segment, ShardMessage},
};

/// A peer that takes longer to list its segments is left out of the round.
const OFFER_MAX: Duration = Duration::from_secs(10);
/// Manifests that are stored together.
const BATCH_MAX: usize = 32;

/// A replica's answer to [`ShardMessage::Segments`].
#[derive(Encode, Decode)]
pub(super) struct Offer {
    #[n(0)]
    segments: Vec<Id>,
    /// By holder. Other voters must find the same fault for the holder to be replaced.
    #[n(1)]
    suspects: Vec<(Node, Piece)>,
}

impl Replica {
    pub(super) fn offer(&self) -> Offer {
        let holders = lock(&self.cold.holders);
        let suspects = holders.iter().flat_map(|(node, it)| it.suspects.iter().map(|piece| (*node, *piece))).collect();
        Offer { segments: self.cold.catalog().summaries().map(|it| it.id).collect(), suspects }
    }

    /// Before a pass, so that a new replica does not fetch the chunks that are coded.
    pub(in crate::replica) async fn adopt_segments(&self) {
        if let Some(layout) = self.cell.layout() {
            let _turn = self.cold.turn.lock().await;
            self.adopt(&layout).await;
        }
    }

    /// Adopts every segment that a quorum relies on, and checks one more from each peer.
    pub(super) async fn adopt(&self, layout: &Layout) -> Round {
        if layout.holders().next().is_none() {
            return Round::Settled;
        }
        let (mut offered, mut round) = self.gather_offers().await;
        let (catalog, voters) = (self.cold.catalog(), self.cell.members().voters);
        offered.retain(|id, _| layout.cold_after.is_some() && catalog.summary(id).is_none());
        let is_vouched = |by: &[Node]| by.iter().filter(|it| voters.contains(it)).count() > voters.len() / 2;
        let (mut batch, mut asked) = (Vec::new(), BTreeSet::new());
        for (id, by) in offered.into_iter().take(catalog.room()) {
            let is_vouched = is_vouched(&by);
            if !is_vouched && !asked.insert(by[0]) {
                continue;
            }
            match self.fetch_segment(layout, id, &by, is_vouched).await {
                Ok(Some(segment)) => batch.push((id, segment)),
                Ok(None) => _ = lock(&self.cold.declined).insert(id),
                Err(_) => round = round.max(Round::Waiting),
            }
            if batch.len() == BATCH_MAX {
                round = round.max(self.store_adopted(std::mem::take(&mut batch)).await);
            }
        }
        round.max(self.store_adopted(batch).await)
    }

    async fn store_adopted(&self, segments: Vec<(Id, Segment)>) -> Round {
        let round = if segments.is_empty() {
            Round::Settled
        } else if self.cold.add(segments).await.is_ok() {
            self.review_segments();
            self.check_shards();
            Round::Busy
        } else {
            Round::Waiting
        };
        lock(&self.cold.unlisted).clear();
        round
    }

    /// The segments that this replica has not declined, and the peers that have each.
    async fn gather_offers(&self) -> (BTreeMap<Id, Vec<Node>>, Round) {
        let peers = self.peers();
        let asks = peers.iter().map(|node| timeout(OFFER_MAX, self.ask_about_shards(*node, ShardMessage::Segments)));
        let offers = join_all(asks.collect::<Vec<_>>()).await;
        let (mut offered, mut round) = (BTreeMap::<Id, Vec<Node>>::new(), Round::Settled);
        for (node, offer) in peers.into_iter().zip(offers) {
            let Ok(Ok(Offer { segments, suspects })) = offer else {
                round = Round::Waiting;
                continue;
            };
            for id in BTreeSet::from_iter(segments) {
                offered.entry(id).or_default().push(node);
            }
            for (holder, piece) in suspects {
                self.suspect(holder, piece);
            }
        }
        let mut declined = lock(&self.cold.declined);
        declined.retain(|id| round != Round::Settled || offered.contains_key(id));
        offered.retain(|id, _| !declined.contains(id));
        (offered, round)
    }

    /// `None` if the manifest is false.
    async fn fetch_segment(&self, layout: &Layout, id: Id, by: &[Node], is_vouched: bool) -> Result<Option<Segment>> {
        let mut segment = None;
        for node in by {
            if let Ok(Reply::Data(Data(bytes))) = self.cell.send_about_shards(*node, ShardMessage::Manifest(id)).await {
                segment = Segment::parse(&id, &bytes);
            }
            if segment.is_some() {
                break;
            }
        }
        let segment = segment.ok_or_else(|| error::unavailable("No peer sent the list of coded chunks."))?;
        // The peer may release the segment while this replica checks it, and the holders would then delete the shards.
        lock(&self.cold.unlisted).push(segment.shards);
        if is_vouched {
            return Ok(Some(segment));
        }
        let mut slots = BTreeSet::new();
        for (slot, node) in layout.holders() {
            let confirm = self.ask_about_shards::<Confirmed>(node, ShardMessage::Confirm(vec![segment.shards[slot]]));
            slots.extend(
                timeout(OFFER_MAX, confirm)
                    .await
                    .is_ok_and(|it| it.is_ok_and(|it| it.missing.is_empty()))
                    .then_some(slot),
            );
        }
        if slots.len() < layout.slots.len() {
            return Err(error::unavailable("Some of the segment's shards are not confirmed."));
        }
        Ok((self.rebuild(&segment, &mut []).await? == segment).then_some(segment))
    }
}
