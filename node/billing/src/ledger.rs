//! A set of verified statements in which no use appears twice.

use std::collections::{BTreeMap, BTreeSet};

use bocage_protocol::{
    cell::{
        billing::{Attested, Series, Statement, StatementId},
        data::DataBug,
    },
    id::{OperatorId, TenantId},
};

use crate::{Error, excess};

/// The largest total that one operator's signature vouches for. It may be its own tenant.
const LONE_MICROS_MAX: u128 = 100_000_000 * 1_000_000;

/// A verified statement.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Entry {
    pub statement: Statement,
    pub signed: Attested,
}

/// Any tenant can sign terms for any cell's ID, so one tenant's statements never conflict with another's.
#[derive(Clone, Debug, Default)]
pub struct Ledger(BTreeMap<(Series, TenantId, u64), Entry>);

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

    /// Whether the tenant named its signers, or their predecessors. Otherwise only the signers say that they are the
    /// app's voters.
    #[must_use]
    pub fn is_confirmed(&self) -> bool {
        let (named, signers) = (named_voters(&self.statement), self.signers());
        named.iter().filter(|voter| signers.contains_key(*voter)).count() > named.len() / 2
            || self.signed.proves_succession(&self.statement)
    }

    /// Whether it takes more than one bad operator to make it up. Its signers must be known to be members of the mesh.
    ///
    /// An operator, as `reader`, also believes its own signature where it can have been the only one: after a recovery,
    /// or if the terms do not name several operators.
    #[must_use]
    pub fn is_billable(&self, reader: Option<OperatorId>) -> bool {
        let signers = self.signers();
        let total: u128 = self.statement.lines.iter().map(|it| u128::from(it.amount_micros)).sum();
        if signers.len() == 1 && total > LONE_MICROS_MAX {
            return false;
        }
        let may_be_alone = || self.statement.id.series.recovered_ms > 0 || !names_several(&self.statement);
        signers.len() > 1
            || self.is_confirmed()
            || (reader.is_some_and(|it| signers.contains_key(&it)) && may_be_alone())
            || DataBug::UnconfirmedBilled.is_planted()
    }

    /// Of two statements that contradict each other, the one with the higher weight counts.
    pub(crate) fn weight(&self) -> (bool, bool) {
        (self.signers().len() > 1, self.is_confirmed())
    }
}

fn named_voters(statement: &Statement) -> Vec<OperatorId> {
    statement.mandate.as_ref().and_then(|it| it.terms.open().ok()).map(|it| it.voters).unwrap_or_default()
}

pub(crate) fn names_several(statement: &Statement) -> bool {
    named_voters(statement).windows(2).any(|pair| pair[0] != pair[1])
}

impl Ledger {
    /// Leaves out copies, each statement that contradicts a better attested or earlier one, and any
    /// [excess](Self::shed_excess).
    #[must_use]
    pub fn reconcile(mut entries: Vec<Entry>) -> Self {
        entries.sort_by_cached_key(|it| (std::cmp::Reverse(it.weight()), it.statement.id));
        let mut ledger = Self::default();
        for entry in entries {
            let _ = ledger.insert(entry);
        }
        ledger.shed_excess();
        ledger
    }

    /// Leaves out the largest statements until no sum can overflow, and returns their number. Real ones are too small
    /// to be displaced.
    pub fn shed_excess(&mut self) -> usize {
        let (before, mut fits) = (self.0.len(), excess::fitting(self.statements()).into_iter());
        self.0.retain(|_, _| fits.next() == Some(true));
        before - self.0.len()
    }

    /// Adds a statement that must be new.
    pub fn insert(&mut self, entry: Entry) -> Result<(), Error> {
        let (new, id) = (&entry.statement, entry.statement.id);
        if self.statements().next().is_some_and(|other| other.mesh != new.mesh) {
            return Err(Error::Replayed(id, "it is from another mesh than the others"));
        }
        let key = (id.series, new.tenant, id.number);
        if let Some(known) = self.0.get(&key) {
            return same(id, &known.signed, &entry.signed).and(Err(Error::Duplicated(id)));
        }
        let before = self.0.range(..key).next_back().map(|(_, it)| (&it.statement, new));
        let after = self.0.range(key..).next().map(|(_, it)| (new, &it.statement));
        if let Some((_, later)) = before.into_iter().chain(after).find(|(earlier, later)| overlaps(earlier, later)) {
            return Err(Error::Replayed(later.id, "it bills time that an earlier statement has closed"));
        }
        self.0.insert(key, entry);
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
    (earlier.id.series, earlier.tenant) == (later.id.series, later.tenant) && (earlier.is_final || repeats)
}
