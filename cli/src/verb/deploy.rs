//! `bocage deploy [PATH]`: a manifest's app becomes a cell with instances, or a new release of the cell that it is.
//!
//! ```text
//!   read → upload bytes → plan ─ found the cell → wait until an instance runs → the edge answers
//!                       └ there is one already: sign a new release to it ┘
//! ```
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use bocage_node::control::{
    api::{App, AppStatus, Deployed, Problem},
    rollout::FullStatus,
};
use bocage_protocol::{
    capacity::Capabilities,
    cell::{TenantAction, TokenRole, rollout::Intent},
    id::CellId,
    placement::Policy,
};
use clap::Args;
use serde::{Deserialize, Serialize};

use crate::{
    authority, ceiling,
    connection::{self, Asked},
    control::Control,
    failure::{Exit, Failure},
    generated,
    group::{self, deploy::Deployment},
    invocation::Invocation,
    logins,
    project::{Package, What},
    review::{self, Review},
    rollout::{self, Change},
    say,
    target::Target,
    tenant::Tenant,
    upload::Content,
    verb::{
        bucket::{Account, attach},
        domains::report,
        rollback, secrets,
        status::services,
    },
};

/// An app's first response may be slow on a node that is busy compiling.
const FIRST_RESPONSE_MAX: Duration = Duration::from_mins(1);
/// The edge answers within this after an instance runs.
const ANSWER_MAX: Duration = Duration::from_secs(15);
/// Between two looks.
const LOOK_EVERY: Duration = Duration::from_millis(20);

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage deploy
  bocage deploy compose.yaml
  bocage deploy public/
  bocage deploy --image nginx
  bocage deploy examples/guestbook
  bocage deploy app.wasm --name my-app

The last line on stdout is the app's URL. Progress goes to stderr.")]
pub(crate) struct Deploy {
    #[command(flatten)]
    what: What,
    /// App name (overrides the manifest)
    #[arg(long, value_name = "APP")]
    name: Option<String>,
    /// Return as soon as the release is committed, before an instance runs
    #[arg(long)]
    no_wait: bool,
    /// Do not ask before widening where data may go, or dropping a domain or other settings
    #[arg(long, short)]
    yes: bool,
    /// Without a terminal, fail instead of warning if a manifest widens placement or drops a domain
    #[arg(long)]
    strict: bool,
}

/// What a deploy comes to.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Live {
    pub(crate) app: String,
    pub(crate) cell: String,
    pub(crate) release: u64,
    pub(crate) host: String,
    /// Through the node that was asked.
    pub(crate) url: String,
}

impl Deploy {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let mut project = self.what.read(self.name.as_deref())?;
        project.check_exposure()?;
        let tenant = at.tenant_at_first_use()?;
        let control = at.control(&tenant)?;
        let review = Review::of(&control, &tenant, &mut project).await?;
        if !self.yes {
            review.confirm(&project, self.strict)?;
            project.allow_questions();
        }
        let (existing, bucket, folder) = (review.existing.as_ref(), project.bucket.take(), project.folder.take());
        let (account, mut intent) = (Account { control: &control, tenant: &tenant }, Intent::default());
        intent.file_secrets = project.file_secrets(existing);
        let generated =
            if tenant.delegation.is_none() { generated::values(&project, existing)? } else { BTreeMap::new() };
        let mut package = project.package(tenant.id(), at.say).await?;
        package.generated = generated;
        super::plan::distances::check_near(&control, tenant.id(), &package.manifest).await;
        if let Some(ingress) = package.contents.containers.as_ref().and_then(|it| it.ingress.as_ref()) {
            at.say.step(format!("the public port is {}:{}", ingress.service, ingress.port));
        }
        if let Some(bucket) = &bucket {
            Box::pin(attach::attach(account, bucket, &mut package)).await?;
        }
        if tenant.delegation.is_some() {
            package.secrets.clear();
        }
        let group = review.group.as_ref();
        let released = if group.is_some() || package.split.is_some() {
            if self.no_wait {
                at.say.step("services with replicas start in order, so this waits despite --no-wait");
            }
            let (control, tenant, file_secrets) = (&control, &tenant, intent.file_secrets);
            let deployment = Deployment { control, tenant, existing, group, whole: &package, file_secrets };
            Box::pin(deployment.run()).await.map(|deployed| Released { deployed, previous: None })
        } else {
            if tenant.delegation.is_none() || tenant.role() == Some(TokenRole::Operator) {
                intent.ceiling = ceiling::for_deploy(&control, &package.manifest.policy, existing).await?;
            }
            release(&control, &tenant, &package, intent).await
        };
        let Released { deployed, previous } = released.map_err(|it| mention_old_nodes(it, &package.manifest.policy))?;
        let cell = deployed.cell.parse().expect("release gave a cell's id");
        if let Some(folder) = folder {
            review::remember_folder(cell, &folder);
        }
        if tenant.delegation.is_none() {
            logins::refresh(&control).await;
        }
        check_old_nodes(&control, cell, &package.manifest.policy).await?;
        let started =
            if self.no_wait { Ok(None) } else { until_running(&control, cell, deployed.release).await.map(Some) };
        if let Some(bucket) = bucket.filter(|_| tenant.delegation.is_none())
            && let Err(failure) = Box::pin(attach::revoke_unused(account, &bucket.name, &deployed.app, cell)).await
        {
            say::warning(format!("cannot revoke unused keys of bucket {}: {}", bucket.name, failure.what));
        }
        match started {
            Err(failure) => {
                return Err(rollback::undo(&control, &tenant, cell, deployed.release, previous, failure).await);
            }
            Ok(Some(status)) => {
                generated::forget(cell);
                services::warnings(&services::list(&control, cell, &status).await).iter().for_each(say::warning);
            }
            Ok(None) => {}
        }
        if !package.generated.is_empty() {
            let names = package.generated.keys().cloned().collect::<Vec<_>>().join(", ");
            at.say.step(format!("generated {names}. To read one: bocage secrets get {} NAME", deployed.app));
        }
        let edge = edge_of(&control).await?;
        let mut live = live(&deployed, &edge);
        if package.manifest.policy.scale.max == 0 {
            say::warning(format!("{0} stays stopped. Start it: bocage scale {0} --min 1 --max 1", live.app));
        } else if !self.no_wait {
            // A public endpoint says nothing about whether its plain edge is reachable.
            if !matches!(control.target, Target::Https(_)) {
                until_answered(&edge, &deployed.host, "/").await?;
            }
            at.say.step(say::green(&format!("{} is live, release {}", live.app, live.release)));
        }
        let wait = if self.no_wait || !package.is_public { Duration::ZERO } else { report::FIRST_CERTIFICATE_MAX };
        live.url = report::https_url(&control, cell, wait).await.unwrap_or(live.url);
        let addresses = crate::addresses::announce(&control, cell, !self.no_wait).await;
        if package.contents.containers.as_ref().is_some_and(|it| it.ingress.is_none()) {
            live.url = crate::addresses::in_place_of(&addresses, &live.host).unwrap_or(live.url);
        }
        if let Some(entry) = self.what.catalog_entry()? {
            at.say.step(entry.login(&live.app));
            at.say.step(format!("To see it: bocage secrets get {} {}", live.app, crate::catalog::PASSWORD));
        } else if !package.is_public && addresses.is_empty() {
            at.say.step(format!("It has no public port. To reach it: bocage proxy {} LOCAL:REMOTE", live.app));
        }
        at.say.result(&live, |live| format!("{}\n", live.url));
        if self.no_wait || package.manifest.domains.is_empty() {
            return Ok(());
        }
        has_its_domains(&control, &tenant, &live.app).await
    }
}

/// A 0.2.0 node cannot name the capability that it lacks.
pub(super) fn mention_old_nodes(mut failure: Failure, policy: &Policy) -> Failure {
    if failure.code == "unplaceable" && policy.instance_needs().contains(Capabilities::CONTAINER_OPTIONS) {
        failure
            .next
            .get_or_insert_default()
            .push_str(". This compose file also needs nodes and runners newer than 0.2.0");
    }
    failure
}

/// Reports the settings that the app's cell is too old for.
async fn check_old_nodes(control: &Control, cell: CellId, policy: &Policy) -> Result<(), Failure> {
    let Ok(status) = control.app_status(cell).await else { return Ok(()) };
    review::warn_of_old_nodes(&status, policy);
    if policy.scale.parks() && status.scaling.is_none() && status.instances.is_empty() {
        return Err(Failure::new(
            Exit::Partial,
            "no-instance",
            "the release is committed, but its nodes cannot scale from zero",
        )
        .next("set min = 1 in [scale]"));
    }
    Ok(())
}

/// Whether no other tenant has a domain of the app's manifest.
async fn has_its_domains(control: &Control, tenant: &Tenant, app: &str) -> Result<(), Failure> {
    let apps = control.apps(tenant.id(), Some(app)).await?;
    let taken: Vec<_> = apps.into_iter().flat_map(|app| app.taken).collect();
    if taken.is_empty() {
        return Ok(());
    }
    let what = format!("{app} is live, but another tenant owns {}", taken.join(", "));
    let next =
        "if the domain is yours, prove it in DNS with `bocage domains check APP`; otherwise remove it from [domains]";
    Err(Failure::new(Exit::Partial, "domain-taken", what).next(next))
}

pub(crate) struct Released {
    pub(crate) deployed: Deployed,
    /// The release that served until now.
    previous: Option<u64>,
}

/// Uploads the bytes and brings the tenant's signed release to the mesh.
pub(crate) async fn release(
    control: &Control,
    tenant: &Tenant,
    package: &Package,
    intent: Intent,
) -> Result<Released, Failure> {
    let say = control.say;
    let app = &package.manifest.app;
    let there = control.app(tenant.id(), app).await?;
    super::plan::check_requirements(control, &package.manifest.policy).await?;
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
    group::deploy::check_owner(control, cell, &package.release()).await?;
    let FullStatus { status, rollout, .. } = control.full_status(cell).await?;
    authority::claim(control, tenant, cell, &status).await;
    if let Some(rollout) = &rollout {
        intent.secrets = secrets::stage(control, tenant, cell, &there.app, package, !rollout.can_revert).await?;
    }
    let (previous, (was_min, was_max)) = (rollback::newest_served(&status), (status.scale_min, status.scale_max));
    let action = TenantAction::Release(Box::new(package.release()));
    // Without an intent the nodes wait for the secrets to follow.
    let command =
        if rollout.is_some() { tenant.change(Some(cell), action, intent) } else { tenant.command(Some(cell), action) };
    let applied = package.content.while_copying(control, async || control.submit(cell, &command).await).await?;
    say.step(format!("release {} is committed", applied.number));
    if rollout.is_none() {
        secrets::merge(control, tenant, cell, &there.app, package).await?;
    }
    let (min, max) = (package.manifest.policy.scale.min, package.manifest.policy.scale.max);
    if (was_min, was_max) != (min, max) && tenant.role() == Some(TokenRole::Deployer) {
        say::warning(format!("a deployer cannot scale, so the app keeps {was_min} to {was_max} instances"));
    } else if (was_min, was_max) != (min, max) {
        say.step(format!("the manifest sets {min} to {max} instances (previously {was_min} to {was_max})"));
    }
    super::status::tell_of_a_move(control, cell).await;
    let host = there.hosts.into_iter().next().unwrap_or_default();
    Ok(Released { deployed: Deployed { app: there.app, cell: there.cell, release: applied.number, host }, previous })
}

/// Says where the votes went, and why. The app stands whether or not a node can say so now.
pub(super) async fn tell_voters(control: &Control, deployed: &Deployed) {
    let cell = deployed.cell.parse().expect("a node names cells by their ids");
    let Ok(FullStatus { status, price_ceiling, .. }) = control.full_status(cell).await else { return };
    if let Some(most) = price_ceiling {
        control.say.step(ceiling::describe(&most));
    }
    let replicas = status.cells.iter().flat_map(|cell| &cell.replicas);
    for voter in replicas.filter(|replica| replica.role == "voter") {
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
pub(crate) async fn found(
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
        authority::claim(control, tenant, cell, &status).await;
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
        super::plan::check_requirements(control, &release.policy).await?;
    }
    intent.needs_hoster =
        super::billing::terms::of_login(tenant, control).await?.is_some_and(|it| it.clauses().trial.is_some());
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
pub(crate) async fn heard_of(control: &Control, tenant: &Tenant, app: &str) -> Result<Option<App>, Failure> {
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
pub(crate) async fn until_running(control: &Control, cell: CellId, release: u64) -> Result<AppStatus, Failure> {
    rollout::until_live(control, cell, Change::Release(release)).await
}

/// Waits until an edge answers for a host with anything but a refusal of its own.
pub(crate) async fn until_answered(edge: &str, host: &str, path: &str) -> Result<(), Failure> {
    let began = Instant::now();
    let target = Target::Tcp(edge.to_owned());
    loop {
        let asked = Asked { host: Some(host), ..Asked::get(path) };
        let last = match connection::exchange(&target, asked, FIRST_RESPONSE_MAX).await {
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

fn live(deployed: &Deployed, edge: &str) -> Live {
    let Deployed { app, cell, release, host } = deployed.clone();
    Live { url: url(&host, edge), app, cell, release, host }
}

/// Where a browser finds a host through an edge.
pub(crate) fn url(host: &str, edge: &str) -> String {
    match edge.rsplit_once(':') {
        None | Some((_, "80")) => format!("http://{host}/"),
        Some((_, port)) => format!("http://{host}:{port}/"),
    }
}

/// The address of the asked node's edge, as this machine reaches it.
pub(crate) async fn edge_of(control: &Control) -> Result<String, Failure> {
    let status = control.status().await?;
    let edge = status.edge.unwrap_or_else(|| "127.0.0.1:80".to_owned());
    let (host, port) = edge.rsplit_once(':').unwrap_or((&edge, "80"));
    let is_any = matches!(host, "0.0.0.0" | "[::]");
    let host_of = |address: &str| address.rsplit_once(':').map_or(host, |(host, _)| host).to_owned();
    let reached = match &control.target {
        Target::Tcp(address) if is_any => host_of(address),
        Target::Https(remote) => host_of(&remote.address()),
        Target::Unix(_) if is_any => "127.0.0.1".to_owned(),
        Target::Tcp(_) | Target::Unix(_) => host.to_owned(),
    };
    Ok(format!("{reached}:{port}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_the_port_only_where_it_must() {
        assert_eq!(url("a.b.localhost", "127.0.0.1:80"), "http://a.b.localhost/");
        assert_eq!(url("a.b.localhost", "127.0.0.1:8080"), "http://a.b.localhost:8080/");
    }
}
