//! Holds a pod's traffic and timers while its volumes' lease has lapsed, so that a replaced writer serves nothing.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, select};
use socket2::SockRef;
use tokio::io::Interest;
use tokio::net::{TcpStream, UnixStream};
use tokio::time::sleep;

use super::meter::{Flow, Meter};
use crate::{Attached, wire};

const TICK: Duration = Duration::from_millis(50);

/// A pod without volumes always holds its lease.
#[derive(Clone)]
pub(crate) struct Lease(pub(crate) Option<Arc<dyn Attached>>);

impl Lease {
    pub(crate) fn can_lapse(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn is_held(&self) -> bool {
        self.0.as_ref().is_none_or(|volumes| volumes.is_leased())
    }

    pub(crate) fn end(&self) -> Option<Duration> {
        self.0.as_ref()?.lease_end()
    }

    /// Sends the end of the lease whenever it moves, until the writer is fenced.
    pub(crate) async fn publish(&self, client: &UnixStream) -> io::Result<()> {
        let Some(volumes) = &self.0 else { return Ok(()) };
        let (mut fenced, mut told) = (volumes.fenced(), None);
        while let Some(end) = volumes.lease_end() {
            if told.replace(end) != Some(end) {
                wire::send(client, &end, &[]).await?;
            }
            if tokio::time::timeout(TICK, &mut fenced).await.is_ok() {
                break;
            }
        }
        Ok(())
    }

    pub(crate) async fn held(&self) {
        while !self.is_held() {
            sleep(TICK).await;
        }
    }

    /// Counts only the time under the lease.
    pub(crate) async fn sleep(&self, mut left: Duration) {
        while !left.is_zero() {
            let step = if self.can_lapse() { left.min(TICK) } else { left };
            sleep(step).await;
            self.held().await;
            left = left.saturating_sub(step);
        }
    }

    pub(crate) async fn timeout<T>(&self, limit: Duration, future: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            output = future => Some(output),
            () = self.sleep(limit) => None,
        }
    }

    /// Gives up as soon as the lease lapses.
    pub(crate) async fn while_held<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        let lapsed = async {
            while self.is_held() {
                sleep(TICK).await;
            }
        };
        tokio::select! {
            output = future => self.is_held().then_some(output),
            () = lapsed => None,
        }
    }

    /// Copies both ways. If it fails or is dropped, both peers see a reset rather than a clean end.
    /// For a meter, `a` is the pod.
    pub(crate) async fn relay(&self, a: TcpStream, b: TcpStream, meter: Option<&Meter>) {
        for stream in [&a, &b] {
            let _ = stream.set_nodelay(true);
            reset_on_close(stream, true);
        }
        if self.copy_both(&a, &b, meter).await.unwrap_or(false) {
            reset_on_close(&a, false);
            reset_on_close(&b, false);
        }
    }

    async fn copy_both(&self, a: &TcpStream, b: &TcpStream, meter: Option<&Meter>) -> io::Result<bool> {
        let (forward, backward) =
            (pin!(self.copy(a, b, meter.map(|it| &it.sent))), pin!(self.copy(b, a, meter.map(|it| &it.received))));
        let (first, ended, second) = match select(forward, backward).await {
            Either::Left((first, second)) => (first?, a, second),
            Either::Right((first, second)) => (first?, b, second),
        };
        // Nothing reads the ended side now. Only a failed keepalive shows that its peer is gone.
        tokio::select! {
            biased;
            second = second => Ok(first && second?),
            _ = ended.ready(Interest::ERROR) => Ok(false),
        }
    }

    /// Whether all was delivered. A failed write is no error, because its peer may have sent an early answer.
    async fn copy(&self, from: &TcpStream, to: &TcpStream, flow: Option<&Flow>) -> io::Result<bool> {
        loop {
            from.readable().await?;
            // An idle connection holds no buffer.
            let mut buffer = Vec::with_capacity(32 << 10);
            match from.try_read_buf(&mut buffer) {
                Ok(0) => break,
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                _ => {}
            }
            if let Some(flow) = flow.filter(|_| !buffer.is_empty()) {
                flow.pass(buffer.len()).await;
            }
            if self.write(to, &buffer).await.is_err() {
                return Ok(false);
            }
            tokio::task::consume_budget().await;
        }
        self.held().await;
        Ok(SockRef::from(to).shutdown(std::net::Shutdown::Write).is_ok())
    }

    async fn write(&self, to: &TcpStream, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            to.writable().await?;
            self.held().await;
            match to.try_write(bytes) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => bytes = &bytes[written?..],
            }
        }
        Ok(())
    }
}

pub(crate) fn reset_on_close(stream: &TcpStream, reset: bool) {
    let _ = SockRef::from(stream).set_linger(reset.then_some(Duration::ZERO));
}
