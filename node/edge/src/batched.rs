//! Gathers the writes of many requests on a stream to a peer.
//!
//! Each write to the mesh wakes the transport's thread and usually costs a packet. So a flush lets the other
//! runnable tasks add theirs, and then wakes the connection, whose next flush or read sends the batch. On an idle node
//! there are no such tasks, and nothing waits.
use std::{
    io,
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::{Context, Poll, Wake, Waker, ready},
};

use bytes::{Buf as _, BytesMut};
use futures::task::AtomicWaker;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::PeerStream;

/// Gathered bytes of one stream. A write that would exceed it is passed on at once.
const BATCH_BYTES_MAX: usize = 64 << 10;
/// A batch that has grown during a turn waits for another, up to this many.
const TURNS_MAX: u8 = 4;

pub(super) struct Batched {
    stream: Box<dyn PeerStream>,
    unsent: BytesMut,
    /// Set by the first flush of a batch.
    turn: Option<Arc<Turn>>,
}

/// A yield that only the scheduler can end. A plain one would end when the next request wakes the task.
#[derive(Default)]
struct Turn {
    number: u8,
    /// Of the batch, when the turn began.
    bytes: usize,
    has_come: AtomicBool,
    task: AtomicWaker,
}

impl Wake for Turn {
    fn wake(self: Arc<Self>) {
        self.has_come.store(true, SeqCst);
        self.task.wake();
    }
}

impl Batched {
    pub(super) fn new(stream: Box<dyn PeerStream>) -> Self {
        Self { stream, unsent: BytesMut::new(), turn: None }
    }

    /// It does not wait for the turn, because HTTP/2 flushes after every larger frame.
    fn poll_send_in_turn(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.unsent.is_empty() {
            return Poll::Ready(Ok(()));
        }
        let bytes = self.unsent.len();
        let last = self.turn.take_if(|it| it.has_come.load(SeqCst) && it.number < TURNS_MAX && it.bytes < bytes);
        let turn = self.turn.get_or_insert_with(|| {
            let turn = Arc::new(Turn { number: last.map_or(1, |it| it.number + 1), bytes, ..Turn::default() });
            let _ = pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(&Waker::from(turn.clone())));
            turn
        });
        turn.task.register(cx.waker());
        if turn.has_come.load(SeqCst) { self.poll_send(cx) } else { Poll::Ready(Ok(())) }
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, &self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                sent => self.unsent.advance(sent),
            }
        }
        self.turn = None;
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for Batched {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        // A failed write shows at the next flush.
        if self.turn.is_some() {
            let _ = self.as_mut().poll_flush(cx);
        }
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Batched {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.unsent.len() + bytes.len() > BATCH_BYTES_MAX {
            ready!(self.poll_send(cx))?;
            return Pin::new(&mut self.stream).poll_write(cx, bytes);
        }
        self.unsent.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send_in_turn(cx))?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test]
    async fn a_batch_that_keeps_growing_is_sent_after_the_last_turn() {
        let (near, mut far) = tokio::io::duplex(100);
        let mut batched = Batched::new(Box::new(near));
        for byte in 0..=TURNS_MAX {
            assert!(far.read_u8().now_or_never().is_none());
            batched.write_u8(byte).await.unwrap();
            batched.flush().await.unwrap();
            tokio::task::yield_now().await;
        }
        assert_eq!(far.read(&mut [0; 100]).now_or_never().unwrap().unwrap(), usize::from(TURNS_MAX) + 1);
    }

    #[tokio::test]
    async fn writes_wait_for_the_scheduler_and_keep_their_order() {
        let (near, mut far) = tokio::io::duplex(100);
        let mut batched = Batched::new(Box::new(near));
        for byte in [1, 2] {
            batched.write_u8(byte).await.unwrap();
            batched.flush().await.unwrap();
            assert!(far.read_u8().now_or_never().is_none());
        }
        let echo = async {
            let both = far.read_u16().await?;
            far.write_u16(both).await
        };
        assert_eq!(tokio::try_join!(batched.read_u16(), echo).unwrap().0, 0x0102);

        let (writes, mut received) = ([vec![3; 300], vec![4; 2 * BATCH_BYTES_MAX], vec![5]], Vec::new());
        let send = async {
            for bytes in &writes {
                batched.write_all(bytes).await?;
            }
            batched.shutdown().await
        };
        tokio::try_join!(send, far.read_to_end(&mut received)).unwrap();
        assert_eq!(received, writes.concat());
    }
}
