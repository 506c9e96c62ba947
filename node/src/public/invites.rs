//! Admission of tenants to the public endpoints.
//!
//! A hoster's node signs an invite, and any endpoint exchanges it for a pass in one tenant's name. Both carry their
//! node's certificate, so every endpoint can check them while that node is down.

use std::time::Duration;

use bocage_protocol::{
    cell::billing::{Acceptance, Clauses, Invitation, Sponsorship, Trial},
    codec,
    command::{Command, Reply},
    id::{ContentHash, MeshId, NodeId, OperatorId, TenantId},
    identity::{Keypair, NodeCertificate, NodeIdentity, Signed, Statement},
    refusal::{Code, Refusal},
    time::{Timestamp, millis},
};
use bocage_task::blocking;
use data_encoding::BASE64URL_NOPAD;

use minicbor::{Decode, Encode, bytes::ByteArray};

use super::Public;
use crate::settings::{Folder, Hosting, wall};

/// The longest life of an invite, and how long its use is remembered.
pub const INVITE_LIFETIME_MAX: Duration = Duration::from_hours(90 * 24);
/// The user of a withdrawn invite. No key has this id.
pub(crate) const WITHDRAWN: TenantId = TenantId([0; 32]);
/// Endpoints in an invite or login.
pub const ENDPOINTS_MAX: usize = 12;
/// Longer text is no invite, pass or token.
const TEXT_BYTES_MAX: usize = 64 << 10;

/// A public endpoint. The node's id is also the key of its TLS certificate.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Endpoint {
    #[n(0)]
    pub node: NodeId,
    /// `host:port`.
    #[n(1)]
    pub address: String,
}

/// All that a client needs to reach a mesh.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Access {
    #[n(0)]
    pub mesh: MeshId,
    #[n(1)]
    pub zone: String,
    #[n(2)]
    pub endpoints: Vec<Endpoint>,
    #[n(3)]
    pub pass: Pass,
    /// In an invite: its node's offer to bill the tenant, and the secret that accepts it.
    #[n(4)]
    billing: Option<(Signed<Invitation>, ByteArray<32>)>,
}

impl Access {
    /// Accepts an invite's offer of billing for this tenant.
    #[must_use]
    pub fn sponsorship(&self, tenant: TenantId) -> Option<Sponsorship> {
        let (invitation, secret) = self.billing.clone()?;
        let acceptance = Signed::seal(&Keypair::from_secret(&secret), &Acceptance { tenant });
        Some(Sponsorship { certificate: self.pass.certificate.clone(), invitation, acceptance })
    }
}

/// A member's word that its bearer, or one tenant, is welcome.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Pass {
    #[n(0)]
    certificate: Signed<NodeCertificate>,
    #[n(1)]
    welcome: Signed<Welcome>,
}

#[derive(Debug, Encode, Decode)]
struct Welcome {
    #[n(0)]
    issued: Timestamp,
    #[n(1)]
    guest: Guest,
    /// The contract under which the guest is welcome. Release 0.2.0 leaves it out.
    #[n(2)]
    invitation: Option<Signed<Invitation>>,
}

impl Pass {
    /// Identifies an invite.
    #[must_use]
    pub fn id(&self) -> ContentHash {
        ContentHash(self.welcome.hash())
    }

    pub(super) fn issuer(&self) -> NodeId {
        NodeId(self.welcome.key().0)
    }

    pub(super) fn has_expired(&self) -> bool {
        matches!(self.welcome.open(), Ok(Welcome { guest: Guest::Bearer { expires, .. }, .. }) if expires <= wall())
    }
}

impl Statement for Welcome {
    const DOMAIN: &'static str = "bocage/v1/tenant-welcome";
}

#[derive(Debug, PartialEq, Eq, Encode, Decode)]
enum Guest {
    #[n(0)]
    Bearer {
        #[n(0)]
        nonce: u64,
        #[n(1)]
        expires: Timestamp,
    },
    #[n(1)]
    Tenant(#[n(0)] TenantId),
}

/// One word of text.
pub fn to_text(prefix: &str, value: &impl Encode<()>) -> String {
    format!("{prefix}{}", BASE64URL_NOPAD.encode(&codec::encode(value)))
}

/// The inverse of [`to_text`]. It ignores the line breaks and quotes that copying adds.
#[must_use]
pub fn from_text<T: for<'b> Decode<'b, ()>>(prefix: &str, text: &str) -> Option<T> {
    let is_padding = |c: char| c.is_whitespace() || "\"'`\u{feff}".contains(c);
    let text = (text.len() <= TEXT_BYTES_MAX).then(|| text.replace(is_padding, ""))?;
    codec::decode("token", &BASE64URL_NOPAD.decode(text.strip_prefix(prefix)?.as_bytes()).ok()?).ok()
}

fn refuse(why: impl std::fmt::Display) -> Refusal {
    Refusal::definite(Code::Unauthorised, format!("{why}: ask a hoster for an invite, then run bocage login INVITE"))
}

fn void(why: &dyn std::fmt::Display) -> Refusal {
    refuse(format!("your invite is not valid here ({why})"))
}

impl Public {
    /// Also returns its clauses, and its notice period in milliseconds.
    pub(crate) async fn invite(
        &self,
        lifetime: Duration,
        trial: Option<Trial>,
    ) -> Result<(Access, Clauses, u64), Refusal> {
        if lifetime.is_zero() || lifetime > INVITE_LIFETIME_MAX {
            return Err(Refusal::definite(Code::Invalid, "an invite must expire within 90 days"));
        }
        let nonce = getrandom::u64().expect("the operating system gives randomness");
        let (folder, mut secret) = (self.host.folder.clone(), [0; 32]);
        getrandom::fill(&mut secret).expect("the operating system gives randomness");
        let settings = blocking(move || Hosting::read(&folder)).await;
        let Hosting { billing, mut clauses, .. } =
            settings.map_err(|error| Refusal::definite(Code::Invalid, error.to_string()))?;
        clauses.trial = trial;
        let invitation =
            Invitation { key: Keypair::from_secret(&secret).public(), notice: billing.notice, issued: wall() };
        let invitation = clauses.seal(&self.own_identity().await?, &invitation);
        let access =
            self.welcome(Guest::Bearer { nonce, expires: wall() + lifetime }, Some(invitation.clone())).await?;
        Ok((Access { billing: Some((invitation, secret.into())), ..access }, clauses, millis(billing.notice)))
    }

    /// Its first tenant may use an invite again.
    pub(crate) async fn redeem(&self, invite: Pass, tenant: TenantId) -> Result<Access, Refusal> {
        match self.use_up(&invite, tenant).await? {
            Some(WITHDRAWN) => Err(refuse("this invite was withdrawn")),
            Some(_) => Err(refuse("this invite was already used by another tenant")),
            None => self.welcome(Guest::Tenant(tenant), invite.welcome.open().ok().and_then(|it| it.invitation)).await,
        }
    }

    /// `None` for a pass of another mesh, which a control port may be sent.
    pub(crate) fn invitation_in(&self, pass: &Pass) -> Option<Signed<Invitation>> {
        pass.certificate.open().ok().filter(|it| it.mesh == self.mesh_id)?;
        pass.welcome.open().ok()?.invitation
    }

    /// The pass of an excluded operator's tenant still admits every request that `adds` nothing, such as an export.
    pub(crate) async fn check_pass(&self, pass: Option<Pass>, tenant: TenantId, adds: bool) -> Result<(), Refusal> {
        let Some((Guest::Tenant(guest), issuer)) = pass.map(|pass| self.read_pass(&pass)).transpose()? else {
            return Err(refuse("this endpoint admits only invited tenants"));
        };
        if guest != tenant {
            return Err(refuse("this endpoint admits only invited tenants"));
        }
        let Err(refusal) = self.check_issuer(issuer).await else { return Ok(()) };
        let Reply::Roll(roll) = self.host.apps.ask(Command::Roll).await? else { return Err(refusal) };
        match roll.members.iter().find(|member| member.operator.operator() == issuer && member.excluded.is_some()) {
            Some(_) if !adds => Ok(()),
            Some(member) => Err(refuse(format!("your hoster {:?} was excluded from the mesh", member.operator.name))),
            None => Err(refusal),
        }
    }

    /// One address of each node before any node's second.
    pub(crate) async fn endpoints(&self) -> Vec<Endpoint> {
        let (reports, _) = self.survey_neighbours().await;
        let nth = |n| reports.iter().filter_map(move |(node, it)| Some((*node, it.endpoints.get::<usize>(n)?.clone())));
        nth(0).chain(nth(1)).take(ENDPOINTS_MAX).map(|(node, address)| Endpoint { node, address }).collect()
    }

    pub(super) async fn check_invite(&self, invite: &Pass) -> Result<(), Refusal> {
        match self.verify(invite).await? {
            Guest::Tenant(_) => Err(refuse("invalid invite")),
            Guest::Bearer { .. } if invite.has_expired() => Err(refuse("this invite has expired")),
            Guest::Bearer { .. } => Ok(()),
        }
    }

    async fn welcome(&self, guest: Guest, invitation: Option<Signed<Invitation>>) -> Result<Access, Refusal> {
        let endpoints = self.endpoints().await;
        if endpoints.is_empty() {
            let detail =
                "no reachable node has a public endpoint: set public.addresses and public.https in bocage.toml";
            return Err(Refusal::definite(Code::Conflict, detail));
        }
        let (identity, issued) = (self.own_identity().await?, wall());
        let welcome = identity.seal(&Welcome { issued, guest, invitation });
        let pass = Pass { certificate: identity.signed_certificate().clone(), welcome };
        Ok(Access { mesh: self.mesh_id, zone: self.setup.zone.name.clone(), endpoints, pass, billing: None })
    }

    /// Read again, because the certificate is renewed while the node runs.
    async fn own_identity(&self) -> Result<NodeIdentity, Refusal> {
        let path = self.host.folder.clone();
        let folder = blocking(move || Folder::open(&path, wall())).await;
        Ok(folder.map_err(|error| Refusal::definite(Code::DiskFailed, error.to_string()))?.identity)
    }

    /// A pass outlives its node's certificate, but not a revocation, its operator's key or that one's membership.
    async fn verify(&self, pass: &Pass) -> Result<Guest, Refusal> {
        let (guest, issuer) = self.read_pass(pass)?;
        self.check_issuer(issuer).await.map(|()| guest)
    }

    fn read_pass(&self, Pass { certificate, welcome }: &Pass) -> Result<(Guest, OperatorId), Refusal> {
        let Welcome { issued, guest, .. } = welcome.verify().map_err(|error| void(&error))?.into_inner();
        certificate.verify().map_err(|error| void(&error))?;
        let issuer = NodeCertificate::accept(certificate, self.mesh_id, issued).map_err(|error| void(&error))?;
        if welcome.key() != issuer.node.into() {
            return Err(void(&"another node signed it"));
        }
        self.host.apps.node.keyring().counts(&issuer, certificate.key()).map_err(|error| void(&error))?;
        Ok((guest, issuer.operator_id()))
    }

    async fn check_issuer(&self, issuer: OperatorId) -> Result<(), Refusal> {
        match self.host.apps.ask(Command::AuthoriseOperator(issuer)).await {
            Err(refusal) if refusal.code == Code::Unauthorised => Err(void(&refusal.detail)),
            result => result.map(drop),
        }
    }
}
