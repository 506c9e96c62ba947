//! `bocage backups now`.

use std::time::{Duration, Instant};

use bocage_api::words::Code;
use bocage_client::{
    authority::Owned,
    changes::Changes,
    control,
    failure::{Exit, Failure},
    invocation::Invocation,
    vault,
};
use bytes::Bytes;
use clap::Args;
use http::Method;

use crate::say::{self, Results as _};

/// The wait for a backup while no node is known to be making it.
const UNCLAIMED_MAX: Duration = Duration::from_mins(2);

#[derive(Debug, Args)]
pub(crate) struct Now {
    /// App or bucket name
    app: String,
    /// Upload everything again, as is needed once `verify` has found damage
    #[arg(long)]
    full: bool,
    /// Do not wait for it
    #[arg(long)]
    detach: bool,
}

impl Now {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let app = Owned::find(at, &self.app).await?;
        app.backup_plan().await?.ok_or_else(|| vault::not_set(&self.app))?;
        let path = format!("{}/now?full={}", app.backups_path(), self.full);
        let request = control::read(&app.control.call(Method::POST, &path, Bytes::new()).await?)?;
        wait(&app, &self.app, (!self.detach).then_some(request)).await
    }
}

/// Prints the state of the backups, once `request` has been answered if there is one.
pub(super) async fn wait(app: &Owned, name: &str, request: Option<u64>) -> Result<(), Failure> {
    let (say, mut changes, mut seen, mut node) = (app.control.say, Changes::of_app(app.cell), Instant::now(), None);
    let look = format!("the app's nodes keep trying: bocage status {name}");
    while seen.elapsed() < UNCLAIMED_MAX {
        match app.control.full_status(app.cell).await.map(|it| it.backups) {
            Ok(Some(status)) if status.answered >= request => {
                if let Some(error) = status.error.as_ref().filter(|_| request.is_some()) {
                    return Err(
                        Failure::new(Exit::Failed, Code::Backup, format!("the backup failed: {error}")).next(look)
                    );
                }
                say.result(&status, |status| match status.last.as_ref().filter(|_| request.is_some()) {
                    Some(it) => format!(
                        "backup {}: {}, of which {} was sent\n",
                        it.id,
                        say::in_bytes(it.size_bytes),
                        say::in_bytes(it.sent_bytes)
                    ),
                    None => format!("Follow it with: bocage status {name}\n"),
                });
                return Ok(());
            }
            Ok(Some(status)) => {
                if let Some(id) = status.node_id {
                    seen = Instant::now();
                    if node.replace(id.clone()).as_ref() != Some(&id) {
                        say.step(format!(
                            "node {} is making the backup, and goes on if you interrupt this",
                            say::short(&id)
                        ));
                    }
                }
            }
            Ok(None) => return Err(vault::not_set(name)),
            Err(failure) if failure.is_passing() => {}
            Err(failure) => return Err(failure.next(look)),
        }
        changes.wait(&app.control, Duration::from_secs(5)).await;
    }
    Err(Failure::new(Exit::Indefinite, "timeout", "no node is known to be making the backup").next(look))
}
