//! Makes a new app from a source.
//!
//! The command *stages* the app: it creates it stopped, and stores its release, secrets and settings. The app's nodes
//! then copy the data and start it. While a voter is too old for that, the command does both. Repeating it resumes.

use bocage_api::{
    app::AppStatus,
    backup_format::{OBJECTS, VOLUMES},
    buckets::INDEX_DISK_BYTES,
    operations::OperationState,
    volumes::{Snapshot, VolumeAction},
    words::{AppKind, Code},
};
use bocage_protocol::{
    app::backup::Restoring,
    cell::{AuthorityAction, Release, TenantAction, bucket::BucketRetention, rollout::Intent},
    codec,
    id::{CellId, ContentHash, OpId, SessionId},
    internal::operation::{Data, Kind, Order},
    placement::Scale,
    time::Timestamp,
};
use http::Method;

use super::{
    operation,
    placement::{self, Placement},
    shared,
    source::{Origin, Secrets, Source},
};
use crate::{
    addresses,
    authority::Owned,
    billing::terms,
    buckets::storage::Account,
    bundle::attachments,
    control::{self, Control},
    deletion,
    deployment::{self, Live},
    failure::{Exit, Failure},
    group::naming,
    say,
    secrets::encryption,
    tenant::Tenant,
    volumes::{choice::Wanted, replica::Replica},
};

pub(super) struct Import<'a> {
    pub(super) control: &'a Control,
    pub(super) tenant: &'a Tenant,
    pub(super) source: &'a Source,
    /// As it will be in the end.
    pub(super) release: Release,
    pub(super) secrets: Secrets,
    pub(super) domains: &'a [String],
}

pub async fn into_mesh(
    control: &Control,
    tenant: &Tenant,
    source: &Source,
    name: Option<&str>,
    placement: &Placement,
) -> Result<Live, Failure> {
    into_mesh_with(control, tenant, source, name, placement, async |_: &Owned| Ok(())).await
}

/// `before_start` gives the new app what only the caller knows of. An interrupted command runs it again.
pub async fn into_mesh_with(
    control: &Control,
    tenant: &Tenant,
    source: &Source,
    name: Option<&str>,
    placement: &Placement,
    before_start: impl AsyncFn(&Owned) -> Result<(), Failure>,
) -> Result<Live, Failure> {
    let import = Import::new(control, tenant, source, name, placement).await?;
    let cell = Box::pin(import.begin()).await.map_err(|failure| {
        if failure.code() == Code::Unplaceable { failure.next(placement::ADVICE) } else { failure }
    })?;
    let app = Owned::new(control, tenant, cell);
    let full = control.full_status(cell).await?;
    let state = full.operation.map(|operation| operation.state);
    // An app that an interrupted command has already started may have newer data.
    let is_staging = state.map_or(import.release.policy.is_bucket() || is_untouched(&full.status), |state| {
        state == OperationState::Staged
    });
    if is_staging {
        let staged = async {
            Box::pin(import.stage(&app, state.is_some())).await?;
            Box::pin(before_start(&app)).await
        };
        import.or_discard(cell, staged.await).await?;
    }
    let mut tiers = None;
    if matches!(state, Some(OperationState::Staged | OperationState::Failed)) {
        tiers = Box::pin(import.order_tiers(&app, placement)).await;
    }
    match state {
        None => import.start_by_hand(cell).await?,
        Some(OperationState::Done) => control.say.step("its nodes have already copied the data"),
        // A copy that is running must survive this command's failure to renew it.
        Some(OperationState::Copying) => Box::pin(import.order(&app)).await?,
        Some(_) => import.or_discard(cell, Box::pin(import.order(&app)).await).await?,
    }
    if state.is_some() {
        let done = import.or_discard(cell, operation::watch(&app, &import.release.app, source.id).await).await?;
        if let Some(missing) = &done.missing {
            say::warning(format!(
                "the data lacks {}\nAn earlier backup or snapshot may have them.",
                say::printable(missing)
            ));
        }
        if let Some(error) = done.error {
            let what = format!("the data is complete, but the app cannot start: {}", say::printable(&error));
            return Err(Failure::new(Exit::Partial, Code::Stopped, what).next("then start it with `bocage scale`"));
        }
    }
    let status = deployment::until_running(control, cell, 1).await?;
    Box::pin(import.finish_tiers(&app, tiers, placement)).await?;
    let live = Box::pin(import.announce(cell, &status)).await?;
    // Only now, or the same command could not be repeated to finish.
    if state.is_some() {
        let _ = operation::close(&app).await;
    }
    Ok(live)
}

impl<'a> Import<'a> {
    async fn new(
        control: &'a Control,
        tenant: &'a Tenant,
        source: &'a Source,
        name: Option<&str>,
        placement: &Placement,
    ) -> Result<Self, Failure> {
        let (mut release, mut domains) = (source.capture.release.clone(), &source.domains[..]);
        let (original, secrets) = (release.app.clone(), placement.sharing.secrets(&release, &source.secrets));
        placement.apply(&mut release.policy)?;
        placement.sharing.apply(&mut release);
        release.app = name.or(source.bucket.as_deref()).unwrap_or(&original).into();
        naming::rename_copy(control, tenant, &mut release).await?;
        if release.policy.is_bucket() {
            let old_name = source.bucket.as_ref().unwrap_or(&original);
            Account { control, tenant }.check_new_name(old_name, &release.app).await?;
            // The captured figure includes the objects, which the new cell adds by itself.
            release.policy.replica.disk_bytes = INDEX_DISK_BYTES;
        }
        if release.app != original && control.app(tenant.id(), &original).await?.is_some() {
            shared::warnings(&release, &original).iter().for_each(say::warning);
            // The domains stay with the original.
            domains = &[];
            if !matches!(source.origin, Origin::File(_)) {
                release.domains.clear();
            }
        }
        shared::revoked_key(Account { control, tenant }, &release, &secrets).await.iter().for_each(say::warning);
        Ok(Self { control, tenant, source, release, secrets, domains })
    }

    async fn begin(&self) -> Result<CellId, Failure> {
        let (control, app) = (self.control, &self.release.app);
        if let Some(there) = control.app(self.tenant.id(), app).await? {
            return self.resume(&there.cell).await;
        }
        let (content, _scratch) = self.source.content(self.tenant, control.say).await?;
        content.upload(control).await?;
        let mut release = Release { workload: content.workload(), ..self.release.clone() };
        // A bucket's objects arrive through its instance.
        let instances = u32::from(release.policy.is_bucket());
        (release.policy.scale.min, release.policy.scale.max) = (instances, instances);
        let mut intent = Intent::default();
        (intent.imports, intent.file_secrets) = (true, self.source.capture.file_secrets());
        intent.awaits_data = Some(self.source.id);
        intent.ceiling = crate::ceiling::quote(control, &self.release.policy).await?;
        let action = TenantAction::Release(Box::new(release));
        let deployed = match deployment::found(control, self.tenant, app, &content, action, intent).await {
            // A node was still creating it for a command that has been interrupted.
            Err(taken) if taken.exit == Exit::Conflict => {
                return self.resume(&deployment::heard_of(control, self.tenant, app).await?.ok_or(taken)?.cell).await;
            }
            result => result?,
        };
        control
            .say
            .step(format!("created cell {}, which serves once its data is complete", say::short(&deployed.cell)));
        Ok(deployed.cell.parse().expect("a node names cells by their ids"))
    }

    async fn resume(&self, cell: &str) -> Result<CellId, Failure> {
        let cell = cell.parse().expect("a node names cells by their ids");
        self.must_be_ours(cell).await?;
        self.control.say.step("resuming an interrupted import");
        Ok(cell)
    }

    /// An app that exists already must have been left by an import from this very source.
    async fn must_be_ours(&self, cell: CellId) -> Result<(), Failure> {
        let full = self.control.full_status(cell).await?;
        let finished = full.operation.filter(|operation| !operation.in_place).map(|operation| operation.source);
        let is_ours = match full.restoring {
            None if finished.is_some() => finished == Some(self.source.id.to_string()),
            Some(source) if source == self.source.id.to_string() => true,
            Some(_) => return Err(self.other_import()),
            None if self.mark(cell).await?.is_some() => true,
            // An app that was deployed and then stopped looks the same, and its data must not be overwritten.
            None => {
                let has_data = !full.status.volumes.is_empty() || full.status.kind() == AppKind::Bucket;
                matches!(self.source.origin, Origin::File(_))
                    && is_untouched(&full.status)
                    && !has_data
                    && self.has_no_keys(cell).await?
            }
        };
        if is_ours {
            return Ok(());
        }
        let app = &self.release.app;
        let what = format!("app {app:?} already exists; nothing was changed");
        let advice = format!(
            "choose another name: --name APP. If an earlier run of this command created it, see: bocage status {app}"
        );
        Err(Failure::new(Exit::Conflict, "exists", what).next(advice))
    }

    pub(super) fn other_import(&self) -> Failure {
        let app = &self.release.app;
        Failure::new(
            Exit::Conflict,
            "other-import",
            format!("app {app:?} has an unfinished import from another source"),
        )
        .next(format!("repeat that command, choose another --name, or delete the app: bocage rm {app}"))
    }

    /// Stores all but the volumes and objects, and those too unless the cell `has_operation`.
    async fn stage(&self, app: &Owned, has_operation: bool) -> Result<(), Failure> {
        let (control, tenant, source, cell) = (self.control, self.tenant, self.source, app.cell);
        if !has_operation {
            self.set_restoring(cell, Some(source.id)).await?;
            // Before a bucket's keys, because such a cell does not hold back requests.
            self.upload(cell).await?;
        }
        if self.release.policy.is_bucket() {
            // The id of a key names its tenant and its app.
            let is_same = source.capture.tenant == tenant.id() && source.capture.release.app == self.release.app;
            let secrets = if is_same { &self.secrets[..] } else { &[] };
            Account { control, tenant }.restore_keys(&self.release.app, secrets).await?;
        } else {
            self.write_keys(cell).await?;
            self.write_crdt_keys(cell).await?;
            if !self.secrets.is_empty() {
                let there = encryption::sealed(control, cell).await?;
                encryption::seal(control, tenant, cell, &there, &self.secrets, Intent::default()).await?;
            }
        }
        for domain in self.domains {
            if let Err(failure) = app.change(AuthorityAction::AddDomain(domain.clone())).await {
                say::warning(say::printable(&format!("cannot add the domain {domain}: {}", failure.what)));
            }
        }
        if let Err(failure) = self.restore_settings(app).await {
            say::warning(format!("cannot restore its budget or its retention of snapshots: {}", failure.what));
        }
        Ok(())
    }

    async fn restore_settings(&self, app: &Owned) -> Result<(), Failure> {
        let settings = &self.source.settings;
        if let Some(budget) = settings.budget {
            terms::amend(app, |terms| terms.budget = Some(budget)).await?;
        }
        if let Some(period) = settings.bucket_retention.filter(|period| *period != BucketRetention::default().period) {
            let path = format!("/v1/cells/{}/buckets/retention", app.cell);
            let mut retention: BucketRetention = control::decode(&self.control.octets(&path).await?)?;
            (retention.period, retention.purged) = (period, Timestamp(0));
            self.control.submit(app.cell, &self.tenant.command(Some(app.cell), retention.action())).await?;
        }
        Ok(())
    }

    /// Commits the operation. Data that the nodes cannot fetch is uploaded first.
    async fn order(&self, app: &Owned) -> Result<(), Failure> {
        let data = if let Some(data) = operation::access(app, self.source).await? {
            data
        } else {
            self.upload(app.cell).await?;
            Data::Present
        };
        if !self.release.policy.is_bucket() {
            self.unmark(app.cell).await?;
        }
        let kind = match self.source.origin {
            Origin::File(_) => Kind::Import,
            Origin::Node { at_ms: None, .. } => Kind::Undelete,
            Origin::Node { .. } | Origin::Backup(_) => Kind::Restore,
        };
        let (Scale { min, max, .. }, only) = (self.release.policy.scale, self.source.bucket.clone());
        let (source, scale) = (self.source.id, Some((min, max)));
        operation::commit(app, &Order { kind, source, release: 1, data, only, scale, secrets: None }).await
    }

    /// Sends the volumes or objects through this machine.
    async fn upload(&self, cell: CellId) -> Result<(), Failure> {
        let (control, tenant, source) = (self.control, self.tenant, self.source);
        if !self.release.policy.is_bucket() {
            return self.volumes(cell).await;
        }
        Account { control, tenant }
            .load_objects(cell, source.open(OBJECTS, control.say), source.bucket.as_deref())
            .await
    }

    async fn volumes(&self, cell: CellId) -> Result<(), Failure> {
        if self.release.policy.volumes.is_empty() {
            return Ok(());
        }
        let replica = Replica::find(self.control, cell, Wanted::Current).await?;
        // The snapshot of the empty volumes would look like one of the restored data.
        let discard =
            async |before: Snapshot| _ = replica.act::<()>(&VolumeAction::DeleteSnapshot { snapshot: before.id }).await;
        let Origin::File(bundle) = &self.source.origin else {
            let replay = self.source.open(VOLUMES, self.control.say).await?;
            discard(replica.load(replay, self.source.until_ms(), None, None).await?).await;
            return Ok(());
        };
        let imported = self.imported_volumes(cell).await?;
        for (number, volume) in (1..).zip(&self.release.policy.volumes).skip(imported) {
            discard(replica.import(&volume.name, bundle.open(&attachments::volume(&volume.name))?).await?).await;
            self.mark_volumes(cell, number).await?;
        }
        Ok(())
    }

    /// A definite failure leaves no app behind, unless repeating the command would resume an upload.
    async fn or_discard<T>(&self, cell: CellId, result: Result<T, Failure>) -> Result<T, Failure> {
        match result {
            Err(failure) if !matches!(self.source.origin, Origin::File(_)) && failure.exit != Exit::Indefinite => {
                Err(self.discard(cell, failure).await)
            }
            result => result,
        }
    }

    async fn discard(&self, cell: CellId, failure: Failure) -> Failure {
        Box::pin(self.discard_tiers(&Owned::new(self.control, self.tenant, cell))).await;
        let outcome = match deletion::purge(self.control, self.tenant, cell).await {
            Ok(()) => "nothing was restored".into(),
            Err(_) => format!("{} is incomplete and does not serve", self.release.app),
        };
        Failure { what: format!("{}; {outcome}", failure.what.trim_end_matches('.')), ..failure }
    }

    /// For a cell that keeps no operation.
    async fn start_by_hand(&self, cell: CellId) -> Result<(), Failure> {
        let Scale { min, max, .. } = self.release.policy.scale;
        self.submit(cell, usize::MAX - 1, TenantAction::Scale { min, max }).await?;
        self.set_restoring(cell, None).await?;
        if !self.release.policy.is_bucket() {
            self.unmark(cell).await?;
        }
        Ok(())
    }

    async fn announce(&self, cell: CellId, status: &AppStatus) -> Result<Live, Failure> {
        let (control, app, max) = (self.control, self.release.app.clone(), self.release.policy.scale.max);
        let edge = addresses::edge_of(control).await?;
        let host =
            control.app(self.tenant.id(), &app).await?.and_then(|it| it.hosts.into_iter().next()).unwrap_or_default();
        if status.scale_max > 0 {
            deployment::until_answered(&edge, &host, "/").await?;
        }
        let url = addresses::https_url(control, cell, addresses::FIRST_CERTIFICATE_MAX).await;
        let data = match status.volumes.len() {
            0 if self.release.policy.is_bucket() => "its objects".into(),
            0 => say::counted(self.source.capture.keys(), "key"),
            count => say::counted(count, "volume"),
        };
        let state = if max == 0 { "stopped, as it was," } else { "live" };
        control.say.step(say::green(&format!("{app} is {state} with {data}")));
        crate::addresses::announce(control, cell, max > 0).await;
        let url = url.unwrap_or_else(|| addresses::url(&host, &edge));
        Ok(Live { app, cell: cell.to_string(), release: current(status), host, url })
    }

    /// Older nodes cannot record it, and show the app as stopped.
    async fn set_restoring(&self, cell: CellId, source: Option<ContentHash>) -> Result<(), Failure> {
        let mut mark = Restoring::default();
        mark.source = source;
        match self.control.call(Method::PUT, &format!("/v1/cells/{cell}/restoring"), codec::encode(&mark).0).await {
            Err(failure) if !matches!(failure.code(), Code::NoControl | Code::Unsupported) => Err(failure),
            _ => Ok(()),
        }
    }

    /// Each step has an operation id of its own, so that it happens once.
    pub(super) async fn submit(&self, cell: CellId, step: usize, action: TenantAction) -> Result<(), Failure> {
        let of = format!("import {} into {cell}, step {step}", self.source.id);
        let op = OpId { session: SessionId::of(of.as_bytes()), seq: 1 };
        let path = format!("/v1/cells/{cell}/commands?{}", crate::control::sealed::IMPORT_QUERY);
        let command = bocage_protocol::codec::encode(&self.tenant.command_as(Some(cell), op, action));
        self.control.post(&path, command.0, crate::control::Repeat::Safely).await.map(drop)
    }
}

/// It was created without instances, and nothing was done to it since.
fn is_untouched(status: &AppStatus) -> bool {
    status.scale_max == 0 && current(status) == 1
}

pub(super) fn current(status: &AppStatus) -> u64 {
    status.releases.iter().find(|release| release.current).map_or(0, |release| release.number)
}
