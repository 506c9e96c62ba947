//! The side that has the data. One task per receiver holds the view, and takes each new stream in place of the last.
use std::{
    collections::{BTreeMap, VecDeque},
    io::{self, Write},
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_task::lock;
use tokio::{io::AsyncReadExt, net::UnixStream, sync::mpsc, time::timeout};

use super::{ABANDON_AFTER, PIECE_BYTES, Request, window::Window};
use crate::{
    Node, Result,
    codec::{corrupt, encode, small},
    fair::{Share, Turn},
    group::Group,
    host::boot_time,
    socket::write_frame,
    store::{View, image},
};

/// 125 MiB/s, which leaves the disk time for the log on a fast link.
const PIECE_EVERY: Duration = Duration::from_micros(500);
const READ_AHEAD_PIECES: usize = 32;

/// A stream, and the number of pieces that its receiver has.
type Resumption = (UnixStream, u64);

/// The copy in progress for each receiver. Replacing an entry ends its task.
#[derive(Default)]
pub(crate) struct Seeds(Mutex<BTreeMap<Node, (u64, mpsc::Sender<Resumption>)>>);

impl Group {
    pub(crate) async fn serve_seed(self: &Arc<Self>, to: Node, request: Request, mut stream: UnixStream) -> Result<()> {
        let known =
            lock(&self.seeds.0).get(&to).filter(|(copy, task)| *copy == request.copy && !task.is_closed()).cloned();
        if let Some((_, task)) = known {
            let _ = task.send((stream, request.received)).await;
            return Ok(());
        }
        let view = self.with(move |running| {
            let control = running.replica.control();
            let is_member = control.recovery == request.recovery && control.node_of(request.member) == Some(to);
            let view = (is_member && request.received == 0).then(|| running.view())?;
            Some((image::estimate(&view).ok()?, view))
        });
        let Ok(Some((bytes, mut view))) = view.await else { return Ok(write_frame(&mut stream, &[]).await?) };
        if view.control.is_guarded() && self.with(|running| running.replica.is_quorate()).await? {
            // While entries commit, the other replicas can confirm only the image of a cut.
            view = self.cut(None).await?.view;
        }
        let (mut seed, (task, streams)) = (Seed::start(view, bytes, self.share_of_copies())?, mpsc::channel(1));
        lock(&self.seeds.0).insert(to, (request.copy, task));
        let mut control = self.control.subscribe();
        // The published state can be a moment older than the view.
        let applied = seed.applied;
        tokio::select! {
            () = seed.run(stream, streams) => {}
            _ = control.wait_for(|control| control.applied > applied && control.node_of(request.member).is_none()) => {}
            () = self.stop.cancelled() => {}
        }
        lock(&self.seeds.0).retain(|_, (_, task)| !task.is_closed());
        Ok(())
    }
}

struct Seed {
    bytes: u64,
    applied: u64,
    pieces: mpsc::Receiver<Vec<u8>>,
    acknowledged: u64,
    unacknowledged: VecDeque<Vec<u8>>,
}

impl Seed {
    /// The thread ends, and frees the view, once the seed is dropped.
    fn start(view: View, bytes: u64, share: Share) -> io::Result<Self> {
        let ((sender, pieces), applied) = (mpsc::channel(READ_AHEAD_PIECES), view.control.applied);
        std::thread::Builder::new().name("volume-seed".into()).spawn(move || {
            let mut cutter = Cutter { sender, piece: Vec::new(), due: Duration::ZERO, share, turn: None };
            let written = image::write(&view, &mut cutter).and_then(|()| cutter.flush()).and_then(|()| cutter.send());
            if let Err(error) = written
                && !cutter.sender.is_closed()
            {
                tracing::warn!(%error, "cannot read the volumes for another replica");
            }
        })?;
        Ok(Self { bytes, applied, pieces, acknowledged: 0, unacknowledged: VecDeque::new() })
    }

    async fn run(&mut self, first: UnixStream, mut streams: mpsc::Receiver<Resumption>) {
        let mut next = Some((first, 0));
        while let Some((stream, received)) = next {
            next = tokio::select! {
                next = streams.recv() => next,
                result = self.send(stream, received) => match result {
                    Err(error) if error.kind() != io::ErrorKind::TimedOut => {
                        timeout(ABANDON_AFTER, streams.recv()).await.ok().flatten()
                    }
                    _ => None,
                },
            };
        }
    }

    /// Succeeds when there is nothing more to send, also because the view cannot be read. Cancel-safe.
    async fn send(&mut self, mut stream: UnixStream, received: u64) -> io::Result<()> {
        let arrived =
            received.checked_sub(self.acknowledged).filter(|count| *count <= self.unacknowledged.len() as u64);
        self.unacknowledged.drain(..small(arrived.ok_or_else(|| corrupt("the stream is out of date"))?));
        self.acknowledged = received;
        write_frame(&mut stream, &encode(&self.bytes)).await?;
        let (mut window, mut has_ended) = (Window::default(), false);
        while !has_ended || !self.unacknowledged.is_empty() {
            if let Some(piece) = self.unacknowledged.get(window.in_flight()).filter(|_| window.is_open()) {
                window.sent(boot_time());
                timeout(ABANDON_AFTER, write_frame(&mut stream, piece)).await??;
                continue;
            }
            tokio::select! {
                biased;
                receipt = timeout(ABANDON_AFTER, stream.read_u8()), if window.in_flight() > 0 => {
                    receipt??;
                    window.acknowledged(boot_time());
                    self.unacknowledged.pop_front();
                    self.acknowledged += 1;
                }
                piece = self.pieces.recv(), if window.is_open() && !has_ended => {
                    has_ended = piece.is_none();
                    self.unacknowledged.extend(piece);
                }
            }
        }
        Ok(())
    }
}

/// Cuts an image into pieces of equal size.
struct Cutter {
    sender: mpsc::Sender<Vec<u8>>,
    piece: Vec<u8>,
    due: Duration,
    share: Share,
    /// For reading the next piece.
    turn: Option<Turn>,
}

impl Cutter {
    fn send(&mut self) -> io::Result<()> {
        self.turn = None;
        std::thread::sleep(self.due.saturating_sub(boot_time()));
        self.due = boot_time() + PIECE_EVERY;
        self.sender.blocking_send(std::mem::take(&mut self.piece)).or(Err(io::ErrorKind::BrokenPipe))?;
        self.turn = self.share.turn(PIECE_BYTES);
        Ok(())
    }
}

impl Write for Cutter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.piece.len() == PIECE_BYTES {
            self.send()?;
        }
        self.piece.write(&bytes[..bytes.len().min(PIECE_BYTES - self.piece.len())])
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.piece.is_empty() { Ok(()) } else { self.send() }
    }
}
