//! Offers, and the deploys that use them up.
use anyhow::Context as _;
use serde::Deserialize;

use super::{
    harness::{
        cli::{Failure, TENANTS, Tenant},
        mesh::Mesh,
    },
    model::App,
    session::Session,
    workload::{
        Endpoint, Kind,
        bucket::Bucket,
        project::{DATABASE_MEMORY_MIB, Project},
        writer::{Target, Writer},
    },
};
use crate::peers::s3::BUCKET;

/// Far more than any run books.
const AMPLE: Offer = Offer { memory_mib: 1 << 20, cpu_millis: 1_000_000 };
const AMPLE_DISK: &str = "4TiB";

/// What each node offers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Offer {
    pub(super) memory_mib: u64,
    pub(super) cpu_millis: u64,
}

#[derive(Deserialize)]
struct Deployed {
    host: String,
}

impl Offer {
    pub(super) fn of_memory(memory_mib: u64) -> Self {
        Self { memory_mib, ..AMPLE }
    }

    pub(super) fn of_cpu(cpu_millis: u64) -> Self {
        Self { cpu_millis, ..AMPLE }
    }
}

pub(super) async fn set_offers(mesh: &Mesh, offer: Offer) -> anyhow::Result<()> {
    let memory = format!("{}MiB", offer.memory_mib);
    let cpu = format!("{}m", offer.cpu_millis);
    for node in mesh.nodes() {
        let arguments = ["offer", "set", "--memory", &memory, "--cpu", &cpu, "--disk", AMPLE_DISK, "--overcommit"];
        mesh.cli.operator(node, &arguments).run().await?;
    }
    Ok(())
}

/// The other operators make up for the capacity of one that goes.
pub(super) async fn raise_offers(session: &mut Session<'_>) -> anyhow::Result<()> {
    let nodes = u64::try_from(session.mesh.nodes().len())?;
    let offer = &mut session.setup.offer;
    offer.memory_mib = (offer.memory_mib * nodes).div_ceil(nodes - 1) + DATABASE_MEMORY_MIB;
    set_offers(&session.mesh, session.setup.offer).await
}

/// Deploys `SQLite` databases until the mesh refuses every tenant.
pub(super) async fn fill(session: &mut Session<'_>) -> anyhow::Result<()> {
    let is_wanted = |session: &Session<'_>| {
        let databases = session.model.apps.iter().filter(|app| app.project.kind == Kind::Sqlite).count();
        session.setup.databases_max.is_none_or(|max| databases < max)
    };
    while is_wanted(session) && add_app(session, Kind::Sqlite).await? {}
    session.cli().journal.comment(format!("the mesh runs {} apps", session.model.apps.len()));
    Ok(())
}

/// Returns whether there was room. Tenants take turns, and the next one tries if a quota may be the reason.
pub(super) async fn add_app(session: &mut Session<'_>, kind: Kind) -> anyhow::Result<bool> {
    let project = new_project(session, kind);
    for turn in 0..TENANTS.len() {
        if create(session, &project, TENANTS[(project.number + turn) % TENANTS.len()]).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(super) fn new_project(session: &Session<'_>, kind: Kind) -> Project {
    let number = session.model.next_number();
    let name = match kind {
        Kind::Sqlite => format!("sqlite-{number}"),
        Kind::Postgres => format!("postgres-{number}"),
        Kind::Group => format!("group-{number}"),
        Kind::Site => format!("site-{number}"),
        Kind::Bucket => BUCKET.to_owned(),
    };
    let has_cache = session.setup.with_caches && kind == Kind::Sqlite && number.is_multiple_of(3);
    Project { name, kind, number, release: 1, has_history: session.setup.with_history, has_cache }
}

/// Adds the app to the mesh and the model, and starts its writer. Returns whether there was room.
pub(super) async fn create(session: &mut Session<'_>, project: &Project, tenant: Tenant) -> anyhow::Result<bool> {
    let endpoint = match deploy(session, project, tenant).await {
        Err(error) if Failure::has_code(&error, "unplaceable") => {
            session.cli().journal.comment(format!("refused: {}", error.root_cause()));
            return Ok(false);
        }
        result => result?,
    };
    let target = Target { app: project.name.clone(), tenant, endpoint: endpoint.clone(), client: project.number };
    let writer = Writer::start(session.cli(), target, session.setup.write_interval);
    session.model.apps.push(App {
        project: project.clone(),
        tenant,
        endpoint,
        writer,
        is_excused: false,
        backups: None,
    });
    Ok(true)
}

pub(super) async fn deploy(session: &Session<'_>, project: &Project, tenant: Tenant) -> anyhow::Result<Endpoint> {
    let cli = session.cli();
    if project.kind == Kind::Bucket {
        let key = cli.tenant(tenant, &["bucket", "create", &project.name]).run().await?;
        return Ok(Endpoint::Bucket(Bucket(serde_json::from_str(&key).context("cannot parse the bucket's key")?)));
    }
    let path = project.write(cli.home(), session.images)?;
    let output = cli.tenant(tenant, &["deploy", &path]).run().await?;
    let Deployed { host: hostname } = serde_json::from_str(&output).context("cannot parse the deploy's result")?;
    Ok(if project.kind == Kind::Site { Endpoint::Site { hostname } } else { Endpoint::Database { hostname } })
}
