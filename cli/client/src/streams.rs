//! Large transfers to and from a node.

use std::io;

use bocage_api::words::Code;
use bocage_task::bridge::Reader;
use bytes::Bytes;
use futures::TryStreamExt as _;
use http_body_util::BodyExt as _;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio_util::io::{InspectReader, StreamReader};

use crate::{
    control::{self, Control},
    failure::{Exit, Failure},
    old_nodes::explain_old_node,
    progress::Progress,
    say::Say,
};

pub const BUFFER_BYTES: usize = 256 << 10;

impl Control {
    /// If the node fails midway, reading fails instead of reaching the end.
    pub async fn download(&self, path: &str) -> Result<Reader, Failure> {
        let body = self.stream(path).await.map_err(explain_old_node)?.into_body().into_data_stream();
        let cut = |_| io::Error::other("the node stopped sending: it is down, or cannot read its copy of the data");
        Ok(Box::pin(StreamReader::new(body.map_err(cut))))
    }

    /// Sends all of `data`, and returns the node's answer.
    pub async fn send_stream<T: DeserializeOwned>(
        &self,
        path: &str,
        data: impl AsyncRead + Unpin,
    ) -> Result<T, Failure> {
        let (reader, mut writer) = tokio::io::split(self.upgrade(path, Bytes::new()).await.map_err(explain_old_node)?);
        let send = async {
            tokio::io::copy_buf(&mut BufReader::with_capacity(BUFFER_BYTES, data), &mut writer).await?;
            writer.shutdown().await?;
            std::future::pending().await
        };
        let mut answer = BufReader::new(reader).lines();
        let line = tokio::select! { line = answer.next_line() => line, failed = send => failed };
        let line =
            line.and_then(|line| Ok(line.filter(|it| !it.trim().is_empty()).ok_or(io::ErrorKind::ConnectionReset)?));
        let line = line.map_err(|error| {
            of_backup(&error).unwrap_or_else(|| {
                Failure::new(Exit::Indefinite, Code::Lost, format!("the import was interrupted: {error}"))
                    .next("run the same command again")
            })
        })?;
        control::read::<Result<_, String>>(line.as_bytes())?.map_err(|why| {
            Failure::new(Exit::Failed, "import", why).next("run the same command again once the cause is fixed")
        })
    }
}

/// For a part that fits in memory.
pub async fn read_all(what: &str, mut stream: Reader) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).await.map_err(|error| failure(format!("cannot read the {what}"), &error))?;
    Ok(bytes)
}

pub fn with_progress(say: Say, what: String, total: u64, stream: Reader) -> Reader {
    let (progress, mut done) = (Progress::new(say, what), 0);
    Box::pin(InspectReader::new(stream, move |bytes| {
        done += bytes.len() as u64;
        progress.set(done, total.max(done));
    }))
}

/// Warns of the objects that a bucket's archive lacks, once it has been read.
pub fn naming_missing_objects(archive: Reader) -> Reader {
    bocage_formats::missing::watch_for_missing(archive, |missing| {
        crate::say::warning(format!("the data lacks {missing}\nAn earlier backup or snapshot may have them."));
    })
}

/// Keeps the advice of an error that comes from a backup.
pub fn failure(what: impl std::fmt::Display, error: &io::Error) -> Failure {
    of_backup(error).unwrap_or_else(|| Failure::io(what, error))
}

fn of_backup(error: &io::Error) -> Option<Failure> {
    bocage_backup::Error::find(error).cloned().map(Failure::from)
}
