//! The statement that an attestor signs, and the reasons for rejecting one.
use std::{fmt, time::Duration};

use bocage_base::{
    codec,
    id::{AttestorId, ContentHash, MeshId, OperatorId},
    refusal::{Code, Refusal},
    resources::{Jurisdiction, Site},
    time::Timestamp,
};
use minicbor::{Decode, Encode};

use crate::identity::{Signed, Statement};

/// The longest validity of a claim. Nodes store each statement this long, so that an older one cannot be replayed.
pub const VALIDITY_MAX: Duration = Duration::from_hours(5 * 366 * 24);
/// The name of an attestor, owner group, certification or site.
pub const LABEL_BYTES_MAX: usize = 128;

/// What is claimed.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Fact {
    /// The operator belongs to this owner group.
    #[n(0)]
    Owner(#[n(0)] String),
    /// The operator's ultimate owner is subject to this jurisdiction.
    #[n(1)]
    OwnerJurisdiction(#[n(0)] Jurisdiction),
    /// The operator or site holds this certification, such as HDS.
    #[n(2)]
    Certification(#[n(0)] String),
}

/// A claim or its revocation. Of the statements with one [id](Self::id), the last issued applies.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Attestation {
    #[n(0)]
    pub mesh: MeshId,
    #[n(1)]
    pub operator: OperatorId,
    /// Limits a certification to one site.
    #[n(2)]
    pub site: Option<Site>,
    #[n(3)]
    pub fact: Fact,
    #[n(4)]
    pub issued: Timestamp,
    /// Ignored in a revocation.
    #[n(5)]
    pub expires: Timestamp,
    #[n(6)]
    pub revoked: bool,
}

impl Statement for Attestation {
    const DOMAIN: &'static str = "bocage/v1/attestation";
}

/// Why a claim was not accepted. Nothing changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    #[error("its signature is not valid: it was forged or altered")]
    Forged,
    #[error("it is not a kind of claim that this version knows")]
    Unreadable,
    #[error("{0}")]
    Invalid(&'static str),
    #[error("it was issued for another mesh")]
    OtherMesh,
    #[error("it expired on {}", .0.date())]
    Expired(Timestamp),
    #[error("it is dated in the future: check the attestor's clock")]
    Ahead,
    #[error("its attestor {0} is unknown: the charter does not name it")]
    UnknownAttestor(AttestorId),
    #[error("operator {0} is not a member of the mesh")]
    UnknownOperator(OperatorId),
    #[error("it was revoked on {}", .0.date())]
    Revoked(Timestamp),
    #[error("a claim issued on {} has replaced it", .0.date())]
    Superseded(Timestamp),
    #[error("{0}")]
    Full(&'static str),
}

impl From<Rejection> for Refusal {
    fn from(rejection: Rejection) -> Self {
        let code = match rejection {
            Rejection::Forged | Rejection::UnknownAttestor(_) => Code::Unauthorised,
            Rejection::Revoked(_) | Rejection::Superseded(_) => Code::Conflict,
            Rejection::Full(_) => Code::Full,
            Rejection::Unreadable
            | Rejection::Invalid(_)
            | Rejection::OtherMesh
            | Rejection::Expired(_)
            | Rejection::Ahead
            | Rejection::UnknownOperator(_) => Code::Invalid,
        };
        Self::definite(code, format!("the claim was rejected: {rejection}"))
    }
}

impl Attestation {
    /// Checks the signature and the bounds.
    pub fn verify(signed: &Signed<Self>) -> Result<Self, Rejection> {
        signed.envelope().check().map_err(|_| Rejection::Forged)?;
        let this = signed.open().map_err(|_| Rejection::Unreadable)?;
        this.check().map_err(Rejection::Invalid)?;
        Ok(this)
    }

    fn check(&self) -> Result<(), &'static str> {
        let name = match &self.fact {
            Fact::Owner(name) | Fact::Certification(name) => Some(name),
            Fact::OwnerJurisdiction(_) => None,
        };
        if !name.into_iter().chain(self.site.as_ref().map(|site| &site.0)).all(|name| is_label(name)) {
            return Err("a name needs a letter or digit, at most 128 bytes and no control characters");
        }
        if self.site.is_some() && !matches!(self.fact, Fact::Certification(_)) {
            return Err("only a certification can be limited to a site");
        }
        if self.expires.since(self.issued) > VALIDITY_MAX {
            return Err("a claim is valid for at most five years");
        }
        Ok(())
    }

    /// Shared by a claim, its renewals and its revocation. An attestor states one owner and one owner's jurisdiction
    /// per operator, so their values are not part of it.
    #[must_use]
    pub fn id(&self, attestor: AttestorId) -> ContentHash {
        let topic = match &self.fact {
            Fact::Owner(_) => (0_u8, String::new()),
            Fact::OwnerJurisdiction(_) => (1, String::new()),
            Fact::Certification(name) => (2, folded(name).collect()),
        };
        ContentHash::of(&codec::encode(&(attestor, self.operator, &self.site, topic)))
    }

    /// The statement that withdraws this one, even if the attestor's clock has gone back.
    #[must_use]
    pub fn revocation(&self, wall: Timestamp) -> Self {
        Self { issued: wall.max(self.issued), revoked: true, ..self.clone() }
    }
}

impl fmt::Display for Fact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Owner(name) => write!(f, "owner {name}"),
            Self::OwnerJurisdiction(code) => write!(f, "owner's jurisdiction {code}"),
            Self::Certification(name) => write!(f, "{name} certification"),
        }
    }
}

/// Whether `text` can name an attestor, owner group, certification or site.
#[must_use]
pub fn is_label(text: &str) -> bool {
    // Replicas must agree on this, so it avoids Unicode classes, which change with the compiler.
    let is_significant = |it: char| it.is_ascii_alphanumeric() || !it.is_ascii();
    text.len() <= LABEL_BYTES_MAX && text.contains(is_significant) && !text.contains(char::is_control)
}

/// A name as it is compared, so that `ISO 27001` matches `iso-27001`.
pub(super) fn folded(name: &str) -> impl Iterator<Item = char> {
    name.chars().filter(|it| !it.is_whitespace() && !matches!(it, '-' | '_')).flat_map(char::to_lowercase)
}
