//! A set of verified statements in which no use appears twice.

use std::collections::{BTreeMap, BTreeSet};

use bocage_protocol::{
    cell::billing::{Attested, Statement, StatementId},
    id::OperatorId,
};

use crate::Error;

/// A verified statement.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Entry {
    pub statement: Statement,
    pub signed: Attested,
}

#[derive(Clone, Debug, Default)]
pub struct Ledger(BTreeMap<StatementId, Entry>);

impl Entry {
    pub fn verify(signed: Attested) -> Result<Self, Error> {
        Ok(Self { statement: signed.verify().map_err(Error::Invalid)?, signed })
    }

    /// The operators whose nodes signed it, with their names.
    #[must_use]
    pub fn signers(&self) -> BTreeMap<OperatorId, String> {
        let certificates = self.signed.attestations.iter().filter_map(|it| it.certificate.open().ok());
        certificates.map(|it| (it.operator_id(), it.operator.name)).collect()
    }

    /// Whether the tenant's terms name its signers. Otherwise only the signers say that they are the app's voters.
    #[must_use]
    pub fn is_confirmed(&self) -> bool {
        let Some(terms) = self.statement.mandate.as_ref().and_then(|it| it.terms.open().ok()) else { return false };
        let signers = self.signers();
        terms.voters.iter().filter(|voter| signers.contains_key(*voter)).count() > terms.voters.len() / 2
    }
}

impl Ledger {
    /// Adds a statement that must be new.
    pub fn insert(&mut self, entry: Entry) -> Result<(), Error> {
        let (new, id) = (&entry.statement, entry.statement.id);
        if self.statements().next().is_some_and(|other| other.mesh != new.mesh) {
            return Err(Error::Replayed(id, "it is from another mesh than the others"));
        }
        if let Some(known) = self.0.get(&id) {
            return same(id, &known.signed, &entry.signed).and(Err(Error::Duplicated(id)));
        }
        let before = self.0.range(..id).next_back().map(|(_, it)| (&it.statement, new));
        let after = self.0.range(id..).next().map(|(_, it)| (new, &it.statement));
        if let Some((_, later)) = before.into_iter().chain(after).find(|(earlier, later)| overlaps(earlier, later)) {
            return Err(Error::Replayed(later.id, "it bills time that an earlier statement has closed"));
        }
        self.0.insert(id, entry);
        Ok(())
    }

    /// Adds a statement from another source, which may have a copy of a known one.
    pub fn merge(&mut self, entry: Entry) -> Result<(), Error> {
        match self.insert(entry) {
            Err(Error::Duplicated(_)) => Ok(()),
            result => result,
        }
    }

    pub fn retain(&mut self, keep: impl Fn(&Statement) -> bool) {
        self.0.retain(|_, entry| keep(&entry.statement));
    }

    #[must_use]
    pub fn entries(&self) -> impl ExactSizeIterator<Item = &Entry> {
        self.0.values()
    }

    pub fn statements(&self) -> impl Iterator<Item = &Statement> {
        self.entries().map(|entry| &entry.statement)
    }

    /// The apps with statements that are not [confirmed](Entry::is_confirmed).
    #[must_use]
    pub fn unconfirmed(&self) -> BTreeSet<&str> {
        self.entries().filter(|it| !it.is_confirmed()).map(|it| it.statement.app.as_str()).collect()
    }
}

pub(crate) fn same(id: StatementId, known: &Attested, new: &Attested) -> Result<(), Error> {
    if known.payload == new.payload { Ok(()) } else { Err(Error::Replayed(id, "a different statement has its number")) }
}

fn overlaps(earlier: &Statement, later: &Statement) -> bool {
    let ends: BTreeMap<_, _> =
        earlier.lines.iter().map(|it| (it.meter, it.earlier_ms.saturating_add(it.duration_ms))).collect();
    let repeats = later.lines.iter().any(|line| ends.get(&line.meter).is_some_and(|end| line.earlier_ms < *end));
    earlier.id.series == later.id.series && (earlier.is_final || repeats)
}
