//! Only for peers that forward over HTTP/1.1, which has no flow control of its own: see `pool`.
//!
//! Answers of other nodes, on their way to clients that may be slow. What lies unread in a stream counts against its connection's window,
//! which raft's frames and the pulse need too: two clients that stopped reading would silence a link.
//!
//! So an answer is taken off its stream as it comes, into memory that all share. Where it finds no room it goes at its client's pace. One
//! answer of each peer may do so for long, which takes half of the window at most; any other is broken off.
use std::{
    collections::BTreeMap,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll},
    time::Duration,
};

use bocage_protocol::id::NodeId;
use bytes::Bytes;
use http_body::{Body as _, Frame, SizeHint};
use http_body_util::BodyExt as _;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::body::{Body, BoxError};

/// Bytes of all answers that wait for their clients.
const BYTES_MAX: usize = 128 << 20;
/// Of these, one answer's.
const ANSWER_BYTES_MAX: usize = 32 << 20;
/// Answers are kept in pieces of at most this length. One piece of each needs no room.
const PIECE_BYTES_MAX: usize = 32 << 10;
/// A shorter piece counts as this much.
const PIECE_BYTES_MIN: usize = 256;
/// An answer without room waits so long for its client in all, whoever else does: well below what makes a link silent.
const PATIENCE: Duration = Duration::from_millis(200);
/// A client that has read nothing of what waits for it for so long, or up to twice that, loses its answer.
const STALL_MAX: Duration = Duration::from_secs(30);

/// One edge's.
#[derive(Debug)]
pub(super) struct Spool {
    memory: Arc<Semaphore>,
    /// Each has one permit: to leave an answer in a stream from that peer.
    turns: Mutex<BTreeMap<NodeId, Arc<Semaphore>>>,
    stall_max: Duration,
}

type Piece = (Result<Frame<Bytes>, BoxError>, Vec<OwnedSemaphorePermit>);

/// The end of an answer that reads its stream.
struct Pump {
    /// Bounded by the permits that go with the pieces.
    pieces: mpsc::UnboundedSender<Piece>,
    memory: Arc<Semaphore>,
    share: Arc<Semaphore>,
    /// One permit: for the piece that needs no room.
    hand: Arc<Semaphore>,
    patience: Duration,
    turn: Arc<Semaphore>,
    has_turn: Option<OwnedSemaphorePermit>,
}

/// What waits for a client.
struct Unread {
    /// `None`: it was given up.
    pieces: Option<mpsc::UnboundedReceiver<Piece>>,
    /// Pieces waited when it was last looked, and none was read since.
    waits: bool,
}

/// The end that its client reads.
struct Spooled {
    unread: Arc<Mutex<Unread>>,
    len: SizeHint,
    _ends_the_pump: DropGuard,
}

impl Default for Spool {
    fn default() -> Self {
        Self { memory: Arc::new(Semaphore::new(BYTES_MAX)), turns: Mutex::default(), stall_max: STALL_MAX }
    }
}

impl Spool {
    /// The same body, which is read whether its client reads or not.
    pub(super) fn take(&self, from: NodeId, body: Body) -> Body {
        if body.is_end_stream() {
            return body;
        }
        let (sender, pieces) = mpsc::unbounded_channel();
        let pump = Pump {
            pieces: sender,
            memory: Arc::clone(&self.memory),
            share: Arc::new(Semaphore::new(ANSWER_BYTES_MAX)),
            hand: Arc::new(Semaphore::new(1)),
            patience: PATIENCE,
            turn: self.turn_of(from),
            has_turn: None,
        };
        let unread = Arc::new(Mutex::new(Unread { pieces: Some(pieces), waits: false }));
        let (gone, len) = (CancellationToken::new(), body.size_hint());
        let stalled = give_up_if_stalled(Arc::clone(&unread), self.stall_max);
        tokio::spawn(gone.clone().run_until_cancelled_owned(async move {
            let mut stalled = std::pin::pin!(stalled);
            tokio::select! {
                () = &mut stalled => {}
                () = pump.run(body) => stalled.await,
            }
        }));
        Spooled { unread, len, _ends_the_pump: gone.drop_guard() }.boxed_unsync()
    }

    fn turn_of(&self, peer: NodeId) -> Arc<Semaphore> {
        let mut turns = held(&self.turns);
        turns.retain(|_, turn| Arc::strong_count(turn) > 1);
        Arc::clone(turns.entry(peer).or_insert_with(|| Arc::new(Semaphore::new(1))))
    }
}

impl Pump {
    async fn run(mut self, body: Body) {
        if let Err(error) = self.pass_on(body).await {
            self.send(Err(error), Vec::new());
        }
    }

    async fn pass_on(&mut self, mut body: Body) -> Result<(), BoxError> {
        while let Some(frame) = body.frame().await {
            let frame = frame?;
            let Some(data) = frame.data_ref() else {
                self.send(Ok(frame), Vec::new());
                break;
            };
            for piece in data.chunks(PIECE_BYTES_MAX) {
                let room = self.room_for(u32::try_from(piece.len().max(PIECE_BYTES_MIN))?).await?;
                // A copy, for a few bytes would keep the whole buffer that they were read into.
                self.send(Ok(Frame::data(Bytes::copy_from_slice(piece))), room);
            }
        }
        Ok(())
    }

    fn send(&self, frame: Result<Frame<Bytes>, BoxError>, room: Vec<OwnedSemaphorePermit>) {
        let _client_has_gone = self.pieces.send((frame, room));
    }

    async fn room_for(&mut self, bytes: u32) -> Result<Vec<OwnedSemaphorePermit>, BoxError> {
        let both = [&self.share, &self.memory].map(|memory| Arc::clone(memory).try_acquire_many_owned(bytes));
        if let Ok(room) = both.into_iter().collect() {
            return Ok(room);
        }
        if self.has_turn.is_none() {
            let began = Instant::now();
            if let Ok(hand) = timeout(self.patience, Arc::clone(&self.hand).acquire_owned()).await {
                self.patience = self.patience.saturating_sub(began.elapsed());
                return Ok(vec![hand?]);
            }
            let turn = Arc::clone(&self.turn).try_acquire_owned();
            self.has_turn =
                Some(turn.map_err(|_| "the client reads too slowly, and this edge's response buffer is full")?);
        }
        Ok(vec![Arc::clone(&self.hand).acquire_owned().await?])
    }
}

async fn give_up_if_stalled(unread: Arc<Mutex<Unread>>, after: Duration) {
    loop {
        sleep(after).await;
        let mut unread = held(&unread);
        if unread.waits {
            unread.pieces = None;
            return;
        }
        unread.waits = unread.pieces.as_ref().is_some_and(|pieces| !pieces.is_empty());
    }
}

fn held<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl http_body::Body for Spooled {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let mut unread = held(&self.unread);
        unread.waits = false;
        match &mut unread.pieces {
            Some(pieces) => pieces.poll_recv(cx).map(|piece| piece.map(|(frame, _room)| frame)),
            None => Poll::Ready(Some(Err("the client stopped reading".into()))),
        }
    }

    fn size_hint(&self) -> SizeHint {
        self.len
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::body::{Keeping, full};

    const LONG: usize = 1 << 20;

    /// An answer, and what ends when it was taken off its stream or given up.
    fn answer(spool: &Spool, from: u8) -> (Body, tokio::sync::oneshot::Receiver<()>) {
        let (open, closed) = tokio::sync::oneshot::channel();
        (spool.take(NodeId([from; 32]), Keeping::new(full(vec![7; LONG]), open).boxed_unsync()), closed)
    }

    async fn read(body: Body) -> Option<usize> {
        Some(body.collect().await.ok()?.to_bytes().len())
    }

    #[tokio::test]
    async fn an_answer_leaves_its_stream_though_nobody_reads_it() {
        let spool = Spool::default();
        let (body, closed) = answer(&spool, 1);
        closed.await.unwrap_err();
        assert_eq!(read(body).await, Some(LONG));
        assert_eq!(spool.memory.available_permits(), BYTES_MAX);
    }

    #[tokio::test]
    async fn without_room_one_answer_of_each_peer_waits_and_the_next_is_broken_off() {
        let spool = Spool { memory: Arc::new(Semaphore::new(0)), ..Spool::default() };
        let [(of_another, _), (first, mut one), (second, mut other)] = [2, 1, 1].map(|from| answer(&spool, from));
        tokio::select! {
            _ = &mut one => {}
            _ = &mut other => {}
        }
        let mut lengths = [read(first).await, read(second).await];
        lengths.sort_unstable();
        assert_eq!((lengths, read(of_another).await), ([None, Some(LONG)], Some(LONG)));
    }

    #[tokio::test]
    async fn a_client_that_stopped_reading_gives_its_room_back_and_gets_no_whole_answer() {
        let spool = Spool { stall_max: Duration::from_millis(10), ..Spool::default() };
        let (body, closed) = answer(&spool, 1);
        closed.await.unwrap_err();
        let all = spool.memory.acquire_many(u32::try_from(BYTES_MAX).unwrap());
        assert!(timeout(STALL_MAX, all).await.is_ok());
        assert_eq!(read(body).await, None);
    }
}
