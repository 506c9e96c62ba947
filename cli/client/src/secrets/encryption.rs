//! Encrypts an app's secrets for its nodes and its tenant.

use bocage_api::{app::Sealed, sealing};
use bocage_protocol::{
    cell::{Secrets, TenantAction, rollout::Intent},
    codec,
    id::{CellId, NodeId},
    identity::PublicKey,
};

use crate::{
    control::Control,
    failure::{Exit, Failure},
    secrets::Updated,
    tenant::Tenant,
};

/// All secrets of an app have at most so many bytes.
pub const SECRET_BYTES_MAX: u64 = 64 << 10;

/// An app's secrets as they are now, and who holds them.
pub async fn sealed(control: &Control, cell: CellId) -> Result<Sealed, Failure> {
    control.get(&format!("/v1/cells/{cell}/secrets")).await
}

/// Replaces the secrets in `sealed` with these, under a new data key for the app's present nodes.
pub async fn seal(
    control: &Control,
    tenant: &Tenant,
    cell: CellId,
    sealed: &Sealed,
    values: &[(String, Vec<u8>)],
    intent: Intent,
) -> Result<Updated, Failure> {
    let secrets = encrypt(tenant, sealed, values)?;
    let generation = secrets.key_generation;
    let applied = control.submit(cell, &tenant.change(Some(cell), TenantAction::Secrets(secrets), intent)).await?;
    Ok(Updated { applied, holders: holders(sealed).len(), generation })
}

pub fn encrypt(tenant: &Tenant, sealed: &Sealed, values: &[(String, Vec<u8>)]) -> Result<Secrets, Failure> {
    let holders = holders(sealed);
    if holders.is_empty() {
        let what = "this node has no encryption key for any of the app's nodes yet";
        return Err(Failure::new(Exit::Failed, "no-holders", what).next("retry in a few seconds"));
    }
    let generation = before(sealed)?.key_generation + 1;
    let secrets = sealing::seal_all(generation, &tenant.key.keys, &holders, values);
    let size: usize = secrets.values.iter().map(|(name, value)| name.len() + value.len()).sum();
    if size as u64 > SECRET_BYTES_MAX {
        let what = format!("the app's secrets would take {size} bytes encrypted, but the limit is {SECRET_BYTES_MAX}");
        return Err(Failure::new(Exit::Usage, "too-large", what)
            .next("shorten the values, or delete unused secrets: bocage secrets unset APP NAME"));
    }
    Ok(secrets)
}

pub fn before(sealed: &Sealed) -> Result<Secrets, Failure> {
    let unreadable =
        |why: String| Failure::new(Exit::Failed, "other-version", format!("cannot parse the node's response: {why}"));
    let bytes =
        data_encoding::BASE64.decode(sealed.secrets.as_bytes()).map_err(|error| unreadable(error.to_string()))?;
    codec::decode("secrets", &bytes).map_err(|error| unreadable(error.to_string()))
}

/// Nodes with the keys that secrets are sealed to: `node:key`, both in the alphabet of ids.
pub fn holders(sealed: &Sealed) -> Vec<(NodeId, PublicKey)> {
    let holder = |text: &String| {
        let (node, key) = text.split_once(':')?;
        Some((node.parse().ok()?, PublicKey(key.parse::<NodeId>().ok()?.0)))
    };
    sealed.holders.iter().filter_map(holder).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holders_without_a_known_key_are_left_out() {
        let node = NodeId([1; 32]);
        let key = NodeId([2; 32]);
        let sealed = Sealed { secrets: String::new(), holders: vec![format!("{node}:{key}"), node.to_string()] };
        assert_eq!(holders(&sealed), [(node, PublicKey([2; 32]))]);
    }
}
