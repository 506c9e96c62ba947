//! `bocage import FILE`: an app begins again from its bundle, in this or another mesh.

use std::path::PathBuf;

use bocage_client::{
    bundle::Bundle,
    failure::{Exit, Failure},
    invocation::Invocation,
    restore::{self, Source},
};
use bocage_protocol::id::TenantId;
use clap::Args;

use crate::say::Results as _;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage import guestbook.bundle.tar
  bocage import guestbook.bundle.tar --name copy

The app starts serving once the import is complete. To resume an interrupted import, repeat the command.")]
pub(crate) struct Import {
    /// File written by `bocage export`
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// App name [default: the name in the export file]
    #[arg(long, value_name = "APP")]
    name: Option<String>,
    /// Accept a file exported by this other tenant; its secrets are not imported
    #[arg(long, value_name = "TENANT")]
    of: Option<TenantId>,
    /// From an export of `s3`: import only this bucket, into a cell of its own
    #[arg(long, value_name = "NAME")]
    bucket: Option<String>,
    #[command(flatten)]
    placement: restore::Placement,
}

impl Import {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let bundle = Bundle::read(&self.file)?;
        let tenant = at.tenant_at_first_use()?;
        let foreign = bundle.tenant != tenant.id();
        if foreign && self.of != Some(bundle.tenant) {
            let what = format!("{} was exported by another tenant, {}", self.file.display(), bundle.tenant);
            return Err(Failure::new(Exit::Unauthorised, "another-tenant", what)
                .next(format!("to import it as your own app, add --of {}", bundle.tenant)));
        }
        let control = at.control(&tenant)?;
        if foreign && !bundle.capture.secrets.values.is_empty() {
            at.say.step("skipped secrets, which are encrypted to the other tenant. Set them with: bocage secrets set");
        }
        let live = restore::into_mesh(
            &control,
            &tenant,
            &Source::of_bundle(bundle, &tenant).only_bucket(self.bucket)?,
            self.name.as_deref(),
            &self.placement,
        )
        .await?;
        at.say.result(&live, |live| format!("{}\n", live.url));
        Ok(())
    }
}
