//! Gives the tenant's present key access to an app's backups, without interrupting them.
//!
//! Two things are sealed to a tenant key: the repository's secret, and the tenant's copy of the settings in the app's
//! plan. The nodes' writer key and credentials stay as they are.

use bocage_api::backup_format::Access;
use bocage_backup::Kind;
use bocage_protocol::{app::backup::Plan, codec};
use http::Method;

use super::{Keys, Location, create, keys::open_settings, label, seal_settings};
use crate::{
    authority::Owned,
    control,
    failure::{Exit, Failure},
    say::{self, period},
    vault::access::{ROOTS_BYTES_MAX, install, limited_target},
};

impl Owned {
    /// Returns the target, or `None` if the app has no backups. One of `keys` must open the repository.
    pub async fn rewrap_backups(&self, name: &str, keys: &Keys) -> Result<Option<String>, Failure> {
        let Some(mut plan) = self.backup_plan().await? else { return Ok(None) };
        let present = &self.tenant.key.keys;
        let stored = self.tenant.keypairs().find_map(|keys| open_settings(&keys, self.cell, &plan.own));
        let settings = match stored {
            Some(settings) => settings,
            None => codec::encode(&self.access_from_environment(name, &plan, keys).await?).to_vec(),
        };
        let access: Access = control::decode(&settings)?;
        let location = Location::from(access.clone());
        // Opened first, because `create` would replace a missing repository with one that the nodes cannot write.
        location.open(keys).await?;
        create(&location, &self.tenant, keys).await?;
        if plan.own.is_empty() {
            // It was undeleted while its settings could not be opened, so its nodes lack them too.
            install(self, name, access, plan.every).await?;
        } else if open_settings(present, self.cell, &plan.own).is_none() {
            plan.own = seal_settings(present, self.cell, &settings);
            self.control.call(Method::PUT, &self.backups_path(), codec::encode(&Some(plan)).0).await?;
        }
        Ok(Some(location.target.to_string()))
    }

    /// The URL and the retention come from the app's nodes here, so the one is checked and the other shown.
    async fn access_from_environment(&self, name: &str, plan: &Plan, keys: &Keys) -> Result<Access, Failure> {
        let url = say::printable(&plan.target);
        let location = Location::from_env(&url).map_err(|failure| Failure {
            what: format!("the S3 credentials for {url} were encrypted to your lost key: {}", failure.what),
            ..failure
        })?;
        let location = location.located().await?;
        let reader = location.open(keys).await?;
        if let Some(newest) = reader.list(Kind::Backup, ..).await?.entries.last()
            && newest.series != self.cell.0
            && label(newest)?.app != name
        {
            return Err(Failure::new(Exit::Conflict, "exists", format!("{url} holds the backups of another app"))
                .next("check that the AWS_* variables name the right service"));
        }
        let (endpoint, keep) = (location.target.endpoint(), period(plan.keep));
        self.control.say.step(format!("{name} keeps its backups at {url} on {endpoint} for {keep}."));
        let roots = location.roots.filter(|roots| roots.len() <= ROOTS_BYTES_MAX);
        let mut access = Access::new(location.target, reader.writer_key(), roots, plan.keep);
        access.limited = limited_target(&url)?;
        Ok(access)
    }
}
