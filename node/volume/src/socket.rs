//! The protocol on the service's socket: one JSON call per connection, then its answer or its stream.
use std::{
    io::{self, Cursor, Read, Write},
    os::fd::{AsRawFd, OwnedFd},
    path::{Path, PathBuf},
    time::Duration,
};

use rustix::fs::{Mode, OFlags};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    sync::mpsc,
};

use crate::{Desired, GroupId, Guard, Node, Order, Position, Source, codec};

/// An archive travels in frames of about this size, and an empty frame ends it.
pub(crate) const CHUNK_BYTES: usize = 256 << 10;

#[derive(Serialize, Deserialize)]
pub(crate) enum Call {
    Configure(GroupId, Desired),
    /// The connection waits until the service needs a stream, and then receives the peer's identity.
    Dial,
    Accept(Node),
    List,
    Status(GroupId),
    Destroy(GroupId),
    DeleteVolume(GroupId, String),
    Snapshot(GroupId),
    DeleteSnapshot(GroupId, u64),
    Restore(GroupId, u64, Option<String>),
    /// Answered twice: before the archive and after it.
    Export(GroupId, String, Option<u64>),
    Import(GroupId, String),
    Condition(GroupId),
    ConfigureGuarded(GroupId, Desired, Box<Guard>),
    Authorise(GroupId, Order),
    /// Answered when there is one.
    Notice,
    Retained(GroupId),
    /// Answered like `Export`.
    ExportLocal(GroupId, String),
    Empty(GroupId, String),
    KeepHistory(GroupId, Duration),
    History(GroupId),
    RestoreAt(GroupId, u64, Option<String>),
    /// Answered like `Export`.
    ExportAt(GroupId, String, u64),
    /// Answered like `Export`, first with the span. So is `Changes`.
    Base(GroupId, Source),
    Changes(GroupId, Position),
    Load(GroupId, Option<u64>, Option<String>),
    Deleted(GroupId),
    UndeleteVolume(GroupId, String, String),
    PurgeVolume(GroupId, String),
    /// Answered like `Export`.
    ExportDeleted(GroupId, String),
    IsFetchingHistory(GroupId),
    WrittenBytes,
    SyncTotals,
    /// What the clocks of the node's peers show.
    PeersTime {
        time_ms: u64,
        is_majority: bool,
    },
}

/// A path to the socket that fits the 108 bytes of an address. It is valid while the descriptor is open.
pub(crate) fn shorten(socket: &Path) -> io::Result<(OwnedFd, PathBuf)> {
    let name = socket.file_name().ok_or(io::ErrorKind::InvalidFilename)?;
    let directory = rustix::fs::open(socket.with_file_name("."), OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
    let path = Path::new("/proc/self/fd").join(directory.as_raw_fd().to_string()).join(name);
    Ok((directory, path))
}

pub(crate) async fn read_frame(input: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut prefix = [0; 4];
    input.read_exact(&mut prefix).await?;
    let mut frame = vec![0; codec::frame_length(prefix)?];
    input.read_exact(&mut frame).await?;
    Ok(frame)
}

pub(crate) async fn write_frame(output: &mut (impl AsyncWrite + Unpin), frame: &[u8]) -> io::Result<()> {
    output.write_all_buf(&mut bytes::Buf::chain(&codec::frame_prefix(frame)?[..], frame)).await
}

pub(crate) async fn read_json<T: DeserializeOwned>(input: &mut (impl AsyncRead + Unpin)) -> io::Result<T> {
    Ok(serde_json::from_slice(&read_frame(input).await?)?)
}

pub(crate) async fn write_json(output: &mut (impl AsyncWrite + Unpin), value: &impl Serialize) -> io::Result<()> {
    write_frame(output, &serde_json::to_vec(value)?).await
}

/// Passes frames from a connection to a blocking thread. It fails unless an empty one marks the end.
pub(crate) struct Inflow {
    chunks: mpsc::Receiver<Vec<u8>>,
    current: Cursor<Vec<u8>>,
    ended: bool,
}

impl Inflow {
    pub(crate) fn new(chunks: mpsc::Receiver<Vec<u8>>) -> Self {
        Self { chunks, current: Cursor::default(), ended: false }
    }
}

impl Read for Inflow {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if !self.ended && self.current.position() == self.current.get_ref().len() as u64 {
            let chunk = self.chunks.blocking_recv().ok_or_else(|| io::Error::other("the upload was interrupted"))?;
            (self.ended, self.current) = (chunk.is_empty(), Cursor::new(chunk));
        }
        Read::read(&mut self.current, buffer)
    }
}

/// Passes bytes from a blocking thread to a connection.
pub(crate) struct Outflow(pub mpsc::Sender<Vec<u8>>);

impl Write for Outflow {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = &bytes[..bytes.len().min(CHUNK_BYTES)];
        if !chunk.is_empty() {
            self.0.blocking_send(chunk.to_vec()).or(Err(io::ErrorKind::BrokenPipe))?;
        }
        Ok(chunk.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
