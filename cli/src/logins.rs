//! The meshes that this user has logged in to, and the deploy token that stands in for a login in CI.

use std::{env, fs, io, path::PathBuf};

use bocage_node::{
    durable,
    public::invites::{Access, ENDPOINTS_MAX, Endpoint, from_text, to_text},
};
use bocage_protocol::{
    cell::Delegation,
    codec,
    id::{NodeId, TenantId},
    identity::{Endorsed, Genesis, Signed, Succession},
    time::Timestamp,
};
use minicbor::{Decode, Encode};

use crate::{
    control::Control,
    failure::{Exit, Failure},
    folders,
    target::Target,
};

pub(crate) const INVITE_PREFIX: &str = bocage_customers::INVITE_PREFIX;
pub(crate) const TOKEN_PREFIX: &str = "bocage-token-1.";
const LOGIN_PREFIX: &str = "bocage-login-1.";

/// It is no secret: the pass is useless without the tenant's key.
#[derive(Clone, Debug, Encode, Decode)]
pub(crate) struct Login {
    #[n(0)]
    pub(crate) tenant: TenantId,
    #[n(1)]
    pub(crate) access: Access,
    #[n(2)]
    pub(crate) made: Timestamp,
    /// Makes the inviting hoster the billing hoster of new apps.
    #[n(3)]
    pub(crate) sponsorship: Option<bocage_protocol::cell::billing::Sponsorship>,
}

/// The value of `BOCAGE_TOKEN`.
#[derive(Encode, Decode)]
pub(crate) struct Token {
    #[cbor(n(0), with = "minicbor::bytes")]
    pub(crate) secret: [u8; 32],
    #[n(1)]
    pub(crate) tenant: Signed<Genesis>,
    #[n(2)]
    pub(crate) successions: Vec<Endorsed<Succession>>,
    #[n(3)]
    pub(crate) delegation: Signed<Delegation>,
    #[n(4)]
    pub(crate) login: Option<Login>,
    /// The same grant for each tier of the app, by name.
    #[cbor(n(5), default)]
    pub(crate) parts: Vec<(String, Signed<Delegation>)>,
}

impl Token {
    /// An empty value is an error, because it usually means that a CI secret is missing.
    pub(crate) fn from_environment() -> Result<Option<Self>, Failure> {
        let Some(text) = env::var_os("BOCAGE_TOKEN") else { return Ok(None) };
        let token = from_text::<Self>(TOKEN_PREFIX, &text.to_string_lossy()).filter(|it| it.tenant.open().is_ok());
        token.map(Some).ok_or_else(|| {
            Failure::new(Exit::Unauthorised, "token", "BOCAGE_TOKEN is empty, incomplete or not a deploy token")
                .next("set it to the whole output of `bocage tokens create APP`, or unset it")
        })
    }
}

fn path() -> Result<PathBuf, Failure> {
    Ok(folders::tenant_key()?.with_file_name("logins"))
}

/// One per line, the newest first.
pub(crate) fn load() -> Result<Vec<Login>, Failure> {
    let path = path()?;
    let text = match fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        read => read.map_err(|error| Failure::io(path.display(), &error))?,
    };
    text.split_whitespace().map(|line| from_text(LOGIN_PREFIX, line)).collect::<Option<_>>().ok_or_else(|| {
        Failure::new(Exit::Failed, "login", format!("{} is damaged or from a newer version", path.display()))
            .next("move it away, and run bocage login INVITE again")
    })
}

pub(crate) fn save(logins: &[Login]) -> Result<(), Failure> {
    let (path, lines) = (path()?, logins.iter().map(|login| to_text(LOGIN_PREFIX, login) + "\n"));
    let saved = path
        .parent()
        .map_or(Ok(()), fs::create_dir_all)
        .and_then(|()| durable::write(&path, lines.collect::<String>()));
    saved.map_err(|error| Failure::io(path.display(), &error))
}

/// The token's login and the stored ones, as far as they can be read.
pub(crate) fn available() -> Vec<Login> {
    let of_token = Token::from_environment().ok().flatten().and_then(|token| token.login);
    of_token.into_iter().chain(load().unwrap_or_default()).collect()
}

/// The tenant's login that lists this node, or else its newest.
pub(crate) fn find(tenant: TenantId, node: Option<NodeId>) -> Option<Login> {
    let own = available().into_iter().filter(|login| login.tenant == tenant);
    own.min_by_key(|login| login.access.endpoints.iter().all(|it| Some(it.node) != node))
}

/// Adds the endpoints that have joined since the login. A failure only leaves the list as it was.
pub(crate) async fn refresh(control: &Control) -> Option<()> {
    let Target::Https(remote) = &control.target else { return None };
    let fresh: Vec<Endpoint> = codec::decode("endpoints", &control.octets("/v1/endpoints").await.ok()?).ok()?;
    let mut logins = load().ok()?;
    let login =
        logins.iter_mut().find(|login| login.access.endpoints.iter().any(|it| it.address == remote.address()))?;
    login.access.endpoints = merge(fresh, &login.access.endpoints);
    save(&logins).ok()
}

/// Keeps the known nodes that are down now, after the others.
pub(crate) fn merge(mut fresh: Vec<Endpoint>, known: &[Endpoint]) -> Vec<Endpoint> {
    let is_absent = |old: &&Endpoint| fresh.iter().all(|new| new.node != old.node && new.address != old.address);
    fresh.extend(known.iter().filter(is_absent).cloned().collect::<Vec<_>>());
    fresh.truncate(ENDPOINTS_MAX);
    fresh
}
