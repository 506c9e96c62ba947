//! Streams to other nodes, which the daemon carries.
//!
//! All groups share one message stream per peer and direction. It may lose messages, because the protocol resends.
//! The receiver never waits for a group, and returns a byte now and then. A stream without such receipts, whether
//! dead or idle, is closed, and the next message dials again. Each blob transfer has a stream of its own.
//! An [`Outbox`] decides which message leaves next.
use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_task::lock;
use bytes::{Buf, Bytes, BytesMut};
use minicbor::{Decode, Encode};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UnixStream,
    runtime::Handle,
    sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot},
    time::{Instant, sleep, timeout},
};

use crate::{
    GroupId, Node,
    batch::Key,
    codec::{self, Data, Sum, decode, encode},
    fair::{Class, Frame, Message, Outbox, Party},
    group::seeding,
    host::boot_time,
    pieces::{Joiner, PIECE_BYTES, Receipt},
    replica::{command::Content, message::Envelope},
    socket::{read_frame, write_frame},
};

/// Of the framing only. Each group has a version of its own: see `replica::version`.
const VERSION: u64 = 1;
const RECEIPT_EVERY: Duration = Duration::from_millis(500);
const SILENCE_MAX: Duration = Duration::from_secs(4);
const REDIAL_AFTER: Duration = Duration::from_millis(100);
/// Queued for one group. For one peer, it applies to small and to large messages.
const QUEUE_BYTES_MAX: usize = 48 << 20;

#[derive(Encode, Decode)]
pub(crate) enum Purpose {
    #[n(0)]
    Messages,
    /// Only to or from a build of version 1, which lacks `Seed`.
    #[n(1)]
    Image(#[n(0)] GroupId),
    #[n(2)]
    Snapshot(#[n(0)] GroupId, #[n(1)] Content),
    #[n(3)]
    Seed(#[n(0)] GroupId, #[n(1)] seeding::Request),
    /// The history from before a time, in milliseconds since the Unix epoch.
    #[n(4)]
    History(#[n(0)] GroupId, #[n(1)] u64),
}

#[derive(Encode, Decode)]
pub(crate) enum Packet {
    #[n(0)]
    Replica(#[n(0)] Envelope),
    /// Asks for a good copy of a damaged block.
    #[n(1)]
    Want(#[n(0)] Key, #[cbor(n(1), with = "minicbor::bytes")] Sum),
    #[n(2)]
    Block(#[n(0)] Key, #[n(1)] Data),
}

/// Bounds a queue by bytes.
pub(crate) struct Budget(Arc<Semaphore>);

impl Budget {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Semaphore::new(QUEUE_BYTES_MAX)))
    }

    pub(crate) fn take(&self, message: &[u8]) -> Option<OwnedSemaphorePermit> {
        self.0.clone().try_acquire_many_owned((message.len() + 256).try_into().ok()?).ok()
    }
}

struct Outgoing {
    queue: mpsc::UnboundedSender<Message>,
    /// Apart, so that a backlog of bulk data displaces no heartbeat or small commit.
    small: Budget,
    large: Budget,
}

pub(crate) struct Links {
    runtime: Handle,
    /// The daemon's connections that are waiting to become streams.
    parking: mpsc::Sender<UnixStream>,
    parked: tokio::sync::Mutex<mpsc::Receiver<UnixStream>>,
    outgoing: Mutex<BTreeMap<Node, Outgoing>>,
    /// Dropping an entry ends that node's stream.
    incoming: Mutex<BTreeMap<Node, oneshot::Sender<()>>>,
}

impl Links {
    pub(crate) fn new(runtime: Handle) -> Self {
        let (parking, parked) = mpsc::channel(1);
        Self { runtime, parking, parked: parked.into(), outgoing: Mutex::default(), incoming: Mutex::default() }
    }

    pub(crate) async fn park(&self, stream: UnixStream) {
        let _ = self.parking.send(stream).await;
    }

    /// Hangs up on the daemon, once the service's tasks have ended.
    pub(crate) fn close(&self) {
        while self.parked.blocking_lock().try_recv().is_ok() {}
    }

    pub(crate) async fn dial(&self, node: Node, purpose: Purpose) -> io::Result<UnixStream> {
        let dial = async {
            loop {
                let mut stream = self.parked.lock().await.recv().await.ok_or(io::ErrorKind::NotConnected)?;
                // This fails for a connection of a daemon that has since exited.
                if stream.write_all(&node.0).await.is_ok() {
                    stream.write_u64_le(VERSION).await?;
                    return write_frame(&mut stream, &encode(&purpose)).await.map(|()| stream);
                }
            }
        };
        timeout(SILENCE_MAX, dial).await?
    }

    /// Never blocks. Drops the packet if the peer's queue is full.
    pub(crate) fn send(self: &Arc<Self>, node: Node, group: GroupId, party: Party, packet: &Packet) {
        let class = match packet {
            Packet::Replica(envelope) => envelope.body.class(),
            Packet::Want(..) | Packet::Block(..) => Class::Other,
        };
        let packet = encode(packet);
        let mut outgoing = lock(&self.outgoing);
        let Outgoing { queue, small, large } = outgoing.entry(node).or_insert_with(|| {
            let (links, (queue, messages)) = (self.clone(), mpsc::unbounded_channel());
            self.runtime.spawn(async move {
                if let Err(error) = links.transmit(node, messages).await {
                    tracing::trace!(?node, %error, "a volume stream ended");
                }
                sleep(REDIAL_AFTER).await;
                lock(&links.outgoing).remove(&node);
            });
            Outgoing { queue, small: Budget::new(), large: Budget::new() }
        });
        let budget = if packet.len() > PIECE_BYTES { large } else { small };
        if let Some(permit) = budget.take(&packet) {
            let _ = queue.send(Message { group, party, class, packet, permit });
        }
    }

    async fn transmit(&self, node: Node, mut messages: mpsc::UnboundedReceiver<Message>) -> io::Result<()> {
        let mut stream = self.dial(node, Purpose::Messages).await?;
        let (mut reader, mut writer) = stream.split();
        let (outbox, changed) = (Mutex::new(Outbox::default()), Notify::new());
        let queue = async {
            while let Some(message) = messages.recv().await {
                lock(&outbox).push(boot_time(), message);
                changed.notify_one();
            }
            Ok(())
        };
        let watch = async {
            let mut receipts = [0; 64];
            while let count @ 1.. = timeout(SILENCE_MAX, reader.read(&mut receipts)).await?? {
                receipts[..count].iter().for_each(|byte| lock(&outbox).receive(boot_time(), Receipt::from(*byte)));
                changed.notify_one();
            }
            Ok(())
        };
        let write = async {
            loop {
                let next = lock(&outbox).pop(boot_time());
                match &next {
                    Some(Frame { head, body, .. }) => {
                        writer.write_all_buf(&mut Buf::chain(&head[..], &body[..])).await?;
                    }
                    None => changed.notified().await,
                }
            }
        };
        tokio::select! {
            biased;
            result = queue => result,
            result = watch => result,
            result = write => result,
        }
    }

    /// Reads a node's messages until its stream ends or it opens another.
    pub(crate) async fn receive(
        &self,
        from: Node,
        stream: UnixStream,
        deliver: impl Fn(GroupId, Bytes),
    ) -> io::Result<()> {
        let (current, replaced) = oneshot::channel();
        lock(&self.incoming).insert(from, current);
        let result = tokio::select! {
            result = drain(stream, deliver) => result,
            _ = replaced => Ok(()),
        };
        lock(&self.incoming).retain(|_, stream| !stream.is_closed());
        result
    }
}

pub(crate) async fn read_purpose(stream: &mut UnixStream) -> io::Result<Purpose> {
    let read = async {
        codec::check_version("the peer's volume stream", stream.read_u64_le().await?, VERSION)?;
        decode(&read_frame(stream).await?)
    };
    timeout(2 * SILENCE_MAX, read).await?
}

async fn drain(mut stream: UnixStream, deliver: impl Fn(GroupId, Bytes)) -> io::Result<()> {
    let (mut buffer, mut joiner) = (BytesMut::new(), Joiner::default());
    let (mut unacknowledged, mut receipt_due) = (0, Instant::now());
    loop {
        buffer.reserve(2 * PIECE_BYTES);
        match timeout(2 * SILENCE_MAX, stream.read_buf(&mut buffer)).await?? {
            0 => return Ok(()),
            bytes => unacknowledged += bytes,
        }
        let mut receipts = vec![Receipt::Piece as u8; unacknowledged / PIECE_BYTES];
        unacknowledged %= PIECE_BYTES;
        // Part of a piece counts too, so that a slow link is not taken for a dead one.
        if Instant::now() >= receipt_due {
            receipts.push(Receipt::Alive as u8);
            receipt_due = Instant::now() + RECEIPT_EVERY;
        }
        timeout(SILENCE_MAX, stream.write_all(&receipts)).await??;
        while let Some((prefix, rest)) = buffer.split_first_chunk()
            && let Some(frame) = rest.get(..codec::frame_length(*prefix)?)
        {
            if let Some((group, packet)) = joiner.take(frame)? {
                deliver(group, packet);
            }
            buffer.advance(prefix.len() + frame.len());
        }
    }
}
