//! Answers the calls on the service's socket.
use std::{
    io::{self, BufWriter},
    sync::Arc,
    time::Duration,
};

use bocage_task::{
    internal::agreed::{self, Reading},
    try_blocking,
};
use serde::Serialize;
use tokio::{io::AsyncReadExt, net::UnixStream, sync::mpsc, time::timeout};

use crate::{
    Error, Node, Result, Snapshot, archive,
    history::Changes,
    links::{self, Purpose},
    replay,
    replica::command::{Action, Reason},
    service::Shared,
    socket::{CHUNK_BYTES, Call, Inflow, Outflow, read_frame, read_json, write_frame, write_json},
    store::View,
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
        Call::DeleteVolume(group, volume) => {
            answer(stream, async { service.group(group)?.delete_volume(volume).await }).await
        }
        Call::DeleteSnapshot(group, id) => answer(stream, change(group, Action::DeleteSnapshot(id))).await,
        Call::Snapshot(group) => answer(stream, async { service.group(group)?.snapshot(Reason::Manual).await }).await,
        Call::Restore(group, id, volume) => {
            answer_or_cancel(stream, async { service.group(group)?.restore(id, volume).await }).await
        }
        Call::Empty(group, volume) => {
            answer_or_cancel(stream, async { service.group(group)?.empty(volume).await }).await
        }
        Call::Condition(group) => write_json(&mut stream, &service.condition(group)).await,
        Call::ConfigureGuarded(group, desired, guard) => {
            answer(stream, service.configure_guarded(group, desired, Some(*guard))).await
        }
        Call::Authorise(group, order) => {
            answer(stream, async { service.group(group)?.authorise_order(order).await }).await
        }
        Call::Notice => answer_or_cancel(stream, async { Ok(service.notices.next().await) }).await,
        Call::Retained(group) => answer(stream, async { service.group(group)?.retained().await }).await,
        Call::Export(group, volume, snapshot) => {
            export(stream, async { service.group(group)?.read_volume(&volume, snapshot).await }).await
        }
        Call::ExportLocal(group, volume) => {
            export(stream, async { service.group(group)?.read_local(&volume).await }).await
        }
        Call::Import(group, volume) => {
            upload(stream, |input| async { service.group(group)?.import(volume, input).await }).await
        }
        Call::Load(group, until_ms, volume) => {
            upload(stream, |input| async { service.group(group)?.load(input, until_ms, volume).await }).await
        }
        Call::KeepHistory(group, window) => {
            answer(stream, async { service.group(group)?.keep_history(window).await }).await
        }
        Call::History(group) => answer(stream, async { service.group(group)?.history().await }).await,
        Call::RestoreAt(group, at_ms, volume) => {
            answer_or_cancel(stream, async { service.group(group)?.restore_at(at_ms, volume).await }).await
        }
        Call::ExportAt(group, volume, at_ms) => {
            export(stream, async { service.group(group)?.read_at(&volume, at_ms).await }).await
        }
        Call::Base(group, source) => {
            let base = async { service.group(group)?.base(source).await };
            download(stream, base, |base| base.0, |(span, view), output| replay::writer::base(&view, span, output))
                .await
        }
        Call::Changes(group, after) => {
            let changes = async { service.group(group)?.changes(after).await };
            download(stream, changes, |changes| changes.span, Changes::write).await
        }
        Call::Deleted(group) => answer(stream, async { service.group(group)?.deleted().await }).await,
        Call::UndeleteVolume(group, name, into) => {
            answer_or_cancel(stream, async { service.group(group)?.undelete_volume(&name, into).await }).await
        }
        Call::ExportDeleted(group, volume) => {
            export(stream, async { service.group(group)?.read_deleted(&volume).await }).await
        }
        Call::PeersTime { time_ms, is_majority } => {
            agreed::confirm(Reading { time_ms, is_majority });
            answer(stream, async { Ok(()) }).await
        }
        Call::WrittenBytes => answer(stream, async { Ok(service.written_bytes()) }).await,
        Call::SyncTotals => answer(stream, async { Ok(service.sync_totals()) }).await,
        Call::IsFetchingHistory(group) => {
            answer(stream, async { Ok(service.group(group)?.is_fetching_history()) }).await
        }
        Call::PurgeVolume(group, name) => {
            answer(stream, async { service.group(group)?.purge_volume(name).await }).await
        }
    }
}

async fn answer<T: Serialize>(mut stream: UnixStream, result: impl Future<Output = Result<T>>) -> io::Result<()> {
    write_json(&mut stream, &result.await).await
}

async fn answer_or_cancel<T: Serialize>(
    mut stream: UnixStream,
    work: impl Future<Output = Result<T>>,
) -> io::Result<()> {
    let result = unless_hung_up(&mut stream, Box::pin(work)).await;
    write_json(&mut stream, &result).await
}

/// The caller has nothing more to send, so a read ends only when it hangs up.
async fn unless_hung_up<T>(stream: &mut UnixStream, work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::select! {
        biased;
        _ = stream.read_u8() => Err(Error::Unavailable("the caller has hung up".into())),
        result = work => result,
    }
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
        Purpose::Seed(group, request) => Ok(service.group(group)?.serve_seed(from, request, stream).await?),
        Purpose::History(group, before_ms) => Ok(service.group(group)?.serve_history(from, before_ms, stream).await?),
        Purpose::Snapshot(group, content) => Ok(service.group(group)?.serve_blob(from, content, stream).await?),
    }
}

async fn export(stream: UnixStream, source: impl Future<Output = Result<(View, u64)>>) -> io::Result<()> {
    download(stream, source, |_| (), |(view, tree), output| archive::export(&view, tree, output)).await
}

/// Answers with the source's description, then its bytes, and then whether they are complete.
async fn download<S: Send + 'static, T: Serialize>(
    mut stream: UnixStream,
    source: impl Future<Output = Result<S>>,
    describe: fn(&S) -> T,
    write: fn(S, BufWriter<Outflow>) -> io::Result<()>,
) -> io::Result<()> {
    let source = unless_hung_up(&mut stream, Box::pin(source)).await;
    write_json(&mut stream, &source.as_ref().map(describe)).await?;
    let source = source?;
    let (sender, mut chunks) = mpsc::channel(2);
    let pack =
        try_blocking::<_, Error>(move || Ok(write(source, BufWriter::with_capacity(CHUNK_BYTES, Outflow(sender)))?));
    let send = async {
        while let Some(chunk) = chunks.recv().await {
            timeout(STALL_MAX, write_frame(&mut stream, &chunk)).await??;
        }
        write_frame(&mut stream, &[]).await
    };
    let (result, ()) = tokio::try_join!(async { Ok(pack.await) }, send)?;
    write_json(&mut stream, &result).await
}

async fn upload<F: Future<Output = Result<Snapshot>>>(
    mut connection: UnixStream,
    work: impl FnOnce(Inflow) -> F,
) -> io::Result<()> {
    let (stream, (sender, chunks)) = (&mut connection, mpsc::channel(2));
    let receive = async move {
        while let Ok(Ok(chunk)) = timeout(STALL_MAX, read_frame(stream)).await {
            let is_last = chunk.is_empty();
            if sender.send(chunk).await.is_err() {
                // The import has failed, and is about to say why.
                return std::future::pending().await;
            }
            if is_last {
                return unless_hung_up(stream, std::future::pending()).await;
            }
        }
        Err(Error::Invalid("cannot import the archive: the upload was interrupted".into()))
    };
    let result = tokio::select! {
        biased;
        interrupted = receive => interrupted,
        result = Box::pin(work(Inflow::new(chunks))) => result,
    };
    write_json(&mut connection, &result).await
}
