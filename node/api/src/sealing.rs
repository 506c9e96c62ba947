//! Secrets on their way: sealed to a public key, so that only its owner reads them (X25519 and XSalsa20-Poly1305, by the
//! `crypto_box` library). The machine carries the sealed bytes and never sees inside.
//!
//! An app has one *data key*, itself a pair: values are sealed to its public half, its secret half is wrapped for the
//! tenant and for each node that has a vote, copy or lease. One of these wraps it for whoever comes later, and gives the values
//! another one when somebody left; the machine says when. A host can read what it runs; who else is kept out, and how far,
//! stands in `docs/security.md`.
use bocage_protocol::{
    cell::{Custody, Secrets, Wrapping},
    codec::Blob,
    id::NodeId,
    identity::{Keypair, PublicKey},
    io::Seal,
};
use crypto_box::{SecretKey, aead::OsRng};

/// Sealed bytes do not open with this key, or were changed.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("these secrets are not encrypted for this key")]
pub struct NotForUs;

/// The pair that secrets are sealed to, derived from a signing key so that there is one file to keep.
#[must_use]
pub fn sealing_key(keys: &Keypair) -> SecretKey {
    SecretKey::from(blake3::derive_key("bocage 2026-11 sealing key", &keys.secret()))
}

/// Its public half, as certificates carry it.
#[must_use]
pub fn sealing_public(keys: &Keypair) -> PublicKey {
    PublicKey(*sealing_key(keys).public_key().as_bytes())
}

/// Seals bytes to a public key.
///
/// # Panics
/// Never for fewer than 2³⁸ bytes.
#[must_use]
pub fn seal(to: PublicKey, bytes: &[u8]) -> Blob {
    let to = crypto_box::PublicKey::from(to.0);
    to.seal(&mut OsRng, bytes).expect("a message shorter than the cipher's bound seals").into()
}

/// Opens bytes that were sealed to `key`.
///
/// # Errors
/// When they were not, or were changed.
pub fn open(key: &SecretKey, sealed: &[u8]) -> Result<Vec<u8>, NotForUs> {
    key.unseal(sealed).map_err(|_| NotForUs)
}

/// Secrets under a new data key, for the tenant and each of `holders`.
#[must_use]
pub fn seal_all(
    generation: u64,
    tenant: &Keypair,
    holders: &[(NodeId, PublicKey)],
    values: &[(String, Vec<u8>)],
) -> Secrets {
    let data_key = SecretKey::generate(&mut OsRng);
    let public = PublicKey(*data_key.public_key().as_bytes());
    // A key of its own use, as random as any.
    let pepper = SecretKey::generate(&mut OsRng).to_bytes();
    let custody = Custody {
        tenant: sealing_public(tenant),
        digest: digest(&pepper, values),
        pepper: seal(public, &pepper),
        rotated: 0,
    };
    let secrets = Secrets {
        key_generation: generation,
        wraps: wraps(holders, &data_key),
        own: seal(custody.tenant, &data_key.to_bytes()),
        values: values.iter().map(|(name, value)| (name.clone(), seal(public, value))).collect(),
    };
    secrets.in_custody(&custody)
}

/// What a holder does for others: wraps the data key that there is, or gives the same values another one.
///
/// # Errors
/// As [`open_all`].
pub fn care(seal_for: &Seal, keys: &Keypair) -> Result<Wrapping, NotForUs> {
    let Seal { secrets, care, .. } = seal_for;
    let data_key = data_key(secrets, keys)?;
    // Whoever spread what does not open would make it worse.
    let values = open_with(secrets, &data_key)?;
    let Some(custody) = secrets.custody().filter(|_| care.rotate) else {
        return Ok(Wrapping::Wraps(wraps(&care.holders, &data_key)));
    };
    let pepper = open(&data_key, &custody.pepper)?;
    let data_key = SecretKey::generate(&mut OsRng);
    let public = PublicKey(*data_key.public_key().as_bytes());
    Ok(Wrapping::Rotated {
        wraps: wraps(&care.holders, &data_key),
        own: seal(custody.tenant, &data_key.to_bytes()),
        pepper: seal(public, &pepper),
        values: values.iter().map(|(_, value)| seal(public, value)).collect(),
    })
}

/// The same values under a new data key that only `recipient` gets, for a tenant whose key has changed.
#[doc(hidden)]
pub fn reseal(secrets: &Secrets, keys: &Keypair, recipient: PublicKey) -> Result<Secrets, NotForUs> {
    let old_key = data_key(secrets, keys)?;
    let values = open_with(secrets, &old_key)?;
    let new_key = SecretKey::generate(&mut OsRng);
    let public = PublicKey(*new_key.public_key().as_bytes());
    let copy = Secrets {
        key_generation: secrets.key_generation,
        wraps: Vec::new(),
        own: seal(recipient, &new_key.to_bytes()),
        values: values.iter().map(|(name, value)| (name.clone(), seal(public, value))).collect(),
    };
    let Some(custody) = secrets.custody() else { return Ok(copy) };
    let pepper = seal(public, &open(&old_key, &custody.pepper)?);
    Ok(copy.in_custody(&Custody { tenant: recipient, pepper, ..custody }))
}

/// The values, for a node that holds a wrap or for the tenant.
///
/// # Errors
/// When there is no wrap for these keys, something was changed, or the values are not those that the tenant set.
pub fn open_all(secrets: &Secrets, keys: &Keypair) -> Result<Vec<(String, Vec<u8>)>, NotForUs> {
    if secrets.values.is_empty() {
        return Ok(Vec::new());
    }
    open_with(secrets, &data_key(secrets, keys)?)
}

fn wraps(holders: &[(NodeId, PublicKey)], data_key: &SecretKey) -> Vec<(NodeId, Blob)> {
    holders.iter().map(|(node, to)| (*node, seal(*to, &data_key.to_bytes()))).collect()
}

fn data_key(secrets: &Secrets, keys: &Keypair) -> Result<SecretKey, NotForUs> {
    let mine = secrets.wraps.iter().filter(|(node, _)| *node == keys.node()).map(|(_, wrap)| wrap);
    let key = sealing_key(keys);
    let opened = mine.chain([&secrets.own]).find_map(|wrap| open(&key, wrap).ok()).ok_or(NotForUs)?;
    Ok(SecretKey::from(<[u8; 32]>::try_from(opened).map_err(|_| NotForUs)?))
}

fn open_with(secrets: &Secrets, data_key: &SecretKey) -> Result<Vec<(String, Vec<u8>)>, NotForUs> {
    let opened = secrets.values.iter().map(|(name, sealed)| Ok((name.clone(), open(data_key, sealed)?)));
    let values = opened.collect::<Result<Vec<_>, NotForUs>>()?;
    if let Some(custody) = secrets.custody() {
        let pepper = <[u8; 32]>::try_from(open(data_key, &custody.pepper)?).map_err(|_| NotForUs)?;
        if digest(&pepper, &values) != custody.digest {
            return Err(NotForUs);
        }
    }
    Ok(values)
}

/// See [`Custody::digest`]: the hash, keyed by the pepper, of names and values in their order, each after its length.
fn digest(pepper: &[u8; 32], values: &[(String, Vec<u8>)]) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new_keyed(pepper);
    for part in values.iter().flat_map(|(name, value)| [name.as_bytes(), value]) {
        hasher.update(&(part.len() as u64).to_be_bytes());
        hasher.update(part);
    }
    *hasher.finalize().as_bytes()
}

#[cfg(test)]
mod tests {
    use bocage_protocol::{cell::Care, id::CellId};

    use super::*;

    #[test]
    fn tenant_and_holder_read_the_secrets_and_nobody_else_does() {
        let [tenant, holder, other] = [1, 2, 3].map(|byte| Keypair::from_secret(&[byte; 32]));
        let values = vec![("TOKEN".to_owned(), b"s3cret".to_vec())];
        let secrets = seal_all(1, &tenant, &[(holder.node(), sealing_public(&holder))], &values);
        assert_eq!(open_all(&secrets, &tenant).unwrap(), values);
        assert_eq!(open_all(&secrets, &holder).unwrap(), values);
        assert_eq!(open_all(&secrets, &other), Err(NotForUs));
    }

    #[test]
    fn a_resealed_copy_opens_only_for_its_recipient_and_reveals_no_stored_data_key() {
        let [lost, holder, new] = [1, 2, 3].map(|byte| Keypair::from_secret(&[byte; 32]));
        let values = vec![("TOKEN".to_owned(), b"s3cret".to_vec())];
        let current = seal_all(4, &lost, &[(holder.node(), sealing_public(&holder))], &values);
        let without_custody = Secrets { wraps: current.wraps[..1].to_vec(), ..current.clone() };
        for stored in [current, without_custody] {
            let copy = reseal(&stored, &holder, sealing_public(&new)).unwrap();
            assert_eq!((open_all(&copy, &new).unwrap(), copy.key_generation), (values.clone(), 4));
            assert_eq!([&lost, &holder].map(|keys| open_all(&copy, keys)), [Err(NotForUs), Err(NotForUs)]);
            assert_eq!(open_all(&Secrets { own: copy.own, ..stored.clone() }, &new), Err(NotForUs));
            assert_eq!(reseal(&stored, &new, sealing_public(&new)), Err(NotForUs));
        }
    }

    #[test]
    fn a_holder_lets_others_in_and_keeps_those_who_left_out_and_cannot_change_a_value() {
        let [tenant, leaves, stays, comes] = [1, 2, 3, 4].map(|byte| Keypair::from_secret(&[byte; 32]));
        let to = |keys: &Keypair| (keys.node(), sealing_public(keys));
        let values = vec![("TOKEN".to_owned(), b"s3cret".to_vec()), ("EMPTY".to_owned(), Vec::new())];
        let before = seal_all(1, &tenant, &[to(&leaves), to(&stays)], &values);
        let order = |secrets: &Secrets, rotate, holders: &[&Keypair]| Seal {
            cell: CellId::default(),
            secrets: secrets.clone(),
            care: Care { rotate, holders: holders.iter().map(|keys| to(keys)).collect() },
        };

        let Wrapping::Wraps(more) = care(&order(&before, false, &[&comes]), &stays).unwrap() else { panic!() };
        let wrapped = Secrets { wraps: [before.wraps.clone(), more].concat(), ..before.clone() };
        assert_eq!(open_all(&wrapped, &comes).unwrap(), values);
        assert_eq!(care(&order(&before, false, &[&comes]), &comes), Err(NotForUs), "it cannot help itself");

        let new = care(&order(&wrapped, true, &[&stays, &comes]), &stays).unwrap();
        let Wrapping::Rotated { wraps, own, pepper, values: sealed } = new else { panic!() };
        let custody = Custody { pepper, rotated: 1, ..before.custody().unwrap() };
        let names = before.values.iter().map(|(name, _)| name.clone());
        let after = Secrets { wraps, own, values: names.zip(sealed).collect(), key_generation: 1 }.in_custody(&custody);
        for reads in [&tenant, &stays, &comes] {
            assert_eq!(open_all(&after, reads).unwrap(), values);
        }
        let lengths = |secrets: &Secrets| secrets.values.iter().map(|(_, value)| value.len()).collect::<Vec<_>>();
        assert_eq!(lengths(&after), lengths(&before), "replicas ask for it");
        let old_key = Secrets { wraps: before.wraps.clone(), ..after.clone() };
        assert_eq!(open_all(&old_key, &leaves), Err(NotForUs), "the key that it knows");

        let data_key = data_key(&after, &stays).unwrap();
        let mut forged = after;
        forged.values[0].1 = seal(PublicKey(*data_key.public_key().as_bytes()), b"forged");
        assert_eq!(open_all(&forged, &comes), Err(NotForUs), "the tenant never said so");
    }
}
