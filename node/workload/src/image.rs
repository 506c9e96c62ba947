//! An image, resolved to one platform and pinned.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::{Healthcheck, Invalid};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Image {
    /// As the user wrote it. For display only.
    pub reference: String,
    /// Of the image's manifest. For display only.
    pub digest: String,
    /// As OCI spells it: `amd64`, `arm64`.
    pub architecture: String,
    /// The lowest first.
    pub layers: Vec<Layer>,
    pub config: ImageConfig,
}

/// The image's defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ImageConfig {
    pub entrypoint: Vec<String>,
    pub command: Vec<String>,
    pub env: Vec<(String, String)>,
    pub user: Option<String>,
    pub working_dir: Option<String>,
    pub stop_signal: Option<String>,
    pub healthcheck: Option<Healthcheck>,
    /// TCP only.
    pub exposed_ports: Vec<u16>,
    pub volumes: Vec<String>,
}

/// A tar archive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Layer {
    /// Of the stored, possibly compressed, bytes.
    pub digest: Digest,
    pub size_bytes: u64,
    pub compression: Compression,
    /// The length of the uncompressed archive. It is reserved on the host, and unpacking stops there.
    pub unpacked_bytes: u64,
}

impl Layer {
    /// Its path in a release's tree.
    #[must_use]
    pub fn path(&self) -> String {
        format!("layers/{}", self.digest.hex())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Compression {
    None,
    Gzip,
    Zstd,
}

/// `sha256:` and 64 lowercase hex digits, so it is safe in a file name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Digest(String);

impl Digest {
    const PREFIX: &str = "sha256:";

    #[must_use]
    pub fn hex(&self) -> &str {
        &self.0[Self::PREFIX.len()..]
    }
}

impl From<[u8; 32]> for Digest {
    fn from(sha256: [u8; 32]) -> Self {
        let digits =
            sha256.iter().flat_map(|byte| [byte >> 4, byte & 15]).filter_map(|it| char::from_digit(it.into(), 16));
        Self(Self::PREFIX.chars().chain(digits).collect())
    }
}

impl TryFrom<String> for Digest {
    type Error = Invalid;

    fn try_from(text: String) -> Result<Self, Invalid> {
        let is_hex = |hex: &str| hex.len() == 64 && hex.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        if text.strip_prefix(Self::PREFIX).is_some_and(is_hex) {
            Ok(Self(text))
        } else {
            Err(Invalid(format!("invalid digest {text:?}: expected sha256: and 64 lowercase hex digits")))
        }
    }
}

impl FromStr for Digest {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        text.to_owned().try_into()
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}
