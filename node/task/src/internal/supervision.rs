//! Restarts long-lived tasks after a panic, and counts their failures by name.
//!
//! A task starts with a clone of its state each time, so that holds all that must outlive a panic, such as a listener.
//! Within a task, [`attempt`] and [`restarting`] confine a panic to one part of it, such as one app's work.

use std::{
    any::Any,
    collections::BTreeMap,
    panic::AssertUnwindSafe,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use futures::FutureExt as _;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::Backoff;
use crate::lock;

/// The pause before a task that has panicked starts again. It doubles while the task keeps failing.
const RESTART_PAUSE_MIN: Duration = Duration::from_millis(100);
/// The longest such pause. A task that has run for this long starts again with the shortest.
const RESTART_PAUSE_MAX: Duration = Duration::from_mins(1);

tokio::task_local! {
    static CURRENT: Task;
}

/// The long-lived tasks of one process. Clones share the set.
#[derive(Clone, Debug, Default)]
pub struct Tasks(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    stop: CancellationToken,
    /// One entry for each name that has been spawned.
    failures: Mutex<BTreeMap<&'static str, Failures>>,
}

/// The panics of all tasks with one name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Failures {
    pub count: u64,
    pub last: Option<Instant>,
}

#[derive(Clone)]
struct Task {
    set: Tasks,
    name: &'static str,
}

impl Tasks {
    /// Runs `start` with a clone of `state`, and again after each panic. A task that returns is finished.
    pub fn spawn<S, F>(&self, name: &'static str, state: S, start: impl Fn(S) -> F + Send + 'static) -> JoinHandle<()>
    where
        S: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn_once(name, restarting(move || start(state.clone()).boxed()))
    }

    /// For work that its owner must start again. A panic is counted, and ends it.
    pub fn spawn_once(&self, name: &'static str, work: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        lock(&self.0.failures).entry(name).or_default();
        let (stop, work) = (self.0.stop.clone(), work.boxed());
        let supervised = async move {
            stop.run_until_cancelled(attempt(work)).await;
        };
        tokio::spawn(CURRENT.scope(Task { set: self.clone(), name }, supervised))
    }

    /// By name, with the tasks that have never failed.
    #[must_use]
    pub fn failures(&self) -> BTreeMap<&'static str, Failures> {
        lock(&self.0.failures).clone()
    }

    /// Drops every task at its next suspension point.
    pub fn stop(&self) {
        self.0.stop.cancel();
    }
}

/// `None` if `work` panics, which counts as a failure of the calling task.
pub fn attempt<T>(work: impl Future<Output = T>) -> impl Future<Output = Option<T>> {
    AssertUnwindSafe(work).catch_unwind().map(|result| result.map_err(|panic| record(&*panic)).ok())
}

/// Runs `work` beside the calling task, whose failure it is if it panics.
pub fn spawn_part(work: impl Future<Output = ()> + Send + 'static) {
    match CURRENT.try_with(Task::clone) {
        Ok(Task { set, name }) => set.spawn_once(name, work),
        Err(_) => tokio::spawn(work),
    };
}

/// Repeats an [`attempt`] with exponential back-off until it returns.
pub async fn restarting<F: Future>(mut start: impl FnMut() -> F) -> F::Output {
    let mut backoff = Backoff::new(RESTART_PAUSE_MIN, RESTART_PAUSE_MAX);
    loop {
        let began = Instant::now();
        if let Some(output) = attempt(async { start().await }).await {
            return output;
        }
        if began.elapsed() >= RESTART_PAUSE_MAX {
            backoff.reset();
        }
        backoff.wait().await;
    }
}

fn record(panic: &(dyn Any + Send)) {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    let panic = formatted.or_else(|| panic.downcast_ref::<&str>().copied());
    let task = CURRENT.try_with(|Task { set, name }| {
        let mut all = lock(&set.0.failures);
        let failures = all.entry(name).or_default();
        failures.count += 1;
        failures.last = Some(Instant::now());
        *name
    });
    tracing::error!(task = task.ok(), panic, "a background task failed: this is a bug");
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::sync::oneshot;

    use super::*;

    fn counts(tasks: &Tasks) -> Vec<(&'static str, u64)> {
        tasks.failures().into_iter().map(|(name, failures)| (name, failures.count)).collect()
    }

    #[tokio::test]
    async fn a_task_that_panics_with_a_lock_held_runs_again_until_it_returns() {
        let (tasks, starts) = (Tasks::default(), Arc::new(Mutex::new(0)));
        let billing = tasks.spawn("billing", starts.clone(), |starts| async move {
            let mut starts = lock(&starts);
            *starts += 1;
            assert!(*starts > 2, "expected");
        });
        tasks.spawn("backups", (), |()| pending());
        billing.await.unwrap();
        assert_eq!(*lock(&starts), 3);
        assert_eq!(counts(&tasks), [("backups", 0), ("billing", 2)]);
    }

    #[tokio::test]
    async fn a_panic_in_one_part_counts_and_spares_the_rest_of_its_task() {
        let (tasks, (done, outcomes)) = (Tasks::default(), oneshot::channel());
        tasks.spawn_once("backups", async {
            let back_up = |app: u8| attempt(async move { assert_ne!(app, 1, "expected") });
            done.send(tokio::join!(back_up(1), back_up(2))).unwrap();
        });
        assert_eq!(outcomes.await.unwrap(), (None, Some(())));
        assert_eq!(counts(&tasks), [("backups", 1)]);
    }

    #[tokio::test]
    async fn a_spawned_part_fails_under_the_name_of_its_task() {
        let (tasks, (alive, gone)) = (Tasks::default(), oneshot::channel::<()>());
        let upload = async move {
            let _alive = alive;
            panic!("expected");
        };
        tasks.spawn_once("backups", async { spawn_part(upload) });
        assert!(gone.await.is_err());
        assert_eq!(counts(&tasks), [("backups", 1)]);
    }

    #[tokio::test]
    async fn stopping_ends_a_task_that_runs_and_one_that_keeps_failing() {
        let tasks = Tasks::default();
        let idle = tasks.spawn("idle", (), |()| pending());
        let failing = tasks.spawn("failing", (), |()| async { panic!("expected") });
        while tasks.failures()["failing"].last.is_none() {
            tokio::task::yield_now().await;
        }
        tasks.stop();
        idle.await.unwrap();
        failing.await.unwrap();
    }
}
