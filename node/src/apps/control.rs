//! Carries out the actions of the protocol's controllers. It decides nothing itself.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_protocol::{
    app::{Action, Controller, RETRY, View},
    cell::Description,
    id::CellId,
    time::Now,
};
use bocage_task::{
    internal::{attempt, spawn_part},
    lock,
};
use tokio::time::sleep;

use super::Apps;
use crate::time;

/// After a panic in one of its tasks, an app's controller waits this long and then starts afresh.
const RESTART_PAUSE: Duration = Duration::from_secs(30);

/// The daemon's side of a controller: its facts and its tasks.
pub(crate) trait Executor<C: Controller>: Send + Sync + 'static {
    fn facts(&self, app: &Description) -> impl Future<Output = C::Facts> + Send;

    fn execute(&self, app: &Description, task: C::Task) -> impl Future<Output = C::Outcome> + Send;
}

impl Apps {
    /// Runs one `C` for each app on this node, and never ends.
    pub(crate) async fn control<C>(&self, executor: Arc<impl Executor<C>>)
    where
        C: Controller<Task: Send, Outcome: Send> + Default + Send + 'static,
    {
        let (executor, waiting) = (&executor, &Mutex::new(BTreeMap::<CellId, Arc<Mutex<C>>>::new()));
        let step = |cell| async move {
            let controller = lock(waiting).remove(&cell).unwrap_or_default();
            let spawn = |app: Arc<Description>, task| {
                let (apps, executor, controller) = (self.clone(), executor.clone(), controller.clone());
                spawn_part(async move {
                    let work = async {
                        let outcome = executor.execute(&app, task).await;
                        lock(&controller).finished(outcome);
                    };
                    if attempt(work).await.is_none() {
                        sleep(RESTART_PAUSE).await;
                        *lock(&controller) = C::default();
                    }
                    apps.changed(Some(cell));
                });
            };
            let wait = self.settle(cell, &controller, |app| async move { executor.facts(&app).await }, spawn).await?;
            lock(waiting).insert(cell, controller);
            Some(wait)
        };
        self.reconcile(step).await;
    }

    /// Runs a controller until it has a task for the caller. `None`: it is idle, or the app has left this node.
    pub(crate) async fn next_task<C: Controller<Facts = ()>>(&self, cell: CellId, controller: C) -> Option<C::Task> {
        let controller = Mutex::new(controller);
        loop {
            let mut next = None;
            match self.settle(cell, &controller, |_| async {}, |_, task| next = Some(task)).await {
                Some(wait) if next.is_none() => sleep(wait).await,
                _ => return next,
            }
        }
    }

    /// Steps until the controller waits, and returns for how long.
    async fn settle<C: Controller, F: Future<Output = C::Facts>>(
        &self,
        cell: CellId,
        controller: &Mutex<C>,
        facts: impl Fn(Arc<Description>) -> F,
        mut start: impl FnMut(Arc<Description>, C::Task),
    ) -> Option<Duration> {
        let (mut app, mut is_current) = (self.get(cell).await?, false);
        loop {
            let action = {
                let facts = facts(app.clone()).await;
                let now = Now { instant: self.node.clock().instant(), wall: time::now() };
                lock(controller).step(&View::new(&app, self.me, now, is_current), &facts)
            };
            match action {
                Action::Idle => return None,
                Action::Wait(pause) => return Some(pause),
                Action::Read => match self.current(cell).await {
                    Some(current) => (app, is_current) = (Arc::new(current), true),
                    None => return Some(RETRY),
                },
                Action::Write(write) => match self.write(&app, &write).await {
                    Ok(version) => write.apply(Arc::make_mut(&mut app), self.me, version),
                    Err(refusal) => {
                        tracing::debug!(%refusal, app = app.app, "cannot commit a record");
                        return Some(RETRY);
                    }
                },
                Action::Run(task) => start(app.clone(), task),
                _ => unreachable!("the daemon executes every action"),
            }
        }
    }
}
