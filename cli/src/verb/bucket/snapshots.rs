//! `bocage bucket snapshots`, `snapshot` and `restore`. Each replica is asked for itself, so none speaks for another.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_api::buckets::POOL;
use bocage_client::{
    buckets::storage::Account,
    control::{self, Control, Repeat, encode, hosts},
    failure::{Exit, Failure},
    old_nodes::explain_old_node,
    status,
};
use bocage_formats::bucket::Snapshot;
use bocage_protocol::{cell::shards::SHARDS_NEEDED, id::CellId};
use bocage_task::{bridge::Reader, lock};
use clap::Args;
use futures::future::join_all;
use serde::Serialize;
use tokio::io;
use tokio_util::io::InspectReader;

use super::{create::Settings, keys};
use crate::say::{self, Results as _};

#[derive(Debug, Args)]
pub(crate) struct Restore {
    /// The bucket's name
    name: String,
    /// An id from `bocage bucket snapshots`
    snapshot: String,
    /// The name of the new bucket
    #[arg(long, value_name = "NAME")]
    to: String,
    /// Read this operator's copy, without comparing it with another
    #[arg(long, value_name = "OPERATOR")]
    from: Option<String>,
    /// The jurisdictions that may store the new bucket [default: those of the old one]
    #[arg(long, value_name = "CODES", value_delimiter = ',')]
    home: Vec<String>,
    /// Accept fewer than three copies while the mesh has too few operators
    #[arg(long)]
    allow_degraded: bool,
}

/// One node's snapshot.
#[derive(Serialize)]
struct Held {
    #[serde(flatten)]
    snapshot: Snapshot,
    operator: String,
    node_id: String,
    #[serde(skip)]
    path: String,
}

pub(super) async fn list(account: Account<'_>, name: &str) -> Result<(), Failure> {
    let all = gather(account.control, account.holder(name).await?.0, false).await?;
    show(account.control, &all, &format!("{name} has no snapshots. Take one with: bocage bucket snapshot {name}\n"));
    Ok(())
}

pub(super) async fn take(account: Account<'_>, name: &str) -> Result<(), Failure> {
    let mut all = gather(account.control, account.bucket(name).await?.cell, true).await?;
    all.retain(|it| it.snapshot.expires_ms.is_none());
    show(account.control, &all, &format!("{name} is empty, so there is nothing to keep.\n"));
    Ok(())
}

fn show(control: &Control, all: &[Held], none: &str) {
    let rows = all.iter().map(|Held { snapshot: it, operator, .. }| {
        [
            say::printable(&it.id),
            say::time(it.time_ms),
            say::printable(operator),
            it.objects.to_string(),
            say::in_bytes(it.bytes),
            it.expires_ms.map_or_else(|| "-".into(), say::time),
        ]
    });
    let table = say::table(["ID", "TAKEN", "OPERATOR", "OBJECTS", "SIZE", "EXPIRES"], rows);
    control.say.result(&all, |_| if all.is_empty() { none.into() } else { table });
}

/// Oldest first. It fails only if no member answers.
async fn gather(control: &Control, cell: CellId, takes: bool) -> Result<Vec<Held>, Failure> {
    let (app, here) = (status::current(control, cell, true).await?.status, control.status().await?);
    let members = app.cells.iter().flat_map(|cell| &cell.replicas);
    let mut nodes: Vec<_> = members.map(|it| (&it.node_id, &it.operator, hosts::prefix(cell, &it.node_id))).collect();
    let count = nodes.len();
    // It may be a former member.
    if !takes && nodes.iter().all(|it| *it.0 != here.node_id) {
        nodes.push((&here.node_id, &here.operator, format!("/v1/kept/{cell}")));
    }
    let answers = join_all(nodes.iter().map(|(_, _, prefix)| ask(control, prefix, takes))).await;
    let (mut all, mut failures) = (Vec::new(), Vec::new());
    for (place, ((node_id, operator, prefix), answer)) in nodes.into_iter().zip(answers).enumerate() {
        match answer {
            Ok(snapshots) => all.extend(snapshots.into_iter().map(|snapshot| Held {
                path: format!("{prefix}/objects/snapshots/{}", encode(&snapshot.id)),
                snapshot,
                operator: operator.clone(),
                node_id: node_id.clone(),
            })),
            Err(failure) => failures.extend((place < count).then(|| (operator, explain_old_node(failure)))),
        }
    }
    let has_failed = failures.len() == count && all.is_empty();
    for (operator, failure) in failures {
        if has_failed {
            return Err(failure);
        }
        say::warning(format!("skipping the copy at {}: {}", say::printable(operator), failure.what));
    }
    all.sort_by_key(|it| it.snapshot.time_ms);
    Ok(all)
}

async fn ask(control: &Control, prefix: &str, takes: bool) -> Result<Vec<Snapshot>, Failure> {
    let path = format!("{prefix}/objects/snapshots");
    if takes {
        control::read(&control.post(&path, Vec::new().into(), Repeat::Safely).await?)
    } else {
        control.get(&path).await
    }
}

impl Restore {
    pub(super) async fn run(self, account: Account<'_>) -> Result<(), Failure> {
        let (control, Self { name, to, .. }) = (account.control, &self);
        if name == POOL {
            return Err(Failure::new(Exit::Usage, "bucket", format!("{POOL} is not one bucket")).next("name a bucket"));
        }
        let (cell, is_pooled) = account.holder(name).await?;
        let mut all = gather(control, cell, false).await?;
        all.retain(|it| it.snapshot.id == self.snapshot && self.from.as_ref().is_none_or(|from| *from == it.operator));
        let held = all.first().ok_or_else(|| {
            let place = self.from.as_ref().map(|it| format!(" at {it:?}")).unwrap_or_default();
            Failure::new(Exit::NotFound, "not-found", format!("{name} has no snapshot {:?}{place}", self.snapshot))
                .next(format!("list them: bocage bucket snapshots {name}"))
        })?;
        let (pool, old) = (account.check_name(to).await?, control.current_release(cell).await?.policy);
        let home =
            if self.home.is_empty() { old.home.iter().map(ToString::to_string).collect() } else { self.home.clone() };
        let allow_degraded = Some(self.allow_degraded || old.allow_degraded);
        let storage =
            Settings { name: to.clone(), home, size: None, allow_degraded, cold_after: None }.found(account).await?;

        let (operator, taken) = (say::printable(&held.operator), say::time(held.snapshot.time_ms));
        control.say.step(format!("Restoring {operator}'s snapshot of {taken}."));
        let loaded = async {
            let digest = Digest::default();
            account.load_objects(storage.cell, held.open(control, &digest), is_pooled.then_some(name)).await?;
            let digest = lock(&digest).finalize();
            if self.from.is_some() { Ok(()) } else { corroborate(control, held, digest, &all).await }
        };
        if let Err(failure) = loaded.await {
            return Err(self.explain(account, failure).await);
        }
        let (id, secret) = storage.add_key(to, "default", false, None).await?;
        keys::show(control.say, storage.endpoint(Duration::ZERO).await?, Some(to), &id, &secret);
        match pool {
            Some(pool) => bocage_client::buckets::keys::link(&pool, &[storage]).await,
            None => Ok(()),
        }
    }

    /// All copies share the shards, so another one does not help while too few are available.
    async fn explain(&self, account: Account<'_>, mut failure: Failure) -> Failure {
        let Self { name, to, .. } = self;
        let fewest = async { account.bucket(name).await.ok()?.status(name).await.ok()?.shards?.fewest };
        let Some(fewest) = fewest.await.filter(|it| *it < SHARDS_NEEDED) else {
            return failure.next(format!("run `bocage bucket rm {to}`, and choose a copy with --from"));
        };
        failure.what = format!(
            "some cold objects of {name} have only {fewest} of the {SHARDS_NEEDED} shards that they need, and {}",
            failure.what
        );
        failure.next(format!("run `bocage bucket rm {to}`, and wait for the holders in `bocage bucket status {name}`"))
    }
}

type Digest = Arc<Mutex<blake3::Hasher>>;

impl Held {
    async fn open(&self, control: &Control, digest: &Digest) -> Result<Reader, Failure> {
        let (archive, digest) = (control.download(&self.path).await?, digest.clone());
        Ok(Box::pin(InspectReader::new(archive, move |bytes| _ = lock(&digest).update(bytes))))
    }
}

/// A node can claim any id, so a second operator's copy must have the same bytes.
async fn corroborate(control: &Control, used: &Held, expected: blake3::Hash, all: &[Held]) -> Result<(), Failure> {
    let (operator, others) = (say::printable(&used.operator), all.iter().filter(|it| it.operator != used.operator));
    if others.clone().next().is_none() {
        say::warning(format!("only {operator} has this snapshot, so it was not compared with another copy"));
        return Ok(());
    }
    for other in others {
        let digest = Digest::default();
        if let Ok(mut archive) = other.open(control, &digest).await
            && io::copy(&mut archive, &mut io::sink()).await.is_ok()
            && lock(&digest).finalize() == expected
        {
            return Ok(());
        }
    }
    Err(Failure::new(Exit::Failed, "invalid", format!("no other operator's copy equals the one from {operator}")))
}
