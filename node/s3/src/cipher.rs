//! Server-side encryption. Each version has its own AES-256-GCM key, and each chunk is sealed by itself.
//!
//! A version's *envelope* is `SSE-S3:KEY` or `SSE-C:SALT:CHECK`. `docs/reference/exports.md` has the details.

use std::sync::Arc;

use bytes::Bytes;
use data_encoding::BASE64;
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hmac,
};
use s3s::s3_error;

use crate::{Error, Result, error::ensure, model::Content};

/// The nonce before a chunk, and the tag after it.
pub(crate) const OVERHEAD_BYTES: usize = NONCE_LEN + 16;
pub(crate) const MANAGED: &str = "SSE-S3";
const CUSTOMER: &str = "SSE-C";

pub(crate) type CustomerKey = [u8; 32];

/// How content becomes chunks.
#[derive(Clone)]
pub(crate) enum Coding {
    Plain,
    Managed(Arc<LessSafeKey>),
    /// The second key masks checksums, with which an operator could confirm a guess of the content.
    Customer(Arc<LessSafeKey>, Arc<hmac::Key>),
    /// SSE-C without the key. Only an archive moves such chunks.
    Opaque,
}

pub(crate) fn new_envelope(customer: Option<&CustomerKey>) -> String {
    let random = BASE64.encode(&random::<32>());
    match customer {
        Some(key) => format!("{CUSTOMER}:{random}:{}", BASE64.encode(derive(key, &random, "check").as_ref())),
        None => format!("{MANAGED}:{random}"),
    }
}

impl Coding {
    pub(crate) fn of(envelope: Option<&str>, customer: Option<&CustomerKey>) -> Result<Self> {
        let aead = |key: &[u8]| UnboundKey::new(&AES_256_GCM, key).map(LessSafeKey::new).map(Arc::new).map_err(damaged);
        let fields: Vec<_> = envelope.iter().flat_map(|it| it.split(':')).collect();
        match (&fields[..], customer) {
            ([], None) => Ok(Self::Plain),
            ([MANAGED, key], None) => aead(&BASE64.decode(key.as_bytes()).map_err(damaged)?).map(Self::Managed),
            ([CUSTOMER, _, _], None) => Ok(Self::Opaque),
            ([CUSTOMER, salt, check], Some(key)) => {
                let is_right = BASE64.encode(derive(key, salt, "check").as_ref()) == *check;
                ensure!(is_right, InvalidArgument, "The object was encrypted with another key.");
                let mask = hmac::Key::new(hmac::HMAC_SHA256, derive(key, salt, "mask").as_ref());
                Ok(Self::Customer(aead(derive(key, salt, "data").as_ref())?, mask.into()))
            }
            (_, Some(_)) => Err(s3_error!(InvalidRequest, "The object is not encrypted with a customer's key.")),
            (_, None) => Err(damaged(())),
        }
    }

    pub(crate) fn require_key(self) -> Result<Self> {
        ensure!(!matches!(self, Self::Opaque), InvalidRequest, "The object is encrypted with SSE-C. Send its key.");
        Ok(self)
    }

    pub(crate) fn seal(&self, data: Bytes) -> Result<Bytes> {
        let (Self::Managed(key) | Self::Customer(key, _)) = self else { return Ok(data) };
        let nonce = random();
        let mut chunk = [&nonce[..], &data, &[0; OVERHEAD_BYTES - NONCE_LEN]].concat();
        let (text, end) = chunk[NONCE_LEN..].split_at_mut(data.len());
        let tag = key.seal_in_place_separate_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), text);
        end.copy_from_slice(tag.map_err(damaged)?.as_ref());
        Ok(chunk.into())
    }

    pub(crate) fn open(&self, chunk: Bytes) -> Result<Bytes> {
        let (Self::Managed(key) | Self::Customer(key, _)) = self else { return Ok(chunk) };
        let mut chunk = Vec::from(chunk);
        let (nonce, text) = chunk.split_first_chunk_mut().ok_or_else(|| damaged(()))?;
        let length =
            key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), text).map_err(damaged)?.len();
        Ok(Bytes::from(chunk).slice(NONCE_LEN..NONCE_LEN + length))
    }

    /// Hides the checksum for the index, or reveals it again.
    pub(crate) fn mask(&self, mut content: Content) -> Content {
        content.checksum = content.checksum.and_then(|mut it| {
            it.value = self.mask_value(it.value, content.md5, 0)?;
            Some(it)
        });
        content
    }

    /// `md5` is of the ciphertext, so no pad repeats. `part` counts from 1 in a list of parts.
    pub(crate) fn mask_value(&self, value: String, md5: [u8; 16], part: u32) -> Option<String> {
        match self {
            Self::Plain | Self::Managed(_) => Some(value),
            Self::Opaque => None,
            Self::Customer(_, key) => {
                let pad = hmac::sign(key, &[&md5[..], &part.to_be_bytes()].concat());
                let (digest, count) = value.split_at(value.find('-').unwrap_or(value.len()));
                let digest = BASE64.decode(digest.as_bytes()).ok()?;
                Some(BASE64.encode(&digest.iter().zip(pad.as_ref()).map(|(a, b)| a ^ b).collect::<Vec<_>>()) + count)
            }
        }
    }
}

fn derive(key: &CustomerKey, salt: &str, purpose: &str) -> hmac::Tag {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), format!("{salt}:{purpose}").as_bytes())
}

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the operating system gives randomness");
    bytes
}

fn damaged<E>(_: E) -> Error {
    s3_error!(InternalError, "Cannot decrypt the object.")
}
