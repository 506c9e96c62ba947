//! Creating and opening a repository, through the key files that hold its secret.
use std::{fmt, path::PathBuf, sync::Arc};

use bocage_task::blocking;
use crypto_box::SecretKey;
use ed25519_dalek::{SigningKey, VerifyingKey};
use minicbor::{
    Decode, Encode,
    bytes::{ByteArray, ByteVec},
};

use crate::{
    EntryId, Error, Kind, Reader, Result, Target, Writer, WriterKey,
    archive::Archive,
    error::{ALTERED, MISSING},
    keys::{Secret, encode, random, seal},
    manifest::{MAGIC, strip_magic},
    name::KeyName,
    store::{S3, Store},
};

/// The sorted Ed25519 public keys that are all needed to open one slot.
type Recipient = Vec<ByteArray<32>>;

#[derive(Clone)]
pub struct Repository {
    pub(crate) store: Arc<dyn Store>,
}

#[derive(Encode, Decode)]
pub(crate) struct KeyFile {
    /// The secret, sealed once for each recipient.
    #[n(0)]
    slots: Vec<ByteVec>,
    /// An envelope with the proof and the recipients.
    #[n(1)]
    details: ByteVec,
}

impl Repository {
    /// Sends nothing yet. `client` should follow no redirects and have no overall timeout.
    pub fn new(target: &Target, client: reqwest::Client) -> Result<Self> {
        Ok(Self { store: Arc::new(S3::new(target, client)?) })
    }

    /// Creates the repository, or opens it with `seeds` and adds the recipients that it lacks.
    ///
    /// A recipient is a set of Ed25519 public keys that are all needed. `sign` makes the proof that `verify` accepts.
    pub async fn init(
        &self,
        seeds: &[[u8; 32]],
        recipients: &[Vec<[u8; 32]>],
        sign: impl Fn(&[u8]) -> Vec<u8>,
        verify: impl Fn(&[u8], &[u8]) -> bool,
    ) -> Result<Reader> {
        let mut recipients: Vec<Recipient> =
            recipients.iter().map(|keys| keys.iter().copied().map(ByteArray::from).collect()).collect();
        for keys in &mut recipients {
            keys.sort_unstable();
        }
        let (secret, known) = match self.unlock(seeds, verify).await {
            Err(Error::NoRepository { .. }) => (Secret(random::<32>().into()), Vec::new()),
            unlocked => unlocked?,
        };
        let creating = known.is_empty();
        if creating || recipients.iter().any(|recipient| !known.contains(recipient)) {
            recipients.extend(known);
            recipients.sort_unstable();
            recipients.dedup();
            let name = KeyName { repository: secret.writer_key().tag(), id: EntryId::random() };
            let (proof, secret) = (sign(&statement(&secret)), secret.clone());
            let file = blocking(move || KeyFile::new(&secret, &recipients, proof.into())).await;
            let file = file.ok_or_else(|| Error::Invalid("a backup recipient has no valid Ed25519 key".into()))?;
            self.store.put(&name.to_string(), [&MAGIC[..], &encode(&file)].concat().into()).await?;
            // Not every service has conditional writes. Of two creators, at least one sees the other.
            if creating && self.store.list::<KeyName>("keys").await?.keys().any(|other| *other != name) {
                self.store.delete(&name.to_string()).await?;
                return Err(Error::Interrupted("another process is creating this backup repository"));
            }
        }
        Ok(Reader::new(self.store.clone(), secret))
    }

    /// Opens the repository with Ed25519 seeds, if `verify(message, proof)` accepts a proof stored by [`Self::init`].
    pub async fn open(&self, seeds: &[[u8; 32]], verify: impl Fn(&[u8], &[u8]) -> bool) -> Result<Reader> {
        Ok(Reader::new(self.store.clone(), self.unlock(seeds, verify).await?.0))
    }

    /// `cache_dir` is created when needed, and may be shared between repositories. Losing it costs only upload time.
    pub fn writer(&self, key: WriterKey, cache_dir: impl Into<PathBuf>) -> Writer {
        Writer::new(Archive { store: self.store.clone(), key }, cache_dir.into())
    }

    async fn unlock(
        &self,
        seeds: &[[u8; 32]],
        verify: impl Fn(&[u8], &[u8]) -> bool,
    ) -> Result<(Secret, Vec<Recipient>)> {
        let target = self.store.target().to_string();
        let names = self.store.list::<KeyName>("keys").await?;
        if names.is_empty() {
            let unused = self.store.entries(Kind::Backup, ..).await?.is_empty();
            return Err(if unused { Error::NoRepository { target } } else { Error::damaged("keys/", MISSING) });
        }
        let mut failure = Error::WrongKey { target: target.clone() };
        let (mut found, mut known) = (None::<Secret>, Vec::new());
        for (name, size) in names {
            let (name, seeds) = (name.to_string(), seeds.to_vec());
            let bytes = self.store.read(&name, 0..size, size).await;
            match blocking(move || KeyFile::parse(&name, &bytes?)?.open(&name, &seeds)).await {
                Ok(Some((secret, proof, recipients))) if verify(&statement(&secret), &proof) => {
                    if found.is_some_and(|other| other.0 != secret.0) {
                        return Err(Error::damaged("keys/", "holds the keys of two repositories"));
                    }
                    found = Some(secret);
                    known.extend(recipients);
                }
                Ok(Some(_)) => failure = Error::Untrusted { target: target.clone() },
                Ok(None) => {}
                Err(error) if error.is_unreadable() => failure = error,
                Err(error) => return Err(error),
            }
        }
        Ok((found.ok_or(failure)?, known))
    }
}

impl fmt::Debug for Repository {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.store.target().fmt(f)
    }
}

/// The message that the tenant signs.
fn statement(secret: &Secret) -> Vec<u8> {
    [b"bocage backup 1 repository ", &secret.derive("identity").0[..]].concat()
}

impl KeyFile {
    /// With a checksum, which tells a damaged slot from a wrong key.
    fn new(secret: &Secret, recipients: &[Recipient], proof: ByteVec) -> Option<(Self, ByteArray<32>)> {
        if recipients.is_empty() || recipients.iter().any(Vec::is_empty) {
            return None;
        }
        let layer = |inner: ByteVec, key: &ByteArray<32>| {
            let key = VerifyingKey::from_bytes(key).ok().filter(|key| !key.is_weak())?;
            Some(seal(key.to_montgomery().to_bytes(), &inner).into())
        };
        let slots = recipients.iter().map(|keys| keys.iter().try_fold(secret.0.to_bytes().to_vec().into(), layer));
        let slots = slots.collect::<Option<Vec<_>>>()?;
        let details = secret.derive("key file").encrypt(encode(&slots), &(proof, recipients)).into();
        let file = Self { slots, details };
        let checksum = file.checksum();
        Some((file, checksum))
    }

    fn checksum(&self) -> ByteArray<32> {
        (*blake3::hash(&encode(self)).as_bytes()).into()
    }

    pub(crate) fn parse(name: &str, bytes: &[u8]) -> Result<Self> {
        let body = strip_magic(name, bytes)?;
        match minicbor::decode::<(Self, ByteArray<32>)>(body) {
            Ok((file, _)) if encode(&(&file, file.checksum())) == body => Ok(file),
            _ => Err(Error::damaged(name, ALTERED)),
        }
    }

    fn open(self, name: &str, seeds: &[[u8; 32]]) -> Result<Option<(Secret, ByteVec, Vec<Recipient>)>> {
        let keys: Vec<SecretKey> =
            seeds.iter().map(|seed| SigningKey::from_bytes(seed).to_scalar_bytes().into()).collect();
        let peel = |outer: &Vec<u8>| keys.iter().find_map(|key| key.unseal(outer).ok());
        let open = |slot: &ByteVec| SecretKey::from_slice(&std::iter::successors(peel(slot), peel).last()?).ok();
        let Some(secret) = self.slots.iter().find_map(open).map(Secret) else { return Ok(None) };
        let details = secret.derive("key file").decrypt(encode(&self.slots), self.details.into());
        let (proof, recipients) = details.ok_or_else(|| Error::damaged(name, ALTERED))?;
        Ok(Some((secret, proof, recipients)))
    }
}
