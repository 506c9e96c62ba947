//! How long an orderly stop may take.

use std::{collections::BTreeMap, time::Duration};

use crate::{App, Service};

const GRACE_DEFAULT: Duration = Duration::from_secs(10);
/// A service's stop grace period.
const GRACE_MAX: Duration = Duration::from_mins(5);
/// For killing a service after its grace period, and reading its last output.
const KILL_TIME: Duration = Duration::from_secs(6);
/// For the last requests before the services stop, and for flushing the volumes afterwards.
const RELEASE_TIME: Duration = Duration::from_secs(16);
/// The stop of a whole pod, so that no app delays a move or a node's shutdown for longer.
const STOP_MAX: Duration = Duration::from_mins(16);

impl Service {
    /// The time between its stop signal and `SIGKILL`.
    #[must_use]
    pub fn stop_grace(&self) -> Duration {
        self.stop_grace_ms.map_or(GRACE_DEFAULT, Duration::from_millis).min(GRACE_MAX)
    }
}

impl App {
    /// The longest that an orderly stop takes, up to 16 minutes. Grace periods add up along `depends_on`.
    #[must_use]
    pub fn stop_time(&self) -> Duration {
        let mut chains = BTreeMap::<&str, Duration>::new();
        for service in self.start_order().unwrap_or_default() {
            let rest = service.depends_on.iter().map(|it| chains[&it.service[..]]).max().unwrap_or_default();
            chains.insert(&service.name, service.stop_grace() + KILL_TIME + rest);
        }
        (chains.into_values().max().unwrap_or_default() + RELEASE_TIME).min(STOP_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Condition, Dependency};

    #[test]
    fn grace_periods_add_up_along_dependencies() {
        let seconds = |services: &[(&str, u64, Option<&str>)]| {
            let service = |&(name, grace, needs): &(&str, u64, Option<&str>)| Service {
                name: name.into(),
                stop_grace_ms: Some(grace * 1_000),
                depends_on: Vec::from_iter(
                    needs.map(|it| Dependency { service: it.into(), condition: Condition::Started }),
                ),
                ..Service::default()
            };
            App { services: services.iter().map(service).collect(), ..App::default() }.stop_time().as_secs()
        };
        assert_eq!(seconds(&[("web", 20, None), ("db", 60, None)]), 82);
        assert_eq!(seconds(&[("web", 20, Some("db")), ("db", 60, None)]), 108);
        assert_eq!(seconds(&[("db", 9_000, None)]), 322);
        assert_eq!(
            seconds(&[("a", 300, None), ("b", 300, Some("a")), ("c", 300, Some("b")), ("d", 300, Some("c"))]),
            960
        );
    }
}
