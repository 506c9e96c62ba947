//! `bocage keys kit`: brings a recovery kit up to date.

use std::path::PathBuf;

use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
    kit, kit_upkeep,
    tenant::Tenant,
};
use clap::Args;
use serde_json::json;

use crate::say::{self, Results as _};

#[derive(Debug, Args)]
#[command(after_help = "Example:
  bocage keys kit /media/usb/tenant.key.kit-ID

A kit is written together with a new tenant key. If you have none, make one with: bocage keys backup")]
pub(crate) struct Kit {
    /// The kit to update [default: the one next to your tenant key]
    file: Option<PathBuf>,
}

impl Kit {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let tenant = Tenant::load(at.key.as_ref())?;
        let path = self.file.unwrap_or_else(|| kit::local_path(&tenant.path, tenant.id()));
        if !path.exists() {
            return Err(Failure::new(Exit::NotFound, "kit", format!("there is no recovery kit at {}", path.display()))
                .next("name the kit where you keep it, or if you have none, make one: bocage keys backup --to FILE"));
        }
        let kit = kit_upkeep::rewrite(at, &tenant, &path).await?;
        let urls: Vec<&String> = kit.backups.iter().map(|backup| &backup.url).collect();
        let (logins, backups) = (say::counted(kit.logins.len(), "login"), say::counted(urls.len(), "backup URL"));
        at.say.done(
            &json!({ "kit": path, "logins": kit.logins.len(), "backups": urls }),
            format!("Updated {}, which has {logins} and {backups}.", path.display()),
        );
        Ok(())
    }
}
