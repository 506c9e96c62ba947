//! Lets a node create one cell at a time for each tenant and name.
//!
//! Hosts refuse a name only once its cell has begun. A command that is interrupted and repeated before that would leave
//! two apps of one name, because the creation goes on without its caller.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_protocol::{
    command::{Command, Reply},
    id::{CellId, NodeId, TenantId},
    refusal::{Code, Refusal},
};
use bocage_task::lock;
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};

use super::routes::{COMMAND_MAX, Shared};
use crate::handle::Ask;

/// A new cell that is not listed after this long no longer holds up its name.
const LISTING_MAX: Duration = Duration::from_secs(10);
const LOOK: Duration = Duration::from_millis(50);

/// A test may run several nodes in one process.
type Name = (NodeId, TenantId, String);
/// Holds the cell that was created, for the requests that were waiting meanwhile.
type Turn = Arc<tokio::sync::Mutex<Option<CellId>>>;

static TURNS: Mutex<BTreeMap<Name, Turn>> = Mutex::new(BTreeMap::new());

/// Asks the node to carry out `deploy`, unless an earlier request that is still under way creates the app.
pub(super) async fn create(
    control: &Shared,
    tenant: TenantId,
    app: &str,
    ask: Ask,
    deploy: Command,
) -> Result<Reply, Refusal> {
    let (node, lister, app) = (control.node.clone(), control.node.clone(), app.to_owned());
    let name = (control.me, tenant, app.clone());
    let is_listed = move |cell| {
        let (lister, list) = (lister.clone(), Command::Apps { tenant, app: Some(app.clone()) });
        async move {
            let listed = lister.ask(Ask::within(COMMAND_MAX), list).await;
            matches!(listed, Ok(Reply::Apps(apps)) if apps.iter().any(|listed| listed.cell == cell))
        }
    };
    let cell_of = |reply: &Reply| if let Reply::Deployed { cell, .. } = reply { Some(*cell) } else { None };
    in_turn(name, async move { node.ask(ask, deploy).await }, cell_of, is_listed).await
}

async fn in_turn<T: Send + 'static, Listed: Future<Output = bool> + Send>(
    name: Name,
    create: impl Future<Output = Result<T, Refusal>> + Send + 'static,
    cell_of: fn(&T) -> Option<CellId>,
    is_listed: impl Fn(CellId) -> Listed + Send + Sync + 'static,
) -> Result<T, Refusal> {
    let mut created = turn_of(name).lock_owned().await;
    if let Some(cell) = *created {
        let detail = format!("this tenant already has an app with that name, in cell {}", cell.short());
        return Err(Refusal::definite(Code::Conflict, detail));
    }
    let (answer, answered) = oneshot::channel();
    tokio::spawn(async move {
        let result = create.await;
        *created = result.as_ref().ok().and_then(cell_of);
        // The caller may have gone.
        drop(answer.send(result));
        let Some(cell) = *created else { return };
        let listing = async {
            while !is_listed(cell).await {
                sleep(LOOK).await;
            }
        };
        if timeout(LISTING_MAX, listing).await.is_err() {
            tracing::debug!(%cell, "a new cell is not listed yet");
        }
    });
    answered.await.unwrap_or_else(|_| Err(Refusal::indefinite(Code::Unreachable, "this node is stopping")))
}

fn turn_of(name: Name) -> Turn {
    let mut turns = lock(&TURNS);
    turns.retain(|_, turn| Arc::strong_count(turn) > 1);
    turns.entry(name).or_default().clone()
}

#[cfg(test)]
mod tests {
    use std::{future::ready, pin::pin};

    use futures::FutureExt as _;
    use tokio::{sync::watch, task::yield_now};

    use super::*;

    #[derive(Clone, Copy, PartialEq, PartialOrd)]
    enum Phase {
        Creating,
        Created,
        Listed,
    }

    fn name(app: &str) -> Name {
        (NodeId::default(), TenantId::default(), app.to_owned())
    }

    async fn request(app: &str, result: Result<CellId, Code>, phase: watch::Receiver<Phase>) -> Result<CellId, Code> {
        let mut progress = phase.clone();
        let create = async move {
            progress.wait_for(|phase| *phase >= Phase::Created).await.unwrap();
            result.map_err(|code| Refusal::definite(code, ""))
        };
        let is_listed = move |_| ready(*phase.borrow() == Phase::Listed);
        in_turn(name(app), create, |cell| Some(*cell), is_listed).await.map_err(|refusal| refusal.code)
    }

    #[tokio::test]
    async fn a_repeated_request_creates_a_cell_only_if_the_interrupted_one_did_not() {
        let (first, second) = (CellId([1; 32]), CellId([2; 32]));
        for (story, earlier, repeated_at, expected) in [
            ("during the creation", Ok(first), Phase::Creating, Err(Code::Conflict)),
            ("before the cell is listed", Ok(first), Phase::Created, Err(Code::Conflict)),
            ("once its hosts know the name", Ok(first), Phase::Listed, Ok(second)),
            ("during a creation that fails", Err(Code::Unplaceable), Phase::Creating, Ok(second)),
        ] {
            let (advance, phase) = watch::channel(Phase::Creating);
            assert_eq!(request(story, earlier, phase.clone()).now_or_never(), None);
            advance.send_replace(repeated_at);
            yield_now().await;

            let mut repeated = pin!(request(story, Ok(second), phase));
            assert_eq!(repeated.as_mut().now_or_never(), None, "{story}");
            advance.send_replace(Phase::Listed);
            assert_eq!(repeated.await, expected, "{story}");
        }
    }
}
