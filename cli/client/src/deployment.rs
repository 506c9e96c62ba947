//! Creates an app or commits a release, and waits until it answers.

use std::time::{Duration, Instant};

use bocage_api::{
    app::{App, AppStatus, Applied, Deployed},
    problem::Problem,
    rollout::FullStatus,
    words::{Code, Role},
};
use bocage_protocol::{
    cell::{TenantAction, TokenRole, rollout::Intent},
    id::CellId,
    placement::Policy,
};
use serde::{Deserialize, Serialize};

use crate::{
    authority::Owned,
    billing::{self, terms},
    ceiling,
    connection::Asked,
    control::Control,
    failure::{Exit, Failure},
    group, old_nodes,
    project::Package,
    rollout::{self, Change},
    say, secrets, status,
    target::{self, Target},
    tenant::Tenant,
    upload::Content,
};

/// An app's first response may be slow on a node that is busy compiling.
const FIRST_RESPONSE_MAX: Duration = Duration::from_mins(1);

/// The edge answers within this after an instance runs.
const ANSWER_MAX: Duration = Duration::from_secs(15);

/// Between two looks.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// What a deploy comes to.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Live {
    pub app: String,
    pub cell: String,
    pub release: u64,
    pub host: String,
    /// Through the node that was asked.
    pub url: String,
}

pub struct Released {
    pub deployed: Deployed,
    /// The release that served until now.
    pub previous: Option<u64>,
}

/// Uploads the bytes and brings the tenant's signed release to the mesh.
pub async fn release(
    control: &Control,
    tenant: &Tenant,
    package: &Package,
    intent: Intent,
) -> Result<Released, Failure> {
    let say = control.say;
    let app = &package.manifest.app;
    let there = control.app(tenant.id(), app).await?;
    old_nodes::check_requirements(control, &package.manifest.policy).await?;
    package.content.upload(control).await?;
    if let Some(there) = there {
        return release_to(control, tenant, package, there, intent).await;
    }
    let mut first = intent.clone();
    first.awaits_secrets = package.has_secrets();
    match found(control, tenant, app, &package.content, TenantAction::Release(Box::new(package.release())), first).await
    {
        Ok(deployed) => {
            let cell = deployed.cell.parse().expect("a node names cells by their ids");
            secrets::merge(control, tenant, cell, app, package).await?;
            tell_voters(control, &deployed).await;
            say.step(format!("created cell {}", say::short(&deployed.cell)));
            Ok(Released { deployed, previous: None })
        }
        Err(taken) if taken.exit == Exit::Conflict => {
            say.step(format!("{app} already exists; waiting for this node to discover it"));
            let there = heard_of(control, tenant, app).await?;
            let there = there.ok_or_else(|| taken.next("retry shortly, or choose another node with --node"))?;
            release_to(control, tenant, package, there, intent).await
        }
        Err(failure) => Err(failure),
    }
}

/// The next release of an app that exists.
async fn release_to(
    control: &Control,
    tenant: &Tenant,
    package: &Package,
    there: App,
    mut intent: Intent,
) -> Result<Released, Failure> {
    let say = control.say;
    let cell: CellId = there.cell.parse().expect("a node names cells by their ids");
    group::check_owner(control, cell, &package.release()).await?;
    let FullStatus { status, rollout, .. } = control.full_status(cell).await?;
    claim(control, tenant, cell, &status).await;
    if let Some(rollout) = &rollout {
        intent.secrets = secrets::stage(control, tenant, cell, &there.app, package, !rollout.can_revert).await?;
    }
    let previous = status::newest_served(&status);
    let action = TenantAction::Release(Box::new(package.release()));
    // Without an intent the nodes wait for the secrets to follow.
    let command =
        if rollout.is_some() { tenant.change(Some(cell), action, intent) } else { tenant.command(Some(cell), action) };
    let applied = package.content.while_copying(control, async || control.submit(cell, &command).await).await?;
    say.detail(format!("release {} is committed", applied.number));
    if rollout.is_none() {
        secrets::merge(control, tenant, cell, &there.app, package).await?;
    }
    tell_of_scale(control, tenant, &status, &package.manifest.policy);
    crate::status::tell_of_a_move(control, cell).await;
    let host = there.hosts.into_iter().next().unwrap_or_default();
    Ok(Released { deployed: Deployed { app: there.app, cell: there.cell, release: applied.number, host }, previous })
}

pub(crate) fn tell_of_scale(control: &Control, tenant: &Tenant, before: &AppStatus, new: &Policy) {
    let (was_min, was_max) = (before.scale_min, before.scale_max);
    let (min, max) = (new.scale.min, new.scale.max);
    if (was_min, was_max) != (min, max) && tenant.role() == Some(TokenRole::Deployer) {
        say::warning(format!("a deployer cannot scale, so the app keeps {was_min} to {was_max} instances"));
    } else if (was_min, was_max) != (min, max) {
        control.say.step(format!("the manifest sets {min} to {max} instances (previously {was_min} to {was_max})"));
    }
}

/// Says where the votes went, and why. The app stands whether or not a node can say so now.
pub async fn tell_voters(control: &Control, deployed: &Deployed) {
    let cell = deployed.cell.parse().expect("a node names cells by their ids");
    let Ok(FullStatus { status, price_ceiling, .. }) = control.full_status(cell).await else { return };
    if let Some(most) = price_ceiling {
        control.say.step(ceiling::describe(&most));
    }
    let replicas = status.cells.iter().flat_map(|cell| &cell.replicas);
    for voter in replicas.filter(|replica| replica.role() == Role::Voter) {
        control.say.step(format!(
            "  {:8} {:2} {:12} {}",
            voter.operator,
            voter.jurisdiction,
            voter.site,
            say::dim(&voter.why)
        ));
    }
}

/// Founds the cell. When it is not known whether that worked, the mesh is asked: a second cell of one name is worse than
/// a late answer.
pub async fn found(
    control: &Control,
    tenant: &Tenant,
    app: &str,
    content: &Content,
    action: TenantAction,
    intent: Intent,
) -> Result<Deployed, Failure> {
    let deployed = create(control, tenant, app, content, action, intent).await?;
    if let Ok(cell) = deployed.cell.parse()
        && let Ok(status) = control.app_status(cell).await
    {
        claim(control, tenant, cell, &status).await;
    }
    Ok(deployed)
}

async fn create(
    control: &Control,
    tenant: &Tenant,
    app: &str,
    content: &Content,
    action: TenantAction,
    mut intent: Intent,
) -> Result<Deployed, Failure> {
    if let TenantAction::Release(release) = &action {
        old_nodes::check_requirements(control, &release.policy).await?;
    }
    intent.needs_hoster = terms::of_login(tenant, control).await?.is_some_and(|it| it.clauses().trial.is_some());
    let command = tenant.change(None, action, intent);
    let unknown = match content.while_copying(control, async || control.found(&tenant.key, command.clone()).await).await
    {
        Err(failure) if failure.exit == Exit::Indefinite => failure,
        result => return result,
    };
    let there = heard_of(control, tenant, app).await?;
    let there = there.ok_or_else(|| unknown.next(format!("check before retrying: bocage status {app}")))?;
    let host = there.hosts.into_iter().next().unwrap_or_default();
    Ok(Deployed { app: there.app, cell: there.cell, release: 1, host })
}

/// Waits a while for the node to hear of an app.
pub async fn heard_of(control: &Control, tenant: &Tenant, app: &str) -> Result<Option<App>, Failure> {
    let began = Instant::now();
    loop {
        let there = control.app(tenant.id(), app).await?;
        if there.is_some() || began.elapsed() >= ANSWER_MAX {
            return Ok(there);
        }
        tokio::time::sleep(LOOK_EVERY * 20).await;
    }
}

/// Waits until an instance runs this release; says what became of those that do not.
pub async fn until_running(control: &Control, cell: CellId, release: u64) -> Result<AppStatus, Failure> {
    rollout::until_live(control, cell, Change::Release(release)).await
}

/// Waits until an edge answers for a host with anything but a refusal of its own.
pub async fn until_answered(edge: &str, host: &str, path: &str) -> Result<(), Failure> {
    let began = Instant::now();
    let target = Target::Tcp(edge.to_owned());
    loop {
        let asked = Asked { host: Some(host), ..Asked::get(path) };
        let last = match target::exchange(&target, asked, FIRST_RESPONSE_MAX).await {
            Ok(answer) if !is_refusal(&answer) => return Ok(()),
            Ok(answer) => format!("{}: {}", answer.status(), String::from_utf8_lossy(answer.body())),
            Err(broken) => broken.to_string(),
        };
        if began.elapsed() > ANSWER_MAX {
            let what = format!("the edge at {edge} is not serving {host}: {last}");
            return Err(Failure::new(Exit::Partial, "no-answer", what)
                .next(format!("test it with: curl -v -H 'Host: {host}' http://{edge}/")));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// An app may send RFC 9457 problems of its own, so the content type alone does not identify the edge's.
fn is_refusal(answer: &http::Response<bytes::Bytes>) -> bool {
    let is_problem = serde_json::from_slice::<Problem>(answer.body()).is_ok() || answer.status().as_u16() == 503;
    // A private app and a gRPC server are up although they do not answer this request.
    is_problem && !answer.headers().contains_key("x-bocage-node")
}

/// A restored app's first release has no instances, because it waited for its data. A rollback to it keeps the scale.
pub async fn roll_back(app: &Owned, to: u64) -> Result<Applied, Failure> {
    let Owned { control, tenant, cell } = app;
    let AppStatus { scale_min: min, scale_max: max, app: name, .. } = control.app_status(*cell).await?;
    let applied =
        control.submit(*cell, &tenant.change(Some(*cell), TenantAction::Rollback { to }, Intent::default())).await?;
    if max > 0 && control.app_status(*cell).await?.scale_max == 0 {
        app.submit(TenantAction::Scale { min, max }).await.map_err(|it| {
            Failure::new(Exit::Partial, &it.code, format!("release {to} has stopped {name}: {}", it.what))
                .next(format!("start it: bocage scale {name} --min {min} --max {max}"))
        })?;
    }
    Ok(applied)
}

/// Part of every deploy, which works without it.
pub async fn claim(control: &Control, tenant: &Tenant, cell: CellId, status: &AppStatus) {
    let app = Owned { tenant: tenant.clone(), control: control.clone(), cell };
    billing::warn(&status.app, &status.billing);
    terms::confirm(&app).await;
    if tenant.delegation.is_none()
        && let Err(failure) = app.claim(status).await
        && failure.code() != Code::TooOld
    {
        say::warning(format!("cannot sign the app's hostnames, so the next deploy will: {}", failure.what));
    }
}
