//! A keyed request's record in the app's cell.
use std::time::Duration;

use bocage_node_core::handle::{Ask, NodeHandle};
use bocage_protocol::{
    cell::{Answer, Applied, Outcome, Query, Write, state::RESPONSES_STORE},
    codec::{self, Blob},
    command::{Command, Reply},
    id::{ContentHash, InstanceId, OpId, SessionId},
    refusal::{Code, Refusal},
};
use http::{Response, StatusCode};
use minicbor::{Decode, Encode};
use tokio::sync::oneshot;

use crate::{Body, full, problem::with_status};

/// The node retries a write for this long, so that a short loss of quorum does not leave a claim behind.
const WRITE_MAX: Duration = Duration::from_mins(1);
/// A read of a record fails after this.
const READ_MAX: Duration = Duration::from_secs(5);

#[derive(Encode, Decode)]
pub(super) struct Record {
    /// `None` if the request body was not read to its end.
    #[n(0)]
    pub(super) body_hash: Option<ContentHash>,
    /// `None` while it is a claim.
    #[n(1)]
    pub(super) reply: Option<Recorded>,
}

#[derive(Encode, Decode)]
pub(super) struct Recorded {
    #[n(0)]
    pub(super) status: u16,
    #[n(1)]
    pub(super) headers: Vec<(String, Blob)>,
    /// `None` if it was too large.
    #[n(2)]
    pub(super) body: Option<Blob>,
}

impl Record {
    /// False only if both bodies are known and differ.
    pub(super) fn accepts(&self, body_hash: Option<ContentHash>) -> bool {
        self.body_hash.zip(body_hash).is_none_or(|(first, this)| first == this)
    }
}

impl Recorded {
    pub(super) fn replay(self) -> Response<Body> {
        let head = Response::builder().status(self.status).header("idempotent-replayed", "true");
        let head = self.headers.iter().fold(head, |head, (name, value)| head.header(name, &value[..]));
        self.body.and_then(|body| head.body(full(body.0)).ok()).unwrap_or_else(|| {
            let detail = format!(
                "the first request with this Idempotency-Key returned {}, but its response was too large to record",
                self.status
            );
            with_status(StatusCode::CONFLICT, &Refusal::indefinite(Code::Conflict, detail))
        })
    }
}

/// With the record's version.
pub(super) enum Claim {
    Won(u64),
    Taken(u64, Record),
}

/// The place of one key's record.
#[derive(Clone)]
pub(super) struct Slot {
    node: NodeHandle,
    instance: InstanceId,
    generation: u64,
    key: String,
}

impl Slot {
    pub(super) fn new(node: NodeHandle, instance: InstanceId, generation: u64, key: SessionId) -> Self {
        Self { node, instance, generation, key: data_encoding::HEXLOWER.encode(&key.0) }
    }

    /// Safe to cancel: a claim that commits after that is released.
    pub(super) async fn claim(&self, body_hash: Option<ContentHash>) -> Result<Claim, Refusal> {
        let (tell, told) = oneshot::channel();
        let slot = self.clone();
        tokio::spawn(async move {
            let applied = slot.swap(0, Some(Record { body_hash, reply: None })).await;
            if let Err(Ok(Applied { outcome: Outcome::Written { version, .. }, .. })) = tell.send(applied) {
                slot.finish(version, None).await;
            }
        });
        let Applied { index, outcome } = told.await.map_err(|_| unexpected())??;
        match outcome {
            Outcome::Written { version, .. } => Ok(Claim::Won(version)),
            Outcome::Conflict { .. } => {
                let taken = self.read(Some(index)).await?.map(|(version, record)| Claim::Taken(version, record));
                taken.ok_or_else(|| Refusal::definite(Code::Conflict, "another request has just released it"))
            }
            Outcome::Refused(refusal) => Err(refusal),
            Outcome::Released(_) | Outcome::Done | Outcome::Group(_) => Err(unexpected()),
        }
    }

    /// Replaces the claim with `record`, or releases it. On failure the claim stays, which is safe.
    pub(super) async fn finish(&self, version: u64, record: Option<Record>) {
        if let Err(refusal) = self.swap(version, record).await {
            tracing::debug!(%refusal, "cannot record a response");
        }
    }

    pub(super) async fn read(&self, seen: Option<u64>) -> Result<Option<(u64, Record)>, Refusal> {
        let queries = vec![Query::Get { store: RESPONSES_STORE.into(), key: self.key.clone() }];
        let command = Command::GuestRead { instance: self.instance, seen, queries };
        let Reply::GuestRead { mut answered, .. } = self.node.ask(Ask::within(READ_MAX), command).await? else {
            return Err(unexpected());
        };
        let Some(Answer::Value(found)) = answered.answers.pop() else { return Err(unexpected()) };
        found
            .map(|found| Ok((found.version, codec::decode("response record", &found.value).map_err(|_| unexpected())?)))
            .transpose()
    }

    async fn swap(&self, expected: u64, record: Option<Record>) -> Result<Applied, Refusal> {
        let mut session = SessionId([0; 16]);
        getrandom::fill(&mut session.0).expect("the operating system provides randomness");
        let ask = Ask { op: Some(OpId { session, seq: 1 }), ..Ask::within(WRITE_MAX) };
        let value = record.as_ref().map(codec::encode);
        let writes = vec![Write::Swap { store: RESPONSES_STORE.into(), key: self.key.clone(), expected, value }];
        match self
            .node
            .ask(ask, Command::Write { instance: self.instance, generation: self.generation, writes })
            .await?
        {
            Reply::Applied(applied) => Ok(applied),
            _ => Err(unexpected()),
        }
    }
}

fn unexpected() -> Refusal {
    Refusal::indefinite(Code::Unsupported, "unexpected reply from the cell")
}
