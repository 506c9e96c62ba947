//! Starts a release in the runner.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bocage_container::{Client, Launch, PodSpec, PodStatus, has_bucket};
use bocage_protocol::{
    app::{Controller as _, failure, release_command::ReleaseCommand},
    cell::{
        Description,
        rollout::{Phase, Revision},
    },
    codec,
    id::{CellId, ContentHash, TenantId},
    internal::is_setting,
    io::Start,
    network::Network,
};
use bocage_workload::{Mount, Restart, Service};
use tokio::time::sleep;

use super::{
    Containers, images,
    pod::{Label, Pod},
    private::{lasting, links},
    rescue,
    runner::VolumeKey,
    update::{self, Loan},
    values::{self, lacks_secret, restrict},
};
use crate::instances::driver::{Failed, Prepared, Running, Takeover, open_secrets};

pub(super) struct Release {
    containers: Arc<Containers>,
    tenant: TenantId,
    spec: PodSpec,
    label: Label,
    /// The lock on the release command. An adopted pod may have taken it under an earlier daemon.
    may_hold_lock: bool,
    takeover: Takeover,
    /// The memory for an update's overlap.
    loan: Option<Loan>,
}

/// Releases that differ only in policy or domains share a pod, so they cause no restart.
///
/// A pod that uses its URL appends a hash of that.
pub(super) fn pod_name(start: &Start) -> String {
    let given =
        ContentHash::of(&codec::encode(&(&start.workload, lasting(&start.env), start.secrets.word()))).to_string();
    format!("{}-{}-{}", start.instance.cell, start.instance.number, &given[..16])
}

/// The same without the secrets' generation, which a revert raises. The pod that never stopped serving then stays.
pub(super) fn contents(start: &Start) -> ContentHash {
    ContentHash::of(&codec::encode(&(&start.workload, lasting(&start.env), start.secrets.word().1)))
}

impl Release {
    pub(super) async fn new(
        containers: Arc<Containers>,
        app: &Description,
        start: &Start,
        serving: Option<&Pod>,
    ) -> Result<Self, Failed> {
        let mut secrets = open_secrets(start, &containers.host.apps.keys)?;
        let (mut description, options) = images::unpack(&containers, app, &start.workload).await?;
        let lacks = |mount: &Mount| lacks_secret(mount, &options, &secrets);
        let rollout = app.rollout();
        let may_follow = rollout.as_ref().is_none_or(|it| it.has_old_client || it.is_first);
        let is_incomplete = description.services.iter().flat_map(|service| &service.mounts).any(lacks)
            || !values::unset(&options, &secrets).is_empty();
        if may_follow && is_incomplete {
            // The secrets of a first release, or from an older CLI, follow the release, and that cancels this start.
            sleep(Duration::from_secs(10)).await;
        }
        let all_secrets = Some(ContentHash::of(&codec::encode(&secrets)));
        for name in restrict(app, &mut description, &options, &mut secrets) {
            let text = format!("the secret {name:?} is binary, so it is not set as a variable: mount it as a file");
            containers.note(start.instance, start.release, text);
        }
        if app.policy.scale.max > 1 {
            for service in &mut description.services {
                service.hostname.get_or_insert_with(|| values::replica_hostname(&service.name, start.instance.number));
            }
        }
        let inputs = Some(ContentHash::of(&codec::encode(&(&start.workload, lasting(&start.env), &secrets))));
        let has_served = has_served(app, start)
            || containers
                .pods(start.instance)
                .await
                .iter()
                .any(|(_, label, is_ready)| *is_ready && label.inputs == inputs);
        let (cell, number) = (start.instance.cell, start.instance.number);
        let (origins, edge) = (&containers.origins, options.edge.as_ref());
        let mut network = Network::read(&start.env).map_err(Failed::host)?;
        (network.allow_from, network.group) = (Vec::new(), None);
        let commit_delay = serving
            .and_then(|pod| pod.label.commit_delay)
            .unwrap_or_else(|| values::commit_delay(app.voters().map(|node| containers.host.round_trip(node))));
        let label = Label {
            cell,
            number,
            release: start.release,
            ingress: description.ingress.clone(),
            services: description.services.len(),
            contents: Some(contents(start)),
            inputs,
            all_secrets,
            url: options.needs_url().then(|| origins.stamp(app, edge)),
            network,
            commit_delay: Some(commit_delay),
            updates: None,
        };
        let suffix = label.url.as_ref().map(|it| format!("-{}", &it.hash.to_string()[..8])).unwrap_or_default();
        let launch = Launch {
            pod: pod_name(start) + &suffix,
            label: serde_json::to_string(&label).map_err(Failed::host)?,
            owner: app.tenant.to_string(),
            app: description,
            // The runner has those settings in other fields, and would restart every service for a new route.
            env: start.env.iter().filter(|(name, _)| !is_setting(name)).cloned().collect(),
            secrets,
            run_release_command: false,
            volumes: app.policy.has_volumes().then(|| VolumeKey::of_lease(app, number).encode()),
        };
        let url = origins.url(app, edge);
        let mut spec =
            values::resolve(launch, options, &url, commit_delay).map_err(|invalid| Failed::app(invalid.0))?;
        spec.has_served = has_served;
        spec.links = links(&start.env);
        if label.serves_http() || label.url_owner().is_some() {
            let edges = spec.options.edge.iter().chain([&origins.edge]);
            spec.edge_ports = edges.flat_map(|it| it.https_port.into_iter().chain([it.http_port])).collect();
            spec.hostnames = containers.hairpin_names(app, label.url_owner());
        }
        Ok(Self {
            may_hold_lock: spec.launch.app.release_command.is_some(),
            takeover: if app.policy.has_volumes() { Takeover::AfterStop } else { Takeover::Beside },
            loan: None,
            tenant: app.tenant,
            containers,
            spec,
            label,
        })
    }

    /// Waits for the back-off after a failure, for another instance's release command, and for the volumes.
    pub(super) async fn await_turn(&mut self, app: &Description) -> Result<(), Failed> {
        if self.would_repeat_a_job(app) {
            return std::future::pending().await;
        }
        sleep(failure::back_off(app)).await;
        if self.spec.launch.app.release_command.is_some() {
            let apps = &self.containers.host.apps;
            // A database without a volume starts empty in each pod.
            let is_per_pod = self.spec.launch.app.services.len() > 1
                && !app.policy.has_volumes()
                && bocage_protocol::network::Network::of(&app.env).links.is_empty();
            self.may_hold_lock = !is_per_pod && apps.next_task(app.cell, self.command()).await.is_some();
            self.spec.launch.run_release_command = is_per_pod || self.may_hold_lock;
        }
        if app.policy.has_volumes() {
            self.containers.runner()?.volumes.await_usable(app).await?;
        }
        Ok(())
    }

    /// Makes the start an update of the pod that serves, if the runner can do that.
    pub(super) async fn consider_update(&mut self, serving: Option<&Pod>) -> Result<(), Failed> {
        // If nothing has changed, it is a restart that the tenant has asked for.
        let is_restart = |old: &Label| {
            let has_same_secrets = old.all_secrets.is_none() || old.all_secrets == self.label.all_secrets;
            has_same_secrets && old.inputs == self.label.inputs && old.url_hash() == self.label.url_hash()
        };
        let Some(old) = serving.filter(|pod| !is_restart(&pod.label)) else { return Ok(()) };
        let Some(planned) = update::plan(&self.containers, old, &self.label, &self.spec).await? else { return Ok(()) };
        (self.takeover, self.loan) = (planned.takeover, planned.loan);
        self.label.updates = Some(old.name.clone());
        self.spec.launch.label = serde_json::to_string(&self.label).map_err(Failed::host)?;
        self.spec.update = Some(planned.update);
        Ok(())
    }

    /// A failed rollout is not tried again if that would exceed a restart policy. The next order comes
    /// from the tenant, or from a revert.
    fn would_repeat_a_job(&self, app: &Description) -> bool {
        let is_limited = |it: &Service| matches!(it.restart, Restart::Never | Restart::OnFailure(Some(_)));
        !self.spec.has_served
            && failure::message(app).is_some()
            && app.rollout().is_some_and(|it| it.phase != Phase::Healthy)
            && self.spec.launch.app.services.iter().any(is_limited)
    }

    const fn command(&self) -> ReleaseCommand {
        ReleaseCommand::new(self.label.number, self.label.release)
    }
}

#[async_trait]
impl Prepared for Release {
    fn takeover(&self) -> Takeover {
        self.takeover
    }

    async fn start(&mut self) -> Result<Arc<dyn Running>, Failed> {
        let (runner, spec) = (self.containers.runner()?, self.spec.clone());
        let launch = &spec.launch;
        self.spec.launch.run_release_command = false;
        let (update, loan) = (self.spec.update.take(), self.loan.take());
        runner.retiring.wait(self.label.instance(), |name| launch.volumes.is_some() || name == launch.pod).await;
        if launch.volumes.is_some() {
            stop_predecessors(&runner.pods, self.label.cell, self.label.number).await?;
            runner.pods.stop(&rescue::pod_name(self.label.cell)).await?;
        }
        let pod = Pod::follow(&self.containers, runner, launch.pod.clone(), self.label.clone());
        if has_bucket(&launch.env) {
            pod.attach(self.containers.buckets.clone(), self.tenant);
        }
        runner.pods.launch(spec).await?;
        pod.exposure.until_open().await;
        if !self.spec.has_served
            && let Some(why) = pod.exposure.crash().await
        {
            runner.pods.stop(&pod.name).await?;
            return Err(Failed::app(why));
        }
        if let (Some(update), Some(loan)) = (update, loan) {
            loan.return_after(runner.pods.clone(), update.of);
        }
        self.spec.has_served = true;
        Ok(pod)
    }

    /// Lets the other instances start the release.
    async fn confirm(&self) {
        if self.may_hold_lock {
            let mut command = self.command();
            command.finished(());
            self.containers.host.apps.next_task(self.label.cell, command).await;
        }
    }
}

/// Whether the cell knows that the release can start, so that a slow or partial start is no reason to give up.
fn has_served(app: &Description, start: &Start) -> bool {
    let Some(rollout) =
        app.rollout().filter(|it| it.target == Revision::new(start.release, start.secrets.key_generation))
    else {
        return false;
    };
    // Such as a larger volume for an app that is down. It has had its strict attempt, and there is no way back.
    let repeats_workload = matches!(rollout.phase, Phase::Failed(_))
        && !rollout.is_first
        && app.policy.has_volumes()
        && app.releases.iter().any(|it| it.number < start.release && it.workload == start.workload);
    rollout.phase == Phase::Healthy || rollout.cause().is_some() || repeats_workload
}

/// The pods of an app's instances, found by their [`pod_name`].
pub(super) async fn pods_of(pods: &Client, cell: CellId) -> bocage_container::Result<Vec<(PodStatus, Label)>> {
    let named = pods.report_named(&format!("{cell}-")).await?.into_iter();
    Ok(named.filter_map(|it| Label::of(&it.status).map(|label| (it.status, label))).collect())
}

/// Lets the pods of an app's leases before `number` stop in order. The next attachment would fence them.
pub(super) async fn stop_predecessors(pods: &Client, cell: CellId, number: u64) -> bocage_container::Result<()> {
    for (pod, label) in pods_of(pods, cell).await? {
        if label.number < number {
            pods.stop(&pod.pod).await?;
        }
    }
    Ok(())
}
