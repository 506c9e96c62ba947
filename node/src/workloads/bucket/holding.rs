//! The shards that this node holds for buckets, in `shards/CELL`. It learns all about a bucket from its members.

use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_protocol::{
    app::shards::{Standing, Verdict},
    capacity::Capabilities,
    codec,
    command::{Command, Reply},
    id::{CellId, NodeId, OperatorId, TenantId},
    time::Timestamp,
};
use bocage_s3::{
    error::unavailable,
    shards::{Id, ShardMessage, ShardStore},
};
use bocage_task::{blocking, internal::Backoff, lock};
use futures::future::join_all;
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;

use super::{Buckets, peers::Request};
use crate::{durable, time};

/// Buckets for which one node holds shards. It refuses further ones.
const HOLDINGS_MAX: usize = 4_096;
/// Nodes that a holder asks in one review.
const ASKED_MAX: usize = 24;
/// The time for a member to give its account of a bucket.
const STANDING_MAX: Duration = Duration::from_secs(10);
/// Between two reviews: at least, while something is unsettled, and at most.
const REVIEW_PAUSES: [Duration; 3] = [Duration::from_secs(2), Duration::from_mins(5), Duration::from_hours(1)];
/// After this long without a confirmed standing, a holder no longer insists on the voters that it knew.
const SILENCE_MAX: Duration = Duration::from_hours(30 * 24);
/// What a holder accepts beyond the size that it is paid for, and a quarter of that: reports follow the uploads.
const UNREPORTED_BYTES_MAX: u64 = 1 << 30;
/// The space that shards take of the offer is rounded up to this, because each change is published.
const USED_STEP_BYTES: u64 = 64 << 20;
const UPKEEP_EVERY: Duration = Duration::from_secs(5);
const SCRUB_EVERY: Duration = Duration::from_hours(7 * 24);

pub(super) struct Holding {
    store: ShardStore,
    /// The last confirmed standing, and when it was stored.
    known: Mutex<Option<(Standing, Timestamp)>>,
    /// Held during a review. It has the time of the last.
    reviewed: tokio::sync::Mutex<Option<Instant>>,
    due: Notify,
    work: Mutex<Option<AbortOnDropHandle<()>>>,
}

/// A bucket that still needs this node.
pub(crate) struct HeldShards {
    pub(crate) cell: CellId,
    pub(crate) app: String,
    pub(crate) tenant: TenantId,
    pub(crate) stored_bytes: u64,
    /// All six shards of every segment are available.
    pub(crate) is_whole: bool,
}

type Answer = (NodeId, OperatorId, Standing);

impl Holding {
    fn standing(&self) -> Option<Standing> {
        Some(lock(&self.known).as_ref()?.0.clone())
    }

    fn knows(&self, node: NodeId) -> bool {
        lock(&self.known).as_ref().is_some_and(|(it, _)| it.members.contains(&node))
    }
}

pub(super) async fn run(buckets: &Arc<Buckets>) {
    if let Ok(mut entries) = tokio::fs::read_dir(buckets.host.folder.join("shards")).await {
        while let Ok(Some(entry)) = entries.next_entry().await {
            let Ok(cell) = entry.file_name().to_string_lossy().parse() else { continue };
            let is_open = lock(&buckets.holdings).contains_key(&cell);
            if !is_open && let Err(error) = buckets.open_holding(cell).await {
                tracing::warn!(%cell, %error, "cannot open a bucket's shards");
            }
        }
    }
    loop {
        buckets.follow_conditions().await;
        sleep(UPKEEP_EVERY).await;
        while lock(&buckets.holdings).is_empty() && buckets.host.conditions.borrow().shard_bytes() == 0 {
            buckets.holding_opened.notified().await;
        }
    }
}

impl Buckets {
    /// Any node that knows a shard's hash may read or confirm it. Only members may store one.
    pub(super) async fn answer_as_holder(
        self: &Arc<Self>,
        peer: NodeId,
        cell: CellId,
        message: ShardMessage,
    ) -> bocage_s3::Result<bocage_s3::Reply> {
        let (known, is_check) = (self.holding(cell), matches!(message, ShardMessage::Confirm(_)));
        let holding = match known {
            Some(holding) => holding,
            None if is_check => self.accept_holding(peer, cell).await?,
            None => return Err(unavailable("The node holds no shards of this bucket.")),
        };
        if is_check && !holding.knows(peer) {
            self.review(cell, &holding, Some(peer)).await;
        }
        if !holding.knows(peer) && matches!(message, ShardMessage::Append { .. } | ShardMessage::Finish(_)) {
            return Err(unavailable("The holder does not know this node as a member of the bucket."));
        }
        let reply = holding.store.answer(peer.0, message).await;
        if is_check || reply.is_err() {
            holding.due.notify_one();
        }
        reply
    }

    pub(super) fn holds_shards_for(&self, peer: NodeId) -> bool {
        lock(&self.holdings).values().any(|it| it.knows(peer))
    }

    pub(crate) fn held_shards(&self) -> Vec<HeldShards> {
        let held = |(cell, holding): (&CellId, &Arc<Holding>)| {
            let standing = holding.standing().filter(|it| it.is_appointed && !it.is_removed)?;
            (holding.store.stored_bytes() > 0).then_some(HeldShards {
                cell: *cell,
                app: standing.app,
                tenant: standing.tenant,
                stored_bytes: holding.store.stored_bytes(),
                is_whole: standing.is_whole,
            })
        };
        lock(&self.holdings).iter().filter_map(held).collect()
    }

    pub(super) fn shard_bytes_of(&self, tenant: TenantId) -> u64 {
        let holdings = lock(&self.holdings);
        let of_tenant = holdings.values().filter(|it| it.standing().is_some_and(|it| it.tenant == tenant));
        of_tenant.map(|it| it.store.stored_bytes()).sum()
    }

    fn holding(&self, cell: CellId) -> Option<Arc<Holding>> {
        lock(&self.holdings).get(&cell).cloned()
    }

    fn shards_path(&self, cell: CellId) -> PathBuf {
        self.host.folder.join("shards").join(cell.to_string())
    }

    /// Creates nothing unless a quorum of the bucket's voters confirms the appointment.
    async fn accept_holding(self: &Arc<Self>, peer: NodeId, cell: CellId) -> bocage_s3::Result<Arc<Holding>> {
        let (answers, _) = self.ask_members(cell, [peer].into()).await;
        let is_full = lock(&self.holdings).len() >= HOLDINGS_MAX;
        match Standing::judge(None, false, &answers) {
            Verdict::Confirmed { standing, .. } if standing.is_appointed && !is_full => {
                let holding = self.open_holding(cell).await?;
                if holding.standing().is_none() {
                    self.remember(cell, &holding, standing).await;
                }
                self.follow_conditions().await;
                Ok(holding)
            }
            _ => Err(unavailable("The node is not a holder of this bucket.")),
        }
    }

    async fn open_holding(self: &Arc<Self>, cell: CellId) -> bocage_s3::Result<Arc<Holding>> {
        let store = ShardStore::open(self.shards_path(cell)).await?;
        let stored = tokio::fs::read(self.shards_path(cell).join("standing")).await.ok();
        let known = Mutex::new(stored.and_then(|bytes| codec::decode("standing", &bytes).ok()));
        let new = || {
            let (reviewed, due, work) = Default::default();
            let holding = Arc::new(Holding { store, known, reviewed, due, work });
            let parts = (self.clone(), holding.clone());
            let work =
                self.host.apps.tasks.spawn("shards", parts, move |(this, holding)| this.keep_holding(cell, holding));
            *lock(&holding.work) = Some(AbortOnDropHandle::new(work));
            holding
        };
        let holding = lock(&self.holdings).entry(cell).or_insert_with(new).clone();
        self.holding_opened.notify_one();
        Ok(holding)
    }

    fn keep_holding(self: Arc<Self>, cell: CellId, holding: Arc<Holding>) -> futures::future::BoxFuture<'static, ()> {
        Box::pin(async move {
            let reviews = async {
                let [least, unsettled, most] = REVIEW_PAUSES;
                let mut backoff = Backoff::new(least, unsettled);
                loop {
                    let is_settled = self.review(cell, &holding, None).await;
                    if is_settled {
                        backoff.reset();
                    } else {
                        backoff.lengthen();
                    }
                    sleep(least).await;
                    let _ = timeout(if is_settled { most } else { backoff.pause() }, holding.due.notified()).await;
                }
            };
            let scrubs = async {
                loop {
                    // Not at once, so that a node which keeps restarting does not keep reading.
                    sleep(REVIEW_PAUSES[2]).await;
                    if holding.store.scrub().await.unwrap_or(false) {
                        self.tell_members(cell, &holding).await;
                    }
                    sleep(SCRUB_EVERY).await;
                }
            };
            tokio::join!(reviews, scrubs);
        })
    }

    /// Asks the members, and deletes what none of them claims. Returns whether all have confirmed this node as a holder.
    async fn review(self: &Arc<Self>, cell: CellId, holding: &Holding, also: Option<NodeId>) -> bool {
        let mut reviewed = holding.reviewed.lock().await;
        if also.is_some_and(|peer| holding.knows(peer) || reviewed.is_some_and(|at| at.elapsed() < REVIEW_PAUSES[0])) {
            return false;
        }
        *reviewed = Some(Instant::now());
        let Ok(review) = holding.store.review().await else { return false };
        let (known, stored) = lock(&holding.known).clone().unzip();
        let is_orphan = stored.is_none_or(|at| at + SILENCE_MAX < time::passed());
        let mut members: BTreeSet<_> = known.iter().flat_map(|it| it.members.clone()).chain(also).collect();
        if is_orphan && let Some(app) = self.host.apps.current(cell).await {
            members.extend(app.voters().take(ASKED_MAX / 2));
        }
        let (answers, claimed) = self.ask_members(cell, members).await;
        let (is_needed, is_settled) = match Standing::judge(known.as_ref(), is_orphan, &answers) {
            Verdict::Erased => (false, false),
            Verdict::Confirmed { standing, is_unanimous } => {
                let is_appointed = standing.is_appointed;
                self.remember(cell, holding, standing).await;
                let is_unclaimed = is_unanimous && claimed.is_empty();
                if is_unanimous && let Err(error) = holding.store.sweep(review, claimed).await {
                    tracing::warn!(%cell, %error, "cannot delete shards");
                }
                (is_appointed || !is_unclaimed, is_appointed && is_unanimous)
            }
            _ => (true, false),
        };
        if !is_needed && tokio::fs::remove_dir_all(self.shards_path(cell)).await.is_ok() {
            lock(&self.holdings).remove(&cell);
            lock(&holding.work).take();
        }
        is_settled
    }

    /// Asks these nodes and then the members that they name. Returns their accounts, and all that they claim.
    async fn ask_members(self: &Arc<Self>, cell: CellId, first: BTreeSet<NodeId>) -> (Vec<Answer>, BTreeSet<Id>) {
        let (mut answers, mut claimed, mut asked, mut next) =
            (Vec::<Answer>::new(), BTreeSet::new(), BTreeSet::new(), first);
        for _ in 0..2 {
            let asks: Vec<_> = next.iter().map(|node| timeout(STANDING_MAX, self.ask_member(cell, *node))).collect();
            for (answer, claims) in join_all(asks).await.into_iter().flatten().flatten() {
                answers.push(answer);
                claimed.extend(claims);
            }
            asked.append(&mut next);
            let named = answers.iter().flat_map(|it| it.2.members.iter().take(ASKED_MAX / 3));
            next = named.filter(|node| !asked.contains(*node)).take(ASKED_MAX).copied().collect();
        }
        (answers, claimed)
    }

    async fn ask_member(self: &Arc<Self>, cell: CellId, node: NodeId) -> Option<(Answer, Vec<Id>)> {
        let operator = if node == self.host.apps.me {
            let Ok(Reply::Status(status)) = self.host.apps.ask(Command::Status).await else { return None };
            status.operator
        } else {
            self.host.link_to(node).await;
            self.host.mesh.member_operator(node)?
        };
        let (standing, claims) = self.ask_value(node, Request::Standing(cell)).await.ok()?;
        Some(((node, operator, standing), claims))
    }

    /// Stores it when it has changed, and otherwise daily.
    async fn remember(&self, cell: CellId, holding: &Holding, standing: Standing) {
        let is_fresh =
            |(known, at): &(Standing, Timestamp)| *known == standing && time::now() < *at + Duration::from_hours(24);
        if lock(&holding.known).as_ref().is_some_and(is_fresh) {
            return;
        }
        let (known, path) = ((standing, time::now()), self.shards_path(cell).join("standing"));
        let bytes = codec::encode(&known);
        *lock(&holding.known) = Some(known);
        if let Err(error) = blocking(move || durable::write(&path, &bytes[..])).await {
            tracing::warn!(%cell, %error, "cannot store the members of a bucket whose shards are here");
        }
    }

    /// Counts the shards in the offer, limits each bucket, and asks to be replaced if the hoster no longer wants it.
    async fn follow_conditions(self: &Arc<Self>) {
        let holdings = lock(&self.holdings).clone();
        let stored: u64 = holdings.values().map(|it| it.store.stored_bytes()).sum();
        let published = stored.next_multiple_of(USED_STEP_BYTES);
        self.host.conditions.send_if_modified(|conditions| {
            let before = conditions.shard_bytes();
            conditions.set_shard_bytes(published);
            before != published
        });
        if holdings.is_empty() {
            return;
        }
        let Ok(Reply::Status(status)) = self.host.apps.ask(Command::Status).await else { return };
        let free = status
            .offer
            .map_or(0, |(terms, used)| (terms.total.disk_bytes + published - stored).saturating_sub(used.disk_bytes));
        let apps = self.host.apps.all().await;
        for (cell, holding) in holdings {
            let Some(standing) = holding.standing() else { continue };
            let room =
                free.min(self.quota_left(&apps, standing.tenant, None)).saturating_add(holding.store.stored_bytes());
            let allowed =
                standing.slot_bytes.saturating_add(standing.slot_bytes / 4).saturating_add(UNREPORTED_BYTES_MAX);
            holding.store.set_limits(room, allowed);
            let is_leaving = status.draining.is_some() || status.offer.is_none() || self.refuses(cell, &standing);
            if holding.store.set_leaving(is_leaving) {
                let buckets = self.clone();
                tokio::spawn(async move { buckets.tell_members(cell, &holding).await });
            }
        }
    }

    fn refuses(&self, cell: CellId, standing: &Standing) -> bool {
        let conditions = self.host.conditions.borrow();
        conditions.objection(standing.tenant, cell).is_some()
            || !conditions.capabilities.contains(Capabilities::BUCKET)
            || self.host.denylist.borrow().reason(standing.tenant, &standing.app).is_some()
    }

    async fn tell_members(self: &Arc<Self>, cell: CellId, holding: &Holding) {
        let members = holding.standing().map(|it| it.members).unwrap_or_default();
        join_all(members.into_iter().map(|node| self.ask_peer(node, Request::Shards(cell, ShardMessage::Changed))))
            .await;
    }
}
