//! An app in one file: read whole and believed only where its tenant's signature says so, see `bocage_protocol::bundle`.
use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read as _},
    path::Path,
};

use bocage_api::backup_format::{EXTRAS, Extras};
use bocage_protocol::{
    bundle::{BUNDLE_FORMAT, BundleHead, Part},
    cell::{Capture, Workload},
    codec,
    id::{ContentHash, TenantId},
    identity::Signed,
};
use bocage_task::bridge::Reader;
use bytes::Bytes;

use crate::{
    bundle::attachments::Attachment,
    failure::{Exit, Failure},
    say,
    tenant::Tenant,
};

pub mod attachments;

/// Names in the archive.
const HEAD: &str = "head";
const STATE: &str = "state";
const COMPONENTS: &str = "component/";
/// A head has at most so many bytes, and so have the extras.
const HEAD_BYTES_MAX: u64 = 1 << 20;
/// A cell's state has at most 64 MiB, and what a capture adds is bounded well below as much again.
const STATE_BYTES_MAX: u64 = 128 << 20;
/// The control API takes no larger component.
const COMPONENT_BYTES_MAX: u64 = 64 << 20;

/// A bundle, checked.
pub struct Bundle {
    pub tenant: TenantId,
    pub head: BundleHead,
    pub capture: Capture,
    /// Without secrets, which the capture has.
    pub extras: Extras,
    /// Empty for a site or container app.
    pub component: Bytes,
    pub attachments: BTreeMap<String, Attachment>,
}

impl Bundle {
    /// Reads a bundle and checks all of it.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        let unreadable = |error: io::Error| not_whole(path, &format!("the archive is truncated or corrupt ({error})"));
        let file = File::open(path).map_err(|error| Failure::io(path.display(), &error))?;
        let mut archive = tar::Archive::new(file);
        let mut parts: BTreeMap<String, Vec<u8>> = BTreeMap::new();
        let mut attached = BTreeMap::new();
        for entry in archive.entries().map_err(unreadable)? {
            let mut entry = entry.map_err(unreadable)?;
            let name = entry.path().map_err(unreadable)?.to_string_lossy().into_owned();
            if entry.header().entry_type().is_file()
                && (name == attachments::RELEASE
                    || name == attachments::OBJECTS
                    || name.starts_with(attachments::VOLUMES))
            {
                attached.insert(name, Attachment::at(path, entry.raw_file_position(), entry).map_err(unreadable)?);
                continue;
            }
            let most = bytes_max(&name).ok_or_else(|| not_whole(path, &format!("unexpected entry {name:?}")))?;
            if entry.size() > most || parts.contains_key(&name) {
                return Err(not_whole(
                    path,
                    &format!("entry {name} is duplicated or too large ({} bytes)", entry.size()),
                ));
            }
            let expected = entry.size();
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes).map_err(unreadable)?;
            if bytes.len() as u64 != expected {
                let why = format!("entry {name} is truncated ({} of {expected} bytes)", bytes.len());
                return Err(not_whole(path, &why));
            }
            parts.insert(name, bytes);
        }
        Self::of(&mut parts, attached).map_err(|why| not_whole(path, &why))
    }

    /// An attachment that [`Self::read`] has checked, or a component in place of the release's files.
    pub fn open(&self, name: &str) -> Result<Reader, Failure> {
        if matches!(self.capture.release.workload, Workload::Component { .. }) {
            return Ok(Box::pin(io::Cursor::new(self.component.clone())));
        }
        let part = self.attachments[name].open().map_err(|error| Failure::io("cannot read the export file", &error))?;
        let size = part.limit();
        Ok(Box::pin(tokio::io::AsyncReadExt::take(tokio::fs::File::from(part.into_inner()), size)))
    }

    fn of(parts: &mut BTreeMap<String, Vec<u8>>, attachments: BTreeMap<String, Attachment>) -> Result<Self, String> {
        let head = parts.remove(HEAD).ok_or("the header is missing")?;
        let signed: Signed<BundleHead> = codec::decode("bundle", &head).map_err(|error| error.to_string())?;
        let head = BundleHead::open(&signed)?;
        let tenant = head.tenant.open().map_err(|error| error.to_string())?.tenant();
        let state = part(parts, STATE, &head.state)?;
        let capture = Capture::decode(&state).map_err(|error| error.to_string())?;
        if capture.tenant != tenant {
            return Err("its state does not belong to the tenant that signed it".to_owned());
        }
        let extras = match head.attachments.iter().flatten().find(|(name, _)| name == EXTRAS) {
            Some((_, signed)) => {
                codec::decode(EXTRAS, &part(parts, EXTRAS, signed)?).map_err(|error| error.to_string())?
            }
            None => Extras::default(),
        };
        let Workload::Component { hash, .. } = capture.release.workload else {
            let volumes = capture.release.policy.volumes.iter().map(|it| attachments::volume(&it.name));
            let objects = capture.release.policy.is_bucket().then(|| attachments::OBJECTS.to_owned());
            for name in volumes.chain(objects).chain([attachments::RELEASE.to_owned()]) {
                let found = attachments.get(&name).ok_or_else(|| format!("entry {name} is missing"))?;
                if !head.attachments.iter().flatten().any(|signed| signed.0 == name && signed.1 == found.part) {
                    return Err(format!("entry {name} does not match the hash that the tenant signed"));
                }
            }
            return Ok(Self { tenant, head, capture, extras, component: Bytes::new(), attachments });
        };
        let held = head.components.iter().find(|held| held.content == hash).ok_or("the component is missing")?;
        let component = part(parts, &component_name(hash), held)?.into();
        Ok(Self { tenant, head, capture, extras, component, attachments: BTreeMap::new() })
    }
}

/// What is to become a bundle.
pub struct Parts<'a> {
    pub state: &'a [u8],
    /// Encoded. Release 0.3.0 rejects a file with this entry, so an app with default settings has none.
    pub extras: Option<Vec<u8>>,
    pub component: Option<(ContentHash, Vec<u8>)>,
    pub attachments: Vec<(String, Attachment)>,
}

impl Parts<'_> {
    /// Signs and writes them to `to`, by way of `new`: whole and synced, or not at all.
    pub fn write(&self, tenant: &Tenant, new: &Path, to: &Path) -> Result<(), Failure> {
        let mut attached: Vec<_> = self.attachments.iter().map(|(name, it)| (name.clone(), it.part)).collect();
        if let Some(extras) = &self.extras {
            attached.push((EXTRAS.into(), Part { content: ContentHash::of(extras), size_bytes: extras.len() as u64 }));
        }
        let head = BundleHead {
            format: BUNDLE_FORMAT,
            exported: bocage_api::time::wall(),
            state: Part { content: ContentHash::of(self.state), size_bytes: self.state.len() as u64 },
            components: self
                .component
                .iter()
                .map(|(hash, bytes)| Part { content: *hash, size_bytes: bytes.len() as u64 })
                .collect(),
            attachments: (!attached.is_empty()).then_some(attached),
            tenant: tenant.key.signed_genesis().expect("a tenant's key file has a genesis"),
            successions: tenant.key.successions.clone(),
        };
        let signed = codec::encode(&Signed::seal(&tenant.key.keys, &head));
        let write = || {
            let mut archive = tar::Builder::new(File::create(new)?);
            append(&mut archive, HEAD, signed.len() as u64, &signed[..])?;
            append(&mut archive, STATE, head.state.size_bytes, self.state)?;
            if let Some(extras) = &self.extras {
                append(&mut archive, EXTRAS, extras.len() as u64, &extras[..])?;
            }
            if let Some((hash, bytes)) = &self.component {
                append(&mut archive, &component_name(*hash), bytes.len() as u64, &bytes[..])?;
            }
            for (name, it) in &self.attachments {
                append(&mut archive, name, it.part.size_bytes, it.open()?)?;
            }
            archive.into_inner()?.sync_all()?;
            bocage_api::durable::rename(new, to)
        };
        write().map_err(|error| Failure::io(to.display(), &error))
    }
}

pub fn append(archive: &mut tar::Builder<File>, name: &str, size: u64, bytes: impl io::Read) -> io::Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_size(size);
    header.set_mode(0o600);
    archive.append_data(&mut header, name, bytes)
}

fn component_name(hash: ContentHash) -> String {
    format!("{COMPONENTS}{hash}")
}

fn bytes_max(name: &str) -> Option<u64> {
    match name {
        HEAD | EXTRAS => Some(HEAD_BYTES_MAX),
        STATE => Some(STATE_BYTES_MAX),
        _ => name.starts_with(COMPONENTS).then_some(COMPONENT_BYTES_MAX),
    }
}

fn part(parts: &mut BTreeMap<String, Vec<u8>>, name: &str, said: &Part) -> Result<Vec<u8>, String> {
    let bytes = parts.remove(name).ok_or_else(|| format!("entry {name} is missing"))?;
    if ContentHash::of(&bytes) != said.content || bytes.len() as u64 != said.size_bytes {
        return Err(format!("entry {name} does not match the hash that the tenant signed"));
    }
    Ok(bytes)
}

fn not_whole(path: &Path, why: &str) -> Failure {
    Failure::new(
        Exit::Usage,
        "bundle",
        format!("{} is not a valid export file: {why}; nothing was changed", path.display()),
    )
    .next(format!("export the app again, or inspect the file: {}", say::bold(&format!("tar -tvf {}", path.display()))))
}
