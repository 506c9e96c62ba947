//! Pages as bytes, which a remote cache keeps on disk through its node's restart.

use std::{sync::Arc, time::Duration};

use bocage_protocol::{
    codec::{self, Blob},
    time::Timestamp,
};
use bocage_task::lock;
use http::{HeaderName, HeaderValue, StatusCode};
use minicbor::{Decode, Encode};

use super::{
    AppCache,
    page::{Draft, Page},
    rules::Terms,
};

/// A stored page that has not been encoded yet.
pub struct Saved {
    key: String,
    page: Arc<Page>,
    generation: u64,
    age: Duration,
}

/// A file is the BLAKE3 hash of this, and then this.
#[derive(Encode, Decode)]
struct PageFile {
    #[n(0)]
    generation: u64,
    #[n(1)]
    key: String,
    #[n(2)]
    status: u16,
    #[n(3)]
    fields: Vec<(String, Blob)>,
    #[n(4)]
    body: Blob,
    #[n(5)]
    recoded: Option<Blob>,
    #[n(6)]
    variant: Vec<(String, Option<Blob>)>,
    #[n(7)]
    terms: Terms,
    /// At the time `written`.
    #[n(8)]
    age: Duration,
    #[n(9)]
    written: Timestamp,
}

impl Saved {
    /// No other page of this process has it.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.page.id
    }

    #[must_use]
    pub fn encode(&self, now: Timestamp) -> Vec<u8> {
        let Page { status, original, recoded, variant, terms, .. } = &*self.page;
        let file = codec::encode(&PageFile {
            generation: self.generation,
            key: self.key.clone(),
            status: status.as_u16(),
            fields: original
                .fields
                .iter()
                .map(|(name, value)| (name.to_string(), value.as_bytes().to_vec().into()))
                .collect(),
            body: Blob(original.body.clone()),
            recoded: recoded.as_ref().map(|recoded| Blob(recoded.body.clone())),
            variant: variant.iter().map(|(name, value)| (name.to_string(), value.clone().map(Blob::from))).collect(),
            terms: *terms,
            age: self.age,
            written: now,
        });
        [blake3::hash(&file).as_bytes(), &file[..]].concat()
    }
}

impl AppCache {
    /// Differs between two calls if [`Self::pages`] does.
    #[must_use]
    pub fn changes(&self) -> u64 {
        lock(&self.store).changes
    }

    #[must_use]
    pub fn pages(&self) -> Vec<Saved> {
        let (generation, now) = (self.generation, self.now());
        let saved = |(key, page): (&String, &Arc<Page>)| Saved {
            key: key.clone(),
            age: page.age(now),
            page: page.clone(),
            generation,
        };
        lock(&self.store).pages().map(saved).collect()
    }

    /// Stores an encoded page, and returns its new id. `None` if it is damaged or of another generation.
    pub fn load(&self, bytes: &[u8], now: Timestamp) -> Option<u64> {
        let (_, encoded) = bytes.split_first_chunk::<32>().filter(|(hash, encoded)| blake3::hash(encoded) == **hash)?;
        let file =
            codec::decode::<PageFile>("cached page", encoded).ok().filter(|it| it.generation == self.generation)?;
        let counted = |body: &Blob| self.counted(body);
        let field = |(name, value): &(String, Blob)| {
            Some((HeaderName::try_from(name).ok()?, HeaderValue::from_bytes(value).ok()?))
        };
        let selector = |(name, value): &(String, Option<Blob>)| {
            Some((HeaderName::try_from(name).ok()?, value.as_ref().map(|value| value.to_vec())))
        };
        // A clock that has gone back must not make a page younger.
        let off_time = if now < file.written { file.terms.lifetime } else { now.since(file.written) };
        let draft = Draft {
            status: StatusCode::from_u16(file.status).ok()?,
            fields: file.fields.iter().map(field).collect::<Option<_>>()?,
            body: counted(&file.body)?,
            recoded: file.recoded.as_ref().and_then(counted),
            variant: file.variant.iter().map(selector).collect::<Option<_>>()?,
            terms: file.terms,
            age: file.age.saturating_add(off_time),
        };
        let page = Arc::new(Page::new(draft, self.now()));
        let id = page.id;
        lock(&self.store).insert(&file.key, None, page, self.now());
        Some(id)
    }
}
