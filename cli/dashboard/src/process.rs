//! Runs the CLI and streams JSON lines: `{"stdout": TEXT}`, `{"stderr": TEXT}` and finally `{"exit": CODE}`.

use std::{convert::Infallible, ffi::OsString, io, path::Path, process::Stdio};

use axum::body::Body;
use bytes::Bytes;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _},
    process::{Child, Command},
    sync::mpsc,
};

use crate::command::Call;

/// Output that is read from a command at once.
const CHUNK_BYTES_MAX: usize = 64 << 10;
/// Chunks that wait for the browser. The command then blocks.
const CHUNKS_MAX: usize = 16;

/// A read ends when the browser leaves. An action runs to its end, so that closing a tab interrupts no deploy.
/// `held` is dropped once the command has ended.
pub(crate) fn start(program: &Path, line: &[OsString], call: Call, held: impl Send + 'static) -> io::Result<Body> {
    let mut command = Command::new(program);
    command.args(line).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let child = command.spawn()?;
    let (sender, mut receiver) = mpsc::channel::<Value>(CHUNKS_MAX);
    tokio::spawn(async move {
        tokio::select! {
            () = attend(child, &call.stdin, &sender) => {}
            () = sender.closed(), if call.is_read() => {}
        }
        drop(held);
    });
    let encode = |message: Value| Ok::<_, Infallible>(Bytes::from(format!("{message}\n")));
    Ok(Body::from_stream(futures::stream::poll_fn(move |cx| receiver.poll_recv(cx).map(|it| it.map(encode)))))
}

async fn attend(mut child: Child, input: &str, sender: &mpsc::Sender<Value>) {
    let (Some(mut stdin), Some(stdout), Some(stderr)) = (child.stdin.take(), child.stdout.take(), child.stderr.take())
    else {
        return;
    };
    // A command that exits without reading its input reports why.
    let feed = async move { drop(stdin.write_all(input.as_bytes()).await) };
    tokio::join!(feed, relay("stdout", stdout, sender), relay("stderr", stderr, sender));
    let code = child.wait().await.ok().and_then(|status| status.code());
    let _ = sender.send(json!({ "exit": code })).await;
}

async fn relay(name: &str, mut pipe: impl AsyncRead + Unpin, sender: &mpsc::Sender<Value>) {
    let mut buffer = Vec::with_capacity(CHUNK_BYTES_MAX);
    while pipe.read_buf(&mut buffer).await.is_ok_and(|read| read > 0) {
        // A read can end inside a character.
        let complete = buffer.len() - buffer.utf8_chunks().last().map_or(0, |chunk| chunk.invalid().len());
        let _ = sender.send(json!({ name: String::from_utf8_lossy(&buffer[..complete]) })).await;
        buffer.drain(..complete);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_character_survives_being_split_between_reads() {
        let (sender, mut receiver) = mpsc::channel(2);
        let (head, tail) = "5 €".as_bytes().split_at(3);
        relay("stdout", head.chain(tail), &sender).await;
        assert_eq!(receiver.recv().await.unwrap()["stdout"], "5 ");
        assert_eq!(receiver.recv().await.unwrap()["stdout"], "€");
    }
}
