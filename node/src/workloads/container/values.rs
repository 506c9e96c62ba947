//! Chooses the secrets that a pod gets, and replaces the placeholders in its settings.

use std::time::Duration;

use bocage_container::{Launch, PodSpec};
use bocage_protocol::{capacity::Capabilities, cell::Description};
use bocage_workload::{App, Invalid, Mount, MountSource, Options, Value};

/// Bounds the effect of one slow ping on `BOCAGE_COMMIT_DELAY`, which lasts as long as the pod.
const COMMIT_DELAY_MAX: Duration = Duration::from_millis(10);

pub(super) fn resolve(mut launch: Launch, options: Options, url: &str, delay: Duration) -> Result<PodSpec, Invalid> {
    let used = launch.secrets.iter().filter(|it| has_placeholder(&options, &it.0));
    let redacted = used.map(|it| String::from_utf8_lossy(&it.1).into_owned()).collect();
    options.resolve(&mut launch.app, &mut launch.secrets, url, delay)?;
    let mut spec = PodSpec::from(launch);
    (spec.options, spec.redacted) = (options, redacted);
    Ok(spec)
}

/// A fifth of the round trip to a quorum of the voters, or zero if that is unknown.
pub(super) fn commit_delay(round_trips: impl Iterator<Item = Option<Duration>>) -> Duration {
    let mut all: Vec<_> = round_trips.collect();
    all.sort_unstable_by_key(|it| it.unwrap_or(Duration::MAX));
    COMMIT_DELAY_MAX.min(all.get(all.len() / 2).copied().flatten().unwrap_or_default() / 5)
}

/// Queue workers register under their hostnames, so replicas must differ. It fits a DNS label.
pub(super) fn replica_hostname(service: &str, instance: u64) -> String {
    format!("{service:.42}-{instance}")
}

/// The secrets that have a placeholder, but no value.
pub(super) fn unset(options: &Options, secrets: &[(String, Vec<u8>)]) -> Vec<String> {
    let names = options.values.iter().filter_map(|it| if let Value::Secret(name) = it { Some(name) } else { None });
    names.filter(|name| secrets.iter().all(|it| it.0 != **name)).cloned().collect()
}

/// Takes away the outbound access and the secrets that a pod must not get.
///
/// Returns the binary secrets that no service mounts. The runner would reject them, which would stop a failover, or a
/// rollback to a release from before the mount.
pub(super) fn restrict(
    app: &Description,
    description: &mut App,
    options: &Options,
    secrets: &mut Vec<(String, Vec<u8>)>,
) -> Vec<String> {
    if !app.policy.instance_needs().contains(Capabilities::OUTBOUND) {
        description.outbound = Some(Vec::new());
    }
    let only_files = app.rollout().map(|it| it.file_secrets).unwrap_or_default();
    let is_used = |name: &str| is_mounted(description, name) || has_placeholder(options, name);
    secrets.retain(|(name, _)| !only_files.contains(name) || is_used(name));
    let is_unusable = |(name, value): &mut (String, Vec<u8>)| is_binary(value) && !is_used(name);
    secrets.extract_if(.., is_unusable).map(|(name, _)| name).collect()
}

pub(super) fn lacks_secret(mount: &Mount, options: &Options, secrets: &[(String, Vec<u8>)]) -> bool {
    let MountSource::Secret(name) = &mount.source else { return false };
    !options.templates.contains_key(name) && secrets.iter().all(|it| it.0 != *name)
}

pub(super) fn has_placeholder(options: &Options, secret: &str) -> bool {
    options.values.contains(&Value::Secret(secret.into()))
}

pub(super) fn is_binary(value: &[u8]) -> bool {
    value.contains(&0) || str::from_utf8(value).is_err()
}

fn is_mounted(app: &App, secret: &str) -> bool {
    let mut mounts = app.services.iter().flat_map(|service| &service.mounts);
    mounts.any(|mount| matches!(&mount.source, MountSource::Secret(name) if name == secret))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commit_delay_follows_the_nearest_quorum() {
        for (round_trips_ms, expected_ms) in [
            (&[Some(0)][..], 0),
            (&[Some(40), Some(0), Some(20)], 4),
            (&[Some(40), Some(0), None], 8),
            (&[None, Some(0), None], 0),
            (&[Some(900), Some(0), Some(900)], 10),
        ] {
            let round_trips = round_trips_ms.iter().map(|it| it.map(Duration::from_millis));
            assert_eq!(commit_delay(round_trips).as_millis(), expected_ms, "{round_trips_ms:?}");
        }
    }
}
