//! `bocage keys rewrap`: finishes for an app's backups what a rotation or recovery could not.

use std::path::PathBuf;

use bocage_api::words::Code;
use bocage_client::{
    failure::{Exit, Failure},
    holdings,
    invocation::Invocation,
    kit,
    tenant::Tenant,
};
use clap::Args;
use serde_json::json;

use super::handover;
use crate::say::{self, Results as _};

#[derive(Debug, Args)]
#[command(after_help = "Example:
  bocage keys rewrap --recovery-key usb/tenant.key.kit-ID

`keys rotate` and `keys recover` do this too. If the key that set the backups is lost, it needs the variables that
`bocage backups set` was run with. Repeat it for each S3 service.")]
pub(crate) struct Rewrap {
    /// Open the backups with this recovery kit, recovery key or earlier tenant key (repeatable)
    #[arg(long = "recovery-key", value_name = "FILE")]
    files: Vec<PathBuf>,
}

impl Rewrap {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let tenant = Tenant::load(at.key.as_ref())?;
        let mut others = Vec::new();
        for path in &self.files {
            others.extend(kit::keys_in(path)?);
        }
        let meshes = holdings::meshes(at, &tenant, Some(at.control(&tenant)?)).await;
        let (apps, mut problems) = holdings::list(&tenant, &meshes).await;
        let backups = handover::rewrap_backups(&tenant, &others, &apps).await;
        problems.extend(backups.problems);
        if !problems.is_empty() {
            let exit = if backups.opened.is_empty() { Exit::Failed } else { Exit::Partial };
            return Err(Failure::new(exit, Code::Backup, problems.join("\n")).next(handover::REWRAP_ADVICE));
        }
        let targets: Vec<_> =
            backups.opened.iter().map(|(app, url)| json!({ "app": app.name, "target": url })).collect();
        let done = format!("Your present key opens the backups of {}.", say::counted(targets.len(), "app"));
        at.say.done(&json!({ "backups": targets }), done);
        Ok(())
    }
}
