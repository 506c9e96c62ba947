//! The requests of one row, aimed at one server.
use anyhow::ensure;

use super::{keys, s3::Transfers, servers::retry};
use crate::{
    h2load::{H2load, Responses},
    table::count,
};

pub(crate) enum Load {
    Http(H2load),
    /// With the member's address.
    Etcd(H2load, String),
    S3(Transfers),
}

impl Load {
    pub(super) fn http1(address: &str, host: &str, path: &str) -> Self {
        Self::Http(H2load::new(address, &format!("http://{host}{path}")).with(&["--h1"]))
    }

    pub(super) fn https(address: &str, host: &str) -> Self {
        Self::Http(H2load::new(address, &format!("https://{host}/")))
    }

    /// Waits for a first success, because routes and certificates arrive after a server starts to listen.
    pub(super) async fn ready(self) -> anyhow::Result<Self> {
        if let Self::Http(load) | Self::Etcd(load, _) = &self {
            retry(async || load.send(1, 1)?.successes(1)).await?;
        }
        Ok(self)
    }

    pub(super) async fn run(&self, clients: usize, seconds: u32) -> anyhow::Result<Responses> {
        match self {
            Self::Http(load) => load.run(clients, seconds),
            Self::S3(load) => load.run(clients, seconds).await,
            // A gRPC error has status 200 too, and h2load does not read trailers.
            Self::Etcd(load, address) => {
                let before = keys::successes(address).await?;
                let responses = load.run(clients, seconds)?;
                let (sent, served) = (responses.all.len(), keys::successes(address).await? - before);
                ensure!(served >= count(sent), "{served} of {sent} requests succeeded");
                Ok(responses)
            }
        }
    }
}
