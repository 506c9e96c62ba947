//! Byte streams between tasks and blocking code. A failure never looks like the end of a stream.

use std::{
    io::{self, BufWriter, Read, Write},
    pin::Pin,
    time::Duration,
};

use bytes::Bytes;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _},
    runtime::Handle,
    sync::mpsc,
    time::timeout,
};
use tokio_util::io::StreamReader;

use crate::internal::on_own_thread;

/// A stream that holds a thread fails once it has not moved for this long.
const STALL_MAX: Duration = Duration::from_mins(15);
const PIECE_BYTES: usize = 256 << 10;

pub type Reader = Pin<Box<dyn AsyncRead + Send>>;

/// Runs `work` on a thread of its own, and reads what it writes. Dropping the reader makes its writes fail.
pub fn produce(work: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static) -> Reader {
    let (sender, pieces) = mpsc::channel(2);
    let thread = on_own_thread(move || {
        let mut output = BufWriter::with_capacity(PIECE_BYTES, Output(sender));
        work(&mut output).and_then(|()| output.flush())
    });
    let pieces = futures::stream::try_unfold((pieces, thread), |(mut pieces, thread)| async move {
        match pieces.recv().await {
            Some(piece) => Ok(Some((piece, (pieces, thread)))),
            None => thread.await?.map(|()| None),
        }
    });
    Box::pin(StreamReader::new(pieces))
}

/// Runs `work` on a thread of its own, where it reads `input`. If that fails, its error is the result, whatever
/// `work` makes of it.
pub async fn consume<T: Send + 'static>(
    input: Reader,
    work: impl FnOnce(&mut dyn Read) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let run = move || {
        let mut input = io::BufReader::with_capacity(PIECE_BYTES, Input { reader: input, error: None });
        let result = work(&mut input);
        input.into_inner().error.map_or(result, Err)
    };
    on_own_thread(run).await?
}

/// Waits for a future from within [`produce`] or [`consume`].
pub fn wait<T>(future: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    Handle::current().block_on(timeout(STALL_MAX, future))?
}

struct Input {
    reader: Reader,
    error: Option<io::Error>,
}

impl Read for Input {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        wait(self.reader.read(buffer)).map_err(|error| io::Error::other(self.error.get_or_insert(error).to_string()))
    }
}

struct Output(mpsc::Sender<Bytes>);

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        wait(async { self.0.send(Bytes::copy_from_slice(bytes)).await.or(Err(io::ErrorKind::BrokenPipe.into())) })?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_consumer_cannot_hide_a_failure() {
        let stream = produce(|_| Err(io::ErrorKind::StorageFull.into()));
        let result = consume(stream, |input| Ok(io::read_to_string(input).ok())).await;
        assert_eq!(result.unwrap_err().kind(), io::ErrorKind::StorageFull);
    }

    #[test]
    fn streams_leave_the_blocking_pool_to_the_reads_that_they_wait_for() {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.max_blocking_threads(1).enable_time().build().unwrap();
        let read_from_disk = || wait(async { Ok(crate::blocking(|| b"chunk").await) });
        let text = runtime.block_on(async {
            let export = produce(move |output| output.write_all(read_from_disk()?));
            consume(export, |input| io::read_to_string(input)).await
        });
        assert_eq!(text.unwrap(), "chunk");
    }

    #[tokio::test]
    async fn a_stream_ends_only_if_its_producer_succeeds() {
        let endings: [fn() -> io::Result<()>; 3] = [|| Ok(()), || Err(io::Error::other("no")), || panic!("expected")];
        for (end, expected) in endings.into_iter().zip([Some("all"), None, None]) {
            let stream = produce(move |output| output.write_all(b"all").and_then(|()| end()));
            assert_eq!(consume(stream, |input| io::read_to_string(input)).await.ok().as_deref(), expected);
        }
    }
}
