//! The apps that tenants run, as their clients see them. Databases and buckets hold numbered rows.
pub(super) mod writer;
pub(super) mod ledger;
pub(super) mod history;
pub(super) mod timeline;
pub(super) mod project;
pub(super) mod bucket;

use std::collections::BTreeSet;

use anyhow::{Context as _, bail, ensure};
use bytes::Bytes;
use http::Method;

use self::{bucket::Bucket, ledger::Write};
use crate::client::Client;

/// The CGI script in `cli/tests/images/ledger.sh`.
pub(super) const LEDGER_PATH: &str = "/cgi-bin/ledger";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Sqlite,
    Postgres,
    /// A compose project: an `SQLite` database behind a web tier.
    Group,
    Bucket,
    Site,
}

#[derive(Clone)]
pub(super) enum Endpoint {
    Database { hostname: String },
    Site { hostname: String },
    Bucket(Bucket),
}

/// How much of an app's data a read verifies. Every read lists all rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Depth {
    Recent,
    Everything,
}

impl Kind {
    pub(super) fn is_database(self) -> bool {
        matches!(self, Self::Sqlite | Self::Postgres | Self::Group)
    }

    pub(super) fn has_data(self) -> bool {
        self != Self::Site
    }
}

impl Endpoint {
    /// A site cannot be written to, so it is asked for its page.
    pub(super) async fn write(&self, edge: &str, write: Write) -> anyhow::Result<()> {
        match (self, write) {
            (Self::Database { hostname }, Write::Insert(row)) => {
                request(edge, hostname, Method::POST, &format!("{LEDGER_PATH}?insert={row}")).await.map(drop)
            }
            (Self::Database { hostname }, Write::Delete(row)) => {
                request(edge, hostname, Method::POST, &format!("{LEDGER_PATH}?delete={row}")).await.map(drop)
            }
            (Self::Bucket(bucket), write) => bucket.write(edge, write).await,
            (Self::Site { .. }, _) => self.release(edge).await.map(drop),
        }
    }

    /// The rows whose content is intact. `None` for a site.
    pub(super) async fn rows(&self, edge: &str, depth: Depth) -> anyhow::Result<Option<BTreeSet<u64>>> {
        match self {
            Self::Database { hostname } => {
                if depth == Depth::Everything {
                    request(edge, hostname, Method::GET, &format!("{LEDGER_PATH}?verify")).await?;
                }
                let rows = request(edge, hostname, Method::GET, &format!("{LEDGER_PATH}?rows")).await?;
                Ok(Some(rows.lines().map(str::parse).collect::<Result<_, _>>()?))
            }
            Self::Bucket(bucket) => bucket.rows(edge, depth).await.map(Some),
            Self::Site { .. } => Ok(None),
        }
    }

    /// Of a group: the release, secret and setting of its web tier, and then of its database.
    pub(super) async fn settings(&self, edge: &str) -> anyhow::Result<Vec<String>> {
        let Self::Database { hostname } = self else { bail!("only a database has settings") };
        let text = request(edge, hostname, Method::GET, &format!("{LEDGER_PATH}?settings")).await?;
        Ok(text.lines().map(|line| line.trim().to_owned()).collect())
    }

    /// The release that answers. `None` for a bucket.
    pub(super) async fn release(&self, edge: &str) -> anyhow::Result<Option<u64>> {
        let text = match self {
            Self::Database { hostname } => {
                request(edge, hostname, Method::GET, &format!("{LEDGER_PATH}?release")).await?
            }
            Self::Site { hostname } => request(edge, hostname, Method::GET, "/").await?,
            Self::Bucket(_) => return Ok(None),
        };
        text.parse().map(Some).with_context(|| format!("{text:?} is no release number"))
    }
}

async fn request(edge: &str, hostname: &str, method: Method, target: &str) -> anyhow::Result<String> {
    let response = Client::new(edge, hostname).ask(method, target, None, Bytes::new()).await?;
    let body = String::from_utf8_lossy(response.body()).trim().to_owned();
    ensure!(response.status().is_success(), "{}: {}", response.status(), body.replace('\n', " "));
    Ok(body)
}
