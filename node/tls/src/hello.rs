//! Reads the server name (SNI) of a connection without committing to terminate it.

use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use rustls::server::Acceptor;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};

/// The most bytes read for a `ClientHello`. One with post-quantum key shares and a ticket is under 4 KiB.
pub const HELLO_BYTES_MAX: usize = 32 << 10;

/// A plaintext record: alert (21), TLS 1.2, two bytes long, fatal (2), `unrecognized_name` (112).
const UNRECOGNIZED_NAME: [u8; 7] = [21, 3, 3, 0, 2, 2, 112];

/// Returns the lowercase server name, if the client sent one, and a stream that starts again at the first byte.
///
/// Writes nothing. Fails with `InvalidData` if the client does not speak TLS. The caller sets the time limit.
pub async fn read_hello<S: AsyncRead + Unpin>(mut stream: S) -> io::Result<(Option<String>, Replay<S>)> {
    let mut acceptor = Acceptor::default();
    let mut consumed = Vec::with_capacity(2048);
    let mut limited = (&mut stream).take(HELLO_BYTES_MAX as u64);
    while limited.limit() > 0 {
        let start = consumed.len();
        if limited.read_buf(&mut consumed).await? == 0 {
            return Err(io::Error::new(ErrorKind::UnexpectedEof, "the connection closed before a TLS ClientHello"));
        }
        let mut fresh = &consumed[start..];
        while !fresh.is_empty() && acceptor.read_tls(&mut fresh)? > 0 {
            let accepted = acceptor.accept().map_err(|(error, _)| io::Error::new(ErrorKind::InvalidData, error))?;
            if let Some(accepted) = accepted {
                let hello = accepted.client_hello();
                let name = hello.server_name().map(|name| name.trim_end_matches('.').to_ascii_lowercase());
                return Ok((name, Replay { pending: consumed.into(), stream }));
            }
        }
    }
    Err(io::Error::new(ErrorKind::InvalidData, format!("the TLS ClientHello exceeds {HELLO_BYTES_MAX} bytes")))
}

/// Answers a `ClientHello` with an `unrecognized_name` alert and closes. The client may be gone, which is no error.
pub async fn refuse<S: AsyncWrite + Unpin>(mut stream: S) {
    if stream.write_all(&UNRECOGNIZED_NAME).await.is_ok() {
        let _ = stream.shutdown().await;
    }
}

/// Yields the bytes that [`read_hello`] consumed, then the rest of the stream. Writes pass through.
#[derive(Debug)]
pub struct Replay<S> {
    pending: Bytes,
    stream: S,
}

impl<S> Replay<S> {
    /// The underlying stream, for its addresses and socket options.
    pub fn get_ref(&self) -> &S {
        &self.stream
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Replay<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.pending.is_empty() {
            return Pin::new(&mut self.stream).poll_read(cx, buf);
        }
        let count = self.pending.len().min(buf.remaining());
        // Splitting off the last byte releases the buffer.
        buf.put_slice(&self.pending.split_to(count));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Replay<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
