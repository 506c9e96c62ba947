//! The runner's side of a holder.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::process::Stdio;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use tokio::io::Interest;
use tokio::net::UnixStream;
use tokio::net::unix::pipe;
use tokio::process::Child;

use super::{Call, Notes, Plan};
use crate::api::Context;
use crate::host::child;
use crate::net::filter::Filter;
use crate::{Error, Exec, Result, ScratchUse, wire};

pub(crate) const SIGKILL: u8 = 9;

/// Its calls are about one plan.
pub(crate) struct Holder {
    control: Arc<UnixStream>,
    plan: usize,
}

/// Dropping it kills the process and its group.
pub(crate) struct Process(UnixStream);

pub(crate) struct Pipes {
    pub(crate) stdin: pipe::Sender,
    pub(crate) stdout: pipe::Receiver,
    pub(crate) stderr: pipe::Receiver,
}

impl Holder {
    /// `pod` only labels the process for `ps`.
    pub(crate) async fn spawn(pod: &str, plan: &Plan) -> io::Result<(Self, Child)> {
        let (control, theirs) = pair()?;
        let mut command = child::role("pod");
        command.arg(pod).stdin(theirs).stderr(Stdio::inherit());
        Ok((Self { control: Arc::new(control), plan: plan.number }, child::spawn_as_init(command).await?))
    }

    pub(crate) async fn prepare(&self, plan: &Plan) -> Result<Notes> {
        wire::send(&self.control, plan, &[]).await.or_cannot("prepare the pod")?;
        wire::receive::<Result<Notes>>(&self.control).await.or_cannot("prepare the pod")?.0
    }

    /// The same holder, for a plan that is yet to be added.
    pub(crate) fn for_plan(&self, plan: &Plan) -> Self {
        Self { control: self.control.clone(), plan: plan.number }
    }

    pub(crate) async fn add(&self, plan: &Plan) -> Result<Notes> {
        Ok(self.call(Call::Add(Box::new(plan.clone()))).await?.1)
    }

    pub(crate) async fn remove(&self, staying: &Plan) -> Result<()> {
        self.call::<()>(Call::Remove { staying: staying.number }).await.map(drop)
    }

    pub(crate) async fn filter(&self, filter: Filter) -> Result<()> {
        self.call::<()>(Call::Filter(filter)).await.map(drop)
    }

    /// After [`Self::prepare`], the holder sends nothing more on its socket.
    pub(crate) async fn exited(&self) {
        let _ = wire::receive::<()>(&self.control).await;
    }

    /// Starts a container, or a command without a terminal in it.
    pub(crate) async fn run(&self, container: usize, exec: Option<Exec>) -> Result<(Process, Pipes)> {
        let (stream, (), fds) = self.call(Call::Run { container, exec }).await?;
        let [stdin, stdout, stderr] = exactly(fds)?;
        let pipes = Pipes {
            stdin: pipe::Sender::from_owned_fd(stdin).or_cannot("register a pipe")?,
            stdout: pipe::Receiver::from_owned_fd(stdout).or_cannot("register a pipe")?,
            stderr: pipe::Receiver::from_owned_fd(stderr).or_cannot("register a pipe")?,
        };
        Ok((Process(stream), pipes))
    }

    pub(crate) async fn run_in_terminal(&self, container: usize, exec: Exec) -> Result<(Process, OwnedFd)> {
        let (stream, (), fds) = self.call(Call::Run { container, exec: Some(exec) }).await?;
        let [terminal] = exactly(fds)?;
        Ok((Process(stream), terminal))
    }

    /// A service's redirected TCP, its redirected DNS, and its resolver's TCP and UDP sockets.
    pub(crate) async fn listeners(&self, service: usize) -> Result<[OwnedFd; 4]> {
        exactly(self.call::<()>(Call::Listeners { service }).await?.2)
    }

    /// Gives a service an IPv6 route, and returns the listener that its connections are redirected to.
    pub(crate) async fn link_ipv6(&self, service: usize) -> Result<[OwnedFd; 1]> {
        exactly(self.call::<()>(Call::LinkIpv6 { service }).await?.2)
    }

    /// Unconnected TCP sockets in the gateway's namespace.
    pub(crate) async fn sockets(&self) -> Result<[OwnedFd; wire::FDS_MAX]> {
        exactly(self.call::<()>(Call::Sockets).await?.2)
    }

    pub(crate) async fn listening(&self, service: usize) -> Result<Vec<SocketAddr>> {
        Ok(self.call(Call::Listening { service }).await?.1)
    }

    pub(crate) async fn listen_on_loopback(&self, service: usize, port: u16) -> Result<[OwnedFd; 1]> {
        exactly(self.call::<()>(Call::ListenOnLoopback { service, port }).await?.2)
    }

    /// Of the services that have written much.
    pub(crate) async fn scratch_use(&self) -> Result<BTreeMap<String, ScratchUse>> {
        Ok(self.call(Call::ScratchUse).await?.1)
    }

    /// The number of the device that holds the scratch space.
    pub(crate) async fn scratch_device(&self) -> Result<u64> {
        Ok(self.call(Call::ScratchDevice).await?.1)
    }

    async fn call<T: DeserializeOwned>(&self, call: Call) -> Result<(UnixStream, T, Vec<OwnedFd>)> {
        let exchange = async {
            let (stream, theirs) = pair()?;
            let theirs = [theirs];
            self.control.async_io(Interest::WRITABLE, || wire::send_some(self.control.as_fd(), &[0], &theirs)).await?;
            drop(theirs);
            wire::send(&stream, &(self.plan, call), &[]).await?;
            io::Result::Ok((wire::receive::<Result<T>>(&stream).await?, stream))
        };
        let ((reply, fds), stream) = exchange.await.or_cannot("reach the pod")?;
        Ok((stream, reply?, fds))
    }
}

impl Process {
    pub(crate) fn signal(&self, signal: u8) {
        // It fails only if the process is gone.
        let _ = wire::send_some(self.0.as_fd(), &[signal], &[]);
    }

    /// The exit status, or 128 plus the signal. Cancellation safe, but only the first result is meaningful.
    pub(crate) async fn wait(&self) -> u8 {
        let mut status = [128 + SIGKILL];
        let read = || wire::receive_some(self.0.as_fd(), &mut status, &mut Vec::new());
        let _ = self.0.async_io(Interest::READABLE, read).await;
        status[0]
    }
}

fn pair() -> io::Result<(UnixStream, OwnedFd)> {
    let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
    ours.set_nonblocking(true)?;
    Ok((UnixStream::from_std(ours)?, theirs.into()))
}

fn exactly<const N: usize>(fds: Vec<OwnedFd>) -> Result<[OwnedFd; N]> {
    fds.try_into().map_err(|_| Error::host("the runner has too many open files: raise its LimitNOFILE"))
}
