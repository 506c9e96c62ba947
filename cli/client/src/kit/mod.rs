//! The recovery kit: one file with a tenant's keys, its logins and the URLs of its backups.
//!
//! A new tenant's kit holds its recovery key. Recovery keys cannot be added later, so an older tenant's kit is the
//! output of `keys backup`, which has only tenant keys.

pub(crate) mod text;
#[cfg(test)]
mod tests;

use std::{
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
};

use bocage_api::{
    durable,
    keyfile::{
        KeyFile, KeyFileError, Kind,
        kit::{BackupUrl, KitError},
    },
    time::wall,
};
use bocage_protocol::{codec, id::TenantId};

use crate::{
    failure::{Exit, Failure},
    folders::beside,
    logins::{self, Login},
};

pub use bocage_api::keyfile::kit::Kit;

pub use self::text::{append_to_key_file, key_file_only};

/// A recovery kit or a key backup, with room for thousands of backup URLs.
const KIT_BYTES_MAX: u64 = 1 << 20;
const AGE_HEADER: &[u8] = b"age-encryption.org/";

/// Where a new tenant's kit is written. The id keeps it apart from the kit of an earlier key at the same path.
pub fn local_path(key: &Path, tenant: TenantId) -> PathBuf {
    beside(key, &format!(".kit-{}", tenant.short()))
}

/// Never overwrites a file.
pub fn create(path: &Path, kit: &Kit) -> Result<(), KeyFileError> {
    let written =
        durable::create_parents(path).and_then(|()| durable::create_private(path, text::render(kit).as_bytes()));
    written.map_err(|source| KeyFileError::Io { path: path.to_owned(), source })
}

/// The file's mode is not checked, because a USB stick usually has none.
pub fn read_bytes(path: &Path) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(KIT_BYTES_MAX + 1).read_to_end(&mut bytes));
    read.map_err(|error| Failure::io(path.display(), &error))?;
    if bytes.len() as u64 > KIT_BYTES_MAX {
        let what = format!("{} is too large to be a key backup or a recovery kit", path.display());
        return Err(Failure::new(Exit::Usage, "backup", what));
    }
    Ok(bytes)
}

/// Whether `keys backup` wrote these bytes.
pub fn is_encrypted(bytes: &[u8]) -> bool {
    bytes.starts_with(AGE_HEADER)
}

pub fn parse(path: &Path, bytes: &[u8]) -> Result<Kit, Failure> {
    Kit::parse(bytes).map_err(|error| {
        let next = match error {
            KitError::Absent => "a kit is named like tenant.key.kit-ID; pass a recovery key with --recovery instead",
            KitError::Truncated | KitError::Damaged => "copy the whole file again, or use another copy of it",
            KitError::Unreadable(_) => "upgrade the bocage CLI",
        };
        Failure::new(Exit::Usage, "kit", format!("{} is not a usable recovery kit: {error}", path.display())).next(next)
    })
}

/// `None` if the file is something else, such as a key file, which its own reader then reports on.
pub fn read_if_kit(path: &Path) -> Result<Option<Kit>, Failure> {
    match read_bytes(path) {
        Ok(bytes) if !matches!(Kit::parse(&bytes), Err(KitError::Absent)) => parse(path, &bytes).map(Some),
        _ => Ok(None),
    }
}

/// The keys in a kit, or the one in a key file.
pub fn keys_in(path: &Path) -> Result<Vec<KeyFile>, Failure> {
    if let Some(kit) = read_if_kit(path)? {
        return Ok(kit.keys);
    }
    KeyFile::load_any(path).map(|key| vec![key]).map_err(|error| {
        if read_bytes(path).is_ok_and(|bytes| is_encrypted(&bytes)) {
            return Failure::new(Exit::Unauthorised, "no-key", format!("{} is an encrypted backup", path.display()))
                .next(format!("decrypt it first: bocage keys restore {}", path.display()));
        }
        Failure::new(Exit::Unauthorised, "no-key", error.to_string())
    })
}

/// Leaves out those that this version cannot read.
pub fn logins_in(kit: &Kit) -> Vec<Login> {
    kit.logins.iter().filter_map(|login| codec::decode("login", login).ok()).collect()
}

/// Adds the kit's meshes that this machine has no login to, and makes them the newest.
pub fn restore_logins(kit: &Kit) -> Result<(), Failure> {
    let known = logins::load()?;
    let is_known = |login: &Login| {
        known.iter().any(|other| (other.tenant, other.access.mesh) == (login.tenant, login.access.mesh))
    };
    let new = logins_in(kit).into_iter().filter(|login| !is_known(login));
    let mut all: Vec<Login> = new.map(|login| Login { made: wall(), ..login }).collect();
    if all.is_empty() {
        return Ok(());
    }
    all.extend(known);
    logins::save(&all)
}

/// Saves the kit's tenant keys as retired keys of the one at `path`, so that they still open exports and backups.
pub fn restore_retired_keys(kit: &Kit, path: &Path) -> Result<(), Failure> {
    let present = KeyFile::load_any(path).into_iter().chain(KeyFile::retired(path));
    let known: Vec<_> = present.map(|key| key.keys.public()).collect();
    for key in kit.keys_of(Kind::Tenant).filter(|key| !known.contains(&key.keys.public())) {
        let mut number = key.successions.len();
        while beside(path, &format!(".retired-{number}")).exists() {
            number += 1;
        }
        let created = key.create(&beside(path, &format!(".retired-{number}")));
        created.map_err(|error| Failure::new(Exit::Failed, "io", error.to_string()))?;
    }
    Ok(())
}

/// A kit without keys gets none, or it would bypass the threshold of the tenant's recovery keys.
pub(crate) fn add_keys(kit: &mut Kit, keys: impl Iterator<Item = KeyFile>) {
    if kit.keys.is_empty() {
        return;
    }
    for key in keys {
        if key.kind == Kind::Tenant && key.genesis().is_some_and(|genesis| genesis.tenant() == kit.tenant) {
            kit.keys.retain(|known| known.keys.public() != key.keys.public());
            kit.keys.push(key);
        }
    }
}

pub(crate) fn add_backup(kit: &mut Kit, new: BackupUrl) {
    let is_same = |old: &&mut BackupUrl| {
        old.url == new.url && (old.endpoint == new.endpoint || old.endpoint.is_none() || new.endpoint.is_none())
    };
    match kit.backups.iter_mut().find(is_same) {
        Some(old) => *old = BackupUrl { endpoint: new.endpoint.or(old.endpoint.take()), ..new },
        None => kit.backups.push(new),
    }
}
