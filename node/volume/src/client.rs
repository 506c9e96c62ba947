//! The daemon's side of the service's socket. Each call uses a connection of its own.
use std::{
    io,
    path::PathBuf,
    pin::Pin,
    task::{Context, Poll},
};

use futures::TryStreamExt;
use serde::de::DeserializeOwned;
use tokio::{
    io::{AsyncRead, AsyncReadExt, ReadBuf},
    net::UnixStream,
};
use tokio_util::compat::FuturesAsyncReadCompatExt;

use crate::{
    Condition, Desired, Error, GroupId, Node, Result, Snapshot, Status,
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

    /// Deletes this node's replica, if it has one, and fences its attachment.
    pub async fn destroy(&self, group: GroupId) -> Result<()> {
        self.call(Call::Destroy(group)).await
    }

    /// Deletes a volume that is not listed, and fences a writer that still mounts it. Snapshots keep their copies.
    pub async fn delete_volume(&self, group: GroupId, volume: &str) -> Result<()> {
        self.call(Call::DeleteVolume(group, volume.into())).await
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

    async fn download(&self, call: Call) -> Result<Export> {
        let mut stream = self.open(call).await?;
        answer::<()>(&mut stream).await?;
        let chunks = futures::stream::try_unfold(stream, |mut stream| async move {
            let chunk = socket::read_frame(&mut stream).await?;
            if chunk.is_empty() {
                answer::<()>(&mut stream).await?;
                return io::Result::Ok(None);
            }
            Ok(Some((chunk, stream)))
        });
        Ok(Export(Box::pin(Box::pin(chunks).into_async_read().compat())))
    }

    /// Replaces the volume with a tar archive, atomically, and stops the writer. Returns the safety snapshot.
    pub async fn import(&self, group: GroupId, volume: &str, archive: impl AsyncRead) -> Result<Snapshot> {
        let mut stream = self.open(Call::Import(group, volume.into())).await?;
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

    async fn call<T: DeserializeOwned>(&self, call: Call) -> Result<T> {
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

/// A tar archive. If it is cut short, reading fails instead of reaching the end.
pub struct Export(Pin<Box<dyn AsyncRead + Send>>);

impl AsyncRead for Export {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.0.as_mut().poll_read(context, buf)
    }
}
