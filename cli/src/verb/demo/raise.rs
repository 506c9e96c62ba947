//! What a demo goes through until its app answers. Nothing here sleeps for a fixed time: each stage looks until it sees.
use std::{
    collections::BTreeSet,
    path::Path,
    time::{Duration, Instant},
};

use bocage_api::{
    plan::Plan,
    words::{Code, InstanceState},
};
use bocage_client::{
    addresses,
    connection::Asked,
    control::Control,
    demos::{self, AppRecord, NodeRecord, Record},
    deployment,
    failure::{Exit, Failure},
    invocation::Invocation,
    project::{Package, manifest},
    target::{self, Target},
    tenant::Tenant,
};
use bocage_protocol::{capacity::Capabilities, cell::rollout::Intent, id::CellId, placement::Reason};
use bytes::Bytes;

use super::{Start, farm::Farm, https, layout, runners};
use crate::say;

/// The example app, as its folder has it.
const MANIFEST: &str = include_str!("../../../../examples/guestbook/guestbook.toml");
const COMPONENT: &[u8] = include_bytes!("../../../../examples/guestbook/guestbook.wasm");

/// Nodes are ready within this.
const READY_MAX: Duration = Duration::from_secs(30);
/// The mesh can place the app within this.
const PLACED_MAX: Duration = Duration::from_secs(30);
/// For so long a plan that survives less than the loss of a jurisdiction may be bettered by news from the others.
const BETTER_MAX: Duration = Duration::from_secs(3);
/// All wanted instances run within this, or the demo goes on with those that do.
const ALL_RUNNING_MAX: Duration = Duration::from_secs(15);
/// A node of a large mesh keeps links to a few: with itself so many nodes.
const LINKED_MIN: usize = 5;
/// Between two looks.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// Between two plans, which cost a node more than a look does.
const PLAN_EVERY: Duration = Duration::from_millis(100);
/// Ports may be taken by others between our choice and the nodes' start: so often we choose again.
const PORT_TRIES: usize = 3;

/// A new mesh in an empty folder.
pub(super) async fn anew(dir: &Path, options: &Start, farm: &mut Farm, at: &Invocation) -> Result<Record, Failure> {
    let Start { operators, mixed_wire, bare, .. } = *options;
    let tenant = at.tenant_at_first_use()?;
    let mut tries = 0;
    let mut record = loop {
        tries += 1;
        let mut nodes = layout::lay_out(dir, operators, mixed_wire)?;
        let ca = Some(https::enable(dir, &mut nodes)?);
        let mut record = Record { dir: dir.to_owned(), nodes, app: None, ca, leader: None };
        match start(&mut record, farm).await {
            Err(failure) if failure.code() == Code::Port && tries < PORT_TRIES => {
                farm.stop().await;
                layout::clear(&record.nodes)?;
            }
            started => {
                started?;
                break record;
            }
        }
    };
    at.say.step(format!("{} ready", say::counted(operators, "node")));
    until_known(&control(&record.nodes, &tenant, at), operators).await?;
    until_offers_spread(&record.nodes, &tenant, at).await?;
    if !bare {
        host(&mut record, &tenant, at).await?;
    }
    Ok(record)
}

/// Waits until every node knows what all nodes run, so that the first deploy has the whole mesh to choose from.
async fn until_offers_spread(nodes: &[NodeRecord], tenant: &Tenant, at: &Invocation) -> Result<(), Failure> {
    let mut offering = Vec::new();
    for node in nodes {
        let status = control(std::slice::from_ref(node), tenant, at).status().await?;
        if status.offer.is_some() && status.draining_since_ms.is_none() {
            offering.push(node.clone());
        }
    }
    let mut policy = manifest::parse("guestbook.toml", MANIFEST)?.policy;
    policy.home.clear();
    policy.away.clear();
    policy.scale.min = policy.scale.max;
    policy.allow_degraded = true;
    let began = Instant::now();
    for node in &offering {
        let control = control(std::slice::from_ref(node), tenant, at);
        loop {
            // A node offers these only after its first offer, and containers only once its runner answers.
            policy.needs = Some(Capabilities::BLOBS | runners::common_capabilities(&offering));
            if control.plan(&policy).await.map_or(0, able_nodes) >= offering.len() {
                break;
            }
            if began.elapsed() > PLACED_MAX {
                say::warning(format!("{} has not received every node's offer yet", node.operator));
                return Ok(());
            }
            tokio::time::sleep(PLAN_EVERY).await;
        }
    }
    Ok(())
}

/// The number of nodes that a plan considered, without those that lack a capability.
fn able_nodes(plan: Plan) -> usize {
    let lacks = Reason::Lacks(Capabilities::NONE).to_string();
    let unneeded = plan.rejected.into_iter().filter(|it| !it.why.starts_with(&lacks)).map(|it| it.node_id);
    plan.placed.into_iter().map(|it| it.node_id).chain(unneeded).collect::<BTreeSet<_>>().len()
}

/// Lets the mesh host the example app.
async fn host(record: &mut Record, tenant: &Tenant, at: &Invocation) -> Result<(), Failure> {
    let operators = record.nodes.len();
    let control = control(&record.nodes, tenant, at);
    at.say.step(format!("{operators} operators connected"));
    let package = Package::new(manifest::parse("guestbook.toml", MANIFEST)?, Bytes::from_static(COMPONENT));
    until_plannable(&control, &package).await?;
    let deployed = place(&control, tenant, &package).await?;
    let cell = deployed.cell.parse().expect("a node names cells by their ids");
    finish(record, &control, &deployed.app, &deployed.host, cell).await
}

/// A demo that stopped: the same folders, keys, ports and entries.
pub(super) async fn again(mut record: Record, bare: bool, farm: &mut Farm, at: &Invocation) -> Result<Record, Failure> {
    let tenant = at.tenant()?;
    at.say.step(format!("resuming the demo in {}", record.dir.display()));
    start(&mut record, farm).await?;
    at.say.step(format!("{} ready", say::counted(record.nodes.len(), "node")));
    if bare || record.app.is_none() {
        until_known(&control(&record.nodes, &tenant, at), record.nodes.len()).await?;
    }
    until_offers_spread(&record.nodes, &tenant, at).await?;
    if bare {
        return Ok(record);
    }
    let Some(app) = record.app.clone() else {
        // It was bare, or stopped before it came so far.
        host(&mut record, &tenant, at).await?;
        return Ok(record);
    };
    let control = control(&record.nodes, &tenant, at);
    let cell = match until_found(&control, &tenant, &app.name).await {
        Err(failure) if failure.exit == Exit::NotFound => None,
        found => Some(found?),
    };
    // The user may have deleted or stopped the sample app, and still wants the others.
    if let Some(cell) = cell
        && !control.app_status(cell).await.is_ok_and(|it| it.removed_ms.is_some() || it.scale_max == 0)
    {
        finish(&mut record, &control, &app.name, &app.host, cell).await?;
    } else {
        record.app = None;
    }
    Ok(record)
}

/// Starts all nodes and waits until each is ready.
async fn start(record: &mut Record, farm: &mut Farm) -> Result<(), Failure> {
    farm.start(&mut record.nodes)?;
    // From here on `demo stop` finds them.
    record.save()?;
    demos::remember(&record.dir);
    until_ready(&record.nodes, farm).await
}

pub(super) async fn until_ready(nodes: &[NodeRecord], farm: &mut Farm) -> Result<(), Failure> {
    let began = Instant::now();
    for (number, node) in nodes.iter().enumerate() {
        while !is_ready(node).await {
            if let Some(failure) = farm.failed(number)? {
                return Err(failure);
            }
            if began.elapsed() > READY_MAX {
                let what = format!("{} is not ready after {} s", node.operator, READY_MAX.as_secs());
                let log = node.dir.join("log");
                return Err(Failure::new(Exit::Failed, "start", what).next(format!("see its log: {}", log.display())));
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
    Ok(())
}

async fn is_ready(node: &NodeRecord) -> bool {
    let target = Target::Tcp(node.control.clone());
    let answer = target::exchange(&target, Asked::get("/readyz"), Duration::from_secs(3)).await;
    answer.is_ok_and(|answer| answer.status().is_success())
}

fn control(nodes: &[NodeRecord], tenant: &Tenant, at: &Invocation) -> Control {
    let first = nodes.first().expect("a demo has nodes");
    at.control_at(Target::Tcp(first.control.clone()), Some(tenant.signer()))
}

/// Until the first node has links to all others, or to as many as a node of a larger mesh keeps.
async fn until_known(control: &Control, operators: usize) -> Result<(), Failure> {
    let began = Instant::now();
    loop {
        let linked = control.status().await?.peers.len() + 1;
        if linked >= operators.min(LINKED_MIN) {
            return Ok(());
        }
        if began.elapsed() > READY_MAX {
            let what = format!("only {linked} of {operators} nodes connected");
            return Err(Failure::new(Exit::Failed, "mesh", what).next("see the node logs in the demo directory"));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Until the app could be placed; a little longer where that places it better.
async fn until_plannable(control: &Control, package: &Package) -> Result<(), Failure> {
    let began = Instant::now();
    loop {
        match control.plan(&package.manifest.policy).await {
            Ok(plan) if plan.grade == "jurisdiction" || began.elapsed() > BETTER_MAX => return Ok(()),
            Ok(_) => {}
            Err(failure) if is_too_early(&failure) && began.elapsed() < PLACED_MAX => {
                control.say.detail(failure.what);
            }
            Err(failure) => return Err(failure),
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Deploys, again where it certainly did not happen and only came too early.
async fn place(control: &Control, tenant: &Tenant, package: &Package) -> Result<bocage_api::app::Deployed, Failure> {
    let began = Instant::now();
    loop {
        match deployment::release(control, tenant, package, Intent::default()).await {
            Err(failure) if is_too_early(&failure) && began.elapsed() < PLACED_MAX => {
                control.say.detail(failure.what);
                tokio::time::sleep(LOOK_EVERY).await;
            }
            result => return Ok(result?.deployed),
        }
    }
}

fn is_too_early(failure: &Failure) -> bool {
    failure.exit != Exit::Indefinite && (failure.code() == Code::Unplaceable || failure.is_passing())
}

/// Until the mesh knows again where the app's cell is.
async fn until_found(control: &Control, tenant: &Tenant, app: &str) -> Result<CellId, Failure> {
    let began = Instant::now();
    loop {
        match control.cell_of(tenant.id(), app).await {
            Err(failure) if failure.exit == Exit::NotFound && began.elapsed() < PLACED_MAX => {
                tokio::time::sleep(LOOK_EVERY).await;
            }
            result => return result,
        }
    }
}

/// Waits until the app runs where it should and every edge answers for it; remembers that.
async fn finish(record: &mut Record, control: &Control, app: &str, host: &str, cell: CellId) -> Result<(), Failure> {
    let began = Instant::now();
    deployment::until_running(control, cell, 1).await?;
    for node in record.nodes.iter().filter(|node| node.is_alive()) {
        deployment::until_answered(&node.edge, host, "/entries").await?;
    }
    let status = loop {
        let status = control.app_status(cell).await?;
        let running = status.instances.iter().filter(|instance| instance.state() == InstanceState::Running).count();
        if running >= status.scale_min as usize || began.elapsed() > ALL_RUNNING_MAX {
            break status;
        }
        tokio::time::sleep(LOOK_EVERY).await;
    };
    if record.ca.is_some() {
        https::until_certified(control, cell).await;
    }
    let edge = &record.nodes.first().expect("a demo has nodes").edge;
    let (name, host, url) = (app.to_owned(), host.to_owned(), addresses::url(host, edge));
    record.app = Some(AppRecord { name, host, url });
    record.leader = status.cells.first().and_then(|cell| cell.leader.clone());
    record.save()
}
