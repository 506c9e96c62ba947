//! Writes an archive from a snapshot of the index and one replica's chunks.

use std::{
    collections::BTreeMap,
    io::{self, Read, Write},
    sync::Arc,
};

use bocage_task::bridge::{self, Reader};
use bytes::{Buf as _, Bytes};

use super::{END, FORMAT, Missing, Record, Settings, Version, to_io};
use crate::{
    Replica, Row,
    cipher::{Coding, MANAGED},
    client::{Client, sealed_size},
    error,
    index::Index,
    model::{self, Bucket, Extent, Head, Object, Root},
    wire::Stored,
};

/// The chunks of an object that an export holds while it checks that none is lost. It reads the others twice.
const HELD_BYTES_MAX: usize = 32 << 20;

type Rows = BTreeMap<Row, Bytes>;
type Held = BTreeMap<[u8; 32], Bytes>;
type Tar<'a> = tar::Builder<&'a mut dyn Write>;

/// Pauses a replica's garbage collection, so begin it before taking the snapshot.
pub struct Export {
    replica: Arc<Replica>,
    _pause: Arc<()>,
}

impl Export {
    #[must_use]
    pub fn begin(replica: Arc<Replica>) -> Self {
        Self { _pause: replica.exports.clone(), replica }
    }

    /// Reads one of the replica's own snapshots.
    pub async fn read_snapshot(self, id: &str) -> crate::Result<Reader> {
        let index = self.replica.index_of(id).await?;
        Ok(self.read(index))
    }

    /// Open multipart uploads are left out. So are versions whose content or page of the index is lost, which the last
    /// entry names.
    #[must_use]
    pub fn read(self, index: Rows) -> Reader {
        let index = Arc::new(Index::captured(index.into(), self.replica.page_reader()).skipping_lost_pages());
        bridge::produce(move |output| {
            let (mut tar, mut missing) = (Tar::new(output), Missing::default());
            scan::<Root>(&index, Row::root()).try_for_each(|root| root?.1.check().map(drop).map_err(to_io))?;
            for bucket in scan::<Bucket>(&index, Row::bucket("")) {
                let (name, bucket) = bucket?;
                self.bucket(&mut tar, &index, &name, bucket, &mut missing)?;
            }
            record(&mut tar, END, &Record::End { missing })?;
            tar.finish()
        })
    }

    fn bucket(
        &self,
        tar: &mut Tar<'_>,
        index: &Arc<Index>,
        name: &str,
        bucket: Bucket,
        missing: &mut Missing,
    ) -> io::Result<()> {
        let format = if bucket.is_upgraded() { FORMAT } else { 1 };
        let Bucket { versioning, is_public, documents, .. } = bucket;
        let documents = documents.iter().map(|(kind, text)| (*kind, String::from_utf8_lossy(&text.0).into())).collect();
        let settings = Settings { format, name: name.into(), versioning, is_public, documents };
        record(tar, &format!("{name}/bucket.json"), &Record::Bucket(settings))?;
        let mut previous: Option<String> = None;
        for head in scan::<Head>(index, Row::head(name, "")) {
            let (key, Head { object: newest, .. }) = head?;
            let key = &key;
            let older: Vec<(_, Object)> = scan(index, Row::versions(name, key)).collect::<Result<_, _>>()?;
            for (_, object) in older.into_iter().rev().filter(|it| it.1.sequence < newest.sequence) {
                self.version(tar, name, key, object, false, missing)?;
            }
            if index.take_skipped() {
                missing.add_unlisted(name, previous.as_deref());
            }
            let is_directory = scan::<Head>(index, Row::head(name, &format!("{key}/"))).next().transpose()?.is_some();
            // That looked ahead. The scan of the heads will reach a page that it skipped.
            index.take_skipped();
            self.version(tar, name, key, newest, is_path(key) && !is_directory, missing)?;
            previous = Some(key.clone());
        }
        if index.take_skipped() {
            missing.add_unlisted(name, previous.as_deref());
        }
        Ok(())
    }

    fn version(
        &self,
        tar: &mut Tar<'_>,
        bucket: &str,
        key: &str,
        object: Object,
        by_key: bool,
        missing: &mut Missing,
    ) -> io::Result<()> {
        let Object { sequence, is_versioned, is_marker, content, mut attributes } = object;
        let (id, extent) = (model::id(sequence), content.extent);
        let named = |error| io::Error::other(format!("cannot read {key:?} in {bucket}: {error}"));
        // An entry cannot be taken back once its header is written.
        let Some(held) = self.check(extent).map_err(named)? else {
            missing.add(bucket, key, is_versioned.then_some(id));
            return Ok(());
        };
        let coding = Coding::of(attributes.encryption.as_deref(), None).map_err(to_io).map_err(named)?;
        if matches!(coding, Coding::Managed(_)) {
            attributes.encryption = Some(MANAGED.into());
        }
        let is_sealed = matches!(coding, Coding::Opaque);
        let stored = |size| if is_sealed { sealed_size(size) } else { size };
        let path =
            if by_key && !is_sealed { format!("{bucket}/objects/{key}") } else { format!("{bucket}/versions/{id}") };
        let parts =
            content.multipart.map(|_| extent.parts(&self.load(extent)?).map_err(to_io)).transpose().map_err(named)?;
        let version = Version {
            key: key.into(),
            path: (!is_marker).then(|| path.clone()),
            sequence,
            is_versioned,
            modified_ms: content.modified_ms,
            etag: content.etag().value().into(),
            checksum: content.checksum,
            part_checksums: parts.iter().flatten().filter_map(|part| part.checksum.clone()).collect(),
            parts: parts.map(|parts| parts.iter().map(|part| stored(part.size)).collect()),
            attributes,
        };
        let size = version.parts.as_ref().map_or(stored(extent.size), |sizes| sizes.iter().sum());
        record(tar, &format!("{bucket}/meta/{id}.json"), &Record::Version(version))?;
        if is_marker {
            return Ok(());
        }
        let data = Chunks { export: self, held, coding, pending: vec![extent], chunk: Bytes::new() };
        tar.append_data(&mut header(size, content.modified_ms), path, data).map_err(named)
    }

    /// Reads every chunk below `extent`, and returns the first ones by their hashes. `None` if one is lost.
    fn check(&self, extent: Extent) -> io::Result<Option<Held>> {
        let (mut pending, mut held, mut read_bytes) = (vec![extent], Held::new(), 0usize);
        while let Some(extent) = pending.pop() {
            if extent.depth == 0 && extent.size == 0 {
                continue;
            }
            let chunk = match bridge::wait(async { Ok(self.replica.load(extent).await) })? {
                Err(error) if error::is_lost(&error) => return Ok(None),
                loaded => loaded.map_err(to_io)?,
            };
            if extent.depth > 0 {
                pending.extend(extent.children(&chunk).map_err(to_io)?.into_iter().rev());
            }
            read_bytes = read_bytes.saturating_add(chunk.len());
            if read_bytes <= HELD_BYTES_MAX {
                held.insert(extent.hash, chunk);
            }
        }
        Ok(Some(held))
    }

    fn load(&self, extent: Extent) -> io::Result<Bytes> {
        bridge::wait(async { self.replica.load(extent).await.map_err(to_io) })
    }
}

/// An object's content. `pending` is a stack.
struct Chunks<'a> {
    export: &'a Export,
    held: Held,
    coding: Coding,
    pending: Vec<Extent>,
    chunk: Bytes,
}

impl Chunks<'_> {
    fn load(&mut self, extent: Extent) -> io::Result<Bytes> {
        self.held.remove(&extent.hash).map_or_else(|| self.export.load(extent), Ok)
    }
}

impl Read for Chunks<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty()
            && let Some(extent) = self.pending.pop()
        {
            if extent.depth > 0 {
                let children = extent.children(&self.load(extent)?).map_err(to_io)?;
                self.pending.extend(children.into_iter().rev());
            } else if extent.size > 0 {
                let stored = self.load(extent)?;
                self.chunk = self.coding.open(stored).map_err(to_io)?;
            }
        }
        (&mut self.chunk).reader().read(buffer)
    }
}

fn scan<T: Stored>(index: &Arc<Index>, prefix: Row) -> impl Iterator<Item = io::Result<(String, T)>> {
    let mut rows = Client::new(index.clone(), "").scan(prefix, None);
    std::iter::from_fn(move || bridge::wait(async { rows.next().await.map_err(to_io) }).transpose())
}

fn is_path(key: &str) -> bool {
    !key.contains('\0') && key.split('/').all(|name| !matches!(name, "" | "." | "..") && name.len() <= 255)
}

fn record(tar: &mut Tar<'_>, path: &str, record: &Record) -> io::Result<()> {
    let json = serde_json::to_vec(record)?;
    tar.append_data(&mut header(json.len() as u64, 0), path, &json[..])
}

fn header(size: u64, modified_ms: u64) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_size(size);
    header.set_mode(0o600);
    header.set_mtime(modified_ms / 1_000);
    header
}
