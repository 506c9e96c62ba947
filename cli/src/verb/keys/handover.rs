//! Moves a tenant's apps to its new key, after a rotation or recovery has been published in one mesh.

use std::time::{Duration, Instant};

use bocage_protocol::record::KeyWord;
use futures::{StreamExt as _, stream};

use crate::{
    control::Control,
    failure::{Exit, Failure},
    holdings::{self, APPS_AT_ONCE, Holding},
    invocation::Invocation,
    kit, say,
    tenant::Tenant,
};

/// The wait for an app's cell to commit its tenant's new key.
const ADOPTION_MAX: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The key has been replaced whatever happens here, so problems are warnings. Returns advice on the kit.
pub(super) async fn after_change(at: &Invocation, control: Control, tenant: &Tenant) -> String {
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
    if kit::refresh_local(at, tenant).await {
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
            Err(failure) if failure.code == "too-old" => return Ok(()),
            result => return result,
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}
