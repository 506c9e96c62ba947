//! Brings a kit up to date with the tenant's keys, logins and backups.

use std::{
    io::{self, Write as _},
    path::{Path, PathBuf},
    time::Duration,
};

use bocage_api::{
    durable,
    keyfile::{KeyFile, kit::BackupUrl},
    words::Code,
};
use bocage_protocol::{codec, identity::RECOVERY_KEYS_MAX};
use futures::{StreamExt as _, stream};

use crate::{
    failure::{Exit, Failure},
    folders::beside,
    holdings::{self, APPS_AT_ONCE, Holding},
    invocation::Invocation,
    kit::{Kit, add_backup, add_keys, is_encrypted, local_path, logins_in, parse, read_bytes, text},
    logins, say,
    tenant::Tenant,
};

/// The search for a kit's backup URLs. A key can be backed up while the mesh is unreachable.
const SURVEY_MAX: Duration = Duration::from_secs(20);

/// Adds what is new, and removes nothing: backups and keys outlive apps and logins.
pub async fn refresh(at: &Invocation, tenant: &Tenant, kit: &mut Kit) {
    add_keys(kit, KeyFile::retired(&tenant.path).chain([tenant.key.clone()]));
    let mut own = logins::available();
    own.retain(|login| login.tenant == kit.tenant);
    for earlier in logins_in(kit) {
        if own.iter().all(|login| login.access.mesh != earlier.access.mesh) {
            own.push(earlier);
        }
    }
    kit.logins = own.iter().map(codec::encode).collect();
    let problem = match tokio::time::timeout(SURVEY_MAX, Box::pin(add_backups(at, tenant, kit))).await {
        Ok(problems) => problems.into_iter().next(),
        Err(_) => Some("the mesh did not answer in time".to_owned()),
    };
    if let Some(problem) = problem {
        say::warning(format!("the kit may lack some backup URLs: {problem}"));
    }
}

/// Updates the kit in this file.
pub async fn rewrite(at: &Invocation, tenant: &Tenant, path: &Path) -> Result<Kit, Failure> {
    let file = read_bytes(path)?;
    if is_encrypted(&file) || Kit::of_key_file(&file).is_some() {
        return Err(Failure::new(Exit::Usage, "kit", format!("{} is a key file or its backup", path.display()))
            .next("write a new backup instead: bocage keys backup --to FILE"));
    }
    let old = parse(path, &file)?;
    if old.tenant != tenant.id() {
        let what = format!("{} belongs to tenant {}, and your key to {}", path.display(), old.tenant, tenant.id());
        return Err(Failure::new(Exit::Conflict, "kit", what).next("pass that tenant's key with --key"));
    }
    let mut new = old.clone();
    refresh(at, tenant, &mut new).await;
    let replaced = replace(path, &text::render_over(&new, &old, &file));
    replaced.map(|()| new).map_err(|error| Failure::io(path.display(), &error))
}

/// The new file is private even if a copy has left the old one readable by others.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    let path = path.canonicalize()?;
    let mut next = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(&path))?;
    next.write_all(text.as_bytes())?;
    next.as_file().sync_all()?;
    durable::rename(next.path(), &path)
}

/// Updates the kit beside the tenant's key. Returns whether there is one.
pub async fn refresh_local(at: &Invocation, tenant: &Tenant) -> bool {
    let path = local_path(&tenant.path, tenant.id());
    if !path.exists() {
        return false;
    }
    if let Err(failure) = rewrite(at, tenant, &path).await {
        say::warning(format!("cannot update your recovery kit: {}", failure.what));
    }
    true
}

/// After a new login or backup target. A kit that has been moved away needs the tenant's help.
pub async fn refresh_after_change(at: &Invocation) {
    let Some(tenant) = at.tenant().ok().filter(|tenant| tenant.delegation.is_none()) else { return };
    if !Box::pin(refresh_local(at, &tenant)).await {
        let command = if tenant.genesis.recovery.is_empty() { "backup --to FILE" } else { "kit FILE" };
        at.say.step(format!("To have this in your recovery kit: bocage keys {command}"));
    }
}

/// Returns what could not be read.
async fn add_backups(at: &Invocation, tenant: &Tenant, kit: &mut Kit) -> Vec<String> {
    let meshes = holdings::meshes(at, tenant, at.control(tenant).ok()).await;
    let (apps, mut problems) = holdings::list(tenant, &meshes).await;
    let mut found = stream::iter(&apps).map(backup_url).buffered(APPS_AT_ONCE);
    while let Some(result) = found.next().await {
        match result {
            Ok(Some(backup)) => add_backup(kit, backup),
            Err(failure) if failure.code() != Code::TooOld => problems.push(failure.what),
            Ok(None) | Err(_) => {}
        }
    }
    problems
}

async fn backup_url(Holding { name, app, .. }: &Holding) -> Result<Option<BackupUrl>, Failure> {
    let Some(plan) = app.backup_plan().await? else { return Ok(None) };
    let endpoint = app.backup_access(name).await.ok().map(|access| access.target.endpoint().to_owned());
    Ok(Some(BackupUrl { app: name.clone(), url: plan.target, endpoint }))
}

/// Names the kit and the recovery keys that would be lost together with the tenant's key.
pub fn remind(at: &Invocation) {
    let Some(tenant) = at.tenant().ok().filter(|tenant| tenant.delegation.is_none() && !at.say.is_json()) else {
        return;
    };
    let kit = local_path(&tenant.path, tenant.id());
    if kit.exists() {
        at.say.step(format!("Your recovery kit is still on this machine. Move it to a safe place: {}", kit.display()));
    }
    let keys = (1..=RECOVERY_KEYS_MAX).map(|number| beside(&tenant.path, &format!(".recovery-{number}")));
    let keys: Vec<PathBuf> = keys.filter(|path| path.exists()).collect();
    if let Some(first) = keys.first() {
        let count = say::counted(keys.len(), "recovery key");
        at.say.step(format!("This machine still has {count}. Move each to a separate place: {}", first.display()));
    }
}
