//! `bocage runner restart`: restarts the runner's systemd unit, which stops every container on this machine.

use std::{process::Command, time::Duration};

use bocage_api::words::AppKind;
use bocage_client::{
    confirm::{self, Answer},
    control::Control,
    failure::{Exit, Failure},
    invocation::Invocation,
    target::Target,
};
use bocage_node::{
    control::{doctor::FullHealth, drain::NewDrain},
    hoster::HostedApp,
};
use clap::{ArgGroup, Args};
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::failed;
use crate::{
    say::{self, Results as _},
    verb::node::{Folder, drain::How, pause},
};

const UNIT: &str = "bocage-runner.service";
const VOLUMES_UNIT: &str = "bocage-volumes.service";
/// The wait for the node to reach the new runner.
const RETURN_MAX: Duration = Duration::from_mins(2);
/// If the runner does not return, the node's copies are replaced after this time.
const PAUSE: Duration = Duration::from_mins(20);

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("draining").args(["deadline", "as_crash"]).multiple(true).requires("drain")))]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(super) struct Restart {
    #[command(flatten)]
    folder: Folder,
    /// Pause the node first, so that its instances move away and return afterwards
    #[arg(long, conflicts_with = "drain")]
    pause: bool,
    /// Drain the node first, and accept work again afterwards
    #[arg(long)]
    drain: bool,
    #[command(flatten)]
    how: How,
    /// Also restart the volume service, as an upgrade requires; its replicas pause
    #[arg(long)]
    volumes: bool,
    /// Only list the apps that a restart affects
    #[arg(long)]
    dry_run: bool,
    /// Stop running containers without asking
    #[arg(long, short)]
    yes: bool,
}

impl Restart {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        if at.node_is_typed {
            return Err(Failure::new(Exit::Usage, "runner", "only this machine's runner can be restarted")
                .next("run the command on that node, without --node"));
        }
        if !self.dry_run && !rustix::process::geteuid().is_root() {
            return Err(failed("only root can restart the runner").next("use sudo"));
        }
        let control = at.control_at(Target::socket(&self.folder.path()?), None);
        let mut apps: Vec<HostedApp> = control.get("/v1/node/apps").await?;
        // Without that unit, the volume service is a part or a child of the runner.
        let is_apart = systemctl(&["is-active", VOLUMES_UNIT]).is_ok();
        let pauses = self.volumes || !is_apart;
        apps.retain(|app| {
            AppKind::of(&app.kind) == AppKind::Container && (!app.instances.is_empty() || (pauses && has_volume(app)))
        });
        if self.dry_run {
            at.say.result(&json!({ "apps": apps, "restarted": false }), |_| effects(&apps));
            return Ok(());
        }
        systemctl(&["cat", UNIT])
            .map_err(|it| it.next("if systemd does not run the runner, restart it with its supervisor"))?;
        at.say.step(effects(&apps).trim_end());
        let ends_drain = self.drain && control.status().await?.draining_since_ms.is_none();
        if self.pause {
            pause::pause(&control, at, PAUSE, None).await?;
        } else if self.drain {
            self.how.run(&control, at).await?;
        } else if !self.yes && !apps.is_empty() && confirm::ask("Type restart to continue: ", "restart")? != Answer::Yes
        {
            return Err(Failure::new(Exit::Usage, "unconfirmed", "the restart was not confirmed; nothing was changed")
                .next("add --pause to move the apps away first, or --yes to interrupt them"));
        }
        let undo = if ends_drain { "; once it runs: bocage node drain --undo" } else { "" };
        restart(&control, self.volumes && is_apart)
            .await
            .map_err(|it| it.next(format!("read its log: journalctl -u {UNIT}{undo}")))?;
        if self.pause {
            pause::resume(&control, at).await?;
        }
        if ends_drain {
            control.put_json("/v1/drain", &None::<NewDrain>).await?;
        }
        at.say.done(&json!({ "apps": apps, "restarted": true }), "Restarted the runner.");
        Ok(())
    }
}

async fn restart(control: &Control, with_volumes: bool) -> Result<(), Failure> {
    systemctl(if with_volumes { &["restart", UNIT, VOLUMES_UNIT] } else { &["restart", UNIT] })?;
    let returned = async {
        while control.get::<FullHealth>("/v1/doctor").await?.health.runner.as_deref() == Some("unavailable") {
            sleep(Duration::from_millis(500)).await;
        }
        Ok(())
    };
    timeout(RETURN_MAX, returned).await.map_err(|_| failed("the node cannot reach the restarted runner"))?
}

fn systemctl(arguments: &[&str]) -> Result<(), Failure> {
    let output = Command::new("systemctl").args(arguments).output();
    let output = output.map_err(|error| failed(format!("cannot run systemctl: {error}")))?;
    if output.status.success() {
        return Ok(());
    }
    Err(failed(format!("systemctl {} failed: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr).trim())))
}

/// An empty volume cannot be told from none, and an unknown size counts as a volume.
fn has_volume(app: &HostedApp) -> bool {
    app.used.volume_bytes != Some(0)
}

fn effects(apps: &[HostedApp]) -> String {
    if apps.is_empty() {
        return "Restarting the runner stops no containers.\n".into();
    }
    let row = |app: &HostedApp| {
        let effect = match app.instances.len() {
            0 => "its volume replica here pauses".into(),
            count => format!("{} will restart, here or on another node", say::counted(count, "instance")),
        };
        [say::printable(&app.app), app.tenant_alias.clone().unwrap_or_else(|| say::short(&app.tenant_id)), effect]
    };
    format!("Restarting the runner affects:\n{}", say::table(["APP", "TENANT", "EFFECT"], apps.iter().map(row)))
}
