//! The tenants' backup target: Garage, behind a relay that can be slow or drop every connection.
use std::{io, time::Duration};

use anyhow::Context as _;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
    time::sleep,
};

use crate::peers::{
    buckets::garage,
    s3::{Key, REGION},
    servers::Servers,
};

const PIECE_BYTES: usize = 64 << 10;
/// A slow target holds each piece back for this long, so a connection carries at most 256 KiB a second.
const SLOW_DELAY: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    Working,
    Slow,
    Failing,
}

pub(crate) struct Vault {
    /// Of the relay.
    pub(crate) address: String,
    pub(crate) key: Key,
    condition: watch::Sender<Condition>,
    _relay: JoinSet<()>,
    _garage: Servers,
}

impl Vault {
    pub(crate) async fn start() -> anyhow::Result<Self> {
        let mut servers = Servers::new()?;
        let (upstream, key) = garage(1, &mut servers).await.context("backups need garage on the PATH")?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        let condition = watch::Sender::new(Condition::Working);
        let mut relay = JoinSet::new();
        relay.spawn(accept(listener, upstream, condition.subscribe()));
        Ok(Self { address, key, condition, _relay: relay, _garage: servers })
    }

    /// It affects open connections too.
    pub(crate) fn set(&self, condition: Condition) {
        self.condition.send_replace(condition);
    }

    /// The variables by which the CLI finds it.
    pub(crate) fn environment(&self) -> Vec<(&'static str, String)> {
        vec![
            ("AWS_ENDPOINT_URL", format!("http://{}", self.address)),
            ("AWS_REGION", REGION.to_owned()),
            ("AWS_ACCESS_KEY_ID", self.key.access_key_id.clone()),
            ("AWS_SECRET_ACCESS_KEY", self.key.secret_access_key.clone()),
        ]
    }
}

async fn accept(listener: TcpListener, upstream: String, condition: watch::Receiver<Condition>) {
    let mut connections = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        // A connection that breaks is the client's to notice.
        while connections.try_join_next().is_some() {}
        connections.spawn(connect(client, upstream.clone(), condition.clone()));
    }
}

async fn connect(mut client: TcpStream, upstream: String, condition: watch::Receiver<Condition>) -> io::Result<()> {
    let mut server = TcpStream::connect(upstream).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (from_client, to_client) = client.split();
    let (from_server, to_server) = server.split();
    tokio::try_join!(relay(from_client, to_server, &condition), relay(from_server, to_client, &condition)).map(drop)
}

async fn relay(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    condition: &watch::Receiver<Condition>,
) -> io::Result<()> {
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        let length = from.read(&mut piece).await?;
        if length == 0 {
            return to.shutdown().await;
        }
        let now = *condition.borrow();
        match now {
            Condition::Working => {}
            Condition::Slow => sleep(SLOW_DELAY).await,
            Condition::Failing => return Err(io::ErrorKind::ConnectionAborted.into()),
        }
        to.write_all(&piece[..length]).await?;
    }
}
