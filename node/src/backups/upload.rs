//! Carries out the controllers' tasks: a whole backup, and a batch of changes.

use std::time::Duration;

use bocage_api::settings::Settings;
use bocage_backup::{Error, Kind, Pruned, Repository, Retention, Writer, internal::continuing};
use bocage_formats::fill;
use bocage_protocol::{
    app::{
        self,
        backup::{Archive, Archiver, Attempt, Made, Plan, Progress, Scheduler, Shipped, window},
        internal::LagWatch,
    },
    cell::{Description, data::DataState, history::Incident},
    codec::{self, Blob},
    time::Timestamp,
};
use bocage_volume::{GroupId, Span};
use tokio::time::{sleep, timeout};

use super::{
    Backups,
    format::{Access, EXTRAS, Extras, Label, OBJECTS, RELEASE, STATE, VOLUMES},
};
use crate::{apps::Executor, history::record_incident, public::certificates::unseal, runtime::BoxError, sealing, time};

const LOOK: Duration = Duration::from_secs(5);
/// Of an error in an event or a record.
const ERROR_CHARS_MAX: usize = 400;

impl Executor<Scheduler> for Backups {
    async fn facts(&self, app: &Description) -> bool {
        self.is_fit(app)
    }

    async fn execute(&self, app: &Description, attempt: Attempt) -> Result<Made, String> {
        let result = tokio::select! {
            result = Box::pin(self.back_up(app, attempt)) => result.map_err(|error| explain(&error)),
            () = self.superseded(app) => return Err("it was cancelled".into()),
        };
        let before = Plan::of(app).map(|plan| Progress::of(app, &plan)).unwrap_or_default();
        let news = match (result.clone(), before.failure) {
            (Ok(made), failure) if failure.is_some() || before.last.is_none() => Incident::BackedUp { id: made.id },
            (Err(error), None) => failed(&error),
            _ => return result,
        };
        record_incident(&self.host, app, news).await;
        result
    }
}

impl Executor<Archiver> for Backups {
    async fn facts(&self, app: &Description) -> Option<Blob> {
        if self.is_fit(app) { self.position(app).await } else { None }
    }

    async fn execute(&self, app: &Description, after: Blob) -> Shipped {
        let shipped = Box::pin(self.ship(app, &after)).await.unwrap_or_else(|error| Shipped::Failed(explain(&error)));
        let news = match (&shipped, Plan::of(app).and_then(|plan| Archive::of(app, &plan))) {
            (Shipped::Gone, Some(archive)) => Incident::ArchiveGap { since: archive.until },
            (Shipped::Failed(error), Some(archive)) if archive.error.is_none() => failed(error),
            _ => return shipped,
        };
        record_incident(&self.host, app, news).await;
        shipped
    }
}

impl Executor<LagWatch> for Backups {
    async fn facts(&self, app: &Description) -> Option<Blob> {
        if Plan::of(app).is_some() && self.has_current_copy(app) { self.position(app).await } else { None }
    }

    async fn execute(&self, app: &Description, since: Timestamp) {
        record_incident(&self.host, app, Incident::ArchiveBehind { since }).await;
    }
}

impl Backups {
    /// Of this node's replica of the volumes, if that keeps history.
    async fn position(&self, app: &Description) -> Option<Blob> {
        let volumes = self.volumes().ok().filter(|_| app.policy.has_volumes())?;
        let history = timeout(LOOK, volumes.history(GroupId(app.cell.0))).await.ok()?.ok()?;
        Some(codec::encode(&history.position))
    }

    fn is_fit(&self, app: &Description) -> bool {
        Plan::of(app).is_some_and(|plan| plan.access.wraps.contains_key(&self.host.apps.me))
            && self.outbound.is_allowed()
            && self.has_current_copy(app)
    }

    pub(super) fn has_current_copy(&self, app: &Description) -> bool {
        let me = self.host.apps.me;
        let copy = || Some(app.data()?.of(app.members.iter().rfind(|it| it.node == me)?.replica)?.state);
        copy().is_none_or(|state| matches!(state, DataState::Current | DataState::Full))
    }

    /// Ends when the plan has changed, or another node has taken the backup over.
    async fn superseded(&self, claimed: &Description) {
        let apps = &self.host.apps;
        let is_mine = |app: &Description| {
            let plan = Plan::of(app).filter(|plan| Plan::of(claimed).is_some_and(|it| it.set == plan.set));
            plan.and_then(|plan| Progress::of(app, &plan).running).is_some_and(|(node, _)| node == apps.me)
        };
        while let Some(app) = apps.get(claimed.cell).await
            && (is_mine(&app) || apps.current(app.cell).await.is_none_or(|app| is_mine(&app)))
        {
            sleep(LOOK).await;
        }
    }

    async fn writer(&self, app: &Description, plan: &Plan) -> Result<Writer, BoxError> {
        let access =
            unseal(&plan.access, &self.host.apps.keys).ok_or("a voter lacks the target's key: set backups again")?;
        let Access { target, key, roots, .. } = codec::decode("backup settings", &access)?;
        let client = self.outbound.client(target.endpoint(), roots.as_deref()).await?;
        let writer = Repository::new(&target, client)?.writer(key, self.cache(app.cell));
        // A new plan forgets the last request for a full backup, so it starts a generation too.
        let generation = codec::encode(&(plan.set, plan.requested_full));
        let previous = Progress::of(app, plan).last.and_then(|(_, made)| made.id.parse().ok());
        Ok(continuing(writer, &generation, previous))
    }

    async fn back_up(&self, app: &Description, attempt: Attempt) -> Result<Made, BoxError> {
        let (_turn, plan) = (self.uploads.take(app.tenant).await, Plan::of(app).ok_or("backups are off")?);
        let writer = self.writer(app, &plan).await?;
        match Box::pin(self.upload(app, &writer, attempt.is_full)).await {
            Ok(mut made) => {
                made.prune_error = self.prune(app, &plan, &writer).await;
                Ok(made)
            }
            Err(error) => {
                // The target may be full of expired backups.
                if matches!(error.downcast_ref(), Some(Error::Full { .. })) {
                    self.prune(app, &plan, &writer).await;
                }
                Err(error)
            }
        }
    }

    /// Returns why it failed, and records that as an event unless the prune before it failed too.
    async fn prune(&self, app: &Description, plan: &Plan, writer: &Writer) -> Option<String> {
        let retention = bocage_backup::internal::gradual(Retention::new(plan.keep, window(app)));
        let error = match writer.prune(&retention, time::passed().0, false).await {
            Ok(pruned) => format!("{}. {}", pruned.damaged.first()?.error, Pruned::ADVICE),
            // A put-only key leaves pruning to the tenant.
            Err(Error::Denied { .. }) => return None,
            Err(error) => explain(&error.into()),
        };
        let error = shorten(&error);
        if Progress::of(app, plan).last.is_none_or(|(_, made)| made.prune_error.is_none()) {
            record_incident(&self.host, app, Incident::PruneFailed { error: error.clone() }).await;
        }
        Some(error)
    }

    async fn upload(&self, app: &Description, writer: &Writer, is_full: bool) -> Result<Made, BoxError> {
        let mut upload =
            if is_full { writer.begin_full(app.cell.0).await? } else { writer.begin(Kind::Backup, app.cell.0).await? };
        let (mut taken, state) = (time::now(), self.state(app).await?);
        let secrets = sealing::open_all(&state.secrets, &self.host.apps.keys)?;
        let extras = fill!(Extras {
            secrets: secrets.into_iter().map(|(name, value)| (name, value.into())).collect(),
            domains: app.authority.iter().flat_map(|it| it.domains.keys()).cloned().collect(),
            settings: Some(Settings::of(app)),
        });
        // The data comes first, so that it is of the same moment as the state.
        let mut span = None;
        if state.release.policy.is_bucket() {
            upload.add(OBJECTS, self.objects_to_back_up(app).await?).await?;
        } else if !state.release.policy.volumes.is_empty() {
            self.volumes()?.keep_history(GroupId(app.cell.0), window(app)).await?;
            let (base, stream) = self.base(app, None).await?;
            (taken, span) = (Timestamp(base.until_ms), Some(base));
            upload.add(VOLUMES, stream).await?;
        }
        upload.add(RELEASE, self.release(app, &state.release.workload).await?).await?;
        upload.add(STATE, &codec::encode(&state)[..]).await?;
        upload.add(EXTRAS, &codec::encode(&extras)[..]).await?;
        let (entry, mut made) = (upload.commit(taken.0, label(app, span)).await?, Made::default());
        (made.id, made.time, made.position) = (entry.id.to_string(), taken, span.map(|it| codec::encode(&it.to)));
        (made.size_bytes, made.sent_bytes) = (entry.size_bytes, entry.sent_bytes);
        Ok(made)
    }

    async fn ship(&self, app: &Description, after: &[u8]) -> Result<Shipped, BoxError> {
        let _turn = self.shipments.take(app.tenant).await;
        let writer = self.writer(app, &Plan::of(app).ok_or("backups are off")?).await?;
        let (span, stream) = match self.volumes()?.changes(GroupId(app.cell.0), codec::decode("position", after)?).await
        {
            Err(bocage_volume::Error::NotFound(_)) => return Ok(Shipped::Gone),
            changes => changes?,
        };
        let mut upload = writer.begin(Kind::Journal, app.cell.0).await?;
        upload.add(VOLUMES, stream).await?;
        upload.commit(span.until_ms, label(app, Some(span))).await?;
        Ok(Shipped::Through { position: codec::encode(&span.to), until: Timestamp(span.until_ms) })
    }
}

fn label(app: &Description, volumes: Option<Span>) -> Vec<u8> {
    let kind = app::Kind::of_app(app).name().into();
    let current = app.releases.iter().find(|release| release.number == app.current);
    let label = fill!(Label {
        app: app.app.clone(),
        kind,
        release: app.current,
        window: window(app),
        volumes,
        order: Some((app.line, app.applied)),
        deployed_ms: current.map(|release| release.deployed.0),
    });
    codec::encode(&label).to_vec()
}

fn failed(error: &str) -> Incident {
    Incident::BackupFailed { error: shorten(error) }
}

fn shorten(error: &str) -> String {
    error.chars().take(ERROR_CHARS_MAX).collect()
}

fn explain(error: &BoxError) -> String {
    match error.downcast_ref::<Error>() {
        // The node has stored credentials, which the tenant's variables do not change.
        Some(error @ Error::Denied { .. }) => {
            format!(
                "{error}. Check the key's permissions on the bucket, or give the app another with `bocage backups set`."
            )
        }
        Some(error) => format!("{error}. {}", error.advice()),
        None => error.to_string(),
    }
}
