//! Stores the statements of this node's cells, and sends each to its parties until they have confirmed it.
//!
//! A party may have left the app, or never hosted it, so it cannot read the cell. Every node of the app sends.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use bocage_billing::{Archive, Entry, Error};
use bocage_protocol::{
    cell::billing::{Attested, Statement, StatementId},
    codec,
    id::{CellId, NodeId},
    metering::Order,
    refusal::Refusal,
    resources::Jurisdiction,
};
use bocage_task::{blocking, internal::Backoff};
use futures::future::join_all;
use tokio::{
    sync::Mutex,
    time::{sleep, timeout},
};

use super::{Billing, Call, RETRY, on_disk};
use crate::durable;

/// The time for which a statement is offered to a node that is down. After that, its `earnings` fetches it.
const DELIVERY_MAX: Duration = Duration::from_hours(35 * 24);
/// The longest pause between attempts.
const DELIVERY_PAUSE_MAX: Duration = Duration::from_mins(1);

pub(super) type Recipients = BTreeMap<NodeId, Jurisdiction>;

fn recipients(statement: &Statement, me: NodeId) -> Recipients {
    statement.parties().filter(|(node, ..)| *node != me).map(|(node, _, jurisdiction)| (node, jurisdiction)).collect()
}

/// The outbox of the previous run.
pub(super) fn pending(directory: &Path, me: NodeId) -> io::Result<BTreeMap<StatementId, Recipients>> {
    let statements =
        fs::read_dir(directory.join("outbox"))?.filter_map(|it| Archive::read(&it.ok()?.path()).ok()?.open().ok());
    Ok(statements.map(|it| (it.id, recipients(&it, me))).collect())
}

impl Billing {
    pub(super) async fn collect(
        &self,
        cell: CellId,
        stored: &Mutex<BTreeMap<CellId, StatementId>>,
    ) -> Option<Duration> {
        let Some((id, signed)) = self.host.apps.get(cell).await.and_then(|app| app.account()?.last.clone()) else {
            stored.lock().await.remove(&cell);
            return None;
        };
        if stored.lock().await.get(&cell) != Some(&id) {
            if let Err(error) = self.post(signed).await {
                tracing::warn!(%error, %cell, "cannot store a statement");
                return Some(DELIVERY_PAUSE_MAX);
            }
            stored.lock().await.insert(cell, id);
        }
        self.order(Order::Stored(id)).await.err().map(|_| RETRY)
    }

    async fn post(&self, signed: Attested) -> Result<(), Refusal> {
        let entry = on_disk(move || Entry::verify(signed)).await?;
        // A lease holder has only one voter's word for what the cell has committed.
        let is_own = entry.signed.is_signed_by(self.host.apps.me);
        let is_valid = is_own || !self.admit(vec![entry.signed.clone()]).await?.is_empty();
        if !is_valid || self.is_disowned(&entry.statement).await {
            return Ok(());
        }
        let (id, recipients) = (entry.statement.id, recipients(&entry.statement, self.host.apps.me));
        let (archive, path) = (self.archive.clone(), self.outgoing(id));
        on_disk(move || {
            durable::write(&path, codec::encode(&entry.signed).0).map_err(|error| Error::Io(path, error))?;
            match archive.store(&entry) {
                Err(Error::Replayed(..)) if is_own || entry.signers().len() > 1 => archive.store_agreed(&entry),
                Err(Error::Replayed(..)) => Ok(false),
                result => result,
            }
        })
        .await?;
        self.outbox.lock().await.insert(id, recipients);
        self.outbox_grew.notify_one();
        Ok(())
    }

    pub(super) async fn deliver(&self) {
        let mut backoff = Backoff::new(RETRY, DELIVERY_PAUSE_MAX);
        loop {
            self.prune().await;
            let nodes: Recipients =
                self.outbox.lock().await.values().flatten().map(|(node, at)| (*node, *at)).collect();
            let _ = self.order(Order::Link(nodes.clone())).await;
            if nodes.is_empty() {
                self.outbox_grew.notified().await;
                backoff.reset();
                continue;
            }
            join_all(nodes.into_keys().map(|node| self.deliver_to(node))).await;
            // The least pause bounds the work when many statements arrive while a party is down.
            let (grew, ()) = tokio::join!(timeout(backoff.pause(), self.outbox_grew.notified()), sleep(RETRY));
            if grew.is_ok() {
                backoff.reset();
            } else {
                backoff.lengthen();
            }
        }
    }

    async fn deliver_to(&self, node: NodeId) {
        let ids: Vec<_> =
            self.outbox.lock().await.iter().filter(|(_, to)| to.contains_key(&node)).map(|(id, _)| *id).collect();
        for id in ids {
            let path = self.outgoing(id);
            let Ok(signed) = on_disk(move || Archive::read(&path)).await else { continue };
            if self.call(node, &Call::Deliver(signed)).await.is_none() {
                return;
            }
            self.outbox.lock().await.entry(id).or_default().remove(&node);
        }
    }

    /// Drops the statements that are delivered or too old.
    async fn prune(&self) {
        let mut outbox = self.outbox.lock().await;
        let mut files: Vec<_> = outbox.iter().map(|(id, to)| (*id, self.outgoing(*id), to.is_empty())).collect();
        let done = blocking(move || {
            let is_old = |path: &Path| {
                path.metadata()
                    .and_then(|it| it.modified())
                    .map_or(true, |at| bocage_task::internal::agreed::age(at) > DELIVERY_MAX)
            };
            files.retain(|(_, path, is_delivered)| *is_delivered || is_old(path));
            for (_, path, _) in &files {
                // A file that remains is only sent again after a restart.
                let _ = fs::remove_file(path);
            }
            files
        });
        for (id, ..) in done.await {
            outbox.remove(&id);
        }
    }

    fn outgoing(&self, id: StatementId) -> PathBuf {
        self.directory.join(format!("outbox/{id}.cbor"))
    }
}
