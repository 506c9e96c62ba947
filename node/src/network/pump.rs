//! Copies a connection's bytes both ways.

use std::{io, sync::Mutex, time::Duration};

use bocage_edge::PeerStream;
use bocage_task::lock;
use futures::future::try_join;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, split},
    time::{Instant, sleep_until},
};

use crate::traffic::{Direction, Meter};

/// A buffer starts small, and grows while reads fill it.
const BUFFER_BYTES: std::ops::Range<usize> = 2 << 10..64 << 10;
/// A connection that one side has closed ends after this long without a byte, because that side's loss would go unseen.
const HALF_CLOSED_IDLE_MAX: Duration = Duration::from_mins(5);

struct Pump<'a> {
    meter: Option<&'a Meter>,
    /// The last progress, and the time allowed until the next.
    idle: Mutex<(Instant, Duration)>,
}

/// Returns when both directions have ended, either has failed, or no byte has passed for `idle`.
/// The meter is that of the app on the `inner` side.
pub(super) async fn pump(inner: impl PeerStream, outer: impl PeerStream, meter: Option<&Meter>, idle: Duration) {
    let pump = Pump { meter, idle: Mutex::new((Instant::now(), idle)) };
    let ((from_inner, to_inner), (from_outer, to_outer)) = (split(inner), split(outer));
    let both = try_join(
        pump.copy(from_inner, to_outer, Direction::Sent),
        pump.copy(from_outer, to_inner, Direction::Received),
    );
    tokio::select! {
        _ = both => {}
        () = pump.until_idle() => {}
    }
}

impl Pump<'_> {
    /// A failed write is no error, because its peer may have sent an early answer.
    async fn copy(
        &self,
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
        way: Direction,
    ) -> io::Result<()> {
        let mut buffer = Vec::with_capacity(BUFFER_BYTES.start);
        loop {
            let length = from.read_buf(&mut buffer).await?;
            if length == 0 {
                let _ = to.shutdown().await;
                break;
            }
            if let Some(meter) = self.meter {
                meter.pass(way, length).await;
            }
            if to.write_all(&buffer).await.is_err() || to.flush().await.is_err() {
                break;
            }
            lock(&self.idle).0 = Instant::now();
            buffer.clear();
            buffer.reserve_exact((2 * length).min(BUFFER_BYTES.end));
            tokio::task::consume_budget().await;
        }
        let mut idle = lock(&self.idle);
        *idle = (Instant::now(), idle.1.min(HALF_CLOSED_IDLE_MAX));
        Ok(())
    }

    async fn until_idle(&self) {
        loop {
            let (last, allowed) = *lock(&self.idle);
            if last.elapsed() >= allowed {
                return;
            }
            sleep_until((last + allowed).min(Instant::now() + HALF_CLOSED_IDLE_MAX)).await;
        }
    }
}
