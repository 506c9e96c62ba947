//! Watches and cancels the operation that a group's nodes carry out. See `docs/design/operations.md`.

use std::{cell::RefCell, time::Duration};

use bocage_api::{
    group_operations::{GroupOperationState, GroupOperationStatus},
    operations::OperationState,
};
use bocage_protocol::internal::group_operation::{Kind, Request};

use crate::{
    authority::Owned,
    changes::Changes,
    control::Control,
    failure::{Exit, Failure},
    group::Group,
    rollout, say,
    tenant::Tenant,
};

const LOOK: Duration = Duration::from_secs(2);

impl Group {
    /// As [`Self::of`], once an earlier command's operation has ended.
    pub async fn settled(app: &Owned) -> Result<Option<Self>, Failure> {
        Box::pin(settle(app)).await?;
        Self::of(app).await
    }
}

/// Waits for an earlier command's operation, so that this one starts from its result.
pub async fn settle(main: &Owned) -> Result<(), Failure> {
    let full = main.control.full_status(main.cell).await?;
    let Some(open) = full.group_operation.filter(|it| !it.has_ended() && !it.is_stalled) else { return Ok(()) };
    let (name, kind) = (&full.status.app, open.kind);
    match full.operation.filter(|copy| kind == Kind::Restore && !copy.in_place).map(|copy| copy.state) {
        Some(OperationState::Copying) => {
            return Err(Failure::new(Exit::Conflict, "conflict", format!("{name} has an unfinished restore"))
                .next(format!("wait for it, or cancel it: bocage rm {name} --purge")));
        }
        // It would wait for data that nobody has ordered.
        Some(OperationState::Staged) => cancel(main, &open.id).await?,
        _ => {
            let hint =
                if is_cancellable(&open) { format!(". To cancel it: bocage rollback {name}") } else { String::new() };
            main.control.say.step(format!("waiting for the {kind} that began at {}{hint}", say::time(open.since_ms)));
        }
    }
    until_ended(main, &open.id, false).await.map(drop)
}

/// The same, if there is such an app.
pub async fn settle_named(control: &Control, tenant: &Tenant, app: &str) -> Result<(), Failure> {
    let Ok(Some(found)) = control.app(tenant.id(), app).await else { return Ok(()) };
    settle(&Owned::new(control, tenant, found.cell.parse().expect("a node names cells by their ids"))).await
}

/// What a rollback does to an unfinished operation: it undoes a change, and waits for another rollback.
///
/// `None` if there is none, or it was too late for that.
pub async fn supersede(main: &Owned) -> Result<Option<GroupOperationStatus>, Failure> {
    let open = main.control.full_status(main.cell).await?.group_operation;
    let Some(open) = open.filter(|it| !it.has_ended() && !it.is_stalled) else { return Ok(None) };
    if is_cancellable(&open) {
        main.control.say.step(format!("cancelling the {} that began at {}", open.kind, say::time(open.since_ms)));
        match cancel(main, &open.id).await {
            Err(failure) if failure.exit != Exit::Conflict => return Err(failure),
            _ => {}
        }
    }
    settle(main).await?;
    let is_way_back = |end: &GroupOperationStatus| end.error.is_some() != (end.kind == Kind::Rollback);
    Ok(status(main, &open.id).await?.filter(is_way_back))
}

fn is_cancellable(operation: &GroupOperationStatus) -> bool {
    operation.state == GroupOperationState::Running && !matches!(operation.kind, Kind::Rollback | Kind::Restore)
}

pub(super) async fn cancel(main: &Owned, id: &str) -> Result<(), Failure> {
    let id = id.parse().map_err(|_| Failure::new(Exit::Failed, "other-version", "cannot parse the operation's id"))?;
    main.submit(Request::Cancel(id).action()).await.map(drop)
}

/// `None` if another has replaced it, or the app is erased.
pub(super) async fn status(main: &Owned, id: &str) -> Result<Option<GroupOperationStatus>, Failure> {
    match rollout::poll(&main.control, main.cell).await {
        Err(failure) if failure.code() == bocage_api::words::Code::NotFound => Ok(None),
        full => Ok(full?.group_operation.filter(|operation| operation.id == id)),
    }
}

pub(super) async fn until(
    main: &Owned,
    id: &str,
    is_reached: impl Fn(&GroupOperationStatus) -> bool,
) -> Result<Option<GroupOperationStatus>, Failure> {
    let mut changes = Changes::of_app(main.cell);
    loop {
        match status(main, id).await? {
            Some(operation) if !is_reached(&operation) => changes.wait(&main.control, LOOK).await,
            reached => return Ok(reached),
        }
    }
}

/// It also returns once the operation has stalled.
pub(super) async fn until_ended(
    main: &Owned,
    id: &str,
    tells_of_undo: bool,
) -> Result<Option<GroupOperationStatus>, Failure> {
    let undoing = RefCell::new(None);
    let has_ended = |operation: &GroupOperationStatus| {
        if let (GroupOperationState::Undoing, Some(app)) = (operation.state, &operation.app)
            && tells_of_undo
            && undoing.replace(Some(app.clone())).as_ref() != Some(app)
        {
            main.control.say.step(format!("undoing the {} in {}", operation.kind, say::printable(app)));
        }
        operation.has_ended() || operation.is_stalled
    };
    until(main, id, has_ended).await
}

/// What an operation that has ended or stalled has not reached.
pub fn leftover(operation: &GroupOperationStatus) -> Option<String> {
    let silent = operation.app.as_ref().map(|app| format!("{app} does not answer, and its nodes keep trying"));
    operation.leftover.clone().or(silent).as_deref().map(say::printable)
}
