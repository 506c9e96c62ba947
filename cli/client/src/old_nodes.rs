//! What the client does about nodes of earlier releases: a route that is missing, or a cell with older rules.

use bocage_api::{app::AppStatus, words::Code};
use bocage_protocol::{
    capacity::Capabilities,
    cell::state::{RULES_OF_EVENTS, RULES_OF_HTTP, RULES_OF_SOVEREIGNTY, RULES_OF_USAGE},
    id::CellId,
    placement::Policy,
};

use crate::{
    control::Control,
    failure::{Exit, Failure},
    say,
};

/// How a 0.2.0 node says that an app is unplaceable because nodes lack a capability.
const WORDS_FOR_UNSUPPORTED: [&str; 2] = ["do not support this kind of app", "no node in the app's home offers"];

/// An older node has no such route.
pub fn explain_old_node(failure: Failure) -> Failure {
    if failure.code() == Code::NoControl { too_old() } else { failure }
}

pub fn too_old() -> Failure {
    Failure::new(Exit::Conflict, Code::TooOld, "this node or one of the app's voters is too old for this command")
        .next("ask the operators in `bocage status` to upgrade")
}

pub fn unless_too_old<T>(result: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match result {
        Err(failure) if failure.code() == Code::NoControl || failure.exit == Exit::Unauthorised => Ok(None),
        result => result.map(Some),
    }
}

/// An older node would drop `[require]` and place the app anywhere.
pub async fn check_requirements(control: &Control, policy: &Policy) -> Result<(), Failure> {
    if policy.requires.is_some() { require_sovereignty(control, "[require]").await } else { Ok(()) }
}

/// Fails unless the node knows shares and claims.
pub async fn require_sovereignty(control: &Control, feature: &str) -> Result<(), Failure> {
    let status: serde_json::Value = control.get("/v1/status").await?;
    if status["rules"].as_u64() >= Some(RULES_OF_SOVEREIGNTY.into()) {
        return Ok(());
    }
    Err(Failure::new(Exit::Conflict, Code::TooOld, format!("the node at {} is too old for {feature}", control.target))
        .next("choose an upgraded node with --node"))
}

/// Reports the settings that the app's cell is too old for.
pub fn warn_of_old_nodes(status: &AppStatus, policy: &Policy) {
    let is_tuned =
        policy.scale.target_concurrency != Policy::default().scale.target_concurrency || policy.cooldown_ms.is_some();
    for (name, is_set, rules) in [
        ("[http]", policy.http.is_some(), RULES_OF_HTTP),
        ("[events]", policy.webhook.is_some(), RULES_OF_EVENTS),
        ("[[cron]]", !policy.cron.is_empty(), RULES_OF_USAGE),
        ("autoscaling", is_tuned || policy.scale.parks(), RULES_OF_USAGE),
    ] {
        if is_set && !has_rules(status, rules) {
            say::warning(format!(
                "{name} is ignored because some of the app's nodes are too old: deploy again after they upgrade"
            ));
        }
    }
}

/// A 0.2.0 node cannot name the capability that it lacks.
pub fn mention_old_nodes(mut failure: Failure, policy: &Policy) -> Failure {
    let is_unsupported =
        failure.code() == Code::Unplaceable && WORDS_FOR_UNSUPPORTED.iter().any(|words| failure.what.contains(words));
    if is_unsupported && policy.instance_needs().contains(Capabilities::CONTAINER_OPTIONS) {
        failure
            .next
            .get_or_insert_default()
            .push_str(". This compose file also needs nodes and runners newer than 0.2.0");
    }
    failure
}

/// After a deploy: warns of the same, and fails if the app cannot start for it.
pub async fn check_old_nodes(control: &Control, cell: CellId, policy: &Policy) -> Result<(), Failure> {
    let Ok(status) = control.app_status(cell).await else { return Ok(()) };
    warn_of_old_nodes(&status, policy);
    if policy.scale.parks() && status.scaling.is_none() && status.instances.is_empty() {
        return Err(Failure::new(
            Exit::Partial,
            "no-instance",
            "the release is committed, but its nodes cannot scale from zero",
        )
        .next("set min = 1 in [scale]"));
    }
    Ok(())
}

/// Whether all of the app's voters have at least this state machine version.
pub fn has_rules(status: &AppStatus, rules: u32) -> bool {
    status.cells.iter().all(|cell| cell.rules >= rules)
}

/// The release that undid this one. An older node shows no rollout, but its list of releases does show that.
pub fn reverted_by(status: &AppStatus, release: u64) -> Option<u64> {
    let undo =
        status.releases.iter().find(|it| it.number > release && it.rolled_back_to.is_some_and(|to| to < release));
    undo.map(|it| it.number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_nodes_are_blamed_only_when_a_node_lacks_a_capability() {
        let policy = Policy { needs: Some(Capabilities::CONTAINER_OPTIONS), ..Policy::default() };
        for (what, is_blamed) in [
            ("2 offer enough capacity (excluded: 1 with too little capacity)", false),
            ("2 offer enough capacity (excluded: 1 that do not support this kind of app)", true),
            ("no node in the app's home offers containers", true),
        ] {
            let failure = mention_old_nodes(Failure::new(Exit::Failed, Code::Unplaceable, what), &policy);
            assert_eq!(failure.next.is_some_and(|next| next.contains("0.2.0")), is_blamed, "{what}");
        }
    }
}
