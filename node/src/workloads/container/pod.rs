//! One release of an instance, in the runner.

use std::{
    any::Any,
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use bocage_container::{Client, Exec, PodStatus, exec::Frame};

use bocage_protocol::{
    cell::{
        Description,
        rollout::{Severity, Trouble},
    },
    id::{CellId, ContentHash, InstanceId, TenantId},
    io::Start,
    network::{Endpoint, Network, TcpPort},
    placement::Job,
    time::Timestamp,
};
use bocage_task::internal::Tasks;
use bocage_workload::Ingress;
use futures::{FutureExt as _, StreamExt as _};
use http::Request;
use serde::{Deserialize, Serialize};
use tokio::{
    net::TcpStream,
    sync::{OwnedSemaphorePermit, watch},
};

use super::{
    Containers, Runner,
    census::Census,
    exposure::{Exposure, Sticky},
    launch::{contents, pod_name},
    liveness::Liveness,
    origin::{Origins, Stamp},
};
use crate::{
    instances::driver::{Output, Running, Served},
    runtime::{Body, BoxError, LogLine, LogSink as _, Logs, RequestContext, Stream},
    workloads::bucket::Buckets,
};

/// What the runner keeps with a pod, so that a restarted daemon can adopt it.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Label {
    pub(crate) cell: CellId,
    pub(super) number: u64,
    pub(super) release: u64,
    pub(super) ingress: Option<Ingress>,
    /// Log lines name their service if there are several.
    pub(super) services: usize,
    /// See [`contents`]. An older daemon leaves it out.
    #[serde(default)]
    pub(super) contents: Option<ContentHash>,
    /// The same with the decrypted secrets, so that it survives `bocage restart`. It never leaves the node.
    #[serde(default)]
    pub(super) inputs: Option<ContentHash>,
    /// Of all the app's decrypted secrets, also those that no service gets. It never leaves the node either.
    #[serde(default)]
    pub(super) all_secrets: Option<ContentHash>,
    /// Present if its settings have the app's URL.
    #[serde(default)]
    pub(super) url: Option<Stamp>,
    /// As they were at its start.
    #[serde(default)]
    pub(super) network: Network,
    /// An update keeps it, or each deploy would restart the database that uses it.
    #[serde(default)]
    pub(super) commit_delay: Option<Duration>,
    /// The pod whose unchanged services it takes over.
    #[serde(default)]
    pub(super) updates: Option<String>,
}

impl Label {
    pub(super) fn url_owner(&self) -> Option<&bocage_workload::UrlOwner> {
        self.url.as_ref()?.edge.as_ref()?.owner.as_ref()
    }

    pub(super) fn url_hash(&self) -> Option<ContentHash> {
        self.url.as_ref().map(|stamp| stamp.hash)
    }

    pub(crate) fn of(status: &PodStatus) -> Option<Self> {
        serde_json::from_str(&status.label).ok()
    }

    pub(super) fn is_outdated(&self, origins: &Origins, app: &Description) -> Option<bool> {
        self.url.as_ref().map(|it| origins.stamp(app, it.edge.as_ref()).hash != it.hash)
    }

    pub(super) fn serves_http(&self) -> bool {
        self.ingress.is_some() || !self.network.routes.is_empty()
    }

    pub(crate) fn instance(&self) -> InstanceId {
        InstanceId { cell: self.cell, number: self.number }
    }
}

pub(crate) struct Pod {
    pub(crate) name: String,
    pub(crate) created: Instant,
    pub(super) label: Label,
    origins: Origins,
    pub(crate) exposure: Arc<Exposure>,
    client: Client,
    retiring: Retiring,
    liveness: Liveness,
    tasks: Tasks,
    census: watch::Receiver<Census>,
}

impl Pod {
    pub(super) fn behind(running: &dyn Running) -> Option<&Self> {
        (running as &dyn Any).downcast_ref()
    }

    /// Also copies the pod's output to the app's log until the pod is gone.
    pub(super) fn follow(containers: &Arc<Containers>, runner: &Runner, name: String, label: Label) -> Arc<Self> {
        let (client, retiring) = (runner.pods.clone(), runner.retiring.clone());
        let zone = containers.origins.zone.clone();
        let (links, connections) = (label.network.links.clone(), containers.connections.clone());
        let sticky = Sticky { instance: label.instance(), links, connections };
        let exposure =
            Exposure::new(client.clone(), name.clone(), zone, label.ingress.clone(), label.network.clone(), sticky);
        let pod = Arc::new(Self {
            name,
            created: Instant::now(),
            label,
            origins: containers.origins.clone(),
            exposure,
            client,
            retiring,
            liveness: runner.liveness.clone(),
            tasks: containers.host.apps.tasks.clone(),
            census: runner.census.subscribe(),
        });
        pod.spawn_tasks(containers);
        pod
    }

    fn spawn_tasks(self: &Arc<Self>, containers: &Arc<Containers>) {
        let (host, instance) = (&containers.host, self.label.instance());
        let (tasks, parts) = (&self.tasks, (containers.clone(), self.client.clone(), Arc::downgrade(self)));
        tasks.spawn("pod logs", (self.clone(), host.logs.clone()), |(pod, logs)| pod.copy_logs(logs));
        tasks.spawn("pod ports", Arc::downgrade(&self.exposure), Exposure::keep_probing);
        tasks.spawn("private network", parts.clone(), move |(containers, client, pod)| {
            super::private::serve(containers.connections.clone(), client, instance, pod)
        });
        tasks.spawn("pod traffic", parts.clone(), move |(containers, client, pod)| {
            super::traffic::follow(containers.host.meters.clone(), client, instance.cell, pod)
        });
        if self.label.serves_http() || self.label.url_owner().is_some() {
            let name = self.name.clone();
            tasks.spawn("hairpins", parts, move |(containers, client, pod)| {
                containers.serve_hairpins(client, instance.cell, name.clone(), pod)
            });
        }
    }

    async fn copy_logs(self: Arc<Self>, logs: Arc<Logs>) {
        let Ok(mut lines) = self.client.logs(&self.name).await else { return };
        while let Some(line) = lines.next().await {
            logs.line(LogLine {
                at: Timestamp(line.at_ms),
                instance: self.label.instance(),
                release: self.label.release,
                stream: if line.stderr { Stream::Stderr } else { Stream::Stdout },
                text: if self.label.services > 1 { format!("{} | {}", line.service, line.text) } else { line.text }
                    .into(),
            });
        }
    }

    /// Serves the pod's connections to its tenant's buckets, for as long as anything else holds the pod.
    pub(super) fn attach(self: &Arc<Self>, buckets: Arc<Buckets>, tenant: TenantId) {
        let parts = (buckets, self.client.clone(), self.name.clone(), Arc::downgrade(self));
        self.tasks.spawn("attached buckets", parts, move |(buckets, client, name, pod)| async move {
            while pod.strong_count() > 0 {
                match client.accept(&name).await {
                    Ok(stream) => buckets.serve_attached(tenant, stream),
                    Err(_) => tokio::time::sleep(Duration::from_millis(500)).await,
                }
            }
        });
    }
}

#[async_trait]
impl Running for Pod {
    fn serve(&self, request: Request<Body>, _: RequestContext) -> Served<'_> {
        self.exposure.serve(request)
    }

    fn satisfies(&self, start: &Start) -> bool {
        self.name == pod_name(start) || self.label.contents == Some(contents(start))
    }

    fn is_outdated(&self, app: &Description) -> Option<bool> {
        self.label.is_outdated(&self.origins, app)
    }

    fn trouble(&self) -> Option<Trouble> {
        let public = self.label.ingress.as_ref().map(|it| &it.service[..]);
        let census = self.census.borrow();
        match (census.trouble(&self.name, self.created, public), self.exposure.trouble()) {
            (Some(cause), Some(effect)) if cause.severity == Severity::Degraded => {
                Some(Trouble::new(effect.severity, &cause.detail))
            }
            (of_services, of_ports) => of_services.or(of_ports).or_else(|| census.missing_init(&self.name)),
        }
    }

    async fn update(&self, start: &Start) {
        self.exposure.set_tcp(Network::of(&start.env).tcp).await;
    }

    fn public_ports(&self) -> Vec<TcpPort> {
        self.exposure.tcp()
    }

    async fn connect_public(&self, to: &Endpoint) -> Option<TcpStream> {
        self.exposure.dial(to).await.ok()
    }

    fn occupy(&self, to: &Endpoint) -> Option<OwnedSemaphorePermit> {
        self.exposure.occupy(to.port)
    }

    async fn connect(&self, to: &Endpoint) -> Option<Result<TcpStream, String>> {
        Some(super::private::connect(&self.client, &self.name, to).await)
    }

    async fn execute(&self, job: &Job, output: &mut Output<'_>) -> Result<(), BoxError> {
        let exec = Exec { service: job.service.clone(), command: job.command.clone(), ..Exec::default() };
        let mut session = self.client.exec(&self.name, exec).await?;
        // A quick command may be over already.
        let _ = Frame::CloseStdin.write(&mut session).await;
        loop {
            match Frame::read(&mut session).await?.ok_or("the container stopped")? {
                Frame::Stdout(bytes) => output(Stream::Stdout, &bytes),
                Frame::Stderr(bytes) => output(Stream::Stderr, &bytes),
                Frame::Exit(0) => return Ok(()),
                Frame::Exit(status) => return Err(format!("exit status {status}").into()),
                Frame::Stdin(_) | Frame::CloseStdin | Frame::Resize(..) => {}
            }
        }
    }

    async fn idle(&self) {
        self.exposure.idle().await;
    }

    /// Resolves when the pod or its runner is gone.
    async fn ended(&self) {
        if let Ok(lines) = self.client.logs(&self.name).await {
            lines.count().await;
        }
    }

    fn retire(self: Arc<Self>, drain: Duration) {
        self.retiring.clone().add(self.label.instance(), self.name.clone(), async move {
            self.exposure.drain(drain).await;
            let mut stop = std::pin::pin!(self.client.stop(&self.name));
            let stopped = tokio::select! {
                stopped = &mut stop => stopped,
                // The stop cannot end the remaining requests then, and their clients would wait for a timeout.
                () = self.liveness.silence() => {
                    self.exposure.disconnect();
                    stop.await
                }
            };
            if let Err(error) = stopped {
                tracing::warn!(pod = self.name, %error, "cannot stop a pod");
            }
        });
    }
}

/// The names of the pods that are being stopped, each with its instance.
#[derive(Clone, Default)]
pub(super) struct Retiring(watch::Sender<BTreeSet<(InstanceId, String)>>);

impl Retiring {
    /// Runs `stop` in the background, unless the pod is being stopped already.
    pub(super) fn add(&self, instance: InstanceId, name: String, stop: impl Future<Output = ()> + Send + 'static) {
        let (all, key) = (self.0.clone(), (instance, name));
        if all.send_if_modified(|all| all.insert(key.clone())) {
            tokio::spawn(stop.map(move |()| all.send_if_modified(|all| all.remove(&key))));
        }
    }

    /// Waits for those of an instance's pods that are in a new pod's way.
    pub(super) async fn wait(&self, instance: InstanceId, is_in_the_way: impl Fn(&str) -> bool) {
        let mut all = self.0.subscribe();
        let _ = all.wait_for(|all| !all.iter().any(|(of, name)| *of == instance && is_in_the_way(name))).await;
    }
}
