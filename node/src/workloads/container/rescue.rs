//! Runs one command on the volumes of a stopped app, in a pod without its services.

use std::{sync::Arc, time::Duration};

use bocage_container::{Exec, Launch, PodSpec};
use bocage_protocol::{
    app::failure,
    cell::{Description, HostAction},
    codec::Blob,
    id::CellId,
    refusal::{Code, Refusal},
};
use bocage_workload::App;
use tokio::time::{sleep, timeout};

use super::{Containers, images, launch, runner::VolumeKey, values};
use crate::{apps::Host, instances::driver::Failed, sealing};

/// A rescue session, which holds no lease and so is neither reserved nor billed.
const SESSION_MAX: Duration = Duration::from_hours(4);
/// The wait for the cell to end a stopped app's lease.
const LEASE_END_MAX: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(250);
/// Each session writes this annotation, so that no two have the same log index and thus the same epoch.
const KEY: &str = "rescue/1";

pub(crate) struct Rescue {
    pub(crate) spec: PodSpec,
    pub(crate) exec: Exec,
    /// As it was when the session got its epoch.
    pub(crate) app: Description,
}

pub(super) fn pod_name(cell: CellId) -> String {
    format!("{cell}-rescue")
}

impl Rescue {
    /// Fails with `Conflict` only if all else is in order and the app has yet to be stopped.
    pub(crate) async fn prepare(containers: &Containers, cell: CellId, mut exec: Exec) -> Result<Self, Refusal> {
        let (host, runner) = (&containers.host, containers.runner().map_err(unavailable)?);
        let app = current(host, cell).await?;
        check(host, &app)?;
        let workload = &app.release().ok_or_else(|| unavailable("the app has no release"))?.workload;
        host.trees.bring(&app, workload).await;
        let unpacked = images::unpack(containers, &app, workload).await;
        let (mut description, options) = unpacked.map_err(|Failed { summary, .. }| unavailable(&summary))?;
        exec.service = Some(choose_service(&description, exec.service.as_deref())?);

        let ended = timeout(LEASE_END_MAX, until_stopped(host, cell)).await;
        ended.map_err(|_| unavailable("the app's instance has not stopped: try again"))??;
        launch::stop_predecessors(&runner.pods, cell, u64::MAX).await.map_err(|it| unavailable(&it.message))?;
        runner.volumes.await_usable(&app).await.map_err(unavailable)?;
        let app = take_turn(host, cell).await?;

        // Missing secrets may be the reason why the app does not start.
        let mut secrets = sealing::open_all(&app.secrets, &host.apps.keys).unwrap_or_default();
        values::restrict(&app, &mut description, &options, &mut secrets);
        secrets.retain(|(name, value)| !(values::has_placeholder(&options, name) && values::is_binary(value)));
        secrets.extend(values::unset(&options, &secrets).into_iter().map(|name| (name, Vec::new())));
        for service in &mut description.services {
            service.mounts.retain(|mount| !values::lacks_secret(mount, &options, &secrets));
        }
        let launch = Launch {
            pod: pod_name(cell),
            owner: app.tenant.to_string(),
            app: description,
            env: app.env.clone(),
            secrets,
            volumes: VolumeKey::of_rescue(&app).map(|key| key.encode()),
            ..Launch::default()
        };
        let url = containers.origins.url(&app, options.edge.as_ref());
        let spec = values::resolve(launch, options, &url, Duration::ZERO).map_err(|invalid| unavailable(&invalid.0))?;
        Ok(Self { spec, exec, app })
    }
}

/// Resolves when a session that began at `began` must end.
pub(crate) async fn until_over(host: Arc<Host>, began: Description) {
    let may_go_on = |app: Arc<Description>| {
        app.applied < began.applied || (app.policy.scale.max == 0 && check(&host, &app).is_ok())
    };
    let changed = async {
        while host.apps.get(began.cell).await.is_some_and(may_go_on) {
            sleep(POLL).await;
        }
    };
    let _ = timeout(SESSION_MAX, changed).await;
}

fn check(host: &Host, app: &Description) -> Result<(), Refusal> {
    let (code, problem) = if app.removed.is_some() {
        (Code::NotFound, "has been removed")
    } else if !app.policy.has_volumes() {
        (Code::Invalid, "has no volumes to rescue")
    } else if app.data().is_none() {
        (Code::Unsupported, "has nodes that are too old for a rescue session: ask their operators to upgrade")
    } else if app.account().is_some_and(bocage_protocol::cell::billing::Account::is_suspended)
        || host.takedown(app).is_some()
    {
        (
            Code::Invalid,
            "is suspended or taken down, so it runs no commands: download its data with `bocage volumes export`",
        )
    } else if app.voters().all(|voter| voter != host.apps.me) {
        (Code::Unreachable, "has no voter on this node: try again")
    } else {
        return Ok(());
    };
    Err(Refusal::definite(code, format!("{} {problem}", app.app)))
}

/// By default the public service if it mounts a volume, or else the only one that does.
fn choose_service(app: &App, wanted: Option<&str>) -> Result<String, Refusal> {
    let names: Vec<_> = app.services.iter().filter(|it| it.mounts_volume()).map(|it| &it.name[..]).collect();
    let public = app.ingress.as_ref().map(|it| &it.service[..]).filter(|it| names.contains(it));
    let detail = match (wanted.or(public), &names[..]) {
        (Some(name), _) | (None, &[name]) if names.contains(&name) => return Ok(name.into()),
        (_, []) => "the current release mounts no volume: deploy one that does".into(),
        _ => format!("choose a service that mounts a volume, with --service: {}", names.join(", ")),
    };
    Err(Refusal::definite(Code::Invalid, detail))
}

async fn until_stopped(host: &Host, cell: CellId) -> Result<(), Refusal> {
    while !scaled_to_zero(host, cell).await?.leases.is_empty() {
        sleep(POLL).await;
    }
    Ok(())
}

/// Also clears the app's failure, so that its next start needs no back-off.
async fn take_turn(host: &Host, cell: CellId) -> Result<Description, Refusal> {
    let app = scaled_to_zero(host, cell).await?;
    let expected = app.annotation(KEY).map_or(0, |it| it.version);
    let mark = HostAction::Annotate { key: KEY.into(), expected, value: Blob::default() };
    let action = failure::clear(&app).map_or(mark, |write| write.action());
    host.apps.report(&app, action).await.map_err(|refusal| unavailable(&refusal.detail))?;
    scaled_to_zero(host, cell).await
}

async fn scaled_to_zero(host: &Host, cell: CellId) -> Result<Description, Refusal> {
    let app = current(host, cell).await?;
    if app.policy.scale.max > 0 {
        let detail = format!("{0} is not stopped: run `bocage scale {0} --min 0 --max 0` first", app.app);
        return Err(Refusal::definite(Code::Conflict, detail));
    }
    Ok(app)
}

async fn current(host: &Host, cell: CellId) -> Result<Description, Refusal> {
    host.apps.current(cell).await.ok_or_else(|| unavailable("the app's voters do not answer: see `bocage status`"))
}

fn unavailable(why: &str) -> Refusal {
    Refusal::definite(Code::InstanceFailed, format!("cannot open a rescue session: {why}"))
}
