//! Who may change an app's secrets: the tenant, who says what they are, and holders, who wrap the data key or give the same
//! values another one. What a holder sealed cannot be read here; so it has no way to say a name, a length or a digest.
use std::collections::{BTreeMap, BTreeSet};

use bocage_base::{codec::Blob, id::NodeId, refusal::Code};
use bocage_membership::identity::{PublicKey, Signed};

use super::{Effects, RULES_OF_DATA_KEYS, Refusal, State, no, release::are_names};
use crate::cell::{Care, Custody, Outcome, Rewrap, Secrets, Wrapping, secrets};

/// Names and values of an app's secrets have at most so many bytes in all.
pub const SECRETS_BYTES_MAX: usize = 64 << 10;
/// A data key is wrapped for at most so many nodes.
pub const SECRETS_WRAPS_MAX: usize = 1_024;
/// A wrapped data key has at most so many bytes.
const WRAP_BYTES_MAX: usize = 256;

impl State {
    /// The tenant's word on its secrets goes before whatever holders did meanwhile, and after its own words that it did not
    /// know: earlier rules let the second of two that were made at once undo the first.
    pub(super) fn check_secrets(&self, secrets: &Secrets) -> Result<(), Refusal> {
        let known = self.secrets.key_generation;
        if secrets.key_generation < known || (secrets.key_generation == known && self.rules >= RULES_OF_DATA_KEYS) {
            return Err(no(Code::Conflict, "the secrets were set by another command meanwhile: read them again"));
        }
        check(secrets)
    }

    /// A holder cares for the secrets.
    pub(super) fn rewrap(&mut self, signed: &Signed<Rewrap>) -> Result<Effects, Refusal> {
        if self.rules < RULES_OF_DATA_KEYS {
            let detail = format!(
                "this cell is still on rules {}: holders wrap data keys from {RULES_OF_DATA_KEYS} on",
                self.rules
            );
            return Err(no(Code::Unsupported, detail));
        }
        self.not_removed()?;
        let Rewrap { cell, line, key, wrapping } =
            signed.open().map_err(|_| no(Code::Invalid, "what a holder sealed cannot be read"))?;
        if cell != self.cell {
            return Err(no(Code::Unauthorised, "this was sealed for another cell"));
        }
        self.on_this_line(line)?;
        let holders = secrets::holders(self.members.iter(), self.leases.iter());
        let by = NodeId(signed.key().0);
        if !holders.contains_key(&by) || !self.secrets.open_to(by) {
            return Err(no(Code::Unauthorised, format!("node {by:?} has no vote or lease here, or no data key")));
        }
        if key != self.secrets.key() {
            return Err(no(Code::Conflict, "the secrets have another data key by now"));
        }
        let Some(care) = self.secrets.care(&holders) else {
            return Err(no(Code::Conflict, "all who hold the app have its data key, and nobody else"));
        };
        match wrapping {
            Wrapping::Wraps(wraps) => self.wrap(&care, wraps)?,
            Wrapping::Rotated { wraps, own, pepper, values } => {
                self.rotate(&care, &holders, Rotated { wraps, own, pepper, values })?;
            }
        }
        Ok(Effects::head(Outcome::Done))
    }

    /// Takes the wraps of those who have none; it may have changed meanwhile who that is.
    fn wrap(&mut self, care: &Care, mut wraps: Vec<(NodeId, Blob)>) -> Result<(), Refusal> {
        wraps.retain(|(node, _)| care.holders.iter().any(|(holder, _)| holder == node) && !self.secrets.open_to(*node));
        if wraps.is_empty() {
            return Err(no(Code::Conflict, "nobody who needs this data key is among those that it was wrapped for"));
        }
        let secrets = Secrets { wraps: [&self.secrets.wraps[..], &wraps].concat(), ..self.secrets.clone() };
        check(&secrets)?;
        self.secrets = secrets;
        Ok(())
    }

    /// Takes the values under another data key, if somebody left, and exactly those who stay have the new one.
    fn rotate(&mut self, care: &Care, holders: &BTreeMap<NodeId, PublicKey>, new: Rotated) -> Result<(), Refusal> {
        let before = &self.secrets;
        let Some(custody) = before.custody().filter(|_| care.rotate) else {
            return Err(no(Code::Conflict, "nobody has left who has the data key"));
        };
        if !new.wraps.iter().map(|(node, _)| node).eq(holders.keys()) {
            return Err(no(Code::Conflict, "the new data key is not for exactly those who hold the app, by rising id"));
        }
        let lengths = |values: &[(String, Blob)]| values.iter().map(|(_, value)| value.len()).collect::<Vec<_>>();
        let as_long = new.own.len() == before.own.len()
            && new.pepper.len() == custody.pepper.len()
            && new.values.iter().map(|value| value.len()).eq(lengths(&before.values));
        if !as_long {
            return Err(no(Code::Invalid, "the same values under another data key are as many and as long"));
        }
        let rotated = custody.rotated.saturating_add(1);
        let secrets = Secrets {
            key_generation: before.key_generation,
            wraps: new.wraps,
            own: new.own,
            values: before.values.iter().map(|(name, _)| name.clone()).zip(new.values).collect(),
        };
        let secrets = secrets.in_custody(&Custody { pepper: new.pepper, rotated, ..custody });
        check(&secrets)?;
        self.secrets = secrets;
        Ok(())
    }
}

/// [`Wrapping::Rotated`].
struct Rotated {
    wraps: Vec<(NodeId, Blob)>,
    own: Blob,
    pepper: Blob,
    values: Vec<Blob>,
}

/// Whether secrets are well formed, as far as anybody can see who cannot open them.
fn check(secrets: &Secrets) -> Result<(), Refusal> {
    let bytes: usize = secrets.values.iter().map(|(name, value)| name.len() + value.len()).sum();
    if bytes > SECRETS_BYTES_MAX || !are_names(secrets.values.iter().map(|(name, _)| name)) {
        let detail = format!("secrets have distinct, non-empty names and at most {SECRETS_BYTES_MAX} bytes in all");
        return Err(no(Code::Invalid, detail));
    }
    let nodes: BTreeSet<_> = secrets.wraps.iter().map(|(node, _)| node).collect();
    let mut wraps = secrets.wraps.iter().map(|(_, wrap)| wrap).chain([&secrets.own]);
    if nodes.len() != secrets.wraps.len()
        || nodes.len() > SECRETS_WRAPS_MAX
        || wraps.any(|wrap| wrap.len() > WRAP_BYTES_MAX)
    {
        let detail = format!("a data key is wrapped once for each of at most {SECRETS_WRAPS_MAX} nodes");
        return Err(no(Code::Invalid, detail));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use bocage_base::id::ReplicaId;

    use super::*;
    use crate::cell::{Command, Repair, Role, TenantAction, state::fixture};

    /// A cell of three whose first two have the data key of the app's one secret, and a fourth node.
    struct Cell {
        hosts: Vec<fixture::Host>,
        tenant: fixture::Party,
        state: State,
        ops: u64,
    }

    impl Cell {
        fn by(rules: u32) -> Self {
            let hosts = fixture::hosts(4);
            let mut founding = fixture::Founding::of(&hosts[..3]);
            founding.release.policy.scale.max = 3;
            let state = State::found(&founding.genesis()).unwrap();
            let mut cell = Self { hosts, tenant: founding.tenant, state, ops: 0 };
            for n in 0..3 {
                let command = cell.hosts[n].support(&cell.state, ReplicaId(n as u64 + 1), rules);
                assert_eq!(cell.told(command), Ok(()));
            }
            assert_eq!(cell.sets(1, &[0, 1]), Ok(()));
            cell
        }

        fn told(&mut self, command: Command) -> Result<(), Code> {
            let entry = fixture::entry(&self.state, command);
            match self.state.apply(self.state.applied() + 1, &entry).outcome {
                Outcome::Refused(refusal) => Err(refusal.code),
                _ => Ok(()),
            }
        }

        fn wraps(&self, of: &[usize], what: &str) -> Vec<(NodeId, Blob)> {
            let mut wraps: Vec<_> = of.iter().map(|n| (self.hosts[*n].node(), what.into())).collect();
            wraps.sort();
            wraps
        }

        /// The tenant's word.
        fn sets(&mut self, key_generation: u64, holders: &[usize]) -> Result<(), Code> {
            let custody =
                Custody { tenant: self.tenant.keys.public(), digest: [7; 32], pepper: "pepper".into(), rotated: 0 };
            let secrets = Secrets {
                key_generation,
                wraps: self.wraps(holders, "first"),
                own: "own 0".into(),
                values: vec![("TOKEN".into(), "value 0".into())],
            };
            let secrets = secrets.in_custody(&custody);
            self.ops += 1;
            let op = fixture::op("tenant", self.ops);
            let command = self.tenant.command(&self.state, op, TenantAction::Secrets(secrets));
            self.told(command)
        }

        /// What a holder sealed under the data key that there is.
        fn rewrap(&self, by: usize, wrapping: Wrapping) -> Command {
            let (cell, line, key) = (self.state.cell(), self.state.line(), self.state.secrets.key());
            Command::Rewrap(Signed::seal(&self.hosts[by].keys, &Rewrap { cell, line, key, wrapping }))
        }

        fn wrapped(&self, by: usize, for_whom: &[usize]) -> Command {
            self.rewrap(by, Wrapping::Wraps(self.wraps(for_whom, "more")))
        }

        fn rotated(&self, by: usize, stay: &[usize], value: &str) -> Command {
            let (wraps, pepper) = (self.wraps(stay, "new"), "PEPPER".into());
            self.rewrap(by, Wrapping::Rotated { wraps, own: "own 1".into(), pepper, values: vec![value.into()] })
        }

        fn has(&self) -> Vec<usize> {
            (0..self.hosts.len()).filter(|n| self.state.secrets.open_to(self.hosts[*n].node())).collect()
        }
    }

    #[test]
    fn a_holder_lets_in_who_has_a_vote_or_lease_and_nobody_else() {
        let mut cell = Cell::by(RULES_OF_DATA_KEYS);
        assert_eq!(cell.told(cell.wrapped(2, &[2])), Err(Code::Unauthorised), "it has no data key itself");
        assert_eq!(cell.told(cell.wrapped(3, &[3])), Err(Code::Unauthorised), "a stranger");
        assert_eq!(cell.told(cell.wrapped(0, &[3])), Err(Code::Conflict), "for a stranger");
        assert_eq!(cell.told(cell.wrapped(0, &[2, 3])), Ok(()));
        assert_eq!(cell.has(), [0, 1, 2]);
        assert_eq!(cell.told(cell.wrapped(1, &[2])), Err(Code::Conflict), "another holder was first");

        let (candidate, grant) = (cell.hosts[3].candidate(), cell.hosts[3].grant_to(&cell.state, Role::Instance));
        let lease = Repair::GrantLease { candidate, grant, relieves: None };
        assert_eq!(cell.told(Command::Repair(Box::new(lease))), Ok(()));
        assert_eq!(cell.told(cell.wrapped(2, &[3])), Ok(()), "who was let in lets others in");
        assert_eq!(cell.has(), [0, 1, 2, 3]);
    }

    #[test]
    fn when_somebody_has_left_the_same_values_get_another_data_key() {
        let mut cell = Cell::by(RULES_OF_DATA_KEYS);
        assert_eq!(cell.told(cell.rotated(0, &[0, 1, 2], "value 1")), Err(Code::Conflict), "all are still there");
        // As if the fourth had been a host when the tenant looked.
        assert_eq!(cell.sets(2, &[0, 1, 3]), Ok(()));
        for (what, command) in [
            ("for one who left", cell.rotated(0, &[0, 1, 2, 3], "value 1")),
            ("not for all who stay", cell.rotated(0, &[0, 1], "value 1")),
        ] {
            assert_eq!(cell.told(command), Err(Code::Conflict), "{what}");
        }
        assert_eq!(cell.told(cell.rotated(0, &[0, 1, 2], "another value")), Err(Code::Invalid));
        assert_eq!(cell.told(cell.rotated(3, &[0, 1, 2], "value 1")), Err(Code::Unauthorised), "it has left");
        let late = cell.rotated(1, &[0, 1, 2], "value 2");
        assert_eq!(cell.told(cell.rotated(0, &[0, 1, 2], "value 1")), Ok(()));
        assert_eq!(cell.told(late), Err(Code::Conflict), "once for each who leaves");
        assert_eq!(cell.has(), [0, 1, 2]);
        let Secrets { key_generation, own, values, .. } = &cell.state.secrets;
        assert_eq!(
            (*key_generation, own, &values[..]),
            (2, &"own 1".into(), &[("TOKEN".into(), "value 1".into())][..])
        );
        let custody = cell.state.secrets.custody().unwrap();
        assert_eq!((custody.digest, custody.rotated), ([7; 32], 1), "what the tenant said of them stands");
    }

    #[test]
    fn the_tenants_word_goes_before_what_holders_did_and_undoes_no_other_word_of_its_own() {
        let mut cell = Cell::by(RULES_OF_DATA_KEYS);
        assert_eq!(cell.sets(2, &[0, 3]), Ok(()));
        let (wrap, rotate) = (cell.wrapped(0, &[1]), cell.rotated(0, &[0, 1, 2], "value 1"));
        assert_eq!(cell.told(rotate), Ok(()));
        assert_eq!(cell.sets(3, &[0, 1]), Ok(()), "the tenant knew nothing of that");
        assert_eq!(cell.told(wrap), Err(Code::Conflict), "of a data key that is no more");
        assert_eq!(cell.sets(3, &[0, 1, 2]), Err(Code::Conflict), "two at one moment");
        assert_eq!(cell.has(), [0, 1]);
    }

    #[test]
    fn by_earlier_rules_no_holder_seals_anything() {
        let mut cell = Cell::by(RULES_OF_DATA_KEYS - 1);
        assert_eq!(cell.told(cell.wrapped(0, &[2])), Err(Code::Unsupported));
        assert_eq!(cell.sets(1, &[0, 1, 2]), Ok(()), "of two words at one moment the second counts, as ever");
    }
}
