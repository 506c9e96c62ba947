//! For Bocage's own crates. These items are outside the promise of compatibility.
use bocage_task::internal::agreed::Reading;

pub use crate::syncs::SyncTotals;
use crate::{Client, Export, GroupId, Guard, Result, socket::Call};

/// The groups of one tenant get one share of a node's disk and links between them.
pub fn set_tenant(guard: &mut Guard, tenant: [u8; 32]) {
    guard.tenant = Some(tenant);
}

/// While a member has paused, the log may use all of the group's room, so that the member needs no new copy.
pub fn set_paused_member(guard: &mut Guard, has_paused_member: bool) {
    guard.has_paused_member = has_paused_member.then_some(true);
}

/// Whether a new replica has yet to get the history from before it joined.
pub async fn is_fetching_history(client: &Client, group: GroupId) -> Result<bool> {
    client.call(Call::IsFetchingHistory(group)).await
}

/// What each group has appended to its log since the service started.
pub async fn written_bytes(client: &Client) -> Result<Vec<(GroupId, u64)>> {
    client.call(Call::WrittenBytes).await
}

/// How often and how long each group's writer has waited for a commit.
pub async fn sync_totals(client: &Client) -> Result<Vec<(GroupId, SyncTotals)>> {
    client.call(Call::SyncTotals).await
}

/// The service has no network, so it learns from its daemon whether the machine's clock is right.
pub async fn confirm_time(client: &Client, Reading { time_ms, is_majority }: Reading) -> Result<()> {
    client.call(Call::PeersTime { time_ms, is_majority }).await
}

/// A tar archive of the last deleted volume of this name.
pub async fn export_deleted(client: &Client, group: GroupId, volume: &str) -> Result<Export> {
    client.download(Call::ExportDeleted(group, volume.into())).await
}

#[cfg(test)]
mod tests {
    use bocage_membership::identity::Keypair;

    use super::*;
    use crate::codec::{decode, encode};

    #[test]
    fn a_guard_without_a_tenant_has_the_six_fields_of_the_last_release() {
        let mut guard = Guard::new(&Keypair::from_secret(&[1; 32]));
        let (stored, mut sent) = (encode(&guard), serde_json::to_value(&guard).unwrap());
        assert_eq!(minicbor::Decoder::new(&stored).array().unwrap(), Some(6));
        assert_eq!(decode::<Guard>(&stored).unwrap(), guard);
        sent.as_object_mut().unwrap().remove("tenant").unwrap();
        assert_eq!(serde_json::from_value::<Guard>(sent).unwrap(), guard);
        set_tenant(&mut guard, [2; 32]);
        assert_eq!(decode::<Guard>(&encode(&guard)).unwrap(), guard);
    }
}
