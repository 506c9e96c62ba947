//! `bocage bucket list` and `status`.

use std::time::Duration;

use bocage_api::{
    buckets::{ReplicaStatus, ShardStatus},
    words::BucketCopyState,
};
use bocage_client::{
    buckets::storage::{Account, Storage},
    failure::{Exit, Failure},
};
use bocage_formats::bucket::Summary;
use serde::Serialize;

use crate::say::{self, Results as _};

#[derive(Serialize)]
struct Shown {
    #[serde(flatten)]
    summary: Summary,
    app: String,
    cell: String,
    endpoint: String,
    region: &'static str,
    size_limit_bytes: Option<u64>,
    replicas: Vec<ReplicaStatus>,
    shards: Option<ShardStatus>,
    index_problem: Option<String>,
}

async fn read(storage: &Storage<'_>, prefix: &str) -> Result<Vec<Shown>, Failure> {
    let (status, endpoint) = (storage.status(prefix).await?, storage.endpoint(Duration::ZERO).await?);
    let show = |summary| Shown {
        summary,
        app: storage.app.clone(),
        cell: storage.cell.to_string(),
        endpoint: endpoint.clone(),
        region: bocage_formats::bucket::REGION,
        size_limit_bytes: status.size_limit_bytes,
        replicas: status.replicas.clone(),
        shards: status.shards.clone(),
        index_problem: status.index_problem.clone(),
    };
    Ok(status.buckets.into_iter().map(show).collect())
}

pub(super) async fn list(account: Account<'_>) -> Result<(), Failure> {
    let mut all = Vec::new();
    for storage in account.all().await? {
        match read(&storage, "").await {
            Ok(buckets) => all.extend(buckets),
            Err(failure) => say::warning(format!("skipping {}: {}", storage.app, failure.what)),
        }
    }
    all.sort_by(|a, b| a.summary.bucket.cmp(&b.summary.bucket));
    let rows = all.iter().map(|Shown { summary, replicas, endpoint, shards, .. }| {
        let complete = replicas.iter().filter(|it| it.state() == BucketCopyState::Complete).count();
        let shards = shards.as_ref().and_then(|it| it.fewest).map(|fewest| format!(", shards {fewest}/6"));
        let copies = format!("{complete}/{}{}", replicas.len(), shards.unwrap_or_default());
        [
            say::printable(&summary.bucket),
            summary.objects.to_string(),
            say::in_bytes(summary.bytes),
            copies,
            endpoint.clone(),
        ]
    });
    account.control.say.result(&all, |_| say::table(["BUCKET", "OBJECTS", "SIZE", "COPIES", "ENDPOINT"], rows));
    Ok(())
}

pub(super) async fn show(account: Account<'_>, name: &str) -> Result<(), Failure> {
    let found = read(&account.bucket(name).await?, name).await?.into_iter().find(|it| it.summary.bucket == name);
    let missing = || {
        Failure::new(Exit::NotFound, "not-found", format!("you have no bucket {name:?}"))
            .next("see: bocage bucket list")
    };
    let found = found.ok_or_else(missing)?;
    account.control.say.result(&found, Shown::text);
    for (at, problem) in found.replicas.iter().filter_map(|it| Some((&it.operator, it.snapshot_problem.as_ref()?))) {
        say::warning(say::printable(&format!("the copy at {at}: {problem}")));
    }
    let index = found
        .index_problem
        .map(|it| format!("the last attempt to move the index to disk failed, and is being repeated: {it}"));
    for problem in index.into_iter().chain(found.shards.and_then(|it| it.problem)) {
        say::warning(say::printable(&problem));
    }
    Ok(())
}

impl Shown {
    fn text(&self) -> String {
        let Summary { bucket, objects, bytes, index_bytes, index_limit_bytes, versioning, public, object_lock, .. } =
            &self.summary;
        let limit = self.size_limit_bytes.map(|limit| format!(" of {}", say::in_bytes(limit))).unwrap_or_default();
        let [memory, memory_limit, disk] =
            [*index_bytes, *index_limit_bytes, self.summary.index_disk_bytes].map(say::in_bytes);
        let facts = [
            format!("Bucket       {bucket}{}", if *public { " (public)" } else { "" }),
            format!("Endpoint     {}", self.endpoint),
            format!(
                "Objects      {objects}{}",
                if versioning == "off" { "" } else { ", with old versions and delete markers" }
            ),
            format!("Size         {}{limit}", say::in_bytes(*bytes)),
            format!("Index        {memory} of {memory_limit} in memory, {disk} on disk"),
            format!("Versioning   {versioning}{}\n", if *object_lock { ", with object lock" } else { "" }),
        ];
        let rows = self.replicas.iter().map(|it| {
            let known = |text| if it.state() == BucketCopyState::Unreachable { "-".into() } else { text };
            [
                say::short(&it.node_id),
                it.operator.clone(),
                it.jurisdiction.clone(),
                it.state.clone(),
                known(say::in_bytes(it.stored_bytes)),
                known(it.missing_chunks.to_string()),
            ]
        });
        let copies = say::table(["NODE", "OPERATOR", "IN", "COPY", "ON DISK", "LOST CHUNKS"], rows);
        say::printable(&[say::lines(&facts), copies, self.shards.as_ref().map(shards).unwrap_or_default()].concat())
    }
}

fn shards(status: &ShardStatus) -> String {
    let age = status.cold_after_seconds.map(|seconds| say::duration(Duration::from_secs(seconds)));
    let rule = age.map_or("off, and returning to three copies".into(), |age| format!("objects older than {age}"));
    let [coded, stored] = [status.coded_bytes, status.stored_bytes].map(say::in_bytes);
    let none =
        if status.cold_after_seconds.is_some() { "none yet; coding begins at 64 MiB of cold objects" } else { "none" };
    let amount = status.fewest.map_or(none.into(), |fewest| {
        format!("{coded} in {stored} of shards; {fewest} of 6 are available, and 4 are needed")
    });
    let facts = format!("\nCoding       {rule}\nCoded        {amount}\n");
    if status.holders.is_empty() {
        return facts;
    }
    let rows = status.holders.iter().map(|it| {
        // While nothing is coded, a holder lacks no shard and so counts as complete.
        let state = if it.state() == BucketCopyState::Complete && status.fewest.is_none() { "none" } else { &it.state };
        [it.slot.to_string(), say::short(&it.node_id), it.operator.clone(), it.jurisdiction.clone(), state.into()]
    });
    format!("{facts}\n{}", say::table(["SLOT", "NODE", "OPERATOR", "IN", "SHARDS"], rows))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_holder_is_shown_as_complete_only_once_data_is_coded() {
        for (fewest, state, shown) in
            [(None, "complete", "none"), (None, "unreachable", "unreachable"), (Some(6), "complete", "complete")]
        {
            let holder = json!({ "slot": 1, "node_id": "ab", "operator": "o", "jurisdiction": "FR", "state": state });
            let status = json!({ "coded_bytes": 0, "stored_bytes": 0, "fewest": fewest, "holders": [holder] });
            let text = shards(&serde_json::from_value(status).unwrap());
            assert_eq!(text.split_whitespace().last(), Some(shown), "{text}");
        }
    }
}
