//! Reads secrets that were sealed to an earlier key of the tenant, even if that key is lost.
//!
//! The app's members hold the data key, and any one of them reseals a copy for the key that signs the request.

use bocage_api::sealing::{self, reseal};
use bocage_protocol::{cell::Secrets, codec, id::CellId};
use futures::{StreamExt as _, stream::FuturesUnordered};
use http::Method;

use crate::{
    control::{self, Control, hosts},
    failure::{Exit, Failure},
    old_nodes::explain_old_node,
    say, status,
    tenant::Tenant,
};

/// The same secrets, for the tenant's present key. If that fails they are returned as they are, with a warning.
pub async fn for_present_key(control: &Control, tenant: &Tenant, cell: CellId, secrets: Secrets) -> Secrets {
    let present = &tenant.key.keys;
    if tenant.delegation.is_some() || sealing::open_all(&secrets, present).is_ok() {
        return secrets;
    }
    let recipient = sealing::sealing_public(present);
    let by_retired_key = tenant.keypairs().find_map(|keys| reseal(&secrets, &keys, recipient).ok());
    let copy = match by_retired_key {
        Some(copy) => Ok(copy),
        None => Box::pin(from_members(control, tenant, cell, &secrets)).await,
    };
    match copy {
        Ok(copy) => replace_ciphertext(secrets, copy),
        Err(failure) => {
            say::warning(format!("no node has encrypted the secrets for your present key: {}", failure.what));
            secrets
        }
    }
}

/// Asks all members at once, because some may be down, behind or too old.
async fn from_members(control: &Control, tenant: &Tenant, cell: CellId, wanted: &Secrets) -> Result<Secrets, Failure> {
    let status = status::current(control, cell, true).await?.status;
    let recipient = codec::encode(&sealing::sealing_public(&tenant.key.keys)).0;
    let ask = async |node: &str| {
        let path = format!("{}/secrets/reseal", hosts::prefix(cell, node));
        let answer = control.call(Method::POST, &path, recipient.clone()).await.map_err(explain_old_node)?;
        let copy = control::decode(&answer)?;
        if is_copy_of(&copy, wanted) && sealing::open_all(&copy, &tenant.key.keys).is_ok() {
            return Ok(copy);
        }
        Err(Failure::new(Exit::Conflict, "conflict", format!("node {} has other secrets", say::short(node))))
    };
    let members = status.cells.iter().flat_map(|cell| &cell.replicas);
    let mut answers: FuturesUnordered<_> = members.map(|member| ask(&member.node_id)).collect();
    let mut last = Failure::new(Exit::Failed, "unreachable", "the app lists no nodes");
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(copy) => return Ok(copy),
            Err(failure) => last = failure,
        }
    }
    Err(last)
}

/// Decryption checks the values against the digest, so one member cannot substitute others.
fn is_copy_of(copy: &Secrets, wanted: &Secrets) -> bool {
    let digest = |secrets: &Secrets| secrets.custody().map(|custody| custody.digest);
    let names = |secrets: &Secrets| secrets.values.iter().map(|(name, _)| name.clone()).collect::<Vec<_>>();
    copy.key_generation == wanted.key_generation && digest(copy) == digest(wanted) && names(copy) == names(wanted)
}

/// Keeps the original's wraps, among which a capture lists the secrets that are only mounted as files.
fn replace_ciphertext(original: Secrets, copy: Secrets) -> Secrets {
    let custody = copy.custody();
    let secrets = Secrets { wraps: original.wraps, ..copy };
    match custody {
        Some(custody) => secrets.in_custody(&custody),
        None => secrets,
    }
}

#[cfg(test)]
mod tests {
    use bocage_protocol::{id::NodeId, identity::Keypair};

    use super::*;

    #[test]
    fn only_a_copy_of_the_same_values_replaces_the_ciphertext() {
        let [old, new] = [1, 2].map(|byte| Keypair::from_secret(&[byte; 32]));
        let values = |value: &str| vec![("TOKEN".to_owned(), value.as_bytes().to_vec())];
        let copy_of = |secrets: &Secrets| reseal(secrets, &old, sealing::sealing_public(&new)).unwrap();
        let mut original = sealing::seal_all(3, &old, &[], &values("right"));
        original.wraps.push((NodeId([0xff; 32]), "file secrets".into()));
        let copy = copy_of(&original);
        assert!(is_copy_of(&copy, &original));
        assert!(!is_copy_of(&copy_of(&sealing::seal_all(3, &old, &[], &values("other"))), &original));
        assert!(!is_copy_of(&Secrets { key_generation: 2, ..copy.clone() }, &original));
        assert!(!is_copy_of(&Secrets { values: Vec::new(), ..copy.clone() }, &original));

        let replaced = replace_ciphertext(original.clone(), copy);
        assert_eq!(sealing::open_all(&replaced, &new).unwrap(), values("right"));
        assert!(sealing::open_all(&replaced, &old).is_err());
        assert!(replaced.wraps.contains(&original.wraps[1]));
    }
}
