//! Executes the node's [`Pauser`], and says in words whether the node may stop.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_api::wording::{plain, rfc3339};
use bocage_protocol::{
    app::{
        Kind,
        internal::{Exposure, Hindrance, Hosted, Pauser, Progress, exposure, hindrance},
    },
    cell::{Description, data::DataState, history::Location},
    id::NodeId,
    internal::pause::Pauses,
    time::Now,
};
use bocage_task::lock;
use futures::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use serde::{Deserialize, Serialize};
use tokio::{sync::Notify, time::sleep};
use utoipa::ToSchema;

use super::Hoster;
use crate::time;

/// While it has an order or a claim, the pauser takes a step at least this often.
const STEP_EVERY: Duration = Duration::from_secs(1);
/// Changes within this time share one step.
const STEP_AFTER: Duration = Duration::from_millis(25);

/// Whether a node may stop for a reboot, and how far its pause has come.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Pause {
    pub state: PauseState,
    /// Every app would keep its quorum and have room to run. Unless the node is paused, its instances are interrupted.
    pub may_stop: bool,
    /// When the pause ends, in milliseconds since the Unix epoch.
    pub until_ms: Option<u64>,
    /// The instances that have yet to move, or while it resumes, the apps that have yet to settle.
    pub remaining: usize,
    /// Why the node must not stop.
    pub obstacles: Vec<Remark>,
    /// The apps that a pause cannot protect. They do not hold it up.
    pub unprotected: Vec<Remark>,
}

/// A node waits for its turn, moves its instances, is paused, and resumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum PauseState {
    Running,
    Waiting,
    Moving,
    Paused,
    Resuming,
}

/// One reason, and the apps that it applies to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Remark {
    pub reason: String,
    pub apps: Vec<String>,
}

pub(super) struct Pausing {
    state: Mutex<(Pauser, Progress)>,
    stirred: Notify,
}

impl Pausing {
    pub(super) fn new(me: NodeId) -> Self {
        Self { state: Mutex::new((Pauser::new(me), Progress::Running)), stirred: Notify::new() }
    }

    pub(super) fn progress(&self) -> Progress {
        lock(&self.state).1
    }
}

impl Hoster {
    /// Must be repeated, and once more when the node is paused. `None` resumes.
    pub(crate) fn order_pause(&self, absence: Option<Duration>) {
        let (pauser, progress) = &mut *lock(&self.pausing.state);
        match absence {
            Some(absence) => pauser.order(self.now().instant, absence),
            None => pauser.resume(),
        }
        // The caller must not read the state from before its order.
        *progress = match (absence, *progress) {
            (Some(_), Progress::Running) => Progress::Waiting,
            (Some(absence), Progress::Paused(left)) => Progress::Paused(left.max(absence)),
            (None, Progress::Waiting | Progress::Moving(_) | Progress::Paused(_)) => Progress::Resuming(0),
            (_, progress) => progress,
        };
        self.pausing.stirred.notify_one();
    }

    /// Never ends.
    pub(crate) async fn follow_pauses(self: Arc<Self>) {
        let (apps, pausing) = (&self.host.apps, &self.pausing);
        let watch = apps.reconcile(|cell| async move {
            let has_claim = apps.get(cell).await.is_some_and(|app| Pauses::of(&app).stage_of(apps.me).is_some());
            if has_claim || pausing.progress() != Progress::Running {
                pausing.stirred.notify_one();
            }
            None
        });
        tokio::join!(watch, self.drive_pauser());
    }

    async fn drive_pauser(&self) {
        let (apps, mut submitted) = (&self.host.apps, FuturesUnordered::new());
        loop {
            let step = async {
                let is_active = self.pausing.progress() != Progress::Running;
                tokio::select! {
                    () = self.pausing.stirred.notified() => sleep(STEP_AFTER).await,
                    () = sleep(STEP_EVERY), if is_active => {}
                }
                self.step_pauser().await
            };
            let submit = async {
                while submitted.next().await.is_some() {}
                std::future::pending().await
            };
            let requests = tokio::select! {
                requests = step => requests,
                never = submit => never,
            };
            submitted.extend(requests.into_iter().map(|(app, action)| async move {
                if let Err(refusal) = apps.report(&app, action).await {
                    tracing::debug!(%refusal, app = app.app, "cannot commit a request to pause");
                }
            }));
        }
    }

    async fn step_pauser(&self) -> Vec<(Arc<Description>, bocage_protocol::cell::HostAction)> {
        let apps = self.host.apps.all().await;
        let are_current = join_all(apps.iter().map(|app| self.has_current_copy(app))).await;
        let hosted: Vec<_> = apps.iter().zip(are_current).map(|(app, is_current)| Hosted { app, is_current }).collect();
        let (pauser, shown) = &mut *lock(&self.pausing.state);
        let (progress, requests) = pauser.step(self.now(), &hosted, &|node| self.host.mesh.is_up(node));
        log_change(std::mem::replace(shown, progress), progress);
        let app_of = |cell| apps.iter().find(|app| app.cell == cell).cloned();
        requests.into_iter().filter_map(|(cell, request)| Some((app_of(cell)?, request.action()))).collect()
    }

    /// Only a node that is resuming needs to know.
    async fn has_current_copy(&self, app: &Description) -> bool {
        let is_resuming = matches!(self.pausing.progress(), Progress::Running | Progress::Resuming(_));
        if !is_resuming || Pauses::of(app).claim_of(self.host.apps.me).is_none() {
            return false;
        }
        let Some(driver) = self.workloads.drivers.get(&Kind::of_app(app)) else { return true };
        let capabilities = driver.missing().await;
        capabilities.is_none_or(|missing| !missing.is_down)
            && driver.report(app).await.is_none_or(|report| report.state == DataState::Current)
    }

    pub(crate) async fn pause(&self) -> Pause {
        let (me, apps, progress) = (self.host.apps.me, self.host.apps.all().await, self.pausing.progress());
        let is_up = |node| self.host.mesh.is_up(node);
        let obstacles = remarks(&apps, |app| hindrance(app, me, time::now(), &is_up).map(|it| explain(it, app)));
        let unprotected = remarks(&apps, |app| {
            exposure(app, me).map(|exposure| match exposure {
                Exposure::OldRules => "a voter runs 0.3.0 or older, so the stop counts as a failure".into(),
                Exposure::FewVoters => "there are fewer than three copies, so the stop is an outage".into(),
            })
        });
        let instances = apps.iter().flat_map(|app| self.leases(app)).count();
        let (state, remaining, until) = match progress {
            Progress::Running => (PauseState::Running, instances, None),
            Progress::Waiting => (PauseState::Waiting, instances, None),
            Progress::Moving(left) => (PauseState::Moving, left, None),
            Progress::Paused(left) => (PauseState::Paused, instances, Some(time::now() + left)),
            Progress::Resuming(left) => (PauseState::Resuming, left, None),
        };
        let may_stop = obstacles.is_empty() && !matches!(progress, Progress::Waiting | Progress::Moving(_));
        Pause { state, may_stop, until_ms: until.map(|until| until.0), remaining, obstacles, unprotected }
    }

    fn now(&self) -> Now {
        Now { instant: self.host.apps.node.clock().instant(), wall: time::now() }
    }
}

fn remarks(apps: &[Arc<Description>], reason: impl Fn(&Description) -> Option<String>) -> Vec<Remark> {
    let mut by_reason = BTreeMap::<String, Vec<String>>::new();
    for app in apps {
        if let Some(reason) = reason(app) {
            by_reason.entry(plain(&reason)).or_default().push(plain(&app.app));
        }
    }
    for apps in by_reason.values_mut() {
        apps.sort();
    }
    by_reason.into_iter().map(|(reason, apps)| Remark { reason, apps }).collect()
}

fn explain(hindrance: Hindrance, app: &Description) -> String {
    let place = |node| {
        let member = app.members.iter().find(|member| member.node == node);
        member.map(|member| Location::from(member).named()).unwrap_or_default()
    };
    match hindrance {
        Hindrance::Turn { by, back_by: Some(_) } => format!("{} is paused", place(by)),
        Hindrance::Turn { by, back_by: None } => format!("it is the turn of {} to pause", place(by)),
        Hindrance::RoomLent => "another node's pause is using the room for a failover".into(),
        Hindrance::CoolingDown { until } => {
            format!("this operator has held its turn for too long, and must wait until {}", rfc3339(until))
        }
        Hindrance::Unreachable(node) => format!("{} is not responding", place(node)),
        Hindrance::Behind(node) => format!("the copy at {} is not current", place(node)),
        Hindrance::Copying(node) => format!("a new copy is being made at {}", place(node)),
        Hindrance::NoLeader => "there is no leader".into(),
        Hindrance::NoSuccessor => "no other node has reserved room to take over".into(),
    }
}

fn log_change(before: Progress, after: Progress) {
    if std::mem::discriminant(&before) == std::mem::discriminant(&after) {
        return;
    }
    match after {
        Progress::Running => tracing::info!("the node has resumed"),
        Progress::Waiting => tracing::info!("waiting for the turn to pause"),
        Progress::Moving(left) => tracing::info!(instances = left, "moving instances away for a pause"),
        Progress::Paused(left) => tracing::info!("the node is paused for {} s", left.as_secs()),
        Progress::Resuming(left) => tracing::info!(apps = left, "resuming after a pause"),
    }
}
