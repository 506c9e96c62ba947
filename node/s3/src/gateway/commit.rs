//! Group commit. Mutations run one after another, and as many as fit become one log entry.
//!
//! The entry swaps the root row, so it fails if anything that the mutations read has changed. Rejections wait for it
//! too, because they also rest on those reads.

use std::{sync::atomic::Ordering::SeqCst, time::Duration};

use tokio::sync::{mpsc, oneshot};

use super::{Gateway, Mutation, Setting, transaction::Transaction};
use crate::{
    Result, Row,
    cell::ROWS_MAX,
    error,
    model::{Document, Object, Pages},
};

/// Commits lost to other gateways in a row before the waiting requests fail.
const CONFLICTS_MAX: u32 = 12;
/// Evicted rows in a commit that also has mutations. The rest has room for the largest mutation.
const SHARED_EVICTIONS_MAX: usize = 28;

pub(super) type Outcome = Result<Option<Object>>;

pub(super) struct Job {
    pub(super) bucket: String,
    pub(super) step: Step,
    pub(super) done: oneshot::Sender<Outcome>,
}

pub(super) enum Step {
    Mutate(Box<Mutation>),
    Publish { base: u64, pages: Pages },
}

/// Rows to delete from the cell if they still have these versions. They travel in the mutations' commits, which
/// therefore never wait for them.
pub(super) struct Eviction {
    pub(super) rows: Vec<(Row, u64)>,
    pub(super) done: oneshot::Sender<Result>,
}

pub(super) async fn run(gateway: &Gateway, mut queue: mpsc::Receiver<Job>, mut evictions: mpsc::Receiver<Eviction>) {
    let (mut jobs, mut eviction, mut transaction) = (Vec::new(), None, Transaction::new(gateway));
    loop {
        if jobs.is_empty() && eviction.is_none() {
            tokio::select! {
                Some(job) = queue.recv() => jobs.push(job),
                Some(next) = evictions.recv() => eviction = Some(next),
                else => return,
            }
        }
        let room = ROWS_MAX - jobs.len();
        jobs.extend(std::iter::from_fn(|| queue.try_recv().ok()).take(room));
        eviction = eviction.or_else(|| evictions.try_recv().ok());
        let share = if jobs.is_empty() { ROWS_MAX - 2 } else { SHARED_EVICTIONS_MAX };
        let evicted = eviction.as_mut().map(|it| it.rows.split_off(it.rows.len().saturating_sub(share)));

        let committed = commit(&mut transaction, &evicted.unwrap_or_default(), &jobs).await;
        if let Some(ended) = eviction.take_if(|it| it.rows.is_empty() || committed.is_err()) {
            let _ = ended.done.send(committed.as_ref().map(drop).map_err(error::copy));
        }
        let outcomes = committed.unwrap_or_else(|error| {
            transaction = Transaction::new(gateway);
            jobs.iter().map(|_| Err(error::copy(&error))).collect()
        });
        gateway.has_garbage.fetch_or(std::mem::take(&mut transaction.has_garbage), SeqCst);
        for (job, outcome) in jobs.drain(..outcomes.len()).zip(outcomes) {
            match job.step.mutation() {
                Some(Mutation::Configure(Setting::Document(Document::Lifecycle, _))) => {
                    gateway.rules_changed.notify_one();
                }
                Some(Mutation::Complete { .. } | Mutation::Abort { .. }) => gateway.upload_ended.notify_one(),
                _ => {}
            }
            let _ = job.done.send(outcome);
        }
    }
}

/// Returns the outcomes of the first jobs: at least one, if there are any.
async fn commit(transaction: &mut Transaction<'_>, evicted: &[(Row, u64)], jobs: &[Job]) -> Result<Vec<Outcome>> {
    let head = |job: &Job| Some(Row::head(&job.bucket, job.step.mutation()?.key()?));
    let heads: Vec<_> = jobs.iter().filter_map(head).collect();
    for conflicts in 0..CONFLICTS_MAX {
        transaction.begin(heads.clone()).await?;
        transaction.evict(evicted).await?;
        let mut outcomes = Vec::new();
        for job in jobs {
            let outcome = match &job.step {
                Step::Mutate(mutation) => transaction.apply(&job.bucket, mutation).await,
                Step::Publish { base, pages } => transaction.publish(&job.bucket, *base, pages).await.map(|()| None),
            };
            if !outcomes.is_empty() && transaction.overflows() {
                transaction.undo();
                break;
            }
            match outcome.and_then(|object| transaction.keep(job.step.mutation()).map(|()| object)) {
                Err(error) if *error.code() == s3s::S3ErrorCode::ServiceUnavailable => return Err(error),
                outcome => outcomes.push(outcome.inspect_err(|_| transaction.undo())),
            }
        }
        if transaction.commit().await? {
            return Ok(outcomes);
        }
        *transaction = Transaction::new(transaction.gateway);
        tokio::time::sleep(Duration::from_millis(getrandom::u64().unwrap_or(0) % (1 << conflicts))).await;
    }
    Err(error::unavailable("The bucket's gateways are competing for its index. Try again."))
}

impl Step {
    fn mutation(&self) -> Option<&Mutation> {
        match self {
            Self::Mutate(mutation) => Some(mutation),
            Self::Publish { .. } => None,
        }
    }
}
