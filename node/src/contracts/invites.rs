//! The register of the invites that this node has issued.

use std::{path::PathBuf, time::Duration};

use bocage_protocol::{
    cell::billing::{Clauses, Invitation, Trial},
    id::{ContentHash, TenantId},
    identity::Signed,
    refusal::{Code, Refusal},
};
use bocage_task::internal::Interval;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::Contracts;
use crate::{
    billing::{on_disk, read_all, write_json},
    public::invites::{Access, INVITE_LIFETIME_MAX, Pass, WITHDRAWN, from_text, to_text},
    settings::wall,
};

pub(super) const DIRECTORY: &str = "billing/invites";
/// How often the endpoints are asked about logins that this node missed.
const ASK_EVERY: Duration = Duration::from_mins(1);

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct IssuedInvite {
    #[schema(value_type = String)]
    pub id: ContentHash,
    pub issued_ms: u64,
    pub expires_ms: u64,
    /// The time from a notice to a suspension.
    pub notice_ms: u64,
    #[schema(value_type = Object)]
    pub clauses: Clauses,
    /// Null until it is used.
    #[schema(value_type = Option<String>)]
    pub tenant_id: Option<TenantId>,
    pub withdrawn: bool,
}

#[derive(Clone, Serialize, Deserialize)]
struct Entry {
    version: u32,
    invite: IssuedInvite,
    /// For a withdrawal. It lacks the secret with which a tenant accepts the contract.
    pass: String,
}

impl Contracts {
    pub(crate) async fn invite(
        &self,
        lifetime: Duration,
        trial: Option<Trial>,
    ) -> Result<(ContentHash, Access), Refusal> {
        let (access, clauses, notice_ms) = self.public.invite(lifetime, trial).await?;
        let (id, issued_ms, expires_ms) = (access.pass.id(), wall().0, (wall() + lifetime).0);
        let invite = IssuedInvite { id, issued_ms, expires_ms, notice_ms, clauses, tenant_id: None, withdrawn: false };
        self.save(Entry { version: 1, invite, pass: to_text("", &access.pass) }).await?;
        Ok((id, access))
    }

    pub(crate) async fn withdraw(&self, invite: ContentHash) -> Result<(), Refusal> {
        let pass = from_text::<Pass>("", &self.entry(invite).await?.pass);
        self.public
            .withdraw(&pass.ok_or_else(|| Refusal::definite(Code::DiskFailed, "the invite's file is damaged"))?)
            .await
    }

    pub(crate) async fn tenant_of(&self, invite: ContentHash) -> Result<Option<TenantId>, Refusal> {
        Ok(self.with_use(self.entry(invite).await?).await?.tenant_id)
    }

    /// The invite that carries this invitation.
    pub(super) async fn registered(&self, invitation: &Signed<Invitation>) -> Result<Option<Pass>, Refusal> {
        let directory = self.host.folder.join(DIRECTORY);
        let all: Vec<Entry> = on_disk(move || read_all(&directory)).await?;
        let mut passes = all.iter().filter_map(|it| from_text("", &it.pass));
        Ok(passes.find(|pass| self.public.invitation_in(pass).is_some_and(|it| it.hash() == invitation.hash())))
    }

    /// Returns the invite's user, which is `tenant` if it was still open.
    pub(super) async fn claim(&self, invite: &Pass, tenant: TenantId) -> Result<TenantId, Refusal> {
        self.public.fetch_uses(&[invite.id()]).await;
        match self.with_use(self.entry(invite.id()).await?).await? {
            IssuedInvite { withdrawn: true, .. } => Ok(WITHDRAWN),
            IssuedInvite { tenant_id: Some(user), .. } => Ok(user),
            _ => Ok(self.public.use_up(invite, tenant).await?.unwrap_or(tenant)),
        }
    }

    /// Oldest first.
    pub(crate) async fn invites(&self) -> Result<Vec<IssuedInvite>, Refusal> {
        let (directory, mut all) = (self.host.folder.join(DIRECTORY), Vec::new());
        for entry in on_disk(move || read_all(&directory)).await? {
            all.push(self.with_use(entry).await?);
        }
        all.sort_by_key(|it| it.issued_ms);
        Ok(all)
    }

    pub(super) async fn follow_invites(&self) {
        let round = || async {
            let all = self.invites().await.inspect_err(|error| tracing::warn!(%error, "cannot read the invites"));
            // After that no endpoint remembers a use.
            let oldest = (wall() - INVITE_LIFETIME_MAX).0;
            let open =
                all.iter().flatten().filter(|it| it.tenant_id.is_none() && !it.withdrawn && it.expires_ms > oldest);
            let open: Vec<_> = open.map(|it| it.id).collect();
            self.public.fetch_uses(&open).await;
        };
        Interval::every(ASK_EVERY).after(super::LOOK_EVERY).run(round).await;
    }

    /// Copies the endpoint's record of its use, which expires, into the register.
    async fn with_use(&self, mut entry: Entry) -> Result<IssuedInvite, Refusal> {
        let invite = &mut entry.invite;
        if invite.tenant_id.is_none()
            && !invite.withdrawn
            && let Some(user) = self.public.user_of(invite.id).await
        {
            (invite.tenant_id, invite.withdrawn) = ((user != WITHDRAWN).then_some(user), user == WITHDRAWN);
            self.save(entry.clone()).await?;
        }
        if let Some(tenant) = entry.invite.tenant_id {
            let mut used = bocage_task::lock(&self.used);
            if used.get(&tenant).is_none_or(|it| it.issued_ms < entry.invite.issued_ms) {
                used.insert(tenant, entry.invite.clone());
            }
        }
        Ok(entry.invite)
    }

    async fn entry(&self, invite: ContentHash) -> Result<Entry, Refusal> {
        let path = self.invite_path(invite);
        let read = tokio::fs::read(&path).await.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        read.map_err(|error| match error.kind() {
            std::io::ErrorKind::NotFound => Refusal::definite(Code::NotFound, "this node did not issue that invite"),
            _ => Refusal::definite(Code::DiskFailed, format!("cannot read {}: {error}", path.display())),
        })
    }

    async fn save(&self, entry: Entry) -> Result<(), Refusal> {
        let path = self.invite_path(entry.invite.id);
        on_disk(move || write_json(path, &entry)).await
    }

    fn invite_path(&self, invite: ContentHash) -> PathBuf {
        self.host.folder.join(format!("{DIRECTORY}/{invite}.json"))
    }
}
