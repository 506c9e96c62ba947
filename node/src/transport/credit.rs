//! Flow control for a stream whose reader may be slow.
//!
//! Unread bytes in a mesh stream use up the connection's window, which Raft shares. So each side sends only as many
//! pieces as the other has room for. A frame is a big-endian `u16`: [`END`], [`CREDIT`], or the length of a piece.

use std::io;

use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream},
    sync::{Mutex, Semaphore, mpsc},
};

const END: u16 = 0;
const CREDIT: u16 = u16::MAX;
const PIECE_BYTES: usize = 32 << 10;
/// Unacknowledged pieces of a tunnel, in each direction.
const PIECES_MAX: usize = 32;

/// Both ends of `stream` must call this. The result ends early if the stream fails.
pub fn with_credit(stream: impl AsyncRead + AsyncWrite + Send + 'static) -> DuplexStream {
    let (outer, inner) = tokio::io::duplex(2 * PIECE_BYTES);
    tokio::spawn(pump(stream, inner));
    outer
}

async fn pump(stream: impl AsyncRead + AsyncWrite, local: DuplexStream) -> io::Result<()> {
    let ((mut from_peer, to_peer), (mut from_local, mut to_local)) =
        (tokio::io::split(stream), tokio::io::split(local));
    let (to_peer, credit) = (&Mutex::new(to_peer), Semaphore::new(PIECES_MAX));
    let (received, mut undelivered) = mpsc::channel::<Vec<u8>>(PIECES_MAX);
    let frame = |head: u16, piece: Vec<u8>| async move {
        let mut to_peer = to_peer.lock().await;
        to_peer.write_all(&[&head.to_be_bytes(), &piece[..]].concat()).await?;
        to_peer.flush().await
    };
    let send = async {
        while let Ok(permit) = credit.acquire().await {
            permit.forget();
            let mut piece = Vec::with_capacity(PIECE_BYTES);
            let length = u16::try_from(from_local.read_buf(&mut piece).await?).map_err(io::Error::other)?;
            if frame(length, piece).await.is_err() || length == END {
                break;
            }
        }
        io::Result::Ok(())
    };
    let receive = async {
        let received = received;
        while let Ok(head) = from_peer.read_u16().await {
            if head == CREDIT {
                credit.add_permits(usize::from(credit.available_permits() < PIECES_MAX));
                continue;
            }
            let mut piece = vec![0; head.into()];
            if from_peer.read_exact(&mut piece).await.is_err() || received.try_send(piece).is_err() {
                break;
            }
        }
        credit.close();
        drop(received);
        std::future::pending::<()>().await;
    };
    let deliver = async {
        while let Some(piece) = undelivered.recv().await.filter(|piece| !piece.is_empty()) {
            if to_local.write_all(&piece).await.is_err() {
                break;
            }
            // The peer may have finished, and what it sent is still to be delivered.
            let _ = frame(CREDIT, Vec::new()).await;
        }
        to_local.shutdown().await
    };
    tokio::select! {
        () = receive => {}
        _ = futures::future::join(send, deliver) => {}
    }
    to_peer.lock().await.shutdown().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn more_than_a_window_arrives_and_a_half_close_gets_its_answer() {
        let (a, b) = tokio::io::duplex(4_096);
        let (mut client, mut server) = (with_credit(a), with_credit(b));
        let sent = b"0123456".repeat(500_000);
        tokio::spawn(async move {
            let mut all = Vec::new();
            server.read_to_end(&mut all).await.unwrap();
            server.write_all(&all).await.unwrap();
        });
        client.write_all(&sent).await.unwrap();
        client.shutdown().await.unwrap();
        let mut echoed = Vec::new();
        client.read_to_end(&mut echoed).await.unwrap();
        assert!(echoed == sent);
    }
}
