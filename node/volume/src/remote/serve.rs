//! The service's side of the runner's connections.

use std::{
    collections::BTreeMap,
    io,
    os::unix::net,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_task::{accept, lock};
use futures::FutureExt as _;
use tokio::{
    io::AsyncReadExt as _,
    net::{UnixListener, UnixStream},
    sync::mpsc,
    time::timeout,
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    SOCKET,
    wire::{Event, Names, Order, Ready, Request, receive_descriptor},
};
use crate::{
    Attachment, Epoch, Result, Service,
    attachment::{Target, Writer},
    calls,
    host::boot_time,
    service::{Shared, listen},
    socket::{read_json, write_json},
};

/// How often the lease is passed on while plenty of it is left.
const RENEW_EVERY: Duration = Duration::from_millis(500);

/// Serves the socket that the last runner passed, also after that runner has gone.
type Daemons = Mutex<Option<AbortOnDropHandle<()>>>;

impl Service {
    /// Answers the [`Mounter`](crate::Mounter) of this directory until shutdown, without a sandbox.
    pub fn serve_runner(&self, runner_directory: &Path) -> Result<()> {
        self.serve_runners(listen(&runner_directory.join(SOCKET), None)?)
    }

    pub(super) fn serve_runners(&self, listener: net::UnixListener) -> Result<()> {
        let (shared, daemons, _context) = (self.shared.clone(), Arc::default(), self.shared.runtime.enter());
        let listener = UnixListener::from_std(listener)?;
        tokio::spawn(async move {
            loop {
                let (stream, _) = accept(|| listener.accept()).await;
                tokio::spawn(answer(shared.clone(), Arc::clone(&daemons), stream));
            }
        });
        Ok(())
    }
}

async fn answer(shared: Arc<Shared>, daemons: Arc<Daemons>, mut stream: UnixStream) -> io::Result<()> {
    match read_json(&mut stream).await? {
        Request::Listen => {
            let listener = UnixListener::from_std(receive_descriptor(&stream).await?.into())?;
            *lock(&daemons) = Some(AbortOnDropHandle::new(tokio::spawn(async move {
                loop {
                    let (stream, _) = accept(|| listener.accept()).await;
                    tokio::spawn(calls::handle(shared.clone(), stream));
                }
            })));
            stream.read_u8().await.map(drop)
        }
        Request::Attach { group, recovery, lease, id_base } => {
            let writer = tokio::select! {
                biased;
                _ = stream.read_u8() => return Ok(()),
                writer = shared.become_writer(group, Epoch { recovery, lease }) => writer,
            };
            write_json(&mut stream, &writer.as_ref().map(|it| it.trees.keys().collect::<Vec<_>>())).await?;
            let attachment = mount(&mut stream, writer?, id_base).await?;
            attend(stream, &attachment).await
        }
    }
}

async fn mount(stream: &mut UnixStream, writer: Writer, id_base: u32) -> io::Result<Attachment> {
    let (names, mut devices) = (writer.trees.keys().cloned().collect::<Names>(), BTreeMap::new());
    for name in &names {
        devices.insert(name.clone(), receive_descriptor(stream).await?);
    }
    let attachment = Attachment::new(writer, id_base, Target::Devices(devices)).await;
    let ready =
        |it: &Attachment| -> Ready { (names.into_iter().filter(|name| it.is_new(name)).collect(), it.lease_end()) };
    write_json(stream, &attachment.as_ref().map(ready)).await?;
    Ok(attachment?)
}

/// Returns when the attachment has ended, or the runner has hung up.
async fn attend(mut stream: UnixStream, attachment: &Attachment) -> io::Result<()> {
    let ((mut input, output), (sender, mut orders)) = (stream.split(), mpsc::channel(1));
    let output = tokio::sync::Mutex::new(output);
    let send = async |event: Event| write_json(&mut *output.lock().await, &event).await;
    // Apart from their execution, which can wait for a quorum, so that a hang-up is noticed at once.
    let read = async {
        while sender.send(read_json(&mut input).await?).await.is_ok() {}
        Ok(())
    };
    let execute = async {
        loop {
            let order = tokio::select! { order = orders.recv() => order, () = attachment.fenced() => None };
            match order {
                Some(Order::MarkSeeded(volume)) => send(Event::Done(attachment.mark_seeded(&volume).await)).await?,
                Some(Order::Detach) => return send(Event::Done(attachment.detach().await)).await,
                None => return Ok(()),
            }
        }
    };
    let inform = async {
        let (mut stop, mut told) = (std::pin::pin!(attachment.stop_requested().fuse()), None);
        loop {
            let end = attachment.lease_end();
            if told.replace(end) != Some(end) {
                send(Event::LeaseEnds(end)).await?;
            }
            let pause = if end > boot_time() + 2 * RENEW_EVERY { RENEW_EVERY } else { RENEW_EVERY / 25 };
            if timeout(pause, &mut stop).await.is_ok() {
                send(Event::StopRequested).await?;
            }
        }
    };
    tokio::select! { ended = read => ended, ended = execute => ended, ended = inform => ended }
}
