//! Messages on unix sockets: a version, a length and JSON, with file descriptors attached to the first byte.
//!
//! Reads are exact, so raw bytes may follow a message.

use std::io::{self, IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream as BlockingStream;
use std::path::{Path, PathBuf};

use bocage_workload::{Digest, Layer};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::Interest;
use tokio::net::UnixStream;

use crate::host::sys;
use crate::{Exec, Launch, PodSpec};

/// Raise it for a change that an older peer would misread. A new request needs none: an older runner rejects it.
const VERSION: u8 = 1;
/// Fits the largest description and its secrets.
const MESSAGE_BYTES_MAX: usize = 32 << 20;
/// File descriptors in one message.
pub(crate) const FDS_MAX: usize = 16;

/// Starts the error for a request that the runner does not know. Released runners send it, so it cannot change.
pub(crate) const UNKNOWN_REQUEST: &str = "the runner cannot read the request";

/// From the daemon to the runner, one per connection. The reply is a `Result`.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Request {
    Info,
    MissingLayers { owner: String, digests: Vec<Digest> },
    ImportLayer { owner: String, layer: Layer },
    RetainLayers { keep: Vec<(String, Digest)> },
    EraseLayers { owner: String, keep: Vec<(String, Digest)> },
    Start(Launch),
    Resume(Launch),
    Rescue { launch: Launch, exec: Exec },
    Launch(PodSpec),
    Compare(PodSpec),
    LaunchRescue { spec: PodSpec, exec: Exec },
    Stop { pod: String },
    Kill { pod: String },
    List,
    ListNamed { prefix: String },
    Connect { pod: String, service: Option<String>, port: u16 },
    Accept { pod: String },
    AcceptHairpin { pod: String },
    AcceptPrivate { pod: String },
    ConnectOwn { pod: String, service: Option<String>, port: u16 },
    ConnectDirect { pod: String, service: Option<String>, port: u16 },
    FollowLease { pod: String },
    SetHostnames { pod: String, hostnames: Vec<String> },
    ScratchUse { pod: String },
    Meter { pod: String, bytes_per_second: Option<u64> },
    Logs { pod: String },
    Exec { pod: String, exec: Exec },
}

pub(crate) async fn send(stream: &UnixStream, message: &impl Serialize, mut fds: &[OwnedFd]) -> io::Result<()> {
    let bytes = encode(message)?;
    let mut sent = 0;
    while sent < bytes.len() {
        sent += stream.async_io(Interest::WRITABLE, || send_some(stream.as_fd(), &bytes[sent..], fds)).await?;
        fds = &[];
    }
    Ok(())
}

pub(crate) async fn receive<T: DeserializeOwned>(stream: &UnixStream) -> io::Result<(T, Vec<OwnedFd>)> {
    let (mut header, mut fds) = ([0; 5], Vec::new());
    fill(stream, &mut header, &mut fds).await?;
    let mut body = vec![0; body_length(header)?];
    fill(stream, &mut body, &mut fds).await?;
    Ok((serde_json::from_slice(&body)?, fds))
}

pub(crate) fn send_blocking(mut stream: &BlockingStream, message: &impl Serialize, fds: &[OwnedFd]) -> io::Result<()> {
    let bytes = encode(message)?;
    let sent = send_some(stream.as_fd(), &bytes, fds)?;
    stream.write_all(&bytes[sent..])
}

pub(crate) fn receive_blocking<T: DeserializeOwned>(mut stream: &BlockingStream) -> io::Result<T> {
    let mut header = [0; 5];
    stream.read_exact(&mut header)?;
    let mut body = vec![0; body_length(header)?];
    stream.read_exact(&mut body)?;
    Ok(serde_json::from_slice(&body)?)
}

fn encode(message: &impl Serialize) -> io::Result<Vec<u8>> {
    let body = serde_json::to_vec(message)?;
    let [a, b, c, d] = u32::try_from(body.len()).unwrap_or(u32::MAX).to_be_bytes();
    let header = [VERSION, a, b, c, d];
    body_length(header)?;
    Ok([&header[..], &body].concat())
}

fn body_length([version, length @ ..]: [u8; 5]) -> io::Result<usize> {
    if version != VERSION {
        return Err(io::Error::other(format!(
            "the peer speaks protocol version {version}, not {VERSION}: restart node and runner from the same binary"
        )));
    }
    let length = u32::from_be_bytes(length) as usize;
    if length > MESSAGE_BYTES_MAX {
        return Err(io::Error::other(format!("a message exceeds {MESSAGE_BYTES_MAX} bytes")));
    }
    Ok(length)
}

async fn fill(stream: &UnixStream, buffer: &mut [u8], fds: &mut Vec<OwnedFd>) -> io::Result<()> {
    let mut done = 0;
    while done < buffer.len() {
        done += stream.async_io(Interest::READABLE, || receive_some(stream.as_fd(), &mut buffer[done..], fds)).await?;
    }
    Ok(())
}

pub(crate) fn send_some(socket: BorrowedFd<'_>, bytes: &[u8], fds: &[OwnedFd]) -> io::Result<usize> {
    let fds: Vec<_> = fds.iter().map(AsFd::as_fd).collect();
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(FDS_MAX))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    assert!(fds.is_empty() || control.push(SendAncillaryMessage::ScmRights(&fds)), "the descriptors fit a message");
    Ok(rustix::net::sendmsg(socket, &[IoSlice::new(bytes)], &mut control, SendFlags::NOSIGNAL)?)
}

/// The end of the stream is an error.
pub(crate) fn receive_some(socket: BorrowedFd<'_>, buffer: &mut [u8], fds: &mut Vec<OwnedFd>) -> io::Result<usize> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(FDS_MAX))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let received = rustix::net::recvmsg(socket, &mut [IoSliceMut::new(buffer)], &mut control, RecvFlags::CMSG_CLOEXEC)?;
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(rights) = message {
            fds.extend(rights);
        }
    }
    fds.truncate(FDS_MAX);
    if received.bytes == 0 {
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the connection was closed"));
    }
    Ok(received.bytes)
}

/// A name for a socket that fits the kernel's 108 bytes, however deep its directory is.
pub(crate) struct ShortPath {
    path: PathBuf,
    _directory: Option<OwnedFd>,
}

impl ShortPath {
    pub(crate) fn new(path: &Path) -> io::Result<Self> {
        match (path.parent(), path.file_name()) {
            (Some(parent), Some(name)) if path.as_os_str().len() >= 108 => {
                let directory = sys::open_directory(parent)?;
                Ok(Self { path: sys::path_of(&directory).join(name), _directory: Some(directory) })
            }
            _ => Ok(Self { path: path.into(), _directory: None }),
        }
    }
}

impl AsRef<Path> for ShortPath {
    fn as_ref(&self) -> &Path {
        &self.path
    }
}
