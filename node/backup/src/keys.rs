//! The keys that derive from a repository's secret, and encryption with them.
use std::fmt;

use crypto_box::{PublicKey, SecretKey, aead::OsRng};
use minicbor::{Decode, Encode};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};

pub(crate) const TAG_BYTES: usize = 16;
const SALT_BYTES: usize = 24;

/// Writes, lists and prunes a repository. It decrypts neither the contents nor the names of streams.
#[derive(Clone, PartialEq, Eq, Encode, Decode)]
pub struct WriterKey {
    #[cbor(n(0), with = "minicbor::bytes")]
    public: [u8; 32],
    #[cbor(n(1), with = "minicbor::bytes")]
    shared: [u8; 32],
}

/// The X25519 secret key of a repository.
#[derive(Clone)]
pub(crate) struct Secret(pub SecretKey);

#[derive(Clone)]
pub(crate) struct Key(pub [u8; 32]);

impl Secret {
    pub(crate) fn writer_key(&self) -> WriterKey {
        WriterKey { public: self.0.public_key().to_bytes(), shared: self.derive("writer").0 }
    }

    pub(crate) fn derive(&self, purpose: &str) -> Key {
        derive(&self.0.to_bytes(), purpose)
    }

    pub(crate) fn unseal(&self, sealed: &[u8]) -> Option<Key> {
        self.0.unseal(sealed).ok()?.try_into().ok().map(Key)
    }
}

impl WriterKey {
    pub(crate) fn derive(&self, purpose: &str) -> Key {
        derive(&self.shared, purpose)
    }

    pub(crate) fn tag(&self) -> u64 {
        u64::from_be_bytes(self.derive("repository").hash(b""))
    }

    pub(crate) fn metadata(&self) -> Key {
        self.derive("metadata")
    }

    /// A random key, and the sealed box from which only the repository's secret recovers it.
    pub(crate) fn data_key(&self) -> (Key, Vec<u8>) {
        let key = random();
        (Key(key), seal(self.public, &key))
    }
}

impl fmt::Debug for WriterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WriterKey").finish_non_exhaustive()
    }
}

impl Key {
    pub(crate) fn hash<const N: usize>(&self, bytes: &[u8]) -> [u8; N] {
        let mut hash = [0; N];
        blake3::Hasher::new_keyed(&self.0).update(bytes).finalize_xof().fill(&mut hash);
        hash
    }

    pub(crate) fn cipher(&self) -> LessSafeKey {
        LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &self.0).expect("the key has 32 bytes"))
    }

    /// Each envelope has its own key, from a random salt, so that writers need not coordinate nonces.
    pub(crate) fn encrypt(&self, context: impl AsRef<[u8]>, value: &impl Encode<()>) -> Vec<u8> {
        let salt: [u8; SALT_BYTES] = random();
        let mut bytes = encode(value);
        let cipher = Self(self.hash(&salt)).cipher();
        cipher.seal_in_place_append_tag(nonce(0), Aad::from(context), &mut bytes).expect("it is under 64 GiB");
        bytes.extend(salt);
        bytes
    }

    pub(crate) fn decrypt<T: for<'b> Decode<'b, ()>>(
        &self,
        context: impl AsRef<[u8]>,
        mut bytes: Vec<u8>,
    ) -> Option<T> {
        let (body, salt) = bytes.split_last_chunk_mut::<SALT_BYTES>()?;
        minicbor::decode(Self(self.hash(salt)).cipher().open_in_place(nonce(0), Aad::from(context), body).ok()?).ok()
    }
}

fn derive(key: &[u8; 32], purpose: &str) -> Key {
    Key(blake3::derive_key(&format!("bocage backup 1 {purpose}"), key))
}

pub(crate) fn seal(public: [u8; 32], bytes: &[u8]) -> Vec<u8> {
    PublicKey::from(public).seal(&mut OsRng, bytes).expect("sealing into a vector cannot fail")
}

pub(crate) fn nonce(counter: u32) -> Nonce {
    let mut bytes = [0; 12];
    bytes[8..].copy_from_slice(&counter.to_be_bytes());
    Nonce::assume_unique_for_key(bytes)
}

pub(crate) fn encode(value: &impl Encode<()>) -> Vec<u8> {
    minicbor::to_vec(value).expect("encoding into a vector cannot fail")
}

pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the system has a random number generator");
    bytes
}
