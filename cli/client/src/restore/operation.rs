//! Hands the copy of an app's data to its nodes, and watches them. See `docs/design/operations.md`.

use std::time::{Duration, Instant};

use bocage_api::{
    backup_format::{OBJECTS, VOLUMES},
    operations::{OperationState, OperationStatus, copy_path},
    signing,
    time::wall,
};
use bocage_protocol::{
    codec::{self, Blob},
    id::ContentHash,
    internal::operation::{Data, Operation, Order},
    time::Timestamp,
};
use futures::future::join_all;

use super::source::{Origin, Source};
use crate::{
    authority::Owned,
    changes::Changes,
    control::{Repeat, hosts},
    failure::{Exit, Failure},
    progress::Progress,
    say,
    vault::Point,
};

/// The command stops watching an operation that has made no progress for this long.
const STALL_MAX: Duration = Duration::from_mins(3);
const LOOK: Duration = Duration::from_secs(1);
/// What a node accepts in one request.
const PLAN_BYTES_MAX: usize = 63 << 20;

pub async fn status(app: &Owned) -> Result<Option<OperationStatus>, Failure> {
    Ok(app.control.full_status(app.cell).await?.operation)
}

/// How the app's nodes get the source's volumes or objects. `None` if only this machine can read them.
pub(super) async fn access(app: &Owned, source: &Source) -> Result<Option<Data>, Failure> {
    let policy = &source.capture.release.policy;
    if !policy.is_bucket() && policy.volumes.is_empty() {
        return Ok(Some(Data::Present));
    }
    let status = app.control.app_status(app.cell).await?;
    let members: Vec<_> =
        status.cells.iter().flat_map(|cell| &cell.replicas).map(|member| member.node_id.clone()).collect();
    match &source.origin {
        Origin::File(_) => Ok(None),
        Origin::Backup(point) => {
            share_plan(app, point, if policy.is_bucket() { OBJECTS } else { VOLUMES }, &members).await
        }
        Origin::Node { holder, at_ms, .. } => {
            let Some(node) = holder else { return Ok(None) };
            let path = copy_path(source.capture.cell, &members, *at_ms);
            let signature = signing::sign(&app.tenant.key, "POST", &path, b"", wall());
            let signature = signature.to_str().expect("a signature is Base64").into();
            Ok(Some(Data::App { cell: source.capture.cell, node: *node, at_ms: *at_ms, path, signature }))
        }
    }
}

/// Stores a read plan on the members, each of which first checks that it reaches the target.
async fn share_plan(app: &Owned, point: &Point, part: &str, members: &[String]) -> Result<Option<Data>, Failure> {
    let plan = point.plan(part).await?;
    let (key, sealed) = plan.seal();
    let (key, sealed) = (Blob::from(key.to_vec()), Blob::from(sealed));
    let problem = if sealed.len() > PLAN_BYTES_MAX {
        "the backup has too many parts for them".into()
    } else {
        let body = codec::encode(&(&key, &sealed)).0;
        let store = async |node: &String| {
            let path = format!("{}/read-plans", hosts::prefix(app.cell, node));
            app.control.post(&path, body.clone(), Repeat::Safely).await
        };
        let mut refusals: Vec<_> =
            join_all(members.iter().map(store)).await.into_iter().filter_map(Result::err).collect();
        let has_majority = refusals.len() * 2 < members.len();
        let Some(refusal) = refusals.pop().filter(|_| !has_majority) else {
            let (size_bytes, until_ms, time) = (plan.size_bytes(), point.until_ms, Timestamp(point.time_ms));
            return Ok(Some(Data::Backup { plan: ContentHash::of(&sealed), key, size_bytes, until_ms, time }));
        };
        refusal.what
    };
    app.control.say.step(format!(
        "the app's nodes cannot read the backup themselves ({}), so it passes through this machine. Keep this command \
         running",
        say::printable(&problem)
    ));
    Ok(None)
}

/// Repeating an order renews its access to the source, and does not start the copy again.
pub(super) async fn commit(app: &Owned, order: &Order) -> Result<(), Failure> {
    submit(app, Some(order)).await?;
    if order.data != Data::Present {
        app.control.say.step("its nodes are copying the data, and will finish without this command");
    }
    Ok(())
}

/// Cancels a restore in place, or records that the tenant has seen how an operation ended.
pub async fn close(app: &Owned) -> Result<(), Failure> {
    submit(app, None).await
}

async fn submit(app: &Owned, order: Option<&Order>) -> Result<(), Failure> {
    app.control.submit(app.cell, &app.tenant.command(Some(app.cell), Operation::action(order))).await.map(drop)
}

/// Waits until the operation on this source is done. Only a failure of the operation itself is definite.
pub(super) async fn watch(app: &Owned, name: &str, source: ContentHash) -> Result<OperationStatus, Failure> {
    let (progress, mut changes) = (Progress::new(app.control.say, "copying"), Changes::of_app(app.cell));
    let (mut furthest_bytes, mut moved, mut problem) = (0, Instant::now(), None);
    while moved.elapsed() < STALL_MAX {
        let error = match status(app).await {
            // The app may be electing a leader.
            Err(failure) if failure.exit != Exit::NotFound => Some(failure.what),
            Err(failure) => return Err(failure),
            Ok(operation) => {
                let operation = operation.filter(|operation| operation.source == source.to_string());
                let operation = operation.ok_or_else(|| {
                    Failure::new(Exit::Indefinite, "cancelled", "another command has cancelled or closed the operation")
                        .next(format!("see how it ended: bocage events {name}"))
                })?;
                if operation.state == OperationState::Done {
                    return Ok(operation);
                }
                if operation.state == OperationState::Failed {
                    return Err(failed(&operation));
                }
                if operation.copied_bytes != furthest_bytes && operation.copied_bytes > 0 {
                    (furthest_bytes, moved) = (operation.copied_bytes, Instant::now());
                    progress.set(furthest_bytes, operation.total_bytes.unwrap_or(furthest_bytes));
                }
                operation.error
            }
        };
        if let Some(error) = error.filter(|error| problem.as_ref() != Some(error)) {
            app.control.say.step(format!("still trying: {}", say::printable(&error)));
            problem = Some(error);
        }
        changes.wait(&app.control, LOOK).await;
    }
    let why = problem.map(|error| format!(": {}", say::printable(&error))).unwrap_or_default();
    Err(Failure::new(Exit::Indefinite, "stalled", format!("the copy into {name} is making no progress{why}"))
        .next(format!("its nodes keep trying for a day. Repeat this command to watch, or see: bocage status {name}")))
}

fn failed(operation: &OperationStatus) -> Failure {
    let error = say::printable(operation.error.as_deref().unwrap_or("it failed"));
    if error.starts_with("the backup repository is damaged") {
        return Failure::new(Exit::Failed, "damaged", error).next("find an intact one with `bocage backups verify`");
    }
    if error.contains("because it is archived") {
        return Failure::new(Exit::Failed, "archived", error).next("restore the objects at the service, and try again");
    }
    Failure::new(Exit::Failed, "import", error).next("run the same command again once the cause is fixed")
}

/// One line for `status`. `None` once it has succeeded.
pub fn describe(operation: &OperationStatus) -> Option<String> {
    let kind = if operation.in_place { "restore in place" } else { &operation.kind };
    let error = operation.error.as_deref().map(say::printable);
    match (operation.state, &operation.node_id) {
        (OperationState::Copying, Some(node)) => {
            let total = operation.total_bytes.map(|total| format!(" of {}", say::in_bytes(total))).unwrap_or_default();
            Some(format!(
                "{kind}: node {} has copied {}{total}",
                say::short(node),
                say::in_bytes(operation.copied_bytes)
            ))
        }
        (OperationState::Copying, None) => {
            Some(error.map_or(format!("{kind}: waiting for a node"), |error| format!("{kind}: trying again: {error}")))
        }
        (OperationState::Failed, _) => Some(format!("{kind}: failed at {}: {}", say::time(operation.since_ms), error?)),
        (OperationState::Done, _) => {
            Some(format!("{kind}: the data is complete, but the app did not start: {}", error?))
        }
        _ => None,
    }
}
