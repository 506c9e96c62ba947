//! Hands a pod's connections to its attached bucket over to the daemon. The runner itself connects to nothing.

use std::{
    net::{Ipv4Addr, SocketAddrV4},
    os::fd::OwnedFd,
    time::Duration,
};

use tokio::{
    net::TcpStream,
    sync::{Mutex, mpsc},
};

use crate::{Result, api::Context, pod::Sandbox};

pub use bocage_formats::bucket::BUCKET_HOST;

/// Outside the pod's subnet, so that connections to it are redirected like outbound ones.
pub(super) const ADDRESS: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(10, 90, 0, 1), 80);
/// A connection to a bucket waits this long for a daemon that is restarting.
const HAND_OVER_MAX: Duration = Duration::from_secs(30);

/// Connections for the daemon, each with what it must know of their destination.
pub(crate) struct Backlog<T = ()> {
    sender: mpsc::Sender<(TcpStream, T)>,
    receiver: Mutex<mpsc::Receiver<(TcpStream, T)>>,
}

impl<T> Default for Backlog<T> {
    fn default() -> Self {
        let (sender, receiver) = mpsc::channel(1);
        Self { sender, receiver: receiver.into() }
    }
}

impl<T> Backlog<T> {
    pub(super) async fn offer(&self, stream: TcpStream, to: T) -> bool {
        self.sender.send_timeout((stream, to), HAND_OVER_MAX).await.is_ok()
    }

    pub(crate) async fn accept(&self) -> Result<(OwnedFd, T)> {
        let (stream, to) = self.receiver.lock().await.recv().await.expect("the backlog holds a sender");
        Ok((stream.into_std().or_cannot("pass on a connection")?.into(), to))
    }
}

/// Whether an app with this environment has a bucket attached.
#[must_use]
pub fn has_bucket(env: &[(String, String)]) -> bool {
    env.iter().any(|(name, value)| name == "AWS_ENDPOINT_URL_S3" && value.strip_prefix("http://") == Some(BUCKET_HOST))
}

impl Sandbox {
    pub(super) fn resolve_bucket(&self, name: &str) -> Option<Ipv4Addr> {
        let is_named = name.strip_suffix(BUCKET_HOST).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
        (is_named && has_bucket(&self.plan.launch.env)).then(|| *ADDRESS.ip())
    }

    /// Relayed, so that it stops with the pod and pauses with its lease.
    pub(super) async fn relay_to_daemon<T>(&self, backlog: &Backlog<T>, inside: TcpStream, to: T) {
        if let Ok((outer, inner)) = self.pair().await
            && backlog.offer(outer, to).await
        {
            self.lease.relay(inside, inner, None).await;
        }
    }
}
