//! Connections to a pod that bypass the runner even if it has volumes. The daemon then checks their lease itself.
//!
//! The runner sends the lease's end on the machine's clock, so it lapses in time even if the runner hangs.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::future::BoxFuture;
use rustix::time::{ClockId, clock_gettime};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::{Mutex, watch};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use crate::api::Context as _;
use crate::wire::{self, Request};
use crate::{Client, Error, ErrorKind, Result};

/// On `CLOCK_BOOTTIME`. The channel closes when the lease is gone for good.
type LeaseEnd = watch::Receiver<Duration>;

/// Opens connections to one pod. It follows the lease only while one of them is open.
pub struct Direct {
    client: Client,
    pod: String,
    lease: Mutex<Weak<LeaseEnd>>,
    closed: CancellationToken,
}

/// Reads and writes wait while the lease has lapsed, and fail once the pod is fenced or its runner is gone.
pub struct DirectStream {
    stream: TcpStream,
    reads: Gate,
    writes: Gate,
    /// Ends a read that waits for a pod whose volumes hang. `None` without a lease.
    closed: Option<Pin<Box<WaitForCancellationFutureOwned>>>,
}

struct Gate {
    lease: Option<Arc<LeaseEnd>>,
    renewed: Option<BoxFuture<'static, ()>>,
}

impl Direct {
    #[must_use]
    pub fn new(client: Client, pod: String) -> Self {
        Self { client, pod, lease: Mutex::default(), closed: CancellationToken::new() }
    }

    /// Fails all attempts to connect, and the connections that obey a lease, without the runner's help.
    #[doc(hidden)]
    pub fn close(&self) {
        self.closed.cancel();
    }

    /// As [`Client::connect`], which it falls back to with an older runner.
    pub async fn connect(&self, service: Option<&str>, port: u16) -> Result<DirectStream> {
        let opened = self.closed.run_until_cancelled(self.open(service, port)).await;
        opened.unwrap_or_else(|| Err(Error::new(ErrorKind::NotFound, "the pod is stopping")))
    }

    async fn open(&self, service: Option<&str>, port: u16) -> Result<DirectStream> {
        let request = Request::ConnectDirect { pod: self.pod.clone(), service: service.map(Into::into), port };
        let (stream, has_lease) = match self.client.addressed_socket(request).await {
            Err(error) if error.message.starts_with(wire::UNKNOWN_REQUEST) => {
                (self.client.connect(&self.pod, service, port).await?, false)
            }
            result => result?,
        };
        stream.set_nodelay(true).or_cannot("configure a socket")?;
        let lease = if has_lease { Some(self.lease().await?) } else { None };
        let gate = || Gate { lease: lease.clone(), renewed: None };
        let closed = has_lease.then(|| Box::pin(self.closed.clone().cancelled_owned()));
        Ok(DirectStream { stream, reads: gate(), writes: gate(), closed })
    }

    async fn lease(&self) -> Result<Arc<LeaseEnd>> {
        let mut followed = self.lease.lock().await;
        if let Some(lease) = followed.upgrade().filter(|it| it.has_changed().is_ok()) {
            return Ok(lease);
        }
        let runner = self.client.open(Request::FollowLease { pod: self.pod.clone() }).await?;
        let (sender, lease) = watch::channel(wire::receive(&runner).await.or_cannot("read the volumes' lease")?.0);
        let closed = self.closed.clone();
        tokio::spawn(async move {
            let follow = async {
                while let Ok((end, _)) = wire::receive(&runner).await {
                    sender.send_replace(end);
                }
            };
            tokio::select! { () = follow => {}, () = sender.closed() => {}, () = closed.cancelled() => {} }
        });
        let lease = Arc::new(lease);
        *followed = Arc::downgrade(&lease);
        Ok(lease)
    }
}

impl Gate {
    fn poll_open(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(lease) = &self.lease else { return Poll::Ready(Ok(())) };
        while lease.has_changed().is_ok() {
            if is_ahead(&lease.borrow()) {
                return Poll::Ready(Ok(()));
            }
            let renewed = self.renewed.get_or_insert_with(|| {
                let mut lease = LeaseEnd::clone(lease);
                Box::pin(async move { drop(lease.wait_for(is_ahead).await) })
            });
            ready!(renewed.as_mut().poll(cx));
            self.renewed = None;
        }
        Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()))
    }
}

fn is_ahead(end: &Duration) -> bool {
    Duration::try_from(clock_gettime(ClockId::Boottime)).is_ok_and(|now| now < *end)
}

impl AsyncRead for DirectStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        ready!(self.reads.poll_open(cx))?;
        let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
        if read.is_pending() && self.closed.as_mut().is_some_and(|closed| closed.as_mut().poll(cx).is_ready()) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        read
    }
}

impl AsyncWrite for DirectStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.writes.poll_open(cx))?;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.writes.poll_open(cx))?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
