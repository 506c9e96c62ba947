//! Admission of tenants to the public endpoints.
//!
//! A hoster's node signs an invite, and any endpoint exchanges it for a pass in one tenant's name. Both carry their
//! node's certificate, so every endpoint can check them while that node is down.

use std::time::Duration;

use bocage_api::access::{Guest, Welcome};
use bocage_protocol::{
    cell::billing::{Clauses, Invitation, Trial},
    command::{Command, Reply},
    id::{OperatorId, TenantId},
    identity::{Keypair, NodeCertificate, NodeIdentity, Signed},
    refusal::{Code, Refusal},
    time::millis,
};
use bocage_task::blocking;

use super::Public;
use crate::settings::{Folder, Hosting, wall};

pub use bocage_api::access::{Access, ENDPOINTS_MAX, Endpoint, Pass, from_text, to_text};

/// The longest life of an invite, and how long its use is remembered.
pub const INVITE_LIFETIME_MAX: Duration = Duration::from_hours(90 * 24);
/// The user of a withdrawn invite. No key has this id.
pub(crate) const WITHDRAWN: TenantId = TenantId([0; 32]);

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
        Ok((access.with_billing(invitation, secret), clauses, millis(billing.notice)))
    }

    /// Its first tenant may use an invite again.
    pub(crate) async fn redeem(&self, invite: Pass, tenant: TenantId) -> Result<Access, Refusal> {
        match self.use_up(&invite, tenant).await? {
            Some(WITHDRAWN) => Err(refuse("this invite was withdrawn")),
            Some(_) => Err(refuse("this invite was already used by another tenant")),
            None => {
                self.welcome(Guest::Tenant(tenant), invite.welcome().open().ok().and_then(|it| it.invitation)).await
            }
        }
    }

    /// `None` for a pass of another mesh, which a control port may be sent.
    pub(crate) fn invitation_in(&self, pass: &Pass) -> Option<Signed<Invitation>> {
        pass.certificate().open().ok().filter(|it| it.mesh == self.mesh_id)?;
        pass.welcome().open().ok()?.invitation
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
        let pass = Pass::new(identity.signed_certificate().clone(), welcome);
        Ok(Access::new(self.mesh_id, self.setup.zone.name.clone(), endpoints, pass))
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

    fn read_pass(&self, pass: &Pass) -> Result<(Guest, OperatorId), Refusal> {
        let (certificate, welcome) = (pass.certificate(), pass.welcome());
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
