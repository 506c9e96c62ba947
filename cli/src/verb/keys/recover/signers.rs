//! The key histories that a recovery signs: drafts to be admitted with, and the one that it publishes.

use bocage_client::failure::{Exit, Failure};
use bocage_protocol::{
    identity::{Endorsed, Keypair, Lineage},
    time::Timestamp,
};

/// Drafts of a recovery among which the one with the lowest hash is chosen.
const DRAFTS: u64 = 1 << 14;

/// Makes `new` the key, and undoes what followed the last recovery.
pub(super) fn recover(lineage: &Lineage, by: &[&Keypair], new: &Keypair, now: Timestamp) -> Result<Lineage, Failure> {
    lineage.recover(last_recovery(lineage), by, new, now).map_err(|error| {
        let needed = lineage.genesis.threshold;
        Failure::new(Exit::Unauthorised, "recovery", format!("cannot recover the key: {error}"))
            .next(format!("pass {needed} of the owner's recovery keys, each with --recovery FILE"))
    })
}

/// A draft that a node admits although it knows an earlier recovery that this machine does not.
///
/// Of two recoveries with one serial the lower hash wins, and the time in the statement is free to choose. This draft
/// only signs the request for the node's history, and is never published.
pub(super) fn outranking(lineage: &Lineage, by: &[&Keypair], new: &Keypair, now: Timestamp) -> Option<Lineage> {
    let statement = lineage.next(last_recovery(lineage), new.public(), now).ok()?;
    let hash = |made: &Timestamp| {
        let mut statement = statement.clone();
        statement.made = *made;
        Endorsed::draft(&statement).hash()
    };
    let made = (0..DRAFTS).map(|back| Timestamp(now.0.saturating_sub(back))).min_by_key(hash)?;
    recover(lineage, by, new, made).ok()
}

/// As [`recover`], unless an interrupted command has already published the recovery to `new`.
pub(super) fn conclude(known: &Lineage, by: &[&Keypair], new: &Keypair, now: Timestamp) -> Result<Lineage, Failure> {
    let has_new_key = known.descent().is_ok_and(|descent| descent.key() == new.public());
    if has_new_key && last_recovery(known) == known.successions.len() {
        return Ok(known.clone());
    }
    recover(known, by, new, now)
}

fn last_recovery(lineage: &Lineage) -> usize {
    lineage.descent().map_or(0, |descent| descent.last_recovery())
}

#[cfg(test)]
mod tests {
    use bocage_protocol::identity::{Genesis, Party, Standing};

    use super::*;

    const NOW: Timestamp = Timestamp(1_000_000);

    fn key(number: u8) -> Keypair {
        Keypair::from_secret(&[number; 32])
    }

    /// A tenant whose first key is 0 and whose recovery key is 1.
    fn first() -> Lineage {
        let mut genesis = Genesis::new(Party::Tenant, "anna", key(0).public(), NOW);
        genesis.recovery = vec![key(1).public()];
        genesis.threshold = 1;
        Lineage::first(genesis)
    }

    fn outranks(one: &Lineage, other: &Lineage) -> bool {
        one.verify().unwrap().against(&other.verify().unwrap()) == Standing::Outranks
    }

    #[test]
    fn a_second_lost_laptop_is_admitted_and_its_recovery_follows_the_first() {
        let (by, new) = (key(1), key(2));
        let plain = recover(&first(), &[&by], &new, NOW).unwrap();
        let chosen = outranking(&first(), &[&by], &new, NOW).unwrap();
        let earlier: Vec<_> = (10..30).map(|number| recover(&first(), &[&by], &key(number), NOW).unwrap()).collect();
        assert!(earlier.iter().any(|known| outranks(known, &plain)), "a plain draft is sometimes refused");
        for known in &earlier {
            assert!(outranks(&chosen, known));
            let published = conclude(known, &[&by], &new, NOW).unwrap();
            assert_eq!((published.successions.len(), outranks(&published, known)), (2, true));
        }
    }

    #[test]
    fn an_interrupted_recovery_is_finished_and_an_interrupted_rotation_is_overridden() {
        let (by, new) = (key(1), key(2));
        let recovered = recover(&first(), &[&by], &new, NOW).unwrap();
        assert_eq!(conclude(&recovered, &[&by], &new, Timestamp(5)).unwrap(), recovered);
        let rotated = first().succeed(&key(0), &new, NOW).unwrap();
        assert!(outranks(&conclude(&rotated, &[&by], &new, Timestamp(5)).unwrap(), &rotated));
    }
}
