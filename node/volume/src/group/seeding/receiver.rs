//! The side that needs the data. It chooses a source, and stays with it across lost links.
use std::{cmp::Reverse, io, sync::Arc, time::Duration};

use bocage_task::{lock, try_blocking};
use tokio::{
    io::AsyncWriteExt,
    net::UnixStream,
    sync::{mpsc, watch},
    time::{Instant, sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    ABANDON_AFTER, Request, SILENCE_MAX, WINDOW_PIECES_MAX,
    queue::{Need, Place, Queue},
};
use crate::{
    Error, Node, Result,
    codec::decode,
    condition::Fault,
    group::{Group, limits::Allowance},
    host::random_id,
    links::Purpose,
    replica::Identity,
    socket::{Inflow, read_frame},
};

const REDIAL_AFTER: Duration = Duration::from_millis(200);
/// Lets the leader see the new log, so that it stops asking for an image.
const REFETCH_AFTER: Duration = Duration::from_secs(1);
/// The wait for a source's first piece. A follower may not have applied the entry that added this replica yet.
const START_MAX: Duration = Duration::from_secs(5);
/// The wait for a source that the leader no longer names.
const ABSENCE_MAX: Duration = Duration::from_secs(30);
/// Keeps the link busy while the new store writes a checkpoint.
const BACKLOG_PIECES: usize = 256;

/// One attempt at each source. Dropping it cancels the copy and deletes what has arrived.
pub(crate) struct Fetch {
    task: AbortOnDropHandle<()>,
    /// As the leader last named them, best first.
    pub sources: watch::Sender<Vec<Node>>,
}

impl Fetch {
    /// A source of version 1 can supply the image only `as_blob`.
    pub(crate) fn start(
        group: &Arc<Group>,
        queue: &Arc<Queue>,
        me: &Identity,
        nodes: Vec<Node>,
        as_blob: bool,
    ) -> Self {
        let (recovery, member, (sources, named)) = (me.plan.recovery, me.id, watch::channel(nodes));
        let (runtime, group, queue) = (&group.runtime, group.clone(), queue.clone());
        let task = runtime.spawn(async move {
            let need = |waited| {
                let mut health = lock(&group.health);
                health.queued(waited);
                Need { current_copies: named.borrow().len(), copied_permille: Reverse(health.best_permille()) }
            };
            let mut place = Some(queue.wait(need).await);
            let nodes = named.borrow().clone();
            tracing::info!(group = ?group.id, "copying the whole volumes from another replica");
            for from in nodes {
                let request = Request { copy: random_id(), recovery, member, received: 0 };
                let download =
                    Download { group: &group, place: &mut place, from, request, bytes: 0, progressed: Instant::now() };
                let result = if as_blob { group.fetch_image(from).await } else { download.install(&named).await };
                let Err(error) = result else { break };
                let fault = match &error {
                    Error::Invalid(_) => Some(Fault::full("its disk has no room for a copy of the volumes")),
                    Error::Io(text) if !as_blob => Some(Fault::of(&io::Error::other(text.clone()))),
                    _ => None,
                };
                let mut health = lock(&group.health);
                if health.copy_fault.is_none() {
                    tracing::warn!(group = ?group.id, ?from, %error, "cannot copy volumes from a replica");
                }
                if fault.is_some() {
                    health.copy_fault = fault;
                    break;
                }
            }
            drop(place);
            sleep(REFETCH_AFTER).await;
        });
        Self { task: AbortOnDropHandle::new(task), sources }
    }

    pub(crate) fn is_running(&self) -> bool {
        !self.task.is_finished()
    }
}

struct Download<'a> {
    group: &'a Arc<Group>,
    /// Until the whole image has arrived.
    place: &'a mut Option<Place>,
    from: Node,
    request: Request,
    bytes: u64,
    progressed: Instant,
}

impl Download<'_> {
    async fn install(mut self, sources: &watch::Receiver<Vec<Node>>) -> Result<()> {
        let (group, (sender, pieces)) = (self.group, mpsc::channel(BACKLOG_PIECES));
        let download = async {
            self.run(&sender, sources).await?;
            *self.place = None;
            std::future::pending().await
        };
        tokio::select! {
            failed = download => failed,
            installed = group.install_image(Inflow::new(pieces)) => installed,
        }
    }

    async fn run(&mut self, sink: &mpsc::Sender<Vec<u8>>, sources: &watch::Receiver<Vec<Node>>) -> Result<()> {
        loop {
            match timeout(SILENCE_MAX, self.connect()).await {
                Ok(Ok((stream, Some(total)))) => {
                    if self.request.received == 0 {
                        let allowance = Allowance::urgent(self.group, "a copy of the volumes");
                        try_blocking(move || allowance.check(total)).await?;
                    }
                    if self.receive(stream, total, sink).await {
                        return Ok(());
                    }
                }
                Ok(Ok((_, None))) if self.request.received > 0 => {
                    return Err(Error::Unavailable("the source no longer has the image".into()));
                }
                _ => {}
            }
            let patience = match self.request.received {
                0 => START_MAX,
                _ if sources.borrow().contains(&self.from) => ABANDON_AFTER,
                _ => ABSENCE_MAX,
            };
            if self.progressed.elapsed() > patience {
                return Err(Error::Unavailable(format!("the source sent nothing for {} s", patience.as_secs())));
            }
            sleep(REDIAL_AFTER).await;
        }
    }

    /// Also returns the image's estimated length, unless the source refuses.
    async fn connect(&self) -> io::Result<(UnixStream, Option<u64>)> {
        let mut stream = self.group.links.dial(self.from, Purpose::Seed(self.group.id, self.request)).await?;
        let total = decode(&read_frame(&mut stream).await?).ok();
        Ok((stream, total))
    }

    /// Returns whether the download has ended. A whole window can wait in memory, so that a slow disk leaves nothing
    /// unread in the connection, which Raft shares.
    async fn receive(&mut self, mut stream: UnixStream, total: u64, sink: &mpsc::Sender<Vec<u8>>) -> bool {
        let ((mut input, mut output), (queue, mut queued)) = (stream.split(), mpsc::channel(WINDOW_PIECES_MAX));
        let read = async move {
            while let Ok(Ok(piece)) = timeout(SILENCE_MAX, read_frame(&mut input)).await
                && queue.send(piece).await.is_ok()
            {}
            drop(queue);
            std::future::pending().await
        };
        let store = async {
            while let Some(piece) = queued.recv().await {
                let length = piece.len() as u64;
                let is_taken = sink.send(piece).await.is_ok();
                // The next request repeats a receipt that is lost.
                let _ = timeout(SILENCE_MAX, output.write_u8(0)).await;
                if length == 0 || !is_taken {
                    return true;
                }
                (self.request.received, self.bytes) = (self.request.received + 1, self.bytes + length);
                self.progressed = Instant::now();
                if let Some(place) = self.place {
                    place.received(length);
                }
                lock(&self.group.health).copied(self.bytes, total);
            }
            false
        };
        tokio::select! {
            never = read => never,
            has_ended = store => has_ended,
        }
    }
}
