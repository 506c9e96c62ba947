//! Replaces the volumes of an existing app with those of a backup.

use std::time::Duration;

use bocage_api::{
    backup_format::VOLUMES,
    operations::{OperationState, OperationStatus},
    time::wall,
    volumes::Snapshot,
};
use bocage_protocol::{
    cell::rollout::Intent,
    codec,
    id::ContentHash,
    internal::operation::{Kind, ORDER_BYTES_MAX, Order, RULES_OF_OPERATIONS},
    time::Timestamp,
};

use super::{
    operation, shared,
    source::{Secrets, Source},
};
use crate::{
    authority::Owned,
    failure::{Exit, Failure},
    old_nodes, say,
    secrets::{self, encryption},
    volumes::{choice::Wanted, replica::Replica},
};

/// A restore that ended this recently, and that no command has reported, is taken to be the one that is repeated.
const UNREPORTED_MAX: Duration = Duration::from_hours(1);

pub struct InPlace<'a> {
    pub app: &'a Owned,
    pub name: &'a str,
    pub source: &'a Source,
    /// The moment that is restored.
    pub time_ms: u64,
    pub volume: Option<&'a str>,
    pub with_secrets: bool,
}

impl InPlace<'_> {
    /// Returns the snapshot of what the volumes held.
    pub async fn run(&self) -> Result<Snapshot, Failure> {
        let previous = Box::pin(self.replace_volumes()).await?;
        // Unless the cell has set them with the data.
        if let Some(values) = self.restored_secrets().await? {
            let Owned { control, tenant, cell } = self.app;
            let sealed = encryption::sealed(control, *cell).await?;
            encryption::seal(control, tenant, *cell, &sealed, &values, Intent::default()).await?;
        }
        Ok(previous)
    }

    async fn replace_volumes(&self) -> Result<Snapshot, Failure> {
        let Self { app, name, source, .. } = *self;
        let id = ContentHash::of(format!("{} {:?}", source.id, self.volume).as_bytes());
        let full = app.control.full_status(app.cell).await?;
        let is_unreported = |operation: &OperationStatus| {
            let is_recent = wall().since(Timestamp(operation.since_ms)) < UNREPORTED_MAX;
            operation.state == OperationState::Done && operation.source == id.to_string() && is_recent
        };
        if let Some(done) = full.operation.as_ref().filter(|operation| is_unreported(operation)) {
            let ended = say::time(done.since_ms);
            say::warning(format!("this restore already finished at {ended}. To do it again, repeat the command"));
        } else {
            let has_operations = old_nodes::has_rules(&full.status, RULES_OF_OPERATIONS);
            let data = if has_operations { operation::access(app, source).await? } else { None };
            let Some(data) = data else { return self.upload().await };
            let release = super::mesh::current(&full.status);
            let only = self.volume.map(Into::into);
            self.commit(Order { kind: Kind::Restore, source: id, release, data, only, scale: None, secrets: None })
                .await?;
        }
        let ended = operation::watch(app, name, id).await;
        if ended.as_ref().err().is_none_or(|failure| failure.exit != Exit::Indefinite) {
            // If this fails, `status` only goes on showing how it ended.
            let _ = operation::close(app).await;
        }
        let previous = ended?.previous_snapshot;
        let replica = Replica::find(&app.control, app.cell, Wanted::Current).await?;
        previous.and_then(|id| replica.snapshot_by_id(id)).ok_or_else(|| {
            Failure::new(Exit::Partial, "not-found", "the data is restored, but the snapshot of the old data is gone")
                .next(format!("see the others: bocage volumes list {name}"))
        })
    }

    /// Adds the secrets to the order, so that they return with the data even if this command is interrupted.
    async fn commit(&self, order: Order) -> Result<(), Failure> {
        let Owned { control, tenant, cell } = self.app;
        let Some(values) = self.restored_secrets().await? else { return operation::commit(self.app, &order).await };
        let secrets = encryption::encrypt(tenant, &encryption::sealed(control, *cell).await?, &values)?;
        let whole = Order { secrets: Some(Box::new(secrets)), ..order.clone() };
        if codec::encode(&Some(&whole)).len() <= ORDER_BYTES_MAX {
            return operation::commit(self.app, &whole).await;
        }
        operation::commit(self.app, &order).await?;
        say::warning("the secrets are too large for the nodes to set. If you interrupt this command, repeat it");
        Ok(())
    }

    async fn upload(&self) -> Result<Snapshot, Failure> {
        let replica = Replica::find(&self.app.control, self.app.cell, Wanted::Current).await?;
        let replay = self.source.open(VOLUMES, self.app.control.say).await?;
        replica.load(replay, self.source.until_ms(), Some(self.time_ms), self.volume).await
    }

    /// The key of an attached bucket is left out: the app's present one works, and the backup's may be revoked.
    fn backup_secrets(&self) -> impl Iterator<Item = &(String, Vec<u8>)> {
        self.source.secrets.iter().filter(|(name, _)| !shared::is_bucket_key(&self.source.capture.release, name))
    }

    async fn current_secrets(&self) -> Result<secrets::Values, Failure> {
        secrets::current(&self.app.control, &self.app.tenant, self.app.cell, self.name).await
    }

    /// The backup's secrets that the app now lacks, or has with another value.
    pub async fn changed_secrets(&self) -> Result<Vec<String>, Failure> {
        if self.backup_secrets().next().is_none() {
            return Ok(Vec::new());
        }
        let current = self.current_secrets().await?;
        let changed = self.backup_secrets().filter(|(name, value)| current.get(name) != Some(value));
        Ok(changed.map(|(name, _)| say::printable(name)).collect())
    }

    /// The backup's secrets, and those that were added since. `None` if none is to be changed.
    async fn restored_secrets(&self) -> Result<Option<Secrets>, Failure> {
        if !self.with_secrets || self.changed_secrets().await?.is_empty() {
            return Ok(None);
        }
        let mut values = self.current_secrets().await?;
        values.extend(self.backup_secrets().cloned());
        Ok(Some(values.into_iter().collect()))
    }

    /// A warning, if the app runs other code than the release `written_by`, which last wrote the data.
    pub async fn other_release(&self, written_by: u64) -> Result<Option<String>, Failure> {
        let (Owned { control, cell, .. }, name) = (self.app, self.name);
        let (status, theirs) = (control.app_status(*cell).await?, &self.source.capture.release);
        let (number, current) = (super::mesh::current(&status), control.current_release(*cell).await?);
        let is_same_app = self.source.capture.cell == *cell;
        if (is_same_app && number == written_by) || current.workload == theirs.workload && current.env == theirs.env {
            return Ok(None);
        }
        let advice = if is_same_app && status.releases.iter().any(|release| release.number == written_by) {
            format!("To run that one again: bocage rollback {name} --to {written_by}")
        } else {
            "To get the data with its own release, restore it as a new app: --name APP".into()
        };
        let earlier = if is_same_app { "" } else { " of an earlier app" };
        Ok(Some(format!("{name} runs release {number}, but release {written_by}{earlier} wrote this data.\n{advice}")))
    }
}
