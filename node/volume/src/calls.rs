//! Answers the calls on the service's socket.
use std::{
    io::{self, BufWriter, Cursor, Read, Write},
    sync::Arc,
    time::Duration,
};

use bocage_task::try_blocking;
use serde::Serialize;
use tokio::{net::UnixStream, sync::mpsc, time::timeout};

use crate::{
    Error, GroupId, Node, Result, Snapshot, archive,
    links::{self, Purpose},
    replica::command::{Action, Reason},
    service::Shared,
    socket::{CHUNK_BYTES, Call, read_frame, read_json, write_frame, write_json},
};

/// A stalled export or import holds disk space, so it is ended after this time.
const STALL_MAX: Duration = Duration::from_mins(5);

pub(crate) async fn handle(service: Arc<Shared>, mut stream: UnixStream) -> io::Result<()> {
    let call = match read_json(&mut stream).await {
        Ok(call) => call,
        Err(error) => {
            let text = format!(
                "the volume service cannot read the request: {error}\nUpgrade the daemon and the runner together."
            );
            return write_json(&mut stream, &Err::<(), _>(Error::Invalid(text))).await;
        }
    };
    let change = async |group, action| service.group(group)?.request(action).await.map(drop);
    match call {
        Call::Dial => {
            service.links.park(stream).await;
            Ok(())
        }
        Call::Accept(from) => accept(&service, from, stream).await,
        Call::Configure(group, desired) => answer(stream, service.configure(group, desired)).await,
        Call::List => answer(stream, async { Ok(service.list().await) }).await,
        Call::Status(group) => answer(stream, async { service.group(group)?.status().await }).await,
        Call::Destroy(group) => answer(stream, service.destroy(group)).await,
        Call::DeleteVolume(group, volume) => answer(stream, change(group, Action::DeleteVolume(volume))).await,
        Call::DeleteSnapshot(group, id) => answer(stream, change(group, Action::DeleteSnapshot(id))).await,
        Call::Snapshot(group) => answer(stream, async { service.group(group)?.snapshot(Reason::Manual).await }).await,
        Call::Restore(group, id, volume) => {
            answer(stream, async { service.group(group)?.restore(id, volume).await }).await
        }
        Call::Export(group, volume, snapshot) => export(&service, group, &volume, snapshot, stream).await,
        Call::Import(group, volume) => {
            let result = import(&service, group, volume, &mut stream).await;
            write_json(&mut stream, &result).await
        }
    }
}

async fn answer<T: Serialize>(mut stream: UnixStream, result: impl Future<Output = Result<T>>) -> io::Result<()> {
    write_json(&mut stream, &result.await).await
}

async fn accept(service: &Shared, from: Node, mut stream: UnixStream) -> io::Result<()> {
    match links::read_purpose(&mut stream).await? {
        Purpose::Messages => {
            let deliver = |group, packet| {
                if let Ok(group) = service.group(group) {
                    group.deliver(from, packet);
                }
            };
            service.links.receive(from, stream, deliver).await
        }
        Purpose::Image(group) => Ok(service.group(group)?.serve_image(from, stream).await?),
        Purpose::Snapshot(group, content) => Ok(service.group(group)?.serve_blob(from, content, stream).await?),
    }
}

async fn export(
    service: &Shared,
    group: GroupId,
    volume: &str,
    snapshot: Option<u64>,
    mut stream: UnixStream,
) -> io::Result<()> {
    let source = async { service.group(group)?.read_volume(volume, snapshot).await }.await;
    write_json(&mut stream, &source.as_ref().map(|_| ())).await?;
    let (view, tree) = source?;
    let (sender, mut chunks) = mpsc::channel(2);
    let pack = try_blocking::<_, Error>(move || {
        Ok(archive::export(&view, tree, BufWriter::with_capacity(CHUNK_BYTES, Outflow(sender)))?)
    });
    let send = async {
        while let Some(chunk) = chunks.recv().await {
            timeout(STALL_MAX, write_frame(&mut stream, &chunk)).await??;
        }
        write_frame(&mut stream, &[]).await
    };
    let (result, ()) = tokio::try_join!(async { Ok(pack.await) }, send)?;
    write_json(&mut stream, &result).await
}

async fn import(service: &Shared, group: GroupId, volume: String, stream: &mut UnixStream) -> Result<Snapshot> {
    let (group, (sender, chunks)) = (service.group(group)?, mpsc::channel(2));
    let receive = async move {
        while let Ok(Ok(chunk)) = timeout(STALL_MAX, read_frame(stream)).await
            && sender.send(chunk).await.is_ok()
        {}
        drop(sender);
        std::future::pending().await
    };
    tokio::select! {
        result = group.import(volume, Inflow { chunks, current: Cursor::default(), ended: false }) => result,
        never = receive => never,
    }
}

/// Passes an archive from a blocking thread to its connection.
struct Outflow(mpsc::Sender<Vec<u8>>);

impl Write for Outflow {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = &bytes[..bytes.len().min(CHUNK_BYTES)];
        if !chunk.is_empty() {
            self.0.blocking_send(chunk.to_vec()).or(Err(io::ErrorKind::BrokenPipe))?;
        }
        Ok(chunk.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Passes an archive from its connection to a blocking thread. It fails unless the client marks the end.
struct Inflow {
    chunks: mpsc::Receiver<Vec<u8>>,
    current: Cursor<Vec<u8>>,
    ended: bool,
}

impl Read for Inflow {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if !self.ended && self.current.position() == self.current.get_ref().len() as u64 {
            let chunk = self.chunks.blocking_recv().ok_or_else(|| io::Error::other("the upload was interrupted"))?;
            (self.ended, self.current) = (chunk.is_empty(), Cursor::new(chunk));
        }
        self.current.read(buffer)
    }
}
