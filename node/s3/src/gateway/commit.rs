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
    model::{Document, Object},
};

/// Commits lost to other gateways in a row before the waiting requests fail.
const CONFLICTS_MAX: u32 = 12;

type Outcome = Result<Option<Object>>;

pub(super) struct Job {
    pub(super) bucket: String,
    pub(super) mutation: Mutation,
    pub(super) done: oneshot::Sender<Outcome>,
}

pub(super) async fn run(gateway: &Gateway, mut queue: mpsc::Receiver<Job>) {
    let (mut jobs, mut transaction) = (Vec::new(), Transaction::new(gateway));
    while !jobs.is_empty() || queue.recv_many(&mut jobs, 1).await > 0 {
        let room = ROWS_MAX - jobs.len();
        jobs.extend(std::iter::from_fn(|| queue.try_recv().ok()).take(room));
        let outcomes = commit(&mut transaction, &jobs).await.unwrap_or_else(|error| {
            transaction = Transaction::new(gateway);
            jobs.iter().map(|_| Err(error::copy(&error))).collect()
        });
        gateway.has_garbage.fetch_or(std::mem::take(&mut transaction.has_garbage), SeqCst);
        for (job, outcome) in jobs.drain(..outcomes.len()).zip(outcomes) {
            match job.mutation {
                Mutation::Configure(Setting::Document(Document::Lifecycle, _)) => gateway.rules_changed.notify_one(),
                Mutation::Complete { .. } | Mutation::Abort { .. } => gateway.upload_ended.notify_one(),
                _ => {}
            }
            let _ = job.done.send(outcome);
        }
    }
}

/// Returns the outcomes of the first jobs: at least one.
async fn commit(transaction: &mut Transaction<'_>, jobs: &[Job]) -> Result<Vec<Outcome>> {
    let heads: Vec<_> = jobs.iter().filter_map(|job| Some(Row::head(&job.bucket, job.mutation.key()?))).collect();
    for conflicts in 0..CONFLICTS_MAX {
        transaction.begin(heads.clone()).await?;
        let mut outcomes = Vec::new();
        for job in jobs {
            let outcome = transaction.apply(&job.bucket, &job.mutation).await;
            if !outcomes.is_empty() && transaction.overflows() {
                transaction.undo();
                break;
            }
            match outcome.and_then(|object| transaction.keep(&job.mutation).map(|()| object)) {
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
