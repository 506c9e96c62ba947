//! The daemon's side of the service's socket. Each call uses a connection of its own.
use std::{
    io,
    path::PathBuf,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use futures::TryStreamExt;
use serde::de::DeserializeOwned;
use tokio::{
    io::{AsyncRead, AsyncReadExt, ReadBuf},
    net::UnixStream,
};
use tokio_util::compat::FuturesAsyncReadCompatExt;

use crate::{
    Condition, DeletedVolume, Desired, Error, GroupId, Guard, History, Node, Notice, Order, Position, Result, Snapshot,
    Source, Span, Status,
    socket::{self, CHUNK_BYTES, Call},
};

/// Controls a [`Service`](crate::Service) in another process.
#[derive(Clone, Debug)]
pub struct Client {
    socket: PathBuf,
}

impl Client {
    /// Connects on each call, so the service need not be running yet.
    pub fn new(socket: impl Into<PathBuf>) -> Self {
        Self { socket: socket.into() }
    }

    /// Creates or updates a group. Idempotent, and durable on return.
    pub async fn configure(&self, group: GroupId, desired: Desired) -> Result<()> {
        self.call(Call::Configure(group, desired)).await
    }

    /// Like [`Client::configure`], for a replica that does not trust its peers. Once all are configured so, each call
    /// that replaces or deletes data needs an order. A service that lacks this call gives [`Error::Invalid`].
    pub async fn configure_guarded(&self, group: GroupId, desired: Desired, guard: Guard) -> Result<()> {
        self.call(Call::ConfigureGuarded(group, desired, Box::new(guard))).await
    }

    /// Passes on an order whose warrant the caller has verified. It permits one call, at the node that it names.
    /// An order to delete a retained snapshot takes effect at once.
    pub async fn authorise(&self, group: GroupId, order: Order) -> Result<()> {
        self.call(Call::Authorise(group, order)).await
    }

    /// Waits for the next notice of any group.
    pub async fn notice(&self) -> Result<(GroupId, Notice)> {
        self.call(Call::Notice).await
    }

    /// The snapshots that this replica keeps although the group no longer lists them, oldest first. They can be
    /// restored and exported like any other.
    pub async fn retained(&self, group: GroupId) -> Result<Vec<Snapshot>> {
        self.call(Call::Retained(group)).await
    }

    /// The streams that the service wants carried to other nodes.
    #[must_use]
    pub fn dials(&self) -> Dials {
        Dials { client: self.clone(), parked: None, node: Vec::new() }
    }

    /// The local end for a stream that the authenticated node `from` has dialled.
    pub async fn accept(&self, from: Node) -> io::Result<UnixStream> {
        Ok(self.open(Call::Accept(from)).await?)
    }

    pub async fn list(&self) -> Result<Vec<Status>> {
        self.call(Call::List).await
    }

    /// Fails with [`Error::NotFound`] if this node has no replica.
    pub async fn status(&self, group: GroupId) -> Result<Status> {
        self.call(Call::Status(group)).await
    }

    /// Never waits for the replica or its disk. Fails with [`Error::NotFound`] if this node has no replica,
    /// [`Error::Unavailable`] while the replica first opens, and [`Error::Invalid`] if the runner lacks this call.
    pub async fn condition(&self, group: GroupId) -> Result<Condition> {
        self.call(Call::Condition(group)).await
    }

    /// Deletes all that this node holds of the group, and fences its attachment. Durable on return.
    pub async fn destroy(&self, group: GroupId) -> Result<()> {
        self.call(Call::Destroy(group)).await
    }

    /// Moves a volume that is not listed to the trash for seven days, and fences a writer that still mounts it.
    /// A log before version 3 has no trash, so a safety snapshot keeps the data.
    pub async fn delete_volume(&self, group: GroupId, volume: &str) -> Result<()> {
        self.call(Call::DeleteVolume(group, volume.into())).await
    }

    /// The trash as this replica knows it, oldest first. A name can occur more than once.
    pub async fn deleted(&self, group: GroupId) -> Result<Vec<DeletedVolume>> {
        self.call(Call::Deleted(group)).await
    }

    /// Moves the last deleted volume of this name in place of the listed volume `into`. Returns the safety snapshot.
    pub async fn undelete_volume(&self, group: GroupId, name: &str, into: &str) -> Result<Snapshot> {
        self.call(Call::UndeleteVolume(group, name.into(), into.into())).await
    }

    /// Erases the deleted and unlisted volumes of this name. Snapshots and history keep their copies until they expire.
    pub async fn purge_volume(&self, group: GroupId, name: &str) -> Result<()> {
        self.call(Call::PurgeVolume(group, name.into())).await
    }

    /// Sets how much history this replica keeps. Idempotent, and durable on return. A shorter window, or zero for
    /// none, takes effect once the longer one has passed.
    pub async fn keep_history(&self, group: GroupId, window: Duration) -> Result<()> {
        self.call(Call::KeepHistory(group, window)).await
    }

    /// Needs no quorum.
    pub async fn history(&self, group: GroupId) -> Result<History> {
        self.call(Call::History(group)).await
    }

    /// Like [`Client::restore`], to a time in this replica's history. Any other time gives [`Error::NotFound`].
    pub async fn restore_at(&self, group: GroupId, at_ms: u64, volume: Option<&str>) -> Result<Snapshot> {
        self.call(Call::RestoreAt(group, at_ms, volume.map(Into::into))).await
    }

    /// A tar archive of the volume at a time in this replica's history.
    pub async fn export_at(&self, group: GroupId, volume: &str, at_ms: u64) -> Result<Export> {
        self.download(Call::ExportAt(group, volume.into(), at_ms)).await
    }

    /// One crash-consistent, portable stream of all listed volumes.
    pub async fn base(&self, group: GroupId, source: Source) -> Result<(Span, Export)> {
        self.stream(Call::Base(group, source)).await
    }

    /// The changes since a position, up to about 256 MiB. It needs a quorum, and fails with [`Error::NotFound`] if
    /// the chain ends there or this replica's history lacks the position.
    pub async fn changes(&self, group: GroupId, after: Position) -> Result<(Span, Export)> {
        self.stream(Call::Changes(group, after)).await
    }

    /// Like [`Client::import`], from a base, any change streams and [`REPLAY_END`](crate::REPLAY_END). It replaces one
    /// volume, or all that both the replay and the group list. The replay must cover `until_ms`, if that is given.
    pub async fn load(
        &self,
        group: GroupId,
        replay: impl AsyncRead,
        until_ms: Option<u64>,
        volume: Option<&str>,
    ) -> Result<Snapshot> {
        self.upload(Call::Load(group, until_ms, volume.map(Into::into)), replay).await
    }

    /// Returns when a quorum holds the new snapshot. It stays until it is deleted.
    pub async fn snapshot(&self, group: GroupId) -> Result<Snapshot> {
        self.call(Call::Snapshot(group)).await
    }

    pub async fn delete_snapshot(&self, group: GroupId, snapshot: u64) -> Result<()> {
        self.call(Call::DeleteSnapshot(group, snapshot)).await
    }

    /// Replaces one volume, or all in the snapshot, and stops the writer. Returns the safety snapshot.
    /// Dropping the future cancels it, as it does an import.
    pub async fn restore(&self, group: GroupId, snapshot: u64, volume: Option<&str>) -> Result<Snapshot> {
        self.call(Call::Restore(group, snapshot, volume.map(Into::into))).await
    }

    /// A tar archive of the volume as it is now, or as it was in a snapshot.
    pub async fn export(&self, group: GroupId, volume: &str, snapshot: Option<u64>) -> Result<Export> {
        self.download(Call::Export(group, volume.into(), snapshot)).await
    }

    /// A tar archive of this node's own copy, which may be stale. It needs no quorum, and writes nothing to the disk.
    pub async fn export_local(&self, group: GroupId, volume: &str) -> Result<Export> {
        self.download(Call::ExportLocal(group, volume.into())).await
    }

    pub(crate) async fn download(&self, call: Call) -> Result<Export> {
        self.stream(call).await.map(|((), export)| export)
    }

    async fn stream<T: DeserializeOwned>(&self, call: Call) -> Result<(T, Export)> {
        let mut stream = self.open(call).await?;
        let description = answer(&mut stream).await?;
        let chunks = futures::stream::try_unfold(stream, |mut stream| async move {
            let chunk = socket::read_frame(&mut stream).await?;
            if chunk.is_empty() {
                answer::<()>(&mut stream).await?;
                return io::Result::Ok(None);
            }
            Ok(Some((chunk, stream)))
        });
        Ok((description, Export(Box::pin(Box::pin(chunks).into_async_read().compat()))))
    }

    /// Replaces the volume with a tar archive, atomically, and stops the writer. Returns the safety snapshot.
    pub async fn import(&self, group: GroupId, volume: &str, archive: impl AsyncRead) -> Result<Snapshot> {
        self.upload(Call::Import(group, volume.into()), archive).await
    }

    async fn upload(&self, call: Call, archive: impl AsyncRead) -> Result<Snapshot> {
        let mut stream = self.open(call).await?;
        let (mut reader, mut writer) = stream.split();
        let upload = async {
            let mut archive = std::pin::pin!(archive);
            let mut chunk = vec![0; CHUNK_BYTES];
            loop {
                let length = archive.read(&mut chunk).await?;
                // A service that stops reading gives its reason in the answer.
                if socket::write_frame(&mut writer, &chunk[..length]).await.is_err() || length == 0 {
                    return Ok(());
                }
            }
        };
        Ok(tokio::try_join!(upload, answer(&mut reader))?.1)
    }

    /// Like an import of nothing, but the volume then counts as new. Returns the safety snapshot.
    pub async fn empty(&self, group: GroupId, volume: &str) -> Result<Snapshot> {
        self.call(Call::Empty(group, volume.into())).await
    }

    pub(crate) async fn call<T: DeserializeOwned>(&self, call: Call) -> Result<T> {
        answer(&mut self.open(call).await?).await
    }

    async fn open(&self, call: Call) -> Result<UnixStream> {
        let connect = async {
            let (_directory, path) = socket::shorten(&self.socket)?;
            let mut stream = UnixStream::connect(path).await?;
            socket::write_json(&mut stream, &call).await?;
            io::Result::Ok(stream)
        };
        connect.await.map_err(|error| {
            Error::Unavailable(format!("cannot reach the volume service at {}: {error}", self.socket.display()))
        })
    }
}

async fn answer<T: DeserializeOwned>(stream: &mut (impl AsyncRead + Unpin)) -> Result<T> {
    let answer = socket::read_json(stream).await;
    answer.map_err(|error| Error::Unavailable(format!("the volume service did not answer: {error}")))?
}

/// The service's requests for streams to its peers.
#[derive(Debug)]
pub struct Dials {
    client: Client,
    /// Becomes the next stream once the service has written a node's identity to it.
    parked: Option<UnixStream>,
    node: Vec<u8>,
}

impl Dials {
    /// Pipe the stream to [`Client::accept`] on that node, or drop it. Cancel-safe. After an error, which means that
    /// the service is down, pause and call again.
    pub async fn next(&mut self) -> io::Result<(Node, UnixStream)> {
        loop {
            let Some(stream) = &mut self.parked else {
                self.node.clear();
                self.parked = Some(self.client.open(Call::Dial).await?);
                continue;
            };
            let missing = (size_of::<Node>() - self.node.len()) as u64;
            if !matches!(stream.take(missing).read_buf(&mut self.node).await, Ok(1..)) {
                self.parked = None;
                return Err(io::Error::new(io::ErrorKind::ConnectionReset, "the volume service has stopped"));
            }
            if let Ok(node) = self.node[..].try_into()
                && let Some(stream) = self.parked.take()
            {
                return Ok((Node(node), stream));
            }
        }
    }
}

/// A tar archive, a base or a change stream. If it is cut short, reading fails instead of reaching the end.
pub struct Export(Pin<Box<dyn AsyncRead + Send>>);

impl AsyncRead for Export {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.0.as_mut().poll_read(context, buf)
    }
}
