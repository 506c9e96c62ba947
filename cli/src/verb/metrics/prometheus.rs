//! An app's metrics for the tenant's Prometheus, which cannot sign requests to the mesh itself.

use std::{collections::BTreeMap, convert::Infallible, fmt::Write as _, net::SocketAddr, time::Duration};

use bocage_api::{samples::MINUTE_MS, time::wall, words::HealthState};
use bocage_client::{
    authority::Owned,
    failure::{Exit, Failure},
    invocation::Invocation,
};
use http::{Response, StatusCode, header::CONTENT_TYPE};
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{net::TcpListener, time::timeout};

use super::{
    gather::Gathered,
    usage::{Point, Usage},
};
use crate::say;

/// A scrape shows the last minute that ended this long ago, when all nodes have closed it.
const SETTLED_MS: u64 = 10_000;
const SCRAPE_MAX: Duration = Duration::from_mins(1);
const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Gauges by name and labels, each with its values and their timestamps.
#[derive(Default)]
struct Families(BTreeMap<&'static str, BTreeMap<String, Vec<String>>>);

impl Families {
    fn add(&mut self, name: &'static str, labels: &[(&str, &str)], value: f64, time_ms: Option<u64>) {
        let escape = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        let labels: Vec<_> = labels.iter().map(|(name, text)| format!("{name}=\"{}\"", escape(text))).collect();
        let timestamp = time_ms.map(|ms| format!(" {}", ms / 1_000)).unwrap_or_default();
        self.0.entry(name).or_default().entry(labels.join(",")).or_default().push(format!("{value}{timestamp}"));
    }

    #[expect(clippy::cast_precision_loss, reason = "Prometheus stores floats")]
    fn add_point(&mut self, app: &str, point: &Point, time_ms: Option<u64>) {
        let per_second = |count: u64| Some(count as f64 / point.seconds as f64);
        for (name, value) in [
            ("bocage_app_requests_per_second", per_second(point.requests.requests)),
            ("bocage_app_client_errors_per_second", per_second(point.requests.client_errors)),
            ("bocage_app_errors_per_second", per_second(point.requests.errors)),
            ("bocage_app_latency_p50_seconds", point.requests.percentile_ms(50).map(|ms| ms / 1e3)),
            ("bocage_app_latency_p95_seconds", point.requests.percentile_ms(95).map(|ms| ms / 1e3)),
            ("bocage_app_volume_written_bytes_per_second", point.volume_written_bytes_per_second.map(|it| it as f64)),
            ("bocage_app_commit_seconds", point.commit_ms.map(|ms| ms / 1e3)),
        ] {
            if let Some(value) = value {
                self.add(name, &[("app", app)], value, time_ms);
            }
        }
        for (service, used) in &point.services {
            for (name, value) in [
                ("bocage_service_cpu_cores", used.cpu_millis as f64 / 1e3),
                ("bocage_service_memory_bytes", used.memory_bytes as f64),
                ("bocage_service_written_bytes_per_second", used.written_bytes_per_second as f64),
                ("bocage_service_read_bytes_per_second", used.read_bytes_per_second as f64),
                ("bocage_service_requests_per_second", used.requests as f64 / point.seconds as f64),
                ("bocage_service_errors_per_second", used.errors as f64 / point.seconds as f64),
            ] {
                self.add(name, &[("app", app), ("service", service)], value, time_ms);
            }
        }
    }

    fn text(&self) -> String {
        let mut text = String::new();
        for (name, series) in &self.0 {
            let _ = writeln!(text, "# TYPE {name} gauge");
            for (labels, values) in series {
                text.extend(values.iter().map(|value| format!("{name}{{{labels}}} {value}\n")));
            }
        }
        text + "# EOF\n"
    }
}

/// Each point is dated at its start.
pub(super) fn history(app: &str, usage: &Usage) -> String {
    let mut families = Families::default();
    usage.points.iter().for_each(|point| families.add_point(app, point, Some(point.time_ms)));
    families.text()
}

async fn scrape(app: &Owned) -> Result<String, Failure> {
    let window = Duration::from_mins(3);
    let (gathered, mut families) = (Gathered::of(app, window).await?, Families::default());
    let (name, state) = (&gathered.status.app, gathered.status.health.state());
    let is_up = matches!(state, HealthState::Healthy | HealthState::Idle | HealthState::Degraded);
    families.add("bocage_app_up", &[("app", name)], f64::from(is_up), None);
    families.add("bocage_app_degraded", &[("app", name)], f64::from(state == HealthState::Degraded), None);
    let minute_ms = (wall().0.saturating_sub(SETTLED_MS) / MINUTE_MS).saturating_sub(1) * MINUTE_MS;
    if let Some(point) = Usage::of(&gathered.samples, window).points.iter().find(|point| point.time_ms == minute_ms) {
        families.add_point(name, point, None);
    }
    if let Some(hit_rate) = gathered.cache_use(minute_ms..minute_ms + MINUTE_MS).hit_rate() {
        families.add("bocage_app_cache_hit_ratio", &[("app", name)], hit_rate, None);
    }
    Ok(families.text())
}

/// Answers one scrape at a time, on any path.
pub(super) async fn serve(at: &Invocation, mut app: Owned, address: SocketAddr) -> Result<(), Failure> {
    let listener = TcpListener::bind(address).await.map_err(|error| {
        Failure::new(Exit::Failed, "listen", format!("cannot listen on {address}: {error}"))
            .next("choose another address with --listen")
    })?;
    if !address.ip().is_loopback() {
        say::warning(format!("anyone who reaches {address} can read these metrics"));
    }
    at.say.step(format!("serving http://{}/metrics", listener.local_addr().unwrap_or(address)));
    loop {
        let (stream, _) = bocage_task::accept(|| listener.accept()).await;
        // The node that answered last may be gone.
        if let Ok(control) = at.control(&app.tenant) {
            app.control = control;
        }
        let answer = service_fn(|_| async {
            let (status, kind, body) = match Box::pin(scrape(&app)).await {
                Ok(text) => (StatusCode::OK, OPENMETRICS, text),
                Err(failure) => (StatusCode::SERVICE_UNAVAILABLE, "text/plain; charset=utf-8", failure.what),
            };
            let response = Response::builder().status(status).header(CONTENT_TYPE, kind).body(body);
            Ok::<_, Infallible>(response.expect("its parts are valid"))
        });
        let mut server = http1::Builder::new();
        server.timer(TokioTimer::new()).header_read_timeout(Duration::from_secs(2)).keep_alive(false);
        let _ = timeout(SCRAPE_MAX, server.serve_connection(TokioIo::new(stream), answer)).await;
    }
}
