//! Keeps a login's list of endpoints current.

use bocage_api::access::Endpoint;
use bocage_protocol::codec;

use crate::{control::Control, logins, target::Target};

/// Adds the endpoints that have joined since the login. A failure only leaves the list as it was.
pub async fn refresh(control: &Control) -> Option<()> {
    let Target::Https(remote) = &control.target else { return None };
    let fresh: Vec<Endpoint> = codec::decode("endpoints", &control.octets("/v1/endpoints").await.ok()?).ok()?;
    let mut logins = logins::load().ok()?;
    let login =
        logins.iter_mut().find(|login| login.access.endpoints.iter().any(|it| it.address == remote.address()))?;
    login.access.endpoints = logins::merge(fresh, &login.access.endpoints);
    logins::save(&logins).ok()
}
