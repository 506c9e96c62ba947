//! One run of a job, with its output in the app's log.

use std::time::{Duration, Instant};

use bocage_container::{Exec, exec::Frame};
use bocage_node_core::runtime::Activity;
use bocage_protocol::{
    cell::Description,
    command::{Command, Reply},
    id::{InstanceId, TraceId},
    placement::Job,
};
use http::{Request, header};
use http_body_util::BodyExt as _;

use crate::{
    hosting::Host,
    runtime::{BoxError, LogLine, LogSink as _, RequestContext, Runtime as _, Stream},
    settings::wall,
};

/// Longer lines of output are split.
const LINE_BYTES_MAX: usize = 4 << 10;
/// A run's result, as the cell keeps it.
const RESULT_BYTES_MAX: usize = 200;
/// The longest `timeout`.
const TIMEOUT_MAX: Duration = Duration::from_hours(366 * 24);

pub(super) struct Execution<'a> {
    pub(super) host: &'a Host,
    pub(super) app: &'a Description,
    pub(super) instance: InstanceId,
    pub(super) job: &'a Job,
}

impl Execution<'_> {
    /// Returns `ok`, or what went wrong.
    pub(super) async fn run(&self) -> String {
        let timeout = self.job.timeout.min(TIMEOUT_MAX);
        let work = async {
            match &self.job.path {
                Some(path) => self.request(path, timeout).await,
                None => self.command().await,
            }
        };
        let (stream, mut result) = match tokio::time::timeout(timeout, work).await {
            Ok(Ok(())) => (Stream::Stdout, "ok".to_owned()),
            Ok(Err(error)) => {
                (Stream::Stderr, format!("failed: {}", error.to_string().lines().next().unwrap_or_default()))
            }
            Err(_) => (Stream::Stderr, format!("failed: timed out after {} s", timeout.as_secs())),
        };
        self.log(stream, result.as_bytes());
        result.truncate(result.floor_char_boundary(RESULT_BYTES_MAX));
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
        let (head, mut body) = self.host.instances.serve(self.instance, request, context).await?.into_parts();
        while body.frame().await.transpose()?.is_some() {}
        if head.status.is_success() { Ok(()) } else { Err(format!("HTTP {}", head.status).into()) }
    }

    async fn hostname(&self) -> Option<String> {
        let asked = Command::Apps { tenant: self.app.tenant, app: Some(self.app.app.clone()) };
        let Ok(Reply::Apps(apps)) = self.host.apps.ask(asked).await else { return None };
        apps.into_iter().flat_map(|app| app.hosts).next()
    }

    async fn command(&self) -> Result<(), BoxError> {
        let _in_use = self.host.instances.enter(self.instance).await;
        let pod = self.host.instances.pod(self.instance).await.ok_or("the app's containers are not running")?;
        let exec = Exec { service: self.job.service.clone(), command: self.job.command.clone(), ..Exec::default() };
        let mut session = self.host.runner()?.pods.exec(&pod.name, exec).await?;
        // A quick command may be over already.
        let _ = Frame::CloseStdin.write(&mut session).await;
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let status = loop {
            match Frame::read(&mut session).await?.ok_or("the container stopped")? {
                Frame::Stdout(bytes) => self.print(Stream::Stdout, &mut out, &bytes),
                Frame::Stderr(bytes) => self.print(Stream::Stderr, &mut err, &bytes),
                Frame::Exit(status) => break status,
                Frame::Stdin(_) | Frame::CloseStdin | Frame::Resize(..) => {}
            }
        };
        self.log(Stream::Stdout, &out);
        self.log(Stream::Stderr, &err);
        if status == 0 { Ok(()) } else { Err(format!("exit status {status}").into()) }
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
            self.host.logs.line(LogLine {
                at: wall(),
                instance: self.instance,
                release: self.app.current,
                stream,
                text,
            });
        }
    }
}
