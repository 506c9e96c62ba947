//! Identifiers. Both print and parse as 64 hexadecimal digits.

use std::fmt;
use std::str::FromStr;

use crate::Error;

/// A tenant. Deduplication and quotas never cross owners.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Owner(pub [u8; 32]);

/// A BLAKE3 hash: plain for a tree's root, keyed by the [`Owner`] for a chunk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Hash(pub [u8; 32]);

macro_rules! hexadecimal {
    ($name:ident) => {
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&blake3::Hash::from_bytes(self.0).to_hex())
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }

        impl FromStr for $name {
            type Err = Error;

            fn from_str(text: &str) -> Result<Self, Error> {
                let hash = blake3::Hash::from_hex(text);
                Ok(Self(hash.map_err(|_| Error::invalid("hash", "expected 64 hexadecimal digits"))?.into()))
            }
        }
    };
}

hexadecimal!(Owner);
hexadecimal!(Hash);
