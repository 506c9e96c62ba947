//! What `plan` shows beside the placement: the successor, and the round trips to a quorum and to the app named by `near`.

use bocage_api::{
    health::room::Failover,
    plan::{FullPlan, Near, Plan},
    words::Role,
};
use bocage_client::{
    control::{self, Control, Repeat},
    failure::Failure,
};
use bocage_protocol::{
    codec, id::TenantId, manifest::Manifest, network::Network, placement::estimated_round_trip, time::millis,
};

use crate::{say, verb::status::failover_line};

#[derive(serde::Serialize)]
pub(super) struct Distances {
    #[serde(skip_serializing_if = "Option::is_none")]
    fsync_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    fsync_measured: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    near: Option<Near>,
    #[serde(skip_serializing_if = "Option::is_none")]
    failover: Option<Failover>,
}

pub(super) async fn plan(
    control: &Control,
    tenant: TenantId,
    manifest: &Manifest,
) -> Result<(Plan, Distances), Failure> {
    let network = Network::of(&manifest.env);
    let query = network.near.as_ref().map(|app| format!("?tenant={tenant}&near={}", control::encode(app)));
    let path = format!("/v1/plan{}", query.unwrap_or_default());
    let answer = control.post(&path, codec::encode(&manifest.policy).0, Repeat::Safely).await?;
    let FullPlan { plan, fsync, near, failover, .. } = control::read(&answer)?;
    match (&network.near, &near) {
        (Some(_), None) => say::warning("this node is too old for near, and ignores it: choose another with --node"),
        // The apps of one compose file are deployed together.
        (Some(app), Some(near)) if !near.exists && network.group.is_none() => warn_of_missing(app),
        _ => {}
    }
    let fsync_ms =
        fsync.map(|it| it.ms).or_else(|| estimated_fsync_ms(&plan)).filter(|_| manifest.policy.has_volumes());
    let fsync_measured = fsync_ms.map(|_| fsync.is_some_and(|it| it.measured));
    Ok((plan, Distances { fsync_ms, fsync_measured, near, failover }))
}

/// For a deploy. A token cannot look up another app, and gets no warning.
pub(crate) async fn check_near(control: &Control, tenant: TenantId, manifest: &Manifest) {
    let network = Network::of(&manifest.env);
    if let Some(app) = network.near.filter(|_| network.group.is_none())
        && control.apps(tenant, Some(&app)).await.is_ok_and(|found| found.is_empty())
    {
        warn_of_missing(&app);
    }
}

fn warn_of_missing(app: &str) {
    say::warning(format!(
        "near names the app {app}, which does not exist, so instances are placed without it: deploy {app} first, or \
         check the name with `bocage apps`"
    ));
}

impl Distances {
    pub(super) fn text(&self) -> String {
        let source =
            |is_measured| if is_measured { "measured between the nodes" } else { "estimated from the countries" };
        let fsync = self.fsync_ms.zip(self.fsync_measured).map(|(ms, is_measured)| {
            format!("each fsync takes about {ms} ms more than on a local disk, {}\n", source(is_measured))
        });
        let near = self.near.as_ref().map(|near| {
            let app = say::printable(&near.app);
            match near.round_trip {
                Some(it) if it.ms == 0 => format!("runs on the same node as {app}\n"),
                Some(it) => format!("a round trip to {app} takes up to {} ms, {}\n", it.ms, source(it.measured)),
                None if near.exists => format!("the round trip to {app} is not known yet\n"),
                None => format!("{app} is not deployed, so this plan does not place instances near it\n"),
            }
        });
        let failover = self.failover.as_ref().map(|failover| failover_line(failover) + "\n");
        failover.into_iter().chain(fsync).chain(near).collect()
    }
}

/// The round trip from the instance to the nearest quorum, which an older node does not state.
fn estimated_fsync_ms(plan: &Plan) -> Option<u64> {
    let writer = plan.placed.iter().find(|it| it.role() == Role::Instance)?;
    let round_trips = plan.placed.iter().filter(|it| it.role() == Role::Voter).map(|voter| {
        if voter.node_id == writer.node_id {
            return Some(0);
        }
        estimated_round_trip(writer.jurisdiction.parse().ok()?, voter.jurisdiction.parse().ok()?).map(millis)
    });
    let mut round_trips: Vec<_> = round_trips.collect::<Option<_>>()?;
    round_trips.sort_unstable();
    round_trips.get(round_trips.len() / 2).copied()
}
