//! The apps with a replica or lease on this node: their state, changes to it, and this node's reports.
//!
//! `control` executes the protocol's controllers for them, and [`Host`] is what the modules above share.

mod control;
mod errands;
pub(crate) mod cron;
mod samples;
mod host;
pub(crate) mod booking;
mod links;
mod names;
pub(crate) mod possession;
mod takedowns;
pub(crate) mod testimony;
pub(crate) mod tombstones;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bocage_protocol::{
    app::Write,
    cell::{self, Answer, Barrier, Description, HostAction, HostReport, Outcome, Query},
    command::{Command, Reply},
    id::{CellId, NodeId},
    identity::{Keypair, Signed},
    refusal::{Code, Refusal},
};
use bocage_task::internal::{Tasks, restarting};
use futures::{FutureExt as _, StreamExt as _, stream::FuturesUnordered};
use tokio::{
    sync::{
        Notify, Semaphore,
        broadcast::{self, error::TryRecvError},
    },
    time::sleep,
};

pub(crate) use self::{control::Executor, host::Host};
use crate::handle::{Ask, NodeHandle};

/// An event is lost if its cell has no quorum for this long.
const RECORD_MAX: Duration = Duration::from_mins(1);
/// The time for a query or report of the daemon's own.
const ASK_MAX: Duration = Duration::from_secs(10);
/// Concurrent reads of single apps. Further ones wait, or a pass of every reconciler over a few hundred apps would fill
/// the node's table of requests, and tenants' requests would be rejected.
const READS_MAX: usize = 256;

#[derive(Clone)]
pub(crate) struct Apps {
    pub(crate) me: NodeId,
    pub(crate) node: NodeHandle,
    pub(crate) keys: Keypair,
    /// All of the daemon's long-lived tasks.
    pub(crate) tasks: Tasks,
    changes: broadcast::Sender<Option<CellId>>,
    reads: Arc<Semaphore>,
}

impl Apps {
    pub(crate) fn new(me: NodeId, node: NodeHandle, keys: Keypair) -> Self {
        let (changes, reads) = (broadcast::Sender::new(1_024), Arc::new(Semaphore::new(READS_MAX)));
        Self { me, node, keys, tasks: Tasks::default(), changes, reads }
    }

    pub(crate) async fn ask(&self, command: Command) -> Result<Reply, Refusal> {
        self.node.ask(Ask::within(ASK_MAX), command).await
    }

    /// As last applied here. It needs no quorum and wakes no cell.
    pub(crate) async fn get(&self, cell: CellId) -> Option<Arc<Description>> {
        let _turn = self.reads.acquire().await;
        self.list(Some(cell)).await.pop()
    }

    /// It takes no turn, because [`Self::reconcile`] calls it while its own steps hold theirs.
    pub(crate) async fn all(&self) -> Vec<Arc<Description>> {
        self.list(None).await
    }

    /// Waits out an overloaded machine, because callers delete what is not listed.
    async fn list(&self, of: Option<CellId>) -> Vec<Arc<Description>> {
        loop {
            if let Ok(Reply::Cells(cells)) = self.ask(Command::Cells(of)).await {
                return cells;
            }
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// As the app's leader describes it now.
    pub(crate) async fn current(&self, cell: CellId) -> Option<Description> {
        let read = Command::Read { cell, barrier: Barrier::Linear, queries: vec![Query::Describe] };
        let Ok(Reply::Answered(mut answered)) = self.ask(read).await else { return None };
        let Answer::Description(app) = answered.answers.pop()? else { return None };
        Some(*app).filter(|app| app.cell == cell)
    }

    pub(crate) async fn report(&self, app: &Description, action: HostAction) -> Result<(), Refusal> {
        self.submit(app, action).await.map(drop)
    }

    /// Submits a report for the timeline, and repeats it through an election.
    pub(crate) async fn record(&self, cell: CellId, action: HostAction) {
        let submit = async {
            while let Some(app) = self.get(cell).await.filter(|app| app.history().is_some())
                && self.report(&app, action.clone()).await.is_err()
            {
                sleep(Duration::from_secs(2)).await;
            }
        };
        let _ = tokio::time::timeout(RECORD_MAX, submit).await;
    }

    /// Returns the record's new version. Fails with `Conflict` if it has changed since `app` was read.
    pub(crate) async fn write(&self, app: &Description, write: &Write) -> Result<u64, Refusal> {
        let Outcome::Written { version, .. } = self.submit(app, write.action()).await? else {
            return Err(unexpected());
        };
        Ok(version)
    }

    async fn submit(&self, app: &Description, action: HostAction) -> Result<Outcome, Refusal> {
        self.send(&HostReport { cell: app.cell, line: app.line, action }).await
    }

    async fn send(&self, report: &HostReport) -> Result<Outcome, Refusal> {
        let command = Box::new(cell::Command::Report(Signed::seal(&self.keys, report)));
        let Reply::Applied(applied) = self.ask(Command::Submit { cell: report.cell, command }).await? else {
            return Err(unexpected());
        };
        match applied.outcome {
            Outcome::Refused(refusal) => Err(refusal),
            Outcome::Conflict { .. } => Err(Refusal::definite(Code::Conflict, "another node changed the app first")),
            outcome => Ok(outcome),
        }
    }

    /// Makes every reconciler look at this app, or at all of them.
    pub(crate) fn changed(&self, cell: Option<CellId>) {
        let _ = self.changes.send(cell);
    }

    /// Receives each app that may have changed. `None` stands for all of them.
    pub(crate) fn subscribe(&self) -> broadcast::Receiver<Option<CellId>> {
        self.changes.subscribe()
    }

    /// Calls `step` for each app, again when it changes or leaves, and again after the delay that `step` returns.
    /// Calls for one app never overlap. A panic in one is repeated after a pause, and delays no other app.
    pub(crate) async fn reconcile<F: Future<Output = Option<Duration>>>(&self, step: impl Fn(CellId) -> F) {
        let mut changes = self.changes.subscribe();
        let (mut active, mut work) = (BTreeMap::<CellId, Arc<Notify>>::new(), FuturesUnordered::new());
        let step = &step;
        let settle = |cell, changed: Arc<Notify>| async move {
            while let Some(delay) = Box::pin(restarting(|| step(cell))).await {
                let _ = tokio::time::timeout(delay, changed.notified()).await;
            }
            cell
        };
        let mut next = None;
        loop {
            // The backlog is taken at once, so that a receiver that has lagged lists all apps only once.
            let backlog = (0..changes.len()).map_while(|_| match changes.try_recv() {
                Err(TryRecvError::Lagged(_)) => Some(None),
                change => change.ok(),
            });
            let mut cells: BTreeSet<_> = backlog.chain([next]).collect();
            if cells.contains(&None) {
                cells.extend(self.all().await.iter().map(|app| Some(app.cell)));
            }
            for cell in cells.into_iter().flatten() {
                active.entry(cell).and_modify(|changed| changed.notify_one()).or_insert_with(|| {
                    let changed = Arc::new(Notify::new());
                    work.push(settle(cell, changed.clone()));
                    changed
                });
            }
            next = loop {
                tokio::select! {
                    change = changes.recv() => break change.ok().flatten(),
                    Some(cell) = work.next() => {
                        if active.remove(&cell).is_some_and(|changed| changed.notified().now_or_never().is_some()) {
                            break Some(cell);
                        }
                    }
                }
            };
        }
    }
}

fn unexpected() -> Refusal {
    Refusal::indefinite(Code::Unsupported, "unexpected response type from the node: this is a bug")
}

#[cfg(test)]
mod tests {
    use bocage_protocol::io::Input;
    use futures::poll;
    use tokio::task::unconstrained;

    use super::*;
    use crate::{clock::Clock, handle};

    #[tokio::test]
    async fn a_burst_of_changes_lists_the_apps_once_and_leaves_room_for_requests() {
        let (node, mut driver) = handle::channel(Clock::start());
        let apps = &Apps::new(NodeId::default(), node, Keypair::from_secret(&[1; 32]));
        let mut reconcile = Box::pin(unconstrained(apps.reconcile(|cell| apps.get(cell).map(|_| None))));
        let (mut lists, mut reads) = (0, 0);
        for round in 0..10 {
            assert!(poll!(&mut reconcile).is_pending());
            for number in (0..2_000_u32).filter(|_| round == 0) {
                apps.changed(Some(CellId(blake3::hash(&number.to_le_bytes()).into())));
                apps.changed(None);
            }
            while let Ok(Input::Command { context, command }) = driver.inputs.try_recv() {
                if *command == Command::Cells(None) {
                    driver.reply(context.request, Ok(Reply::Cells(Vec::new())));
                    lists += 1;
                } else {
                    reads += 1;
                }
            }
        }
        assert_eq!((lists, reads), (2, READS_MAX), "one list is from the start");
    }

    #[tokio::test]
    async fn a_step_that_panics_is_counted_and_repeated_after_the_other_apps() {
        let (node, mut driver) = handle::channel(Clock::start());
        let apps = Apps::new(NodeId::default(), node, Keypair::from_secret(&[1; 32]));
        let (faulty, sound) = (CellId([1; 32]), CellId([2; 32]));
        let (reconciler, (done, mut finished)) = (apps.clone(), tokio::sync::mpsc::channel(2));
        apps.tasks.spawn_once("backups", async move {
            let (tasks, done) = (&reconciler.tasks, &done);
            let step = |cell| async move {
                assert!(cell == sound || tasks.failures()["backups"].count > 0, "expected");
                done.send(cell).await.unwrap();
                None
            };
            reconciler.reconcile(step).await;
        });
        let Some(Input::Command { context, .. }) = driver.inputs.recv().await else { panic!("it lists the apps") };
        driver.reply(context.request, Ok(Reply::Cells(Vec::new())));
        apps.changed(Some(faulty));
        apps.changed(Some(sound));
        assert_eq!([finished.recv().await, finished.recv().await], [Some(sound), Some(faulty)]);
        assert_eq!(apps.tasks.failures()["backups"].count, 1);
    }
}
