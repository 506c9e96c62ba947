//! Moves a tenant's apps to its new key, after a rotation or recovery has been published in one mesh.

use std::time::{Duration, Instant};

use bocage_api::{keyfile::KeyFile, words::Code};
use bocage_client::{
    control::Control,
    failure::{Exit, Failure},
    holdings::{self, APPS_AT_ONCE, Holding},
    invocation::Invocation,
    kit, kit_upkeep,
    tenant::Tenant,
    vault::Keys,
};
use bocage_protocol::record::KeyWord;
use futures::{StreamExt as _, stream};

use crate::say;

/// The wait for an app's cell to commit its tenant's new key.
const ADOPTION_MAX: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

pub(super) const REWRAP_ADVICE: &str = "set the AWS_* variables of those backups, and run: bocage keys rewrap, with \
                                        --recovery-key KIT_OR_KEY if your earlier key is lost";

pub(super) struct Backups<'a> {
    /// The apps whose backups the present key opens, with their URLs.
    pub(super) opened: Vec<(&'a Holding, String)>,
    pub(super) problems: Vec<String>,
}

/// The key has been replaced whatever happens here, so problems are warnings. Returns the lines of its report.
pub(super) async fn after_change(
    at: &Invocation,
    control: Control,
    tenant: &Tenant,
    recovery: &[KeyFile],
) -> Vec<String> {
    let meshes = holdings::meshes(at, tenant, Some(control)).await;
    let lineage = tenant.key.lineage().expect("a tenant's key file has a genesis");
    for mesh in &meshes[1..] {
        if let Err(failure) = mesh.tell(&KeyWord::Lineage(lineage.clone())).await {
            say::warning(format!("the mesh at {} still accepts the old key: {}", mesh.target, failure.what));
        }
    }
    let (apps, problems) = holdings::list(tenant, &meshes).await;
    problems.iter().for_each(say::warning);
    let mut adoptions = stream::iter(&apps).map(async |app| (app, adopt(app).await)).buffered(APPS_AT_ONCE);
    while let Some((app, result)) = adoptions.next().await {
        if let Err(failure) = result {
            say::warning(format!("{} has not confirmed the new key: {}", app.name, failure.what));
        }
    }
    let backups = rewrap_backups(tenant, recovery, &apps).await;
    if !backups.problems.is_empty() {
        say::warning(format!("{}\n  next: {REWRAP_ADVICE}", backups.problems.join("\n")));
    }
    let mut lines = Vec::new();
    if !backups.opened.is_empty() {
        let count = say::counted(backups.opened.len(), "app");
        lines.push(format!("The backups of {count} continue, and open with the new key."));
        lines.push(
            "The old key opens them too. If it was stolen, replace the S3 credentials and use a new prefix.".into(),
        );
    }
    for (app, url) in backups.opened.iter().filter(|(app, _)| !app.is_deleted) {
        let url = new_prefix(url, &app.name, tenant.key.successions.len());
        lines.push(say::printable(&format!("  bocage backups set {} {url}", app.name)));
    }
    lines.push(update_kit(at, tenant).await);
    lines
}

/// `others` are further keys that may open the repositories.
pub(super) async fn rewrap_backups<'a>(tenant: &Tenant, others: &[KeyFile], apps: &'a [Holding]) -> Backups<'a> {
    let mut keys = Keys::of(tenant);
    keys.add(others);
    let mut backups = Backups { opened: Vec::new(), problems: Vec::new() };
    let rewrap =
        async |holding: &'a Holding| (holding, Box::pin(holding.app.rewrap_backups(&holding.name, &keys)).await);
    let mut results = stream::iter(apps).map(rewrap).buffered(APPS_AT_ONCE);
    while let Some((app, result)) = results.next().await {
        match result {
            Ok(url) => backups.opened.extend(url.map(|url| (app, url))),
            Err(failure) if failure.code() == Code::TooOld => {}
            Err(failure) => {
                backups.problems.push(format!("cannot add your key to the backups of {}: {}", app.name, failure.what));
            }
        }
    }
    // Deleted apps may share a name and a target.
    backups.problems.sort();
    backups.problems.dedup();
    backups
}

/// A prefix below the root of a bucket, or beside the present one.
fn new_prefix(url: &str, app: &str, serial: usize) -> String {
    if !url.trim_start_matches("s3://").contains('/') {
        return format!("{url}/{app}-key{serial}");
    }
    match url.rsplit_once("-key") {
        Some((base, old)) if old.parse::<usize>().is_ok_and(|old| old < serial) => format!("{base}-key{serial}"),
        _ => format!("{url}-key{serial}"),
    }
}

/// Returns what is left for the tenant to do.
async fn update_kit(at: &Invocation, tenant: &Tenant) -> String {
    if kit_upkeep::refresh_local(at, tenant).await {
        let path = kit::local_path(&tenant.path, tenant.id());
        format!("Updated your recovery kit. Move it off this machine: {}", path.display())
    } else if tenant.genesis.recovery.is_empty() {
        "Earlier key backups no longer work. Make a new one: bocage keys backup --to FILE".to_owned()
    } else {
        "Your recovery keys still work, as does a kit that holds one. To update that: bocage keys kit FILE".to_owned()
    }
}

/// Signs the app's claim with the new key, which the cell accepts once it has committed that key.
async fn adopt(Holding { app, is_deleted, .. }: &Holding) -> Result<(), Failure> {
    let began = Instant::now();
    loop {
        match Box::pin(app.renew_claim()).await {
            Err(failure) if failure.exit == Exit::Unauthorised && began.elapsed() < ADOPTION_MAX => {}
            // A deleted app checks the signer first, and then refuses the claim itself.
            Err(failure) if *is_deleted && failure.exit != Exit::Unauthorised && !failure.is_passing() => return Ok(()),
            Err(failure) if failure.code() == Code::TooOld => return Ok(()),
            result => return result,
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_prefix_is_in_the_same_bucket() {
        assert_eq!(new_prefix("s3://vault/apps/shop", "shop", 2), "s3://vault/apps/shop-key2");
        assert_eq!(new_prefix("s3://vault/shop-key1", "shop", 2), "s3://vault/shop-key2");
        assert_eq!(new_prefix("s3://vault/shop-key2", "shop", 2), "s3://vault/shop-key2-key2");
        assert_eq!(new_prefix("s3://vault-key1", "shop", 2), "s3://vault-key1/shop-key2");
        assert_eq!(new_prefix("s3://vault", "shop", 1), "s3://vault/shop-key1");
    }
}
