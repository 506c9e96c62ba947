//! Counts and throttles a pod's outbound connections.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bocage_task::pace::Pace;

use crate::OutboundBytes;

#[derive(Default)]
pub(crate) struct Meter {
    pub(super) sent: Flow,
    pub(super) received: Flow,
}

/// One direction of all connections.
#[derive(Default)]
pub(super) struct Flow {
    pace: Pace,
    bytes: AtomicU64,
    throttled: AtomicU64,
}

impl Meter {
    /// Sets the rate, and returns the bytes since the last call.
    pub(crate) fn read(&self, bytes_per_second: Option<u64>) -> OutboundBytes {
        let [sent, received] = [&self.sent, &self.received].map(|flow| {
            flow.pace.set(bytes_per_second);
            (flow.bytes.swap(0, Relaxed), flow.throttled.swap(0, Relaxed))
        });
        OutboundBytes { sent: sent.0, received: received.0, throttled: sent.1 + received.1 }
    }
}

impl Flow {
    pub(super) async fn pass(&self, bytes: usize) {
        if self.pace.pass(bytes).await {
            self.throttled.fetch_add(bytes as u64, Relaxed);
        }
        self.bytes.fetch_add(bytes as u64, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::net::lease::Lease;

    async fn peer(sends: &[u8]) -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut far = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        far.write_all(sends).await.unwrap();
        far.shutdown().await.unwrap();
        (far, listener.accept().await.unwrap().0)
    }

    #[tokio::test]
    async fn each_direction_is_counted_once_and_throttled_above_its_burst() {
        let ((mut pod, inside), (_server, outside), meter) =
            (peer(b"ask").await, peer(&[0; 1_100]).await, Meter::default());
        meter.read(Some(4_000));
        Lease(None).relay(inside, outside, Some(&meter)).await;
        assert_eq!(pod.read_to_end(&mut Vec::new()).await.unwrap(), 1_100);
        assert_eq!(meter.read(None), OutboundBytes { sent: 3, received: 1_100, throttled: 1_100 });
        assert_eq!(meter.read(None), OutboundBytes::default());
    }
}
