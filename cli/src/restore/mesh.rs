//! Makes a new app from a source.
//!
//! The app is created without instances, or as a bucket without keys, and is marked as incomplete. It serves only once
//! all its data has arrived. Repeating an interrupted command resumes it.

use bocage_blob::Owner;
use bocage_node::{
    backups::format::{OBJECTS, RELEASE, VOLUMES},
    control::{
        api::AppStatus,
        volumes::{Snapshot, VolumeAction},
    },
};
use bocage_protocol::{
    app::backup::Restoring,
    cell::{AuthorityAction, Release, TenantAction, Workload, rollout::Intent},
    codec,
    id::{CellId, ContentHash, OpId, SessionId},
    placement::Scale,
};
use bocage_task::bridge;
use http::Method;

use super::{
    placement::{self, Placement},
    source::{Origin, Source},
};
use crate::{
    attachments,
    authority::Owned,
    control::Control,
    failure::{Exit, Failure},
    folders, say, streams,
    tenant::Tenant,
    upload::Content,
    verb::{
        bucket::Account,
        deploy::{self, Live},
        domains::report,
        rm,
        secrets::set as secrets,
        volumes::{Replica, Wanted},
    },
};

pub(super) struct Import<'a> {
    pub(super) control: &'a Control,
    pub(super) tenant: &'a Tenant,
    pub(super) source: &'a Source,
    /// As it will be in the end.
    pub(super) release: Release,
}

pub(crate) async fn into_mesh(
    control: &Control,
    tenant: &Tenant,
    source: &Source,
    name: Option<&str>,
    placement: &Placement,
) -> Result<Live, Failure> {
    let (mut release, mut domains) = (source.capture.release.clone(), &source.domains[..]);
    let original = release.app.clone();
    placement.apply(&mut release.policy)?;
    release.app = name.or(source.bucket.as_deref()).unwrap_or(&original).into();
    let is_file = matches!(source.origin, Origin::File(_));
    if release.policy.is_bucket() {
        Account { control, tenant }.check_new_name(source.bucket.as_ref().unwrap_or(&original), &release.app).await?;
    }
    if !is_file && release.app != original && control.app(tenant.id(), &original).await?.is_some() {
        // The domains stay with the original.
        (release.domains, domains) = (Vec::new(), &[]);
    }
    let import = Import { control, tenant, source, release };
    let cell = Box::pin(import.begin())
        .await
        .map_err(|failure| if failure.code == "unplaceable" { failure.next(placement::ADVICE) } else { failure })?;
    // An app that an interrupted command has already started may have newer data.
    if import.release.policy.is_bucket() || is_untouched(&control.app_status(cell).await?) {
        match Box::pin(import.fill(cell)).await {
            Err(failure) if !is_file && failure.exit != Exit::Indefinite => {
                return Err(import.discard(cell, failure).await);
            }
            result => result?,
        }
    }
    let app = Owned { tenant: tenant.clone(), control: control.clone(), cell };
    for domain in domains {
        if let Err(failure) = app.change(AuthorityAction::AddDomain(domain.clone())).await {
            say::warning(say::printable(&format!("cannot add the domain {domain}: {}", failure.what)));
        }
    }
    Box::pin(import.start(cell)).await
}

impl Import<'_> {
    async fn begin(&self) -> Result<CellId, Failure> {
        let (control, app) = (self.control, &self.release.app);
        if let Some(there) = control.app(self.tenant.id(), app).await? {
            let cell = there.cell.parse().expect("a node names cells by their ids");
            self.must_be_ours(cell).await?;
            control.say.step("resuming an interrupted import");
            return Ok(cell);
        }
        let (cache, failed) = (folders::images()?, |error| streams::failure("cannot unpack the release", &error));
        let scratch = std::fs::create_dir_all(&cache).and_then(|()| tempfile::tempdir_in(&cache)).map_err(failed)?;
        let (owner, folder) = (Owner(self.tenant.id().0), scratch.path().to_owned());
        let tree = |archive| bridge::consume(archive, move |input| attachments::tree(input, owner, &folder));
        let stream = self.source.open(RELEASE, control.say).await?;
        let content = match self.release.workload {
            Workload::Component { .. } => Content::Component(streams::read_all("component", stream).await?.into()),
            Workload::Site { .. } => Content::Site(tree(stream).await.map_err(failed)?),
            Workload::Container { .. } => Content::Containers(tree(stream).await.map_err(failed)?),
        };
        content.upload(control).await?;
        let mut release = Release { workload: content.workload(), ..self.release.clone() };
        // A bucket's objects arrive through its instance.
        let instances = u32::from(release.policy.is_bucket());
        (release.policy.scale.min, release.policy.scale.max) = (instances, instances);
        let mut intent = Intent::default();
        (intent.imports, intent.file_secrets) = (true, self.source.capture.file_secrets());
        intent.ceiling = crate::ceiling::quote(control, &self.release.policy).await?;
        let deployed =
            deploy::found(control, self.tenant, app, &content, TenantAction::Release(Box::new(release)), intent)
                .await?;
        control
            .say
            .step(format!("created cell {}, which serves once its data is complete", say::short(&deployed.cell)));
        Ok(deployed.cell.parse().expect("a node names cells by their ids"))
    }

    /// An app that exists already must have been left by an import from this very source.
    async fn must_be_ours(&self, cell: CellId) -> Result<(), Failure> {
        let full = self.control.full_status(cell).await?;
        let is_ours = match full.restoring {
            Some(source) if source == self.source.id.to_string() => true,
            Some(_) => return Err(self.other_import()),
            None if self.mark(cell).await?.is_some() => true,
            // An app that was deployed and then stopped looks the same, and its data must not be overwritten.
            None => {
                let has_data = !full.status.volumes.is_empty() || full.status.kind == "bucket";
                matches!(self.source.origin, Origin::File(_))
                    && is_untouched(&full.status)
                    && !has_data
                    && self.has_no_keys(cell).await?
            }
        };
        if is_ours {
            return Ok(());
        }
        let what = format!("app {:?} already exists; nothing was changed", self.release.app);
        Err(Failure::new(Exit::Conflict, "exists", what).next("choose another name: --name APP"))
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

    async fn fill(&self, cell: CellId) -> Result<(), Failure> {
        let (control, tenant, source) = (self.control, self.tenant, self.source);
        self.set_restoring(cell, Some(source.id)).await?;
        if self.release.policy.is_bucket() {
            let account = Account { control, tenant };
            account.load_objects(cell, source.open(OBJECTS, control.say), source.bucket.as_deref()).await?;
            // The id of a key names its tenant and its app.
            let is_same = source.capture.tenant == tenant.id() && source.capture.release.app == self.release.app;
            return account.restore_keys(&self.release.app, if is_same { &source.secrets } else { &[] }).await;
        }
        self.write_keys(cell).await?;
        self.write_crdt_keys(cell).await?;
        self.volumes(cell).await?;
        if !source.secrets.is_empty() {
            let there = secrets::sealed(control, cell).await?;
            secrets::seal(control, tenant, cell, &there, &source.secrets, Intent::default()).await?;
        }
        Ok(())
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
        for volume in &self.release.policy.volumes {
            discard(replica.import(&volume.name, bundle.open(&attachments::volume(&volume.name))?).await?).await;
        }
        Ok(())
    }

    async fn discard(&self, cell: CellId, failure: Failure) -> Failure {
        let outcome = match rm::purge(self.control, self.tenant, cell).await {
            Ok(()) => "nothing was restored".into(),
            Err(_) => format!("{} is incomplete and does not serve", self.release.app),
        };
        Failure { what: format!("{}; {outcome}", failure.what.trim_end_matches('.')), ..failure }
    }

    async fn start(&self, cell: CellId) -> Result<Live, Failure> {
        let (control, app, Scale { min, max, .. }) =
            (self.control, self.release.app.clone(), self.release.policy.scale);
        self.submit(cell, usize::MAX - 1, TenantAction::Scale { min, max }).await?;
        self.set_restoring(cell, None).await?;
        if !self.release.policy.is_bucket() {
            self.unmark(cell).await?;
        }
        let (edge, status) = (deploy::edge_of(control).await?, deploy::until_running(control, cell, 1).await?);
        let host =
            control.app(self.tenant.id(), &app).await?.and_then(|it| it.hosts.into_iter().next()).unwrap_or_default();
        if crate::group::Record::of(&self.release).has_tiers() {
            control.say.step(format!("its services with replicas are separate apps; check them: bocage status {app}"));
        } else if status.scale_max > 0 {
            deploy::until_answered(&edge, &host, "/").await?;
        }
        let url = report::https_url(control, cell, report::FIRST_CERTIFICATE_MAX).await;
        let data = match status.volumes.len() {
            0 if self.release.policy.is_bucket() => "its objects".into(),
            0 => say::counted(self.source.capture.keys(), "key"),
            count => say::counted(count, "volume"),
        };
        let state = if max == 0 { "stopped, as it was," } else { "live" };
        control.say.step(say::green(&format!("{app} is {state} with {data}")));
        let url = url.unwrap_or_else(|| deploy::url(&host, &edge));
        Ok(Live { app, cell: cell.to_string(), release: current(&status), host, url })
    }

    /// Older nodes cannot record it, and show the app as stopped.
    async fn set_restoring(&self, cell: CellId, source: Option<ContentHash>) -> Result<(), Failure> {
        let mut mark = Restoring::default();
        mark.source = source;
        match self.control.call(Method::PUT, &format!("/v1/cells/{cell}/restoring"), codec::encode(&mark).0).await {
            Err(failure) if !matches!(&failure.code[..], "no-control" | "unsupported") => Err(failure),
            _ => Ok(()),
        }
    }

    /// Each step has an operation id of its own, so that it happens once.
    pub(super) async fn submit(&self, cell: CellId, step: usize, action: TenantAction) -> Result<(), Failure> {
        let of = format!("import {} into {cell}, step {step}", self.source.id);
        let op = OpId { session: SessionId::of(of.as_bytes()), seq: 1 };
        let path = format!("/v1/cells/{cell}/commands?{}", crate::sealed::IMPORT_QUERY);
        let command = bocage_protocol::codec::encode(&self.tenant.command_as(Some(cell), op, action));
        self.control.post(&path, command.0, crate::control::Repeat::Safely).await.map(drop)
    }
}

/// It was created without instances, and nothing was done to it since.
fn is_untouched(status: &AppStatus) -> bool {
    status.scale_max == 0 && current(status) == 1
}

fn current(status: &AppStatus) -> u64 {
    status.releases.iter().find(|release| release.current).map_or(0, |release| release.number)
}
