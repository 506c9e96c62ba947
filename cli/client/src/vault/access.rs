//! Gives an app's nodes what they need to write its backups.

use std::time::Duration;

use bocage_api::{backup_format::Access, domains::Sealed};
use bocage_backup::Target;
use bocage_protocol::{app::backup::Plan, codec};
use http::Method;

use crate::{
    authority::Owned,
    failure::{Exit, Failure},
    say::{self, period},
    secrets::encryption,
    vault,
};

/// An `AWS_CA_BUNDLE` that is passed on to an app's nodes. A larger one is taken for the system's own.
pub const ROOTS_BYTES_MAX: usize = 16 << 10;

pub async fn install(app: &Owned, name: &str, own: Access, every: Duration) -> Result<(), Failure> {
    let (target, keep, theirs) = (own.target.to_string(), own.keep, for_nodes(&own));
    let [own, theirs] = [own, theirs].map(|mut access| {
        access.roots.take_if(|roots| roots.len() > ROOTS_BYTES_MAX);
        codec::encode(&access)
    });
    let holders = encryption::holders(&encryption::sealed(&app.control, app.cell).await?).into_iter().collect();
    let own = vault::seal_settings(&app.tenant.key.keys, app.cell, &own);
    put(app, Some(Plan::new(target.clone(), every, keep, Sealed::new(&theirs, &holders).into(), own))).await?;
    let [every, keep] = [every, keep].map(period);
    app.control.say.step(format!("{name} is backed up to {target} every {every}, and each backup is kept for {keep}."));
    Ok(())
}

/// With the nodes' own credentials, if they have any.
pub fn for_nodes(own: &Access) -> Access {
    let mut theirs = own.clone();
    theirs.target = theirs.limited.take().unwrap_or(theirs.target);
    theirs
}

pub async fn put(app: &Owned, plan: Option<Plan>) -> Result<(), Failure> {
    app.control.call(Method::PUT, &app.backups_path(), codec::encode(&plan).0).await.map(drop)
}

/// The target with the nodes' own key, if one is given.
pub fn limited_target(url: &str) -> Result<Option<Target>, Failure> {
    let var = |name: &str| std::env::var(name).ok().filter(|value| !value.trim().is_empty());
    let (id, secret) = ("BOCAGE_BACKUP_ACCESS_KEY_ID", "BOCAGE_BACKUP_SECRET_ACCESS_KEY");
    if var(id).is_some() != var(secret).is_some() {
        return Err(
            Failure::new(Exit::Usage, "target", format!("only one of {id} and {secret} is set")).next("set both")
        );
    }
    if var(id).is_none() && var("AWS_SESSION_TOKEN").is_some() {
        say::warning(format!("backups will fail when AWS_SESSION_TOKEN expires: give the nodes a lasting key in {id}"));
    }
    let theirs = |name: &str| match name {
        "AWS_ACCESS_KEY_ID" => var(id),
        "AWS_SECRET_ACCESS_KEY" => var(secret),
        "AWS_SESSION_TOKEN" => None,
        _ => var(name),
    };
    Ok(var(id).map(|_| Target::from_env(url, theirs)).transpose()?)
}
