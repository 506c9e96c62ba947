//! One run of a job, with its output in the app's log.

use std::time::{Duration, Instant};

use bocage_node_core::runtime::Activity;
use bocage_protocol::{
    app::cron::{Cron, Facts, Tick},
    cell::Description,
    command::{Command, Reply},
    id::{InstanceId, TraceId},
    placement::Job,
};
use http::{Request, header};
use http_body_util::BodyExt as _;

use super::Instances;
use crate::{
    apps::{Executor, cron},
    runtime::{BoxError, LogLine, LogSink as _, RequestContext, Runtime as _, Stream},
    settings::wall,
};

/// Longer lines of output are split.
const LINE_BYTES_MAX: usize = 4 << 10;
/// The longest `timeout`.
const TIMEOUT_MAX: Duration = Duration::from_hours(366 * 24);

impl Executor<Cron> for Instances {
    async fn facts(&self, app: &Description) -> Facts {
        cron::facts(&self.host.apps, app).await
    }

    async fn execute(&self, app: &Description, tick: Tick) -> (Tick, Result<(), String>) {
        let result = Execution { instances: self, app, instance: tick.instance, job: &tick.job }.run().await;
        (tick, result)
    }
}

struct Execution<'a> {
    instances: &'a Instances,
    app: &'a Description,
    instance: InstanceId,
    job: &'a Job,
}

impl Execution<'_> {
    async fn run(&self) -> Result<(), String> {
        let timeout = self.job.timeout.min(TIMEOUT_MAX);
        let work = async {
            match &self.job.path {
                Some(path) => self.request(path, timeout).await,
                None => self.command().await,
            }
        };
        let result = match tokio::time::timeout(timeout, work).await {
            Ok(result) => result.map_err(|error| error.to_string().lines().next().unwrap_or_default().to_owned()),
            Err(_) => Err(format!("timed out after {} s", timeout.as_secs())),
        };
        match &result {
            Ok(()) => self.log(Stream::Stdout, b"ok"),
            Err(error) => self.log(Stream::Stderr, format!("failed: {error}").as_bytes()),
        }
        result
    }

    async fn request(&self, path: &str, timeout: Duration) -> Result<(), BoxError> {
        let host = self.hostname().await.unwrap_or_else(|| "localhost".into());
        // HTTPS, so that an app that insists on it does not redirect. The request never leaves this node.
        let request = Request::builder()
            .method(self.job.method.as_deref().unwrap_or("GET"))
            .uri(format!("https://{host}{path}"))
            .header(header::HOST, host)
            .header(header::CONTENT_LENGTH, "0")
            .header("x-forwarded-proto", "https")
            .header("x-bocage-cron", self.job.name.as_bytes())
            .extension(Activity::new(timeout))
            .body(bocage_edge::full(""))?;
        let context = RequestContext { session: None, trace: TraceId::default(), deadline: Instant::now() + timeout };
        let (head, mut body) = self.instances.serve(self.instance, request, context).await?.into_parts();
        while body.frame().await.transpose()?.is_some() {}
        if head.status.is_success() { Ok(()) } else { Err(format!("HTTP {}", head.status).into()) }
    }

    async fn hostname(&self) -> Option<String> {
        let asked = Command::Apps { tenant: self.app.tenant, app: Some(self.app.app.clone()) };
        let Ok(Reply::Apps(apps)) = self.instances.host.apps.ask(asked).await else { return None };
        apps.into_iter().flat_map(|app| app.hosts).next()
    }

    async fn command(&self) -> Result<(), BoxError> {
        let _in_use = self.instances.enter(self.instance).await;
        let running = self.instances.running(self.instance).await.ok_or("the app's containers are not running")?;
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let mut print = |stream, bytes: &[u8]| {
            self.print(stream, if stream == Stream::Stderr { &mut err } else { &mut out }, bytes);
        };
        let result = running.execute(self.job, &mut print).await;
        self.log(Stream::Stdout, &out);
        self.log(Stream::Stderr, &err);
        result
    }

    fn print(&self, stream: Stream, line: &mut Vec<u8>, bytes: &[u8]) {
        for byte in bytes {
            line.push(*byte);
            if *byte == b'\n' || line.len() == LINE_BYTES_MAX {
                self.log(stream, &std::mem::take(line));
            }
        }
    }

    fn log(&self, stream: Stream, line: &[u8]) {
        if !line.is_empty() {
            let text = format!("cron {} | {}", self.job.name, String::from_utf8_lossy(line).trim_end()).into();
            self.instances.host.logs.line(LogLine {
                at: wall(),
                instance: self.instance,
                release: self.app.current,
                stream,
                text,
            });
        }
    }
}
