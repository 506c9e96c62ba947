//! The signal of an orderly stop, and how long that may take.

use std::{collections::BTreeMap, time::Duration};

use crate::{App, Invalid, Service};

/// Linux's on x86-64 and arm64, from number 1 on.
const SIGNALS: &str = "HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP TSTP \
    TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS";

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

    #[doc(hidden)]
    pub fn stop_signal_number(&self) -> Result<u8, Invalid> {
        let given = self.stop_signal.as_deref().or(self.image.config.stop_signal.as_deref());
        let given = given.filter(|it| !it.is_empty()).unwrap_or("TERM");
        let name = given.trim().to_ascii_uppercase();
        let name = name.trim_start_matches("SIG");
        let offset =
            |base: u8, text: &str| base.checked_add_signed(if text.is_empty() { 0 } else { text.parse().ok()? });
        let named = || (1..).zip(SIGNALS.split(' ')).find(|(_, known)| *known == name).map(|(number, _)| number);
        let number = match name.split_at_checked(5) {
            Some(("RTMIN", rest)) => offset(34, rest),
            Some(("RTMAX", rest)) => offset(64, rest),
            _ => name.parse().ok().or_else(named),
        };
        let unknown = || Invalid(format!("unknown stop signal {given:?}\nUse a name such as SIGTERM, or a number."));
        number.filter(|number| (1..=64).contains(number)).ok_or_else(unknown)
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
    fn stop_signals_are_names_or_numbers() {
        let number =
            |name: &str| Service { stop_signal: Some(name.into()), ..Service::default() }.stop_signal_number().ok();
        let valid = ["", "SIGQUIT", "int", "9", "SIGWINCH", "SYS", "SIGRTMIN+3", "RTMAX"];
        assert_eq!(valid.map(number), [15, 3, 2, 9, 28, 31, 37, 64].map(Some));
        assert_eq!(["0", "65", "SIGNOPE", "RTMAX+1"].map(number), [None; 4]);
    }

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
