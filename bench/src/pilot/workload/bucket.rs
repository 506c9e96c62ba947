//! An S3 client that stores each row as an object, whose content follows from its number.
use std::collections::BTreeSet;

use anyhow::ensure;
use bytes::Bytes;
use http::{Method, Response, StatusCode};

use super::{Depth, ledger::Write};
use crate::{client::Client, peers::s3::Key};

const PREFIX: &str = "row-";
const ROW_BYTES: usize = 32 << 10;
/// The objects that a read of recent rows downloads.
const RECENT_ROWS: usize = 20;

#[derive(Clone)]
pub(crate) struct Bucket(pub(crate) Key);

impl Bucket {
    pub(super) async fn write(&self, edge: &str, write: Write) -> anyhow::Result<()> {
        let response = match write {
            Write::Insert(row) => self.request(edge, Method::PUT, &name(row), content(row, ROW_BYTES)).await?,
            Write::Delete(row) => self.request(edge, Method::DELETE, &name(row), Bytes::new()).await?,
        };
        successful(response).map(drop)
    }

    pub(super) async fn rows(&self, edge: &str, depth: Depth) -> anyhow::Result<BTreeSet<u64>> {
        let mut rows = self.list(edge).await?;
        let downloads = match depth {
            Depth::Recent => RECENT_ROWS,
            Depth::Everything => rows.len(),
        };
        for row in rows.clone().into_iter().rev().take(downloads) {
            let response = self.request(edge, Method::GET, &name(row), Bytes::new()).await?;
            // The writer may have deleted it since the listing. The ledger knows whether it did.
            if response.status() == StatusCode::NOT_FOUND || successful(response)? != content(row, ROW_BYTES) {
                rows.remove(&row);
            }
        }
        Ok(rows)
    }

    pub(crate) async fn request(
        &self,
        edge: &str,
        method: Method,
        object: &str,
        body: Bytes,
    ) -> anyhow::Result<Response<Bytes>> {
        let target = self.0.presign(&method, edge, object, "");
        Client::new(edge, edge).ask(method, &target, None, body).await
    }

    /// In order. They and the prefix may have no character that needs escaping, other than a slash.
    pub(crate) async fn keys(&self, edge: &str, prefix: &str) -> anyhow::Result<Vec<String>> {
        let mut keys: Vec<String> = Vec::new();
        loop {
            let after = keys.last().map_or(prefix, String::as_str);
            let query = format!("&list-type=2&prefix={prefix}&start-after={after}").replace('/', "%2F");
            let response = Client::new(edge, edge).get(&self.0.presign(&Method::GET, edge, "", &query)).await?;
            let page = String::from_utf8(successful(response)?.into())?;
            keys.extend(page.split("<Key>").skip(1).filter_map(|entry| entry.split('<').next()).map(str::to_owned));
            if !page.contains("<IsTruncated>true") {
                return Ok(keys);
            }
        }
    }

    async fn list(&self, edge: &str) -> anyhow::Result<BTreeSet<u64>> {
        let keys = self.keys(edge, PREFIX).await?;
        Ok(keys.iter().map(|key| key.trim_start_matches(PREFIX).parse()).collect::<Result<_, _>>()?)
    }
}

/// Bytes that neither compress nor repeat those of another number.
pub(crate) fn content(number: u64, bytes: usize) -> Bytes {
    let mut content = vec![0; bytes];
    blake3::Hasher::new().update(&number.to_be_bytes()).finalize_xof().fill(&mut content);
    content.into()
}

fn name(row: u64) -> String {
    format!("{PREFIX}{row:010}")
}

fn successful(response: Response<Bytes>) -> anyhow::Result<Bytes> {
    ensure!(response.status().is_success(), "{}: {}", response.status(), String::from_utf8_lossy(response.body()));
    Ok(response.into_body())
}
