//! Which requests a token may make. A route that is not listed here needs the tenant's key.

use bocage_protocol::{
    cell::{
        Description, TenantCommand, Token,
        TokenRole::{self, Deployer, Operator, Viewer},
    },
    id::TenantId,
    identity::Signed,
    refusal::Code,
};

use super::{
    Control,
    auth::Caller,
    routes::{Known, No, decode, describe, no},
    sealed,
    volumes::VolumeAction,
};
use crate::time;

/// `path` includes the query.
pub(super) async fn check(
    control: &Control,
    tenant: TenantId,
    token: &Token,
    method: &str,
    path: &str,
) -> Result<(), No> {
    let app = describe(control, Known(Caller::Tenant(tenant)), token.delegation.cell).await?;
    if !is_committed(token, &app) {
        return Err(no(Code::Unauthorised, "the deploy token was revoked: create another with bocage tokens create"));
    }
    let finds_app = method == "GET" && path == format!("/v1/apps?tenant={tenant}&app={}", app.app);
    if finds_app || allows(token, method, path) {
        return Ok(());
    }
    if token.role.is_some() && path.starts_with("/v1/apps?") && path.contains("&app=") {
        return Err(no(Code::Unauthorised, format!("this token is only for the app {}", app.app)));
    }
    let suffices = |role: &TokenRole| allows(&Token::new(token.delegation.clone(), Some(*role)), method, path);
    Err(beyond(token, &app.app, [Deployer, Operator].into_iter().find(suffices)))
}

pub(super) fn is_committed(token: &Token, app: &Description) -> bool {
    let committed = app.authority.as_ref().and_then(|it| it.token(token.delegation.key, time::trusted()));
    app.removed.is_none() && committed.is_some_and(|it| it.role == token.role)
}

fn allows(token: &Token, method: &str, path: &str) -> bool {
    let deploys = token.role != Some(Viewer);
    let Some(rest) = path.strip_prefix(&format!("/v1/cells/{}", token.delegation.cell)) else {
        return match (method, path) {
            ("GET", "/v1/status") => true,
            ("POST", _) if path.split('?').next() == Some("/v1/plan") => token.role.is_some(),
            _ => deploys && (path.starts_with("/v1/content/") || path.starts_with("/v1/trees")),
        };
    };
    let (route, query) = rest.split_once('?').unwrap_or((rest, ""));
    match (method, &route.split('/').collect::<Vec<_>>()[..]) {
        ("GET", [""] | ["", "addresses" | "domains" | "release" | "releases" | "contents" | "changes"]) => true,
        ("POST", ["", "commands"]) => deploys,
        ("POST", ["", "nodes", _, "connect"]) if query == sealed::QUERY => token.role.is_some(),
        (_, ["", route @ ..]) => least_role(method, route).is_some_and(|role| token.is_at_least(role)),
        _ => false,
    }
}

/// For a route below the app's own.
fn least_role(method: &str, route: &[&str]) -> Option<TokenRole> {
    match (method, route) {
        (
            "GET",
            ["logs" | "events" | "last-status" | "evidence" | "authority" | "whatif" | "operators"]
            | [
                "nodes",
                _,
                "services" | "settled" | "spare-memory" | "traffic" | "transfer" | "samples" | "cache" | "access-log"
                | "volumes",
            ]
            | ["nodes", _, "volumes", "deleted"],
        ) => Some(Viewer),
        // They are encrypted, and a restart commits them again.
        ("GET", ["secrets"]) => Some(Deployer),
        ("GET", ["stores", _, "keys" | "value"] | ["nodes", _, "volumes", "export"])
        | (
            "POST",
            ["domains", "check"]
            | ["nodes", _, "exec" | "rescue" | "connect" | "commands" | "volumes"]
            | ["nodes", _, "volumes", "import" | "load" | "empty" | "rewind" | "undelete"],
        ) => Some(Operator),
        _ => None,
    }
}

/// The cell checks commands too, but writes to CRDT stores bypass it.
pub(super) fn check_body(token: &Token, path: &str, body: &[u8]) -> Result<(), No> {
    if path.ends_with("/commands") {
        let command = decode::<Signed<TenantCommand>>("tenant command", body)?.open().ok();
        let may_sign =
            |role| command.as_ref().is_some_and(|it| Token::new(token.delegation.clone(), role).may_sign(&it.action));
        if !may_sign(token.role) {
            return Err(beyond(token, "its app", may_sign(Some(Operator)).then_some(Operator)));
        }
    } else if path.ends_with("/volumes")
        && !body.is_empty()
        && !matches!(serde_json::from_slice(body), Ok(VolumeAction::Snapshot | VolumeAction::Restore { .. }))
    {
        return Err(beyond(token, "its app", None));
    }
    Ok(())
}

/// `least` is the lowest role that could be enough.
fn beyond(token: &Token, app: &str, least: Option<TokenRole>) -> No {
    let needed = least.map_or("the tenant's key".into(), |role| format!("at least the {role} role"));
    let detail = match token.role {
        None => format!("this deploy token can only deploy, roll back and show the status of {app}"),
        Some(role) => format!("this token's role for {app} is {role}, and the request needs {needed}"),
    };
    no(Code::Unauthorised, detail)
}

#[cfg(test)]
mod tests {
    use bocage_protocol::{cell::Delegation, id::CellId, identity::PublicKey};

    use super::*;

    fn token(role: Option<TokenRole>) -> Token {
        Token::new(
            Delegation { cell: CellId([1; 32]), key: PublicKey([2; 32]), name: "a".into(), expires: time::trusted() },
            role,
        )
    }

    #[test]
    fn each_route_is_open_to_its_roles_and_only_for_the_tokens_app() {
        for (method, route, expected) in [
            ("GET", "", "-vdo"),
            ("POST", "/commands", "-do"),
            ("GET", "/logs?follow=true", "vdo"),
            ("POST", "/nodes/n/connect?tls=true", "vdo"),
            ("POST", "/nodes/n/connect?tls=true&port=22", "o"),
            ("POST", "/nodes/n/exec", "o"),
            ("GET", "/stores/logs/value?key=k", "o"),
            ("GET", "/nodes/n/volumes/export?volume=v", "o"),
            ("POST", "/nodes/n/volumes/purge", ""),
            ("POST", "/nodes/n/secrets/reseal", ""),
            ("PUT", "/backups", ""),
            ("GET", "x/logs", ""),
        ] {
            for (letter, role) in "-vdo".chars().zip([None, Some(Viewer), Some(Deployer), Some(Operator)]) {
                let allowed =
                    [1, 9].map(|it| allows(&token(role), method, &format!("/v1/cells/{}{route}", CellId([it; 32]))));
                assert_eq!(allowed, [expected.contains(letter), false], "{role:?} {method} {route}");
            }
        }
    }

    #[test]
    fn an_operator_takes_snapshots_but_deletes_none() {
        let check = |action| check_body(&token(Some(Operator)), "/volumes", &serde_json::to_vec(&action).unwrap());
        assert!(check(VolumeAction::Snapshot).is_ok());
        assert!(check(VolumeAction::DeleteSnapshot { snapshot: 1 }).is_err());
    }
}
