//! The machine-readable block of a tenant's recovery kit.
//!
//! People paste a kit into mail and password managers, and print it. So the block is base32 with a checksum, and the
//! parser ignores letter case, everything but ASCII letters and digits, and all text around the block.

use bocage_protocol::{
    codec::{self, Blob},
    id::TenantId,
    identity::Party,
};
use data_encoding::BASE32_NOPAD;
use minicbor::{Decode, Encode};

use super::{KeyFile, Kind};

const BEGIN: &str = "BEGIN BOCAGE RECOVERY KIT";
const END: &str = "END BOCAGE RECOVERY KIT";
const CHECKSUM_BYTES: usize = 8;
const LINE_CHARACTERS: usize = 64;

/// All that a tenant needs on a new machine, except S3 credentials.
#[derive(Clone, Debug)]
pub struct Kit {
    pub tenant: TenantId,
    /// Tenant keys, oldest first, and recovery keys. Empty if the tenant keeps its recovery keys in separate places.
    pub keys: Vec<KeyFile>,
    /// As the CLI encodes them, newest first.
    pub logins: Vec<Blob>,
    pub backups: Vec<BackupUrl>,
}

/// Where an app is or was backed up.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct BackupUrl {
    #[n(0)]
    pub app: String,
    #[n(1)]
    pub url: String,
    /// The S3 service, if the tenant's key could read it from the app.
    #[n(2)]
    pub endpoint: Option<String>,
}

#[derive(Encode, Decode)]
struct Stored {
    #[n(0)]
    tenant: TenantId,
    /// The text of each key file.
    #[n(1)]
    keys: Vec<String>,
    #[n(2)]
    logins: Vec<Blob>,
    #[n(3)]
    backups: Vec<BackupUrl>,
}

/// Why a file is not a usable kit.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum KitError {
    #[error("it has no line \"{BEGIN}\"")]
    Absent,
    #[error("it ends before the line \"{END}\"")]
    Truncated,
    #[error("characters between \"{BEGIN}\" and \"{END}\" are missing or changed")]
    Damaged,
    #[error("this version cannot read its contents: {0}")]
    Unreadable(String),
}

impl Kit {
    #[must_use]
    pub const fn new(tenant: TenantId, keys: Vec<KeyFile>) -> Self {
        Self { tenant, keys, logins: Vec::new(), backups: Vec::new() }
    }

    /// Reads the first block in a file of any common text encoding.
    pub fn parse(file: &[u8]) -> Result<Self, KitError> {
        let text = significant(file);
        let (_, rest) = text.split_once(&significant(BEGIN.as_bytes())).ok_or(KitError::Absent)?;
        let (block, _) = rest.split_once(&significant(END.as_bytes())).ok_or(KitError::Truncated)?;
        let bytes = BASE32_NOPAD.decode(block.as_bytes()).map_err(|_| KitError::Damaged)?;
        let (body, sum) = bytes.split_last_chunk().ok_or(KitError::Damaged)?;
        if *sum != checksum(body) {
            return Err(KitError::Damaged);
        }
        let Stored { tenant, keys, logins, backups } =
            codec::decode("recovery kit", body).map_err(|error| KitError::Unreadable(error.to_string()))?;
        let keys = keys.iter().map(|text| KeyFile::parse(text).map_err(KitError::Unreadable));
        let keys = keys.collect::<Result<Vec<_>, _>>()?;
        if keys.iter().any(|key| owner(key) != Some(tenant)) {
            return Err(KitError::Unreadable("one of its keys is not the tenant's".into()));
        }
        Ok(Self { tenant, keys, logins, backups })
    }

    /// A kit with only the key in this text of a tenant's key file, which is what release 0.3.0 backs up.
    #[must_use]
    pub fn of_key_file(file: &[u8]) -> Option<Self> {
        let key = KeyFile::parse(str::from_utf8(file).ok()?).ok()?;
        Some(Self::new(owner(&key)?, vec![key]))
    }

    /// The lines that [`Self::parse`] reads.
    #[must_use]
    pub fn block(&self) -> Vec<String> {
        let stored = Stored {
            tenant: self.tenant,
            keys: self.keys.iter().map(KeyFile::text).collect(),
            logins: self.logins.clone(),
            backups: self.backups.clone(),
        };
        let body = codec::encode(&stored);
        let encoded = BASE32_NOPAD.encode(&[&body[..], &checksum(&body)].concat());
        let mut lines = vec![format!("-----{BEGIN}-----")];
        lines.extend(encoded.as_bytes().chunks(LINE_CHARACTERS).map(|line| String::from_utf8_lossy(line).into_owned()));
        lines.push(format!("-----{END}-----"));
        lines
    }

    /// The lines of a file that are not part of a block.
    pub fn lines_around_block(text: &str) -> impl Iterator<Item = &str> {
        let has = |line: &str, marker: &str| significant(line.as_bytes()).contains(&significant(marker.as_bytes()));
        let mut is_inside = false;
        text.lines().filter(move |line| {
            let is_part = is_inside || has(line, BEGIN);
            is_inside = is_part && !has(line, END);
            !is_part
        })
    }

    pub fn keys_of(&self, kind: Kind) -> impl Iterator<Item = &KeyFile> {
        self.keys.iter().filter(move |key| key.kind == kind)
    }
}

fn owner(key: &KeyFile) -> Option<TenantId> {
    let is_usable = matches!(key.kind, Kind::Tenant | Kind::Recovery);
    key.genesis().filter(|genesis| is_usable && genesis.party == Party::Tenant).map(|genesis| genesis.tenant())
}

fn significant(text: &[u8]) -> String {
    text.iter().filter(|byte| byte.is_ascii_alphanumeric()).map(|byte| char::from(byte.to_ascii_uppercase())).collect()
}

fn checksum(body: &[u8]) -> [u8; CHECKSUM_BYTES] {
    *blake3::hash(body).as_bytes().first_chunk().expect("a hash has 32 bytes")
}
