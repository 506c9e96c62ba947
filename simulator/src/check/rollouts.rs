//! A release starts only with the secrets that belong to it, and an app ends on a release that starts.
//!
//! A simulated release has one variable and one secret. Their names say which deploy they belong to, and whether they
//! keep an instance from starting.

use bocage_protocol::{
    cell::{Description, Secrets, Served, rollout::Phase},
    io::Start,
};

const BROKEN: &str = " broken";

pub(crate) fn label(pair: &str, is_broken: bool) -> String {
    [pair, if is_broken { BROKEN } else { "" }].concat()
}

pub(crate) fn pair<T>(named: &[(String, T)]) -> &str {
    named.first().map_or("first", |(name, _)| name.trim_end_matches(BROKEN))
}

pub(crate) fn is_broken(env: &[(String, String)], secrets: &Secrets) -> bool {
    env.iter().map(|it| &it.0).chain(secrets.values.iter().map(|it| &it.0)).any(|name| name.ends_with(BROKEN))
}

pub(crate) fn is_whole(start: &Start) -> Result<(), String> {
    if pair(&start.env) == pair(&start.secrets.values) {
        return Ok(());
    }
    Err(format!("release {} of {} starts with the secrets of another deploy", start.release, start.app))
}

/// For the end of a run. Tenants break only apps that have started once.
pub(crate) fn unfinished(app: &Description) -> Option<String> {
    let served = Some(Served { release: app.current, stuck: None });
    let what = if is_broken(&app.env, &app.secrets) {
        "ends on a release that does not start"
    } else if app.leases.is_empty() || app.leases.iter().any(|lease| lease.served != served) {
        "does not serve its current release"
    } else if app.rollout().is_none_or(|it| it.phase != Phase::Healthy) {
        "has a rollout that never ended"
    } else {
        return None;
    };
    Some(format!("{} {what}", app.app))
}
