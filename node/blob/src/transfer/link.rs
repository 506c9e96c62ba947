//! Framing, keepalives and timeouts. The two ends take turns, and the one whose turn it is sends keepalives.

use std::io;
use std::pin::pin;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::time::{Instant, timeout, timeout_at};

use crate::{Error, Result};

/// A transfer fails when nothing arrives for this long.
pub const STALL_MAX: Duration = Duration::from_secs(30);
/// Keepalives cannot prolong one turn beyond this. A full batch then needs about 5 kB/s.
const TURN_MAX: Duration = Duration::from_mins(30);
/// The longest wait for one operation on the local store.
const WORK_MAX: Duration = Duration::from_mins(5);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// The wait for the last frame's acknowledgement. Dropping a stream earlier can discard that frame.
const LINGER_MAX: Duration = Duration::from_secs(5);
const REASON_BYTES_MAX: usize = 1024;
const VERSION: u8 = 1;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kind {
    WantManifest = 1,
    WantChunks = 2,
    Data = 3,
    Done = 4,
    Failed = 5,
    Keepalive = 6,
}

impl Kind {
    const ALL: [Self; 6] =
        [Self::WantManifest, Self::WantChunks, Self::Data, Self::Done, Self::Failed, Self::Keepalive];

    pub(super) fn require(self, expected: Self) -> Result<()> {
        if self == expected { Ok(()) } else { Err(invalid(format!("expected a {expected:?} frame, got {self:?}"))) }
    }
}

/// A reusable buffer for a frame's body.
#[derive(Default)]
pub(super) struct Frame {
    buffer: Vec<u8>,
    length: usize,
}

impl Frame {
    pub(super) fn body(&self) -> &[u8] {
        &self.buffer[..self.length]
    }

    fn prepare(&mut self, length: usize) -> &mut [u8] {
        if self.buffer.len() < length {
            self.buffer = vec![0; length.next_power_of_two()];
        }
        self.length = length;
        &mut self.buffer[..length]
    }
}

pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

pub(super) struct Link<'a> {
    input: Input<'a>,
    output: Output<'a>,
}

impl<'a> Link<'a> {
    pub(super) fn new(stream: &'a mut (dyn Stream + 'a)) -> Self {
        let (read, write) = tokio::io::split(stream);
        Self { input: Input(read), output: Output { stream: write, sent: Instant::now() } }
    }

    /// Receives a frame of at most `limit` bytes.
    pub(super) async fn receive(&mut self, limit: usize, frame: &mut Frame) -> Result<Kind> {
        let header = self.input.header().await?;
        self.body(header, limit, frame).await
    }

    /// Sends a frame and receives the reply. Reading goes on meanwhile, because with large buffers on a slow path
    /// only the peer's keepalives show that the frame is moving.
    pub(super) async fn exchange(&mut self, kind: Kind, body: &[u8], limit: usize, reply: &mut Frame) -> Result<Kind> {
        let header = {
            let (mut sending, mut reading) = (pin!(self.output.send(kind, body)), pin!(self.input.header()));
            tokio::select! {
                // If sending failed, the peer's reason may still be there to read.
                sent = &mut sending => reading.await.or_else(|error| sent.and(Err(error)))?,
                header = &mut reading => {
                    let header = header?;
                    if header.0 != Kind::Failed {
                        within(STALL_MAX, sending).await?;
                    }
                    header
                }
            }
        };
        self.body(header, limit, reply).await
    }

    /// Waits for local work while sending keepalives.
    pub(super) async fn wait<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        self.output.keep_alive(within(WORK_MAX, work)).await
    }

    /// Sends the last frame. The outcome is already decided, so failures are ignored.
    pub(super) async fn conclude(&mut self, kind: Kind, body: &[u8]) {
        let _ = within(LINGER_MAX, self.exchange(kind, body, 0, &mut Frame::default())).await;
    }

    /// Answers the peer's last frame.
    pub(super) async fn acknowledge(&mut self) {
        let _ = within(LINGER_MAX, self.output.send(Kind::Done, &[])).await;
    }

    /// Tells the peer why the transfer failed, if it can still be reached.
    pub(super) async fn fail(&mut self, error: &Error) {
        let reason = match error {
            Error::Interrupted(_) | Error::Stalled => return,
            Error::Peer(_) => return self.acknowledge().await,
            // Local paths are of no use to another operator.
            Error::Io { action, cause, .. } => format!("cannot {action} blob data on disk: {cause}"),
            _ => error.to_string(),
        };
        self.conclude(Kind::Failed, &reason.as_bytes()[..reason.floor_char_boundary(REASON_BYTES_MAX)]).await;
    }

    async fn body(&mut self, (kind, length): (Kind, usize), limit: usize, frame: &mut Frame) -> Result<Kind> {
        let limit = if kind == Kind::Failed { REASON_BYTES_MAX } else { limit };
        if length > limit {
            return Err(invalid(format!("a {kind:?} frame has {length} bytes, but at most {limit} are allowed")));
        }
        let reading = within(TURN_MAX, self.input.fill(frame.prepare(length)));
        if kind == Kind::Failed {
            reading.await?;
            // The reason ends up in logs and terminals.
            let is_unsafe = |letter: char| letter.is_control() && letter != '\n';
            return Err(Error::Peer(String::from_utf8_lossy(frame.body()).replace(is_unsafe, " ")));
        }
        self.output.keep_alive(reading).await?;
        Ok(kind)
    }
}

struct Input<'a>(ReadHalf<&'a mut (dyn Stream + 'a)>);

impl Input<'_> {
    /// The kind and length of the next frame other than a keepalive.
    async fn header(&mut self) -> Result<(Kind, usize)> {
        let started = Instant::now();
        while started.elapsed() < TURN_MAX {
            let mut header = [0; 6];
            self.fill(&mut header).await?;
            let [version, code, length @ ..] = header;
            let Some(kind) = Kind::ALL.into_iter().find(|kind| version == VERSION && *kind as u8 == code) else {
                return Err(invalid(format!("frame {code} of version {version} is unknown\nUpgrade Bocage.")));
            };
            let header = (kind, u32::from_le_bytes(length) as usize);
            if header != (Kind::Keepalive, 0) {
                return Ok(header);
            }
        }
        Err(Error::Stalled)
    }

    async fn fill(&mut self, mut out: &mut [u8]) -> Result<()> {
        while !out.is_empty() {
            let read = timeout(STALL_MAX, self.0.read(out)).await.map_err(|_| Error::Stalled)?;
            match read.map_err(Error::Interrupted)? {
                0 => return Err(Error::Interrupted(io::Error::new(io::ErrorKind::UnexpectedEof, "the stream closed"))),
                count => out = &mut out[count..],
            }
        }
        Ok(())
    }
}

struct Output<'a> {
    stream: WriteHalf<&'a mut (dyn Stream + 'a)>,
    sent: Instant,
}

impl Output<'_> {
    async fn send(&mut self, kind: Kind, body: &[u8]) -> Result<()> {
        let mut header = [VERSION, kind as u8, 0, 0, 0, 0];
        header[2..].copy_from_slice(&u32::try_from(body.len()).expect("frames are bounded").to_le_bytes());
        self.stream.write_all(&header).await.map_err(Error::Interrupted)?;
        self.stream.write_all(body).await.map_err(Error::Interrupted)?;
        self.stream.flush().await.map_err(Error::Interrupted)?;
        self.sent = Instant::now();
        Ok(())
    }

    async fn keep_alive<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let mut work = pin!(work);
        loop {
            if let Ok(result) = timeout_at(self.sent + KEEPALIVE_INTERVAL, &mut work).await {
                return result;
            }
            // The work goes on while a keepalive is blocked: it may be draining the stream.
            let mut sending = pin!(within(STALL_MAX, self.send(Kind::Keepalive, &[])));
            tokio::select! {
                sent = &mut sending => sent?,
                result = &mut work => return sending.await.and(result),
            }
        }
    }
}

async fn within<T>(limit: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(limit, work).await.map_err(|_| Error::Stalled)?
}

fn invalid(reason: String) -> Error {
    Error::invalid("transfer", reason)
}
