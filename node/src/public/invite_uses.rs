//! Which tenant has used each invite. Every endpoint keeps its own record, and compares it with the others' at a login.

use std::{fs, io, os::unix::fs::DirBuilderExt as _, path::Path, sync::Mutex};

use bocage_protocol::{
    id::{ContentHash, NodeId, TenantId},
    refusal::{Code, Refusal},
};
use bocage_task::{blocking, lock};
use futures::future::join_all;

use super::{
    Public,
    invites::{INVITE_LIFETIME_MAX, Pass, WITHDRAWN},
    survey::Call,
};
use crate::durable;

/// Used invites that one node remembers. At the limit it redeems no more.
const REDEEMED_MAX: usize = 100_000;
/// Invites that one call asks about.
const ASKED_MAX: usize = 512;

impl Public {
    /// Uses an invite up at its issuer, here and at the other reachable endpoints. Returns another user, if it had one.
    pub(crate) async fn use_up(&self, invite: &Pass, tenant: TenantId) -> Result<Option<TenantId>, Refusal> {
        self.check_invite(invite).await?;
        let (issuer, call) = (invite.issuer(), Call::Redeem(invite.clone(), tenant));
        self.fetch_uses(&[invite.id()]).await;
        // The issuer decides between concurrent logins.
        let mut first = self.user_of(invite.id()).await;
        if issuer != self.host.apps.me && first.is_none_or(|it| it == tenant) {
            self.host.link_to(issuer).await;
            first = self.call(issuer, &call).await;
        }
        let first = first.unwrap_or(tenant);
        let mut users = vec![first, self.record_use(invite.id(), first).await?];
        if users == [tenant; 2] {
            let calls: Vec<_> =
                self.other_endpoints().await.into_iter().map(|it| self.call::<TenantId>(it, &call)).collect();
            users.extend(join_all(calls).await.into_iter().flatten());
        }
        Ok(users.into_iter().find(|it| *it != tenant))
    }

    /// It is a use by a tenant that cannot exist, which older endpoints honour too.
    pub(crate) async fn withdraw(&self, invite: &Pass) -> Result<(), Refusal> {
        let user = if invite.has_expired() {
            Some(self.record_use(invite.id(), WITHDRAWN).await?).filter(|it| *it != WITHDRAWN)
        } else {
            self.use_up(invite, WITHDRAWN).await?
        };
        let used =
            |tenant: TenantId| format!("tenant {} has already used this invite: suspend that tenant", tenant.short());
        user.map_or(Ok(()), |tenant| Err(Refusal::definite(Code::Conflict, used(tenant))))
    }

    /// Copies what the other endpoints have recorded about these invites.
    pub(crate) async fn fetch_uses(&self, invites: &[ContentHash]) {
        for asked in invites.chunks(ASKED_MAX) {
            let call = Call::Uses(asked.to_vec());
            let calls: Vec<_> = self
                .other_endpoints()
                .await
                .into_iter()
                .map(|it| self.call::<Vec<Option<TenantId>>>(it, &call))
                .collect();
            let answers = join_all(calls).await.into_iter().flatten();
            let uses: Vec<_> =
                answers.flat_map(|users| asked.iter().zip(users)).filter_map(|(id, user)| Some((*id, user?))).collect();
            for (invite, user) in uses {
                let _ = self.record_use(invite, user).await;
            }
        }
    }

    pub(super) async fn users_of(&self, invites: Vec<ContentHash>) -> Vec<Option<TenantId>> {
        let directory = self.host.folder.join("invites");
        let user =
            move |invite: &ContentHash| fs::read_to_string(directory.join(invite.to_string())).ok()?.parse().ok();
        blocking(move || invites.iter().take(ASKED_MAX).map(user).collect()).await
    }

    pub(crate) async fn user_of(&self, invite: ContentHash) -> Option<TenantId> {
        self.users_of(vec![invite]).await.pop()?
    }

    /// Returns the tenant that used the invite first.
    pub(super) async fn record_use(&self, invite: ContentHash, tenant: TenantId) -> Result<TenantId, Refusal> {
        let directory = self.host.folder.join("invites");
        let first = blocking(move || first_use(&directory, invite, tenant)).await;
        first.map_err(|error| Refusal::definite(Code::DiskFailed, format!("cannot record the invite's use: {error}")))
    }

    async fn other_endpoints(&self) -> Vec<NodeId> {
        self.survey_neighbours()
            .await
            .0
            .iter()
            .map(|(node, _)| *node)
            .filter(|node| *node != self.host.apps.me)
            .collect()
    }
}

/// Each used invite is a file that names its tenant.
fn first_use(directory: &Path, invite: ContentHash, tenant: TenantId) -> io::Result<TenantId> {
    static WRITING: Mutex<()> = Mutex::new(());
    let _writing = lock(&WRITING);
    let path = directory.join(invite.to_string());
    if path.try_exists()? {
        return fs::read_to_string(path)?.parse().map_err(io::Error::other);
    }
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let mut kept = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if bocage_task::internal::agreed::age(entry.metadata()?.modified()?) > INVITE_LIFETIME_MAX {
            fs::remove_file(entry.path())?;
        } else {
            kept += 1;
        }
    }
    if kept >= REDEEMED_MAX {
        return Err(io::ErrorKind::QuotaExceeded.into());
    }
    durable::write(&path, tenant.to_string()).map(|()| tenant)
}
