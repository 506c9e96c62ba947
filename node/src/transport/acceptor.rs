//! Lends a queue of incoming streams to a task, so that the task finds it again after a restart.

use std::task::{Context, Poll};

use bocage_task::lock;
use tokio::sync::mpsc;

use super::{Incoming, IncomingReceivers, Mesh, Purpose};

/// The streams of one kind that peers open. Dropping it returns the queue, in which further streams wait.
pub(crate) struct Acceptor {
    mesh: Mesh,
    queue: Queue,
    /// `None` only during the drop.
    receiver: Option<mpsc::Receiver<Incoming>>,
}

#[derive(Clone, Copy)]
enum Queue {
    Streams(Purpose),
    Sessions,
}

impl Mesh {
    /// `None` while another task has the queue.
    pub(crate) fn acceptor(&self, purpose: Purpose) -> Option<Acceptor> {
        Acceptor::borrow(self, Queue::Streams(purpose))
    }

    /// The same for the streams that carry TCP connections to apps.
    pub(crate) fn session_acceptor(&self) -> Option<Acceptor> {
        Acceptor::borrow(self, Queue::Sessions)
    }
}

impl Acceptor {
    fn borrow(mesh: &Mesh, queue: Queue) -> Option<Self> {
        let receiver = queue.slot(&mut lock(&mesh.0.incoming)).take()?;
        Some(Self { mesh: mesh.clone(), queue, receiver: Some(receiver) })
    }

    /// `None` once the transport has stopped.
    pub(crate) async fn recv(&mut self) -> Option<Incoming> {
        self.receiver.as_mut()?.recv().await
    }

    pub(super) fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Option<Incoming>> {
        self.receiver.as_mut().map_or(Poll::Ready(None), |receiver| receiver.poll_recv(cx))
    }
}

impl Drop for Acceptor {
    fn drop(&mut self) {
        *self.queue.slot(&mut lock(&self.mesh.0.incoming)) = self.receiver.take();
    }
}

impl Queue {
    const fn slot(self, receivers: &mut IncomingReceivers) -> &mut Option<mpsc::Receiver<Incoming>> {
        match self {
            Self::Streams(purpose) => receivers.of(purpose),
            Self::Sessions => &mut receivers.session,
        }
    }
}

impl IncomingReceivers {
    pub(super) const fn of(&mut self, purpose: Purpose) -> &mut Option<mpsc::Receiver<Incoming>> {
        match purpose {
            Purpose::Http => &mut self.http,
            Purpose::Content => &mut self.content,
            Purpose::Logs => &mut self.logs,
            Purpose::Control => &mut self.control,
            Purpose::Volume => &mut self.volume,
            Purpose::Tunnel => &mut self.tunnel,
            Purpose::Bucket => &mut self.bucket,
        }
    }
}
