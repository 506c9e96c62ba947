//! The UDP and TCP loops.
//!
//! They replace `hickory_server::Server`, which accepts connections without limit, stops listening after an aborted
//! accept, and logs each query at INFO. This server shares its file descriptors and its log with a whole node.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use crate::{Directory, LOOKUPS_MAX, Responder, Transport, Zone, ZoneError};

/// The most open TCP connections. A new one displaces the oldest, so idle clients cannot lock others out.
pub const CONNECTIONS_MAX: usize = 128;
/// The most UDP queries in progress. It exceeds [`LOOKUPS_MAX`] so that a stalled directory blocks no other answer.
const DATAGRAMS_MAX: usize = 2 * LOOKUPS_MAX;
/// Real queries are under 512 bytes, even with padding.
const QUERY_BYTES_MAX: usize = 4096;
/// The time for one TCP query and its response, including the idle time before it.
const EXCHANGE_TIME_MAX: Duration = Duration::from_secs(10);
/// Prevents a busy loop while the process is out of file descriptors or memory.
const ERROR_PAUSE: Duration = Duration::from_millis(50);

/// Answers queries until the future is dropped, which closes all sockets. It returns only for an invalid `zone`.
///
/// On a machine with several addresses, bind `udp` to the published one. A wildcard socket may reply from another
/// address, and resolvers discard such replies.
pub async fn serve(
    udp: UdpSocket,
    tcp: TcpListener,
    zone: Zone,
    directory: Arc<dyn Directory>,
) -> Result<(), ZoneError> {
    Responder::new(&zone, directory)?.serve(udp, tcp).await;
    Ok(())
}

impl Responder {
    /// Answers queries as [`serve`] does.
    pub async fn serve(self, udp: UdpSocket, tcp: TcpListener) {
        let responder = Arc::new(self);
        tokio::join!(serve_udp(Arc::new(udp), &responder), serve_tcp(tcp, &responder));
    }
}

async fn serve_udp(socket: Arc<UdpSocket>, responder: &Arc<Responder>) {
    let mut tasks = JoinSet::new();
    let mut buffer = vec![0; QUERY_BYTES_MAX];
    loop {
        let Some((length, client)) = or_pause(socket.recv_from(&mut buffer).await).await else { continue };
        while tasks.try_join_next().is_some() {}
        if tasks.len() >= DATAGRAMS_MAX {
            tasks.join_next().await;
        }
        let (socket, responder, query) = (socket.clone(), responder.clone(), buffer[..length].to_vec());
        tasks.spawn(async move {
            if let Some(response) = responder.respond(query, client, Transport::Udp).await
                && let Err(error) = socket.send_to(&response, client).await
            {
                tracing::debug!(%error, %client, "cannot send a DNS response");
            }
        });
    }
}

async fn serve_tcp(listener: TcpListener, responder: &Arc<Responder>) {
    let mut tasks = JoinSet::new();
    let mut open = VecDeque::<AbortHandle>::new();
    loop {
        let (mut stream, client) = bocage_task::accept(|| listener.accept()).await;
        while tasks.try_join_next().is_some() {}
        open.retain(|task| !task.is_finished());
        if open.len() >= CONNECTIONS_MAX
            && let Some(oldest) = open.pop_front()
        {
            oldest.abort();
        }
        let responder = responder.clone();
        open.push_back(tasks.spawn(async move {
            let _ = stream.set_nodelay(true);
            while let Ok(Ok(())) = timeout(EXCHANGE_TIME_MAX, exchange(&mut stream, client, &responder)).await {}
        }));
    }
}

async fn exchange(stream: &mut TcpStream, client: SocketAddr, responder: &Responder) -> io::Result<()> {
    let length = usize::from(stream.read_u16().await?);
    if length > QUERY_BYTES_MAX {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut query = vec![0; length];
    stream.read_exact(&mut query).await?;
    let response = responder.respond(query, client, Transport::Tcp).await.ok_or(io::ErrorKind::InvalidData)?;
    let length = u16::try_from(response.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes()[..], &response].concat()).await
}

async fn or_pause<T>(result: io::Result<T>) -> Option<T> {
    if let Err(error) = &result {
        tracing::debug!(%error, "cannot receive on a DNS socket");
        sleep(ERROR_PAUSE).await;
    }
    result.ok()
}
