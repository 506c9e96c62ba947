//! The messages between the runner and the service. Each connection starts with a [`Request`].

use std::{
    collections::BTreeSet,
    io::{self, IoSlice, IoSliceMut},
    mem::MaybeUninit,
    os::fd::{AsFd as _, OwnedFd},
    time::Duration,
};

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags,
};
use serde::{Deserialize, Serialize};
use tokio::{io::Interest, net::UnixStream};

use crate::{GroupId, Result};

#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    /// The daemon's listening socket follows. The connection then stays open, and shows that the service runs.
    Listen,
    /// Answered with the volumes' [`Names`]. A device for each follows, and is answered with the names of the new ones
    /// and the end of the lease. [`Order`]s and [`Event`]s follow, until either side closes, which fences the writer.
    Attach { group: GroupId, recovery: u64, lease: u64, id_base: u32 },
}

pub(super) type Names = BTreeSet<String>;
pub(super) type Ready = (Names, Duration);

/// Each is answered with [`Event::Done`], in order.
#[derive(Serialize, Deserialize)]
pub(super) enum Order {
    MarkSeeded(String),
    Detach,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Event {
    /// On `CLOCK_BOOTTIME`, so it ends in time even if the service hangs.
    LeaseEnds(Duration),
    StopRequested,
    Done(Result<()>),
}

/// Closes this process's copy, so that a FUSE connection ends with the service.
pub(super) async fn send_descriptor(stream: &UnixStream, descriptor: OwnedFd) -> io::Result<()> {
    let send = || {
        let (mut space, rights) = ([MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))], [descriptor.as_fd()]);
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&rights));
        Ok(rustix::net::sendmsg(stream, &[IoSlice::new(&[0])], &mut control, SendFlags::NOSIGNAL)?)
    };
    stream.async_io(Interest::WRITABLE, send).await.map(drop)
}

pub(super) async fn receive_descriptor(stream: &UnixStream) -> io::Result<OwnedFd> {
    let receive = || {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        rustix::net::recvmsg(stream, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::CMSG_CLOEXEC)?;
        let first = |message| if let RecvAncillaryMessage::ScmRights(mut all) = message { all.next() } else { None };
        control.drain().find_map(first).ok_or_else(|| io::Error::other("the runner passed no descriptor"))
    };
    stream.async_io(Interest::READABLE, receive).await
}

/// Whether the bytes are one of these messages.
#[must_use]
pub fn fuzz(bytes: &[u8]) -> bool {
    serde_json::from_slice::<Request>(bytes).is_ok()
        || serde_json::from_slice::<Order>(bytes).is_ok()
        || serde_json::from_slice::<Event>(bytes).is_ok()
        || serde_json::from_slice::<Result<Names>>(bytes).is_ok()
        || serde_json::from_slice::<Result<Ready>>(bytes).is_ok()
}
