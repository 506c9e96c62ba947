//! Fills a new cell from an archive, through its gateway.

use std::{
    io::{self, Read},
    sync::Arc,
};

use bocage_task::bridge::{self, Reader};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use s3s::{
    S3ErrorCode,
    crypto::{Checksum as _, Md5},
    s3_error,
};
use tokio::{sync::mpsc, task::JoinSet};

use super::{FORMAT, RECORD_BYTES_MAX, Record, Settings, Version, to_io};
use crate::{
    Data, Gateway, Result,
    cipher::{self, Coding, MANAGED},
    client::Client,
    error::{self, ensure},
    gateway::{Mutation, Setting},
    model::{Bucket, Content, Document, Object},
};

/// Objects that an import stores at once.
const OBJECTS_MAX: usize = 16;
const PIECE_BYTES: u64 = 256 << 10;

/// Imports every bucket, or `only` one. A cell that was made for one bucket gives it its own name. An interrupted
/// import can be repeated.
pub async fn import(gateway: Arc<Gateway>, only: Option<String>, archive: Reader) -> io::Result<()> {
    let mut import = Import { gateway, only, storing: JoinSet::new(), last_key: String::new() };
    bridge::consume(archive, move |input| import.run(input)).await
}

struct Import {
    gateway: Arc<Gateway>,
    only: Option<String>,
    storing: JoinSet<Result>,
    last_key: String,
}

impl Import {
    fn run(&mut self, input: &mut dyn Read) -> io::Result<()> {
        let mut tar = tar::Archive::new(input);
        // Long names are skipped unread, because nothing limits their size.
        let mut entries = tar.entries()?.raw(true);
        let mut next = || {
            let file = entries.find(|entry| !entry.as_ref().is_ok_and(|it| it.header().entry_type().is_gnu_longname()));
            file.unwrap_or_else(|| Err(truncated()))
        };
        let (mut bucket, mut is_found) = (None, self.only.is_none());
        loop {
            match serde_json::from_reader(io::BufReader::new(next()?.take(RECORD_BYTES_MAX)))? {
                Record::Version(version) => {
                    let content = version.path.as_ref().map(|_| next()).transpose()?;
                    match (&bucket, content) {
                        (Some(bucket), Some(content)) => self.add(bucket, version, content.size(), content)?,
                        (Some(bucket), None) => self.add(bucket, version, 0, io::empty())?,
                        (None, _) => {}
                    }
                }
                Record::Bucket(settings) => {
                    self.finish(bucket.take())?;
                    if self.only.as_ref().is_none_or(|name| *name == settings.name) {
                        bridge::wait(async { self.create(&settings).await.map_err(to_io) })?;
                        (bucket, is_found) = (Some(settings), true);
                    }
                }
                Record::End { .. } if is_found => return self.finish(bucket),
                Record::End { .. } => return Err(io::Error::other("the archive has no bucket of that name")),
            }
        }
    }

    fn client(&self, bucket: &Settings) -> Client {
        Client::new(self.gateway.clone(), self.gateway.dedicated.as_ref().unwrap_or(&bucket.name))
    }

    async fn create(&self, bucket: &Settings) -> Result {
        ensure!(bucket.format <= FORMAT, InvalidRequest, "A newer version of Bocage wrote this archive.");
        match self.client(bucket).mutate(Mutation::Create(Bucket::default())).await {
            Err(error) if *error.code() != S3ErrorCode::BucketAlreadyOwnedByYou => Err(error),
            _ if bucket.format > 1 => self.client(bucket).upgrade(&Bucket::default()).await,
            _ => Ok(()),
        }
    }

    fn add(&mut self, bucket: &Settings, version: Version, size: u64, mut content: impl Read) -> io::Result<()> {
        // The versions of one key must be committed in order.
        self.drain(if self.last_key == version.key { 0 } else { OBJECTS_MAX - 1 })?;
        self.last_key.clone_from(&version.key);
        let (sizes, (sender, pieces)) = (version.parts.clone().unwrap_or_else(|| vec![size]), mpsc::channel(2));
        self.storing.spawn(store(self.gateway.clone(), self.client(bucket), version, pieces));
        for size in sizes {
            let mut part = (&mut content).take(size);
            loop {
                let mut piece = Vec::new();
                let length = (&mut part).take(PIECE_BYTES).read_to_end(&mut piece)?;
                if length == 0 && part.limit() > 0 {
                    return Err(truncated());
                }
                if sender.blocking_send(Bytes::from(piece)).is_err() {
                    return self.drain(0);
                }
                if length == 0 {
                    break;
                }
            }
        }
        Ok(())
    }

    fn drain(&mut self, left: usize) -> io::Result<()> {
        while self.storing.len() > left {
            bridge::wait(async { self.storing.join_next().await.transpose()?.transpose().map_err(to_io) })?;
        }
        Ok(())
    }

    /// The settings come last, so that a partial bucket is not public and expires nothing.
    fn finish(&mut self, bucket: Option<Settings>) -> io::Result<()> {
        self.drain(0)?;
        let Some(bucket) = bucket else { return Ok(()) };
        let client = self.client(&bucket);
        let [old, new] = [&bucket.name, &client.name].map(|name| format!("arn:aws:s3:::{name}"));
        let documents = bucket.documents.into_iter().map(|(kind, text)| {
            let text = if kind == Document::Policy { text.replace(&old, &new) } else { text };
            Setting::Document(kind, Some(Data(text.into())))
        });
        let flags = bucket.versioning.map(Setting::Versioning).into_iter().chain([Setting::Public(bucket.is_public)]);
        let mut settings: Vec<_> = flags.chain(documents).collect();
        // What restricts access comes before what grants it.
        settings.sort_by_key(|setting| match setting {
            Setting::Document(Document::PublicAccessBlock, _) => 0,
            Setting::Document(Document::Policy, _) => 1,
            _ => 2,
        });
        for setting in settings {
            bridge::wait(async { client.mutate(Mutation::Configure(setting)).await.map_err(to_io) })?;
        }
        Ok(())
    }
}

/// An empty piece ends each part.
async fn store(gateway: Arc<Gateway>, client: Client, version: Version, mut pieces: mpsc::Receiver<Bytes>) -> Result {
    let Version {
        key,
        path,
        sequence,
        is_versioned,
        modified_ms,
        etag,
        checksum,
        parts,
        part_checksums,
        mut attributes,
    } = version;
    if attributes.encryption.as_deref() == Some(MANAGED) {
        attributes.encryption = Some(cipher::new_envelope(None));
    }
    let client = client.with(Coding::of(attributes.encryption.as_deref(), None)?);
    let content = if let Some(sizes) = parts {
        let count = u16::try_from(sizes.len()).map_err(|_| s3_error!(InvalidRequest, "{key:?} has too many parts."))?;
        let (mut extents, mut digests) = (Vec::new(), Vec::new());
        for index in 0..sizes.len() {
            // One session cannot pin every chunk of a large object.
            let session = Client::new(gateway.clone(), &client.name).with(client.coding.clone());
            let part = write_part(&session, &mut pieces).await?;
            client.pin(part.extent).await?;
            extents.push(part.extent.part(part_checksums.get(index).cloned()));
            digests.extend(part.md5);
        }
        let (extent, md5) = (client.join(&extents).await?, Md5::checksum(&digests));
        Content { extent, md5, multipart: Some((sequence, count)), ..Content::default() }
    } else {
        write_part(&client, &mut pieces).await?
    };
    let is_marker = path.is_none();
    ensure!(is_marker || content.etag().value() == etag, BadDigest, "The content of {key:?} does not match its ETag.");
    let content = Content { modified_ms, checksum, ..if is_marker { Content::default() } else { content } };
    let object = Object { sequence, is_versioned, is_marker, content, attributes };
    client.mutate(Mutation::Restore { key, object }).await.map(drop)
}

async fn write_part(client: &Client, pieces: &mut mpsc::Receiver<Bytes>) -> Result<Content> {
    let body = stream::try_unfold(pieces, |pieces| async move {
        let piece = pieces.recv().await.ok_or_else(|| error::unavailable(truncated()))?;
        Ok((!piece.is_empty()).then_some((piece, pieces)))
    });
    client.write(body.boxed(), None).await
}

fn truncated() -> io::Error {
    io::Error::other("the bucket's archive is truncated")
}
