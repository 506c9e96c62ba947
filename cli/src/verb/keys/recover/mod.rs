//! `bocage keys recover`: replaces a lost or stolen key.
//!
//! Recovery keys sign a new key, which undoes every rotation since the last recovery. A kit that has only a tenant key
//! restores that key and rotates it.

mod sources;
mod signers;
mod pending;

use std::path::{Path, PathBuf};

use bocage_api::{
    access::Access,
    keyfile::{KeyFile, Kind},
    time::wall,
    words::Code,
};
use bocage_client::{
    control::Control,
    failure::{Exit, Failure},
    folders::{self, beside},
    invocation::Invocation,
    kit::{self, Kit},
    tenant::Tenant,
};
use bocage_protocol::{
    identity::{Keypair, Lineage, Party},
    record::KeyWord,
};
use clap::Args;
use serde_json::json;

use self::sources::{Loaded, Sources};
use super::{
    certify, control, folder_around, handover, known, load, no_key,
    rotate::{self, Replaced},
    stronger, warn_an_elector,
};
use crate::{
    say::{self, Results as _},
    verb::login,
};

pub(crate) use self::pending::resume;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage keys recover --kit usb/tenant.key.kit-ID
  bocage keys recover --recovery usb/tenant.key.recovery-1 --recovery safe/tenant.key.recovery-3 --invite INVITE
  bocage keys recover NODE/keys/operator.key --recovery usb/operator.key.recovery-1 --recovery safe/operator.key.recovery-3")]
pub(crate) struct Recover {
    /// Path for the new key; an existing file is kept as a retired key [default: your tenant key]
    file: Option<PathBuf>,
    #[command(flatten)]
    sources: Sources,
    /// A new invite from a hoster, if neither this machine nor the kit has a working login
    #[arg(long, value_name = "INVITE")]
    invite: Option<String>,
    /// Directory of a node whose certificate to renew (repeatable) [default: the one containing the key file]
    #[arg(long = "dir", value_name = "DIR")]
    dirs: Vec<PathBuf>,
}

struct Recovery<'a> {
    at: &'a Invocation,
    path: &'a Path,
    sources: &'a Sources,
    invite: Option<&'a Access>,
    dirs: Vec<PathBuf>,
}

/// A way into the mesh.
struct Contact {
    control: Control,
    /// The key history that the mesh knows.
    known: Option<Lineage>,
    /// What the invite was exchanged for.
    access: Option<Access>,
}

struct Recovered {
    result: serde_json::Value,
    text: String,
    access: Option<Access>,
}

impl Recover {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let path = self.file.or_else(|| at.key.clone()).map_or_else(folders::tenant_key, Ok)?;
        let invite = self.invite.as_deref().map(login::parse).transpose()?;
        let recovery = Recovery { at, path: &path, sources: &self.sources, invite: invite.as_ref(), dirs: self.dirs };
        let Recovered { result, text, .. } = Box::pin(recovery.run()).await?;
        at.say.done(&result, text);
        Ok(())
    }
}

impl Recovery<'_> {
    async fn run(mut self) -> Result<Recovered, Failure> {
        let (at, path) = (self.at, self.path);
        let Loaded { recovery, kit } = self.sources.load()?;
        let had_key = path.exists();
        if let Some(kit) = &kit {
            kit::restore_logins(kit)?;
        }
        let (contact, Replaced { next, retired, running }) = match &kit {
            Some(kit) if recovery.is_empty() => {
                let old = restore_key(kit, path)?;
                let next = rotate::unfinished(path, &old)?;
                let contact = self.connect(next.into_iter().chain([old.clone()])).await?;
                let rotated = rotate::publish(at, path, &old, &contact.control, contact.known.clone(), &[]).await?;
                (contact, rotated)
            }
            _ => self.by_recovery_keys(&recovery).await?,
        };
        pending::clear(path)?;
        let serial = next.successions.len();
        let party = next.genesis().expect("a party's key file has a genesis").party_id();
        let mut lines = vec![format!(
            "Recovered the key of {} (serial {serial}): {}. All earlier keys are invalid.",
            next.name,
            path.display()
        )];
        lines.extend(had_key.then(|| format!("Previous key file: {}", retired.display())));
        if next.kind == Kind::Tenant {
            if let Some(kit) = &kit {
                kit::restore_retired_keys(kit, path)?;
            }
            let tenant = Tenant::of(path.to_owned(), next);
            let control = at.control_at(contact.control.target, Some(tenant.signer()));
            lines.extend(Box::pin(handover::after_change(at, control, &tenant, &recovery)).await);
        } else {
            warn_an_elector(at, &next);
            lines.push(format!("Back up the new key: bocage keys backup {}", path.display()));
        }
        let result =
            json!({ "party": party, "serial": serial, "key": path, "retired": retired, "told_running": running });
        Ok(Recovered { result, text: lines.join("\n  "), access: contact.access })
    }

    async fn by_recovery_keys(&mut self, recovery: &[KeyFile]) -> Result<(Contact, Replaced), Failure> {
        let (path, first) = (self.path, &recovery[0]);
        let genesis = first.signed_genesis().expect("the owner of recovery keys was checked when they were read");
        let mut lineage = first.lineage().expect("they have a genesis");
        let party = lineage.genesis.party_id();
        let is_own = |key: &KeyFile| key.genesis().is_some_and(|genesis| genesis.party_id() == party);
        // What the old file knows of recoveries counts, whoever has its key.
        let old = KeyFile::load_any(path).ok();
        lineage = stronger(lineage, old.as_ref().filter(|old| is_own(old)).and_then(KeyFile::lineage));
        if self.dirs.is_empty() && lineage.genesis.party == Party::Operator {
            self.dirs.extend(folder_around(path));
        }
        let next_path = beside(path, ".next");
        let unfinished = next_path.exists().then(|| load(&next_path)).transpose()?;
        let keys = match &unfinished {
            Some(next) => next.keys.clone(),
            None => KeyFile::generate(Kind::Recovery, &first.name, first.created).keys,
        };
        let by: Vec<&Keypair> = recovery.iter().map(|key| &key.keys).collect();
        let key_file = |lineage: Lineage| first.next(keys.clone(), genesis.clone(), lineage);

        // Over TCP only the new key can sign, so it shows a draft of the recovery with each request.
        let draft = key_file(signers::recover(&lineage, &by, &keys, wall())?);
        let outranking = std::iter::once_with(|| signers::outranking(&lineage, &by, &keys, wall()).map(key_file));
        let contact = self.connect(unfinished.filter(is_own).into_iter().chain([draft]).chain(outranking.flatten()));
        let contact = contact.await?;
        let recovered = signers::conclude(&stronger(lineage, contact.known.clone()), &by, &keys, wall())?;
        let next = key_file(recovered.clone());
        if next_path.exists() {
            std::fs::remove_file(&next_path).map_err(|error| Failure::io(next_path.display(), &error))?;
        }
        next.create(&next_path).map_err(|error| no_key(&error))?;
        let running = certify(self.at, &self.dirs, &next).await?;
        let control = self.at.control_at(contact.control.target.clone(), Some(next.clone().into()));
        control.tell(&KeyWord::Lineage(recovered)).await?;
        let serial = next.successions.len() as u64;
        let retired = KeyFile::replace(path, &next_path, serial - 1).map_err(|error| no_key(&error))?;
        if old.is_some_and(|old| !is_own(&old)) {
            warn_of_other_owner(path, &retired);
        }
        Ok((contact, Replaced { next, retired, running }))
    }

    /// Tries each key until the mesh accepts one.
    async fn connect(&self, signers: impl Iterator<Item = KeyFile>) -> Result<Contact, Failure> {
        let mut last = None;
        for signer in signers {
            let failure = match Box::pin(self.connect_as(&signer)).await {
                Ok(contact) => return Ok(contact),
                Err(failure) => failure,
            };
            let is_refused = failure.exit == Exit::Unauthorised;
            last = Some((signer, failure));
            if !is_refused {
                break;
            }
        }
        let (signer, failure) = last.expect("there is a key to try");
        Err(self.explain(&signer, failure))
    }

    async fn connect_as(&self, signer: &KeyFile) -> Result<Contact, Failure> {
        let party = signer.genesis().expect("a party's key file has a genesis").party_id();
        let (control, access) = match self.invite {
            None => (control(self.at, self.dirs.first().map(PathBuf::as_path), signer)?, None),
            Some(_) if signer.kind != Kind::Tenant => {
                return Err(Failure::new(Exit::Usage, "invite", "these are an operator's keys, which need no invite")
                    .next("omit --invite, and name one of your nodes with --dir or --node"));
            }
            Some(invite) => {
                let tenant = Tenant::of(self.path.to_owned(), signer.clone());
                let access = login::redeem(self.at, &tenant, invite).await?;
                (self.at.control_at(login::target(self.at, &access), Some(tenant.signer())), Some(access))
            }
        };
        Ok(Contact { known: known(&control, party).await?, control, access })
    }

    /// A tenant without a way into its mesh needs an invite, and must not be sent to create another tenant with it.
    fn explain(&self, signer: &KeyFile, failure: Failure) -> Failure {
        if signer.kind != Kind::Tenant || !matches!(failure.code(), Code::NoNode | Code::Unauthorised) {
            return failure;
        }
        if failure.what.contains("a key that was replaced") {
            let what = "the mesh knows a later key of this tenant, so the key was not recovered";
            return Failure::new(Exit::Unauthorised, "unauthorised", what)
                .next("use a newer key backup, or the tenant's recovery kit or recovery keys");
        }
        let what = format!("the key is not recovered yet, because no mesh accepts the request: {}", failure.what);
        let failure = Failure { what, ..failure };
        let has_own_key = KeyFile::load_any(self.path).is_ok_and(|key| key.genesis() == signer.genesis());
        let advice = "ask a hoster for a new invite, and repeat this command with --invite INVITE";
        if !has_own_key && pending::save(self.path, self.sources).is_ok() {
            return failure.next(format!("{advice}, or finish it with: bocage login INVITE"));
        }
        failure.next(advice)
    }
}

/// Puts the kit's newest tenant key at `path`, unless that file has this key or a later one of the tenant.
fn restore_key(kit: &Kit, path: &Path) -> Result<KeyFile, Failure> {
    let key = kit.keys_of(Kind::Tenant).last().expect("a kit without keys was rejected when it was read");
    let present = KeyFile::load_any(path).ok();
    let is_own = present.as_ref().is_some_and(|present| present.genesis() == key.genesis());
    let is_as_new = |present: &KeyFile| {
        present.lineage().is_some_and(|lineage| stronger(lineage.clone(), key.lineage()) == lineage)
    };
    if let Some(present) = present.filter(|present| is_own && is_as_new(present)) {
        return Ok(present);
    }
    let (had_key, restored) = (path.exists(), beside(path, ".restored"));
    if restored.exists() {
        std::fs::remove_file(&restored).map_err(|error| Failure::io(restored.display(), &error))?;
    }
    let retired = key.create(&restored).and_then(|()| KeyFile::replace(path, &restored, 0));
    let retired = retired.map_err(|error| no_key(&error))?;
    if had_key && !is_own {
        warn_of_other_owner(path, &retired);
    }
    Ok(key.clone())
}

fn warn_of_other_owner(path: &Path, retired: &Path) {
    say::warning(format!("{} held another identity's key, which is now {}", path.display(), retired.display()));
}
