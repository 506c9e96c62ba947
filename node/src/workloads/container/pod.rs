//! One release of an instance, in the runner.

use std::{
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use bocage_container::{Client, PodStatus};
use bocage_edge::Upstream;
use bocage_protocol::{
    id::{CellId, InstanceId},
    time::Timestamp,
};
use bocage_workload::Ingress;
use futures::{FutureExt as _, StreamExt as _};
use serde::{Deserialize, Serialize};

use crate::runtime::{LogLine, LogSink as _, Logs, Stream};

/// What the runner keeps with a pod, so that a restarted daemon can adopt it.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Label {
    pub(super) cell: CellId,
    pub(super) number: u64,
    pub(super) release: u64,
    pub(super) ingress: Option<Ingress>,
    /// Log lines name their service if there are several.
    pub(super) services: usize,
}

impl Label {
    pub(super) fn of(status: &PodStatus) -> Option<Self> {
        serde_json::from_str(&status.label).ok()
    }

    pub(super) fn instance(&self) -> InstanceId {
        InstanceId { cell: self.cell, number: self.number }
    }
}

pub(crate) struct Pod {
    pub(crate) name: String,
    pub(crate) created: Instant,
    pub(super) label: Label,
    pub(super) upstream: Option<Upstream>,
    client: Client,
}

impl Pod {
    /// Also copies the pod's output to the app's log until the pod is gone.
    pub(super) fn follow(client: &Client, logs: &Arc<Logs>, name: String, label: Label) -> Arc<Self> {
        let upstream = label.ingress.clone().map(|Ingress { service, port, http2 }| {
            let target = Arc::new((client.clone(), name.clone(), service));
            let connect = move || {
                let target = target.clone();
                async move { target.0.connect(&target.1, Some(&target.2), port).await.map_err(io::Error::other) }
                    .boxed()
            };
            Upstream::new(connect, http2)
        });
        let pod = Arc::new(Self { name, created: Instant::now(), label, upstream, client: client.clone() });
        tokio::spawn(pod.clone().copy_logs(logs.clone()));
        pod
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

    /// Resolves when the pod or its runner is gone.
    pub(super) async fn ended(&self) {
        if let Ok(lines) = self.client.logs(&self.name).await {
            lines.count().await;
        }
    }

    /// Lets requests in flight finish, then stops the services.
    pub(super) async fn retire(self: Arc<Self>, drain: Duration) {
        if let Some(upstream) = &self.upstream {
            upstream.drain(drain).await;
        }
        if let Err(error) = self.client.stop(&self.name).await {
            tracing::warn!(pod = self.name, %error, "cannot stop a pod");
        }
    }
}
