//! The meshes that this user has logged in to, and the deploy token that stands in for a login in CI.

use std::{env, fs, io, path::PathBuf};

use bocage_api::{
    access::{Access, ENDPOINTS_MAX, Endpoint, from_text, to_text},
    durable,
};
use bocage_protocol::{
    cell::Delegation,
    id::{NodeId, TenantId},
    identity::{Endorsed, Genesis, Signed, Succession},
    time::Timestamp,
};
use minicbor::{Decode, Encode};

use crate::{
    failure::{Exit, Failure},
    folders,
};

pub const INVITE_PREFIX: &str = bocage_api::access::INVITE_PREFIX;
pub const TOKEN_PREFIX: &str = "bocage-token-1.";
const LOGIN_PREFIX: &str = "bocage-login-1.";

/// It is no secret: the pass is useless without the tenant's key.
#[derive(Clone, Debug, Encode, Decode)]
pub struct Login {
    #[n(0)]
    pub tenant: TenantId,
    #[n(1)]
    pub access: Access,
    #[n(2)]
    pub made: Timestamp,
    /// Makes the inviting hoster the billing hoster of new apps.
    #[n(3)]
    pub sponsorship: Option<bocage_protocol::cell::billing::Sponsorship>,
}

/// The value of `BOCAGE_TOKEN`.
#[derive(Encode, Decode)]
pub struct Token {
    #[cbor(n(0), with = "minicbor::bytes")]
    pub secret: [u8; 32],
    #[n(1)]
    pub tenant: Signed<Genesis>,
    #[n(2)]
    pub successions: Vec<Endorsed<Succession>>,
    #[n(3)]
    pub delegation: Signed<Delegation>,
    #[n(4)]
    pub login: Option<Login>,
    /// The same grant for each tier of the app, by name.
    #[cbor(n(5), default)]
    pub parts: Vec<(String, Signed<Delegation>)>,
}

impl Token {
    /// An empty value is an error, because it usually means that a CI secret is missing.
    pub fn from_environment() -> Result<Option<Self>, Failure> {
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
pub fn load() -> Result<Vec<Login>, Failure> {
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

pub fn save(logins: &[Login]) -> Result<(), Failure> {
    let (path, lines) = (path()?, logins.iter().map(|login| to_text(LOGIN_PREFIX, login) + "\n"));
    let saved = path
        .parent()
        .map_or(Ok(()), fs::create_dir_all)
        .and_then(|()| durable::write(&path, lines.collect::<String>()));
    saved.map_err(|error| Failure::io(path.display(), &error))
}

/// The token's login and the stored ones, as far as they can be read.
pub fn available() -> Vec<Login> {
    let of_token = Token::from_environment().ok().flatten().and_then(|token| token.login);
    of_token.into_iter().chain(load().unwrap_or_default()).collect()
}

/// The tenant's login that lists this node, or else its newest.
pub fn find(tenant: TenantId, node: Option<NodeId>) -> Option<Login> {
    let own = available().into_iter().filter(|login| login.tenant == tenant);
    own.min_by_key(|login| login.access.endpoints.iter().all(|it| Some(it.node) != node))
}

/// Keeps the known nodes that are down now, after the others.
pub fn merge(mut fresh: Vec<Endpoint>, known: &[Endpoint]) -> Vec<Endpoint> {
    let is_absent = |old: &&Endpoint| fresh.iter().all(|new| new.node != old.node && new.address != old.address);
    fresh.extend(known.iter().filter(is_absent).cloned().collect::<Vec<_>>());
    fresh.truncate(ENDPOINTS_MAX);
    fresh
}
