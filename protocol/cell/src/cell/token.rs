//! Tokens with a role. They extend a signed [`Delegation`], in ways that are safe where the role is not understood.
//!
//! - A cell below rules 28 rejects them, because they are padded beyond its size limit.
//! - An older node takes a viewer's token for an expired one.
//! - It takes the other roles for deploy tokens, so it still runs their releases. The cell enforces their limits.

use std::{fmt, str::FromStr};

use bocage_base::{
    codec::{self, Blob},
    id::CellId,
    time::Timestamp,
};
use bocage_membership::identity::{Keypair, PublicKey, Signed, Statement};
use minicbor::{Decode, Encode};

use super::{Authority, Delegation};

/// The encoding of a delegation without a role, most of which is left for its name.
pub(super) const DELEGATION_BYTES_MAX: usize = 256;

/// Each role includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(index_only)]
#[non_exhaustive]
pub enum TokenRole {
    /// Reads the status, settings, events and logs.
    #[n(0)]
    Viewer,
    /// Deploys, rolls back and restarts, without changing placement, price or retention.
    #[n(1)]
    Deployer,
    /// Also scales and moves the app, and works on its data, but destroys no history.
    #[n(2)]
    Operator,
}

/// A delegation as this version reads it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Token {
    /// With the true expiry.
    pub delegation: Delegation,
    /// `None`: a deploy token, which controls the whole manifest and nothing else.
    pub role: Option<TokenRole>,
}

#[derive(Encode, Decode)]
struct Extended {
    #[n(0)]
    cell: CellId,
    #[n(1)]
    key: PublicKey,
    #[n(2)]
    name: String,
    #[n(3)]
    deploys_until: Timestamp,
    /// Encoded apart, because an unknown role within an `Option` would be read as none.
    #[n(4)]
    role_and_expiry: Option<Blob>,
    #[n(5)]
    padding: Option<Blob>,
}

impl Statement for Extended {
    const DOMAIN: &'static str = "bocage/v1/delegation";
}

impl Token {
    #[must_use]
    pub const fn new(delegation: Delegation, role: Option<TokenRole>) -> Self {
        Self { delegation, role }
    }

    #[must_use]
    pub fn sign(&self, tenant: &Keypair) -> Signed<Delegation> {
        let Some(role) = self.role else { return Signed::seal(tenant, &self.delegation) };
        let Delegation { cell, key, name, expires } = self.delegation.clone();
        let deploys_until = if role == TokenRole::Viewer { Timestamp(0) } else { expires };
        let role_and_expiry = Some(codec::encode(&(role, expires)));
        let mut extended = Extended { cell, key, name, deploys_until, role_and_expiry, padding: None };
        extended.padding =
            Some(vec![0; (DELEGATION_BYTES_MAX + 1).saturating_sub(codec::encode(&extended).len())].into());
        Signed::seal(tenant, &extended).envelope().clone().into()
    }

    /// Does not check the signature. `None` if it is malformed, or its role is unknown.
    #[must_use]
    pub fn open(signed: &Signed<Delegation>) -> Option<Self> {
        let delegation = signed.open().ok()?;
        if signed.envelope().payload.len() <= DELEGATION_BYTES_MAX {
            return Some(Self { delegation, role: None });
        }
        let extended: Extended = codec::decode("token", &signed.envelope().payload).ok()?;
        let (role, expires) = codec::decode("role", &extended.role_and_expiry?).ok()?;
        Some(Self { delegation: Delegation { expires, ..delegation }, role: Some(role) })
    }

    /// Whether it has this role or a higher one.
    #[must_use]
    pub fn is_at_least(&self, role: TokenRole) -> bool {
        self.role >= Some(role)
    }
}

impl Authority {
    /// The token with this key, unless it is revoked or expired.
    #[must_use]
    pub fn token(&self, key: PublicKey, now: Timestamp) -> Option<Token> {
        Token::open(self.delegates.get(&key)?).filter(|it| now < it.delegation.expires)
    }
}

impl fmt::Display for TokenRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Viewer => "viewer",
            Self::Deployer => "deployer",
            Self::Operator => "operator",
        })
    }
}

impl FromStr for TokenRole {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut all = [Self::Viewer, Self::Deployer, Self::Operator].into_iter();
        all.find(|role| role.to_string() == text).ok_or("expected viewer, deployer or operator")
    }
}
