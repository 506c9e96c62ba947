//! The runner's latest list of pods, and what it says about each one's health.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use bocage_container::{Client, PodReport, ServiceState, ServiceStatus};
use bocage_protocol::cell::rollout::{Severity, Trouble};
use bocage_task::internal::Interval;
use tokio::{sync::watch, time::timeout};

const POLL: Duration = Duration::from_secs(2);
/// The pods of a runner that takes longer to list them count as down.
const LIST_MAX: Duration = Duration::from_secs(6);
/// A service that restarts twice within this time is in a crash loop, even while it runs.
const CRASH_LOOP: Duration = Duration::from_secs(90);
pub(super) const RUNNER_DOWN: &str = "the node's container runner is not responding";

pub(crate) struct Census {
    asked: Instant,
    /// By name. `None`: the runner did not answer.
    pub(crate) pods: Option<BTreeMap<String, PodReport>>,
    /// The restarts that were seen within [`CRASH_LOOP`], by pod, each with its service.
    restarts: BTreeMap<String, Vec<(String, Instant)>>,
}

pub(super) async fn run(client: &Client, census: &watch::Sender<Census>) {
    let round = || async {
        let asked = Instant::now();
        let pods = timeout(LIST_MAX, client.report()).await.ok().and_then(Result::ok);
        let pods = pods.map(|all| all.into_iter().map(|it| (it.status.pod.clone(), it)).collect());
        census.send_modify(|it| it.update(asked, pods));
    };
    Interval::every(POLL).run(round).await;
}

impl Census {
    pub(super) fn new() -> Self {
        Self { asked: Instant::now(), pods: None, restarts: BTreeMap::new() }
    }

    fn update(&mut self, asked: Instant, pods: Option<BTreeMap<String, PodReport>>) {
        for (name, now) in pods.iter().flatten() {
            let before = self.pods.as_ref().and_then(|it| it.get(name)).filter(|it| it.status.ready);
            for (old, new) in before.iter().flat_map(|it| &it.status.services).zip(&now.status.services) {
                if new.restarts > old.restarts && !now.repeating.contains(&new.name) {
                    self.restarts.entry(name.clone()).or_default().push((new.name.clone(), asked));
                }
            }
        }
        self.restarts.retain(|_, seen| {
            seen.retain(|(_, at)| asked - *at < CRASH_LOOP);
            !seen.is_empty()
        });
        (self.asked, self.pods) = (asked, pods);
    }

    fn crash_loop(&self, pod: &str) -> Option<Trouble> {
        let services = self.restarts.get(pod)?.iter().map(|(service, _)| service);
        let name = services.clone().filter(|name| services.clone().filter(|it| it == name).count() > 1).min()?;
        Some(Trouble::new(Severity::Degraded, &format!("service {name} keeps restarting")))
    }

    /// Nothing has failed yet, so any other trouble comes first.
    pub(super) fn missing_init(&self, pod: &str) -> Option<Trouble> {
        let name = self.pods.as_ref()?.get(pod)?.without_init.first()?;
        let detail =
            format!("service {name} runs without `init` until its node's operator installs tini and it restarts");
        Some(Trouble::new(Severity::Degraded, &detail))
    }

    /// `public` is the service that takes the pod's requests.
    pub(super) fn trouble(&self, pod: &str, created: Instant, public: Option<&str>) -> Option<Trouble> {
        match self.pods.as_ref().map(|pods| pods.get(pod)) {
            _ if self.asked < created + POLL => None,
            None => Some(Trouble::new(Severity::Down, RUNNER_DOWN)),
            Some(None) => Some(Trouble::new(Severity::Down, "its containers have stopped")),
            Some(Some(report)) if report.is_stopping => {
                Some(Trouble::new(Severity::Starting, "an instance is restarting"))
            }
            Some(Some(report)) => {
                let may_recover = report.may_recover && self.crash_loop(pod).is_none();
                let mut services = report.status.services.clone();
                services.retain(|service| !report.displaced.contains(&service.name));
                services.retain(|service| {
                    service.state == ServiceState::Running || !report.repeating.contains(&service.name)
                });
                let of_states = of_services(&services, public, may_recover);
                let unhealthy =
                    report.unhealthy.keys().next().map(|name| format!("service {name} fails its health check"));
                unhealthy
                    .filter(|_| of_states.as_ref().is_none_or(|it| it.severity == Severity::Degraded))
                    .map(|detail| Trouble::new(Severity::Degraded, &detail))
                    .or(of_states)
                    .or_else(|| self.crash_loop(pod))
                    .filter(|_| report.status.ready)
            }
        }
    }
}

/// The text has no counts or times, because each change of it is replicated.
fn of_services(services: &[ServiceStatus], public: Option<&str>, may_recover: bool) -> Option<Trouble> {
    let any_runs = services.iter().any(|it| it.state == ServiceState::Running);
    let any_starts = services.iter().any(|it| it.state == ServiceState::Starting);
    let troubles = services.iter().filter_map(|it| {
        let is_vital = public.map_or(!any_runs, |name| name == it.name);
        let next = match it.state {
            ServiceState::Running => return None,
            ServiceState::Completed if !is_vital => return None,
            ServiceState::Waiting | ServiceState::Starting | ServiceState::Restarting => "is restarting",
            ServiceState::Completed | ServiceState::Failed | ServiceState::Stopped => "is not restarted",
        };
        let detail = match (&it.last_exit, it.state) {
            (None, ServiceState::Waiting | ServiceState::Starting) => format!("service {} is not ready yet", it.name),
            (exit, _) => format!("service {} {}, and {next}", it.name, exit.as_deref().unwrap_or("stopped")),
        };
        let severity = match it.state {
            _ if !is_vital => Severity::Degraded,
            ServiceState::Starting if may_recover => Severity::Starting,
            ServiceState::Completed if may_recover && public.is_none() && any_starts => return None,
            _ => Severity::Down,
        };
        Some((severity, it.state != ServiceState::Completed, detail))
    });
    troubles.max().map(|(severity, _, detail)| Trouble::new(severity, &detail))
}

#[cfg(test)]
mod tests {
    use ServiceState::{Completed, Failed, Restarting, Running, Starting};

    use super::*;

    #[test]
    fn a_crash_loop_is_trouble_between_its_crashes() {
        let (mut census, created) = (Census::new(), Instant::now());
        for (second, restarts, expected) in [(10, 5, false), (20, 6, false), (60, 7, true), (120, 7, false)] {
            let service = serde_json::json!({
                "name": "web", "state": "running", "restarts": restarts, "memory_bytes": 0, "cpu_micros": 0
            });
            let pods = serde_json::json!({ "a": { "pod": "a", "label": "", "ready": true, "services": [service] } });
            census.update(created + Duration::from_secs(second), serde_json::from_value(pods).unwrap());
            assert_eq!(census.trouble("a", created, None).is_some(), expected, "second {second}");
        }
    }

    #[test]
    fn a_helper_that_completes_again_and_again_is_no_trouble() {
        for (repeating, is_trouble) in [(&["helper"][..], false), (&[], true)] {
            let (mut census, created) = (Census::new(), Instant::now());
            for (restarts, state) in [(1, "completed"), (2, "starting"), (3, "completed"), (4, "starting")] {
                let services = [("web", "running", 0), ("helper", state, restarts)].map(|(name, state, restarts)| {
                    serde_json::json!({
                        "name": name, "state": state, "restarts": restarts, "memory_bytes": 0, "cpu_micros": 0
                    })
                });
                let pod = serde_json::json!({
                    "pod": "a", "label": "", "ready": true, "services": services, "repeating": repeating
                });
                census.update(
                    created + POLL * restarts,
                    serde_json::from_value(serde_json::json!({ "a": pod })).unwrap(),
                );
            }
            assert_eq!(census.trouble("a", created, Some("web")).is_some(), is_trouble);
        }
    }

    #[test]
    fn a_service_without_its_init_degrades_the_app() {
        let mut census = Census::new();
        let pods = serde_json::json!({
            "a": { "pod": "a", "label": "", "ready": true, "services": [], "without_init": ["cron"] },
            "b": { "pod": "b", "label": "", "ready": true, "services": [] },
        });
        census.update(Instant::now(), serde_json::from_value(pods).unwrap());
        let trouble = census.missing_init("a").unwrap();
        assert!(
            trouble.severity == Severity::Degraded && trouble.detail.starts_with("service cron runs without `init`")
        );
        assert_eq!(census.missing_init("b"), None);
    }

    #[test]
    fn a_pod_that_recovers_or_stops_counts_as_starting() {
        for (state, flag, expected) in [
            ("starting", "may_recover", Severity::Starting),
            ("failed", "may_recover", Severity::Down),
            ("running", "is_stopping", Severity::Starting),
        ] {
            let (mut census, created) = (Census::new(), Instant::now());
            let service = serde_json::json!({
                "name": "db", "state": state, "restarts": 1, "memory_bytes": 0, "cpu_micros": 0
            });
            let pod = serde_json::json!({ "pod": "a", "label": "", "ready": true, "services": [service], flag: true });
            census.update(created + POLL, Some([("a".into(), serde_json::from_value(pod).unwrap())].into()));
            assert_eq!(census.trouble("a", created, None).unwrap().severity, expected, "{state}");
        }
    }

    #[test]
    fn a_failing_check_degrades_a_running_service() {
        let (mut census, created) = (Census::new(), Instant::now());
        let pods = serde_json::json!({ "a": {
            "pod": "a", "label": "", "ready": true, "unhealthy": { "web": "exit status 1" },
            "services": [{ "name": "web", "state": "running", "restarts": 0, "memory_bytes": 0, "cpu_micros": 0 }],
        } });
        census.update(created + POLL, serde_json::from_value(pods).unwrap());
        let expected = Trouble::new(Severity::Degraded, "service web fails its health check");
        assert_eq!(census.trouble("a", created, Some("web")), Some(expected));
    }

    #[test]
    fn the_public_service_decides_between_down_and_degraded() {
        for (web, other, public, expected) in [
            (Running, Completed, Some("web"), None),
            (Running, Restarting, Some("web"), Some(Severity::Degraded)),
            (Starting, Running, Some("web"), Some(Severity::Down)),
            (Completed, Running, Some("web"), Some(Severity::Down)),
            (Failed, Running, None, Some(Severity::Degraded)),
            (Failed, Completed, None, Some(Severity::Down)),
        ] {
            let services = [("web", web), ("other", other)].map(|(name, state)| ServiceStatus {
                name: name.into(),
                state,
                restarts: 0,
                last_exit: None,
                memory_bytes: 0,
                cpu_micros: 0,
            });
            assert_eq!(of_services(&services, public, false).map(|it| it.severity), expected, "{web} and {other}");
        }
    }
}
