//! An `exec` session: frames on one side, a process's pipes or terminal on the other.

use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;

use bocage_workload::internal::exec_arguments;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::termios::{Winsize, tcsetwinsize};
use tokio::io::{AsyncWriteExt, Interest, Ready};
use tokio::net::UnixStream;
use tokio::net::unix::{ReadHalf, WriteHalf, pipe};
use tokio::sync::{Mutex, SemaphorePermit};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::Sandbox;
use crate::api::Context;
use crate::exec::{Frame, PAYLOAD_BYTES_MAX};
use crate::holder::handle::Process;
use crate::net::lease::Lease;
use crate::{Error, Exec, Result, ServiceState};

/// Concurrent sessions in one pod.
pub(super) const SESSIONS_MAX: usize = 32;
/// After the command's exit, its background children may keep the pipes open. They get this long.
const LINGER: Duration = Duration::from_millis(200);
/// A pipe's largest capacity, and so the most that a command can have left in it.
const LINGER_BYTES_MAX: u64 = 1 << 20;
const CONTROL_D: u8 = 4;

type Output = (pipe::Receiver, fn(Vec<u8>) -> Frame);

pub(crate) struct Session<'a> {
    lease: &'a Lease,
    process: Process,
    stdin: pipe::Sender,
    outputs: Vec<Output>,
    terminal: bool,
    _permit: SemaphorePermit<'a>,
}

impl<'a> Session<'a> {
    pub(crate) async fn open(sandbox: &'a Sandbox, exec: Exec) -> Result<Self> {
        let app = &sandbox.plan.launch.app;
        let service = match exec.service.as_ref().or(app.ingress.as_ref().map(|it| &it.service)) {
            Some(name) => sandbox.index_of(name)?,
            None if app.services.len() == 1 => 0,
            None => return Err(sandbox.choose_service("the app has several services")),
        };
        let busy = |_| Error::app(format!("the instance already has {SESSIONS_MAX} exec sessions\nClose one first."));
        let permit = sandbox.sessions.try_acquire().map_err(busy)?;
        sandbox.lease.held().await;
        let super::Progress { name, state, .. } = sandbox.pod.progress(service);
        if !sandbox.plan.is_rescue && !matches!(state, ServiceState::Starting | ServiceState::Running) {
            return Err(Error::app(format!("service {name:?} is not running ({state})\nSee `bocage logs` for why.")));
        }
        let exec = Exec { command: exec_arguments(&app.services[service], &exec.command), ..exec };
        let terminal = exec.tty.is_some();
        let (process, stdin, outputs): (_, _, Vec<Output>) = if terminal {
            let (process, master) = sandbox.holder.run_in_terminal(service, exec).await?;
            let (stdin, stdout) = split_terminal(master).or_cannot("register a terminal")?;
            (process, stdin, vec![(stdout, Frame::Stdout)])
        } else {
            let (process, pipes) = sandbox.holder.run(service, Some(exec)).await?;
            (process, pipes.stdin, vec![(pipes.stdout, Frame::Stdout), (pipes.stderr, Frame::Stderr)])
        };
        Ok(Self { lease: &sandbox.lease, process, stdin, outputs, terminal, _permit: permit })
    }

    /// Returns the exit status, unless the client leaves or sends an invalid frame, which kills the command.
    pub(crate) async fn serve(self, client: &mut UnixStream) -> Option<u8> {
        let (mut reader, writer) = client.split();
        let sink = Sink { writer: Mutex::new(writer), lease: self.lease, exited: CancellationToken::new() };
        let output = async {
            let exit = async {
                let _exited = sink.exited.clone().drop_guard();
                Ok(self.process.wait().await)
            };
            let pumps = futures::future::try_join_all(self.outputs.into_iter().map(|output| sink.pump(output)));
            let (status, _) = tokio::try_join!(exit, pumps)?;
            self.lease.held().await;
            io::Result::Ok(status)
        };
        tokio::select! {
            _ = feed(&mut reader, self.stdin, self.terminal, self.lease) => None,
            status = output => status.ok(),
        }
    }
}

pub(crate) async fn send_exit(client: &mut UnixStream, status: u8) -> io::Result<()> {
    Frame::Exit(status.into()).write(client).await?;
    client.shutdown().await?;
    // A client that is still sending would see its write fail before it has read the exit status.
    timeout(Duration::from_secs(5), tokio::io::copy(client, &mut tokio::io::sink())).await?.map(drop)
}

/// A terminal's master side reads and writes like a pipe.
fn split_terminal(master: OwnedFd) -> io::Result<(pipe::Sender, pipe::Receiver)> {
    rustix::io::ioctl_fionbio(&master, true)?;
    Ok((pipe::Sender::from_owned_fd_unchecked(master.try_clone()?)?, pipe::Receiver::from_owned_fd_unchecked(master)?))
}

async fn feed(client: &mut ReadHalf<'_>, stdin: pipe::Sender, terminal: bool, lease: &Lease) -> io::Result<()> {
    let mut stdin = Some(stdin);
    while let Some(frame) = Frame::read(client).await? {
        lease.held().await;
        let Some(pipe) = &mut stdin else { continue };
        let data = match frame {
            Frame::Stdin(data) => data,
            Frame::CloseStdin if terminal => vec![CONTROL_D],
            Frame::CloseStdin => {
                stdin = None;
                continue;
            }
            Frame::Resize(columns, rows) => {
                let _ = tcsetwinsize(pipe, Winsize { ws_col: columns, ws_row: rows, ws_xpixel: 0, ws_ypixel: 0 });
                continue;
            }
            Frame::Stdout(_) | Frame::Stderr(_) | Frame::Exit(_) => return Err(io::ErrorKind::InvalidData.into()),
        };
        tokio::select! {
            // A command need not read its input.
            _ = write(pipe, &data) => {}
            () = hung_up(client.as_ref()) => break,
        }
    }
    Ok(())
}

/// Notices a closed connection behind unread frames.
async fn hung_up(client: &UnixStream) {
    loop {
        sleep(Duration::from_secs(1)).await;
        if poll(&mut [PollFd::new(client, PollFlags::RDHUP)], Some(&Timespec::default())) == Ok(1) {
            return;
        }
    }
}

struct Sink<'a> {
    writer: Mutex<WriteHalf<'a>>,
    lease: &'a Lease,
    exited: CancellationToken,
}

impl Sink<'_> {
    async fn send(&self, frame: Frame) -> io::Result<()> {
        let mut writer = self.writer.lock().await;
        self.lease.held().await;
        frame.write(&mut *writer).await
    }

    async fn pump(&self, (pipe, frame): Output) -> io::Result<()> {
        let (mut buffer, mut left) = (vec![0; PAYLOAD_BYTES_MAX], LINGER_BYTES_MAX);
        let mut deadline = None;
        while left > 0 {
            let read = if let Some(deadline) = deadline {
                // What is already in the pipe is read even after the deadline, so a slow client loses nothing.
                let Ok(read) = tokio::time::timeout_at(deadline, read(&pipe, &mut buffer)).await else { break };
                left = left.saturating_sub(read as u64);
                read
            } else if let Some(read) = self.exited.run_until_cancelled(read(&pipe, &mut buffer)).await {
                read
            } else {
                deadline = Some(tokio::time::Instant::now() + LINGER);
                continue;
            };
            if read == 0 {
                break;
            }
            self.send(frame(buffer[..read].into())).await?;
        }
        Ok(())
    }
}

/// 0 at the end, which a terminal reports as an error. `AsyncRead` takes a short read to mean that nothing is left,
/// which does not hold for a terminal.
async fn read(pipe: &pipe::Receiver, buffer: &mut [u8]) -> usize {
    loop {
        match pipe.try_read(buffer) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            read => return read.unwrap_or(0),
        }
        // A hang-up stays ready for ever, even if the terminal is opened again.
        if pipe.ready(Interest::READABLE).await.map_or(true, Ready::is_read_closed) {
            return pipe.try_read(buffer).unwrap_or(0);
        }
    }
}

/// `write_all` would spin on a full terminal that has hung up.
async fn write(pipe: &pipe::Sender, mut data: &[u8]) -> io::Result<()> {
    while !data.is_empty() && !pipe.ready(Interest::WRITABLE).await?.is_write_closed() {
        match pipe.try_write(data) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            written => data = &data[written?..],
        }
    }
    Ok(())
}
