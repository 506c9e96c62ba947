//! How much of a set the records of each signer, operator and jurisdiction take, and whether there is room for one more.
use bocage_base::{
    flat::FlatMap,
    id::{NodeId, OperatorId},
    interned::{Fingerprint, InternedMap, both},
    resources::Jurisdiction,
};

use super::{Known, authority::Refused};
use crate::identity::Certified;

/// Records of one signer held at once, expired ones that must not return included; more are refused. A node needs a
/// presence, an offer, a few summaries, a verdict for each node that it watches, and two bindings for each hostname of
/// the cells that it leads.
pub const RECORDS_PER_SIGNER_MAX: usize = 2_560;

/// Bytes of one signer's records held at once; more are refused.
pub const BYTES_PER_SIGNER_MAX: usize = 4 << 20;

/// Records of all nodes of one operator; more are refused.
pub const RECORDS_PER_OPERATOR_MAX: usize = 4_096;

/// Records of all nodes of one jurisdiction; more are refused. Far more than an honest jurisdiction's nodes have here, and
/// what bounds the memory that a jurisdiction full of made-up operators can take.
pub const RECORDS_PER_JURISDICTION_MAX: usize = 65_536;

/// Bytes of one jurisdiction's records; more are refused.
pub const BYTES_PER_JURISDICTION_MAX: usize = 64 << 20;

/// What somebody's records take: no more than those of a jurisdiction may.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Held {
    records: u32,
    bytes: u32,
}

#[derive(Clone, Copy, Debug)]
struct Share {
    held: Held,
    operator: OperatorId,
    jurisdiction: Jurisdiction,
}

/// See the module. A set has two, and the bounds hold for each: of what spreads by itself, which all nodes of a jurisdiction have alike, and
/// of what this node has asked for.
#[derive(Clone, Debug, Default)]
pub(super) struct Shares {
    signers: InternedMap<NodeId, Share>,
    operators: InternedMap<OperatorId, Held>,
    jurisdictions: FlatMap<Jurisdiction, Held>,
}

impl Held {
    pub(super) const NOTHING: Self = Self { records: 0, bytes: 0 };

    /// What an expired record takes that must not return.
    pub(super) const FLOOR: Self = Self { records: 1, bytes: 0 };

    pub(super) fn by(known: &Known) -> Self {
        let certificate = known.record.certificate.as_ref().map_or(0, |it| it.envelope().payload.len());
        let bytes = known.record.signed.envelope().payload.len() + certificate;
        Self { records: 1, bytes: u32::try_from(bytes).unwrap_or(u32::MAX) }
    }

    const fn and(self, come: Self) -> Self {
        Self { records: self.records + come.records, bytes: self.bytes + come.bytes }
    }

    const fn less(self, gone: Self) -> Self {
        Self { records: self.records - gone.records, bytes: self.bytes - gone.bytes }
    }
}

impl Fingerprint for Held {
    fn fingerprint(&self) -> u128 {
        u128::from(self.records) << 64 | u128::from(self.bytes)
    }
}

impl Fingerprint for Share {
    fn fingerprint(&self) -> u128 {
        both(self.held.fingerprint(), both(self.operator.fingerprint(), self.jurisdiction.fingerprint()))
    }
}

impl Shares {
    /// Whether a signer has room for a record that comes, once another one of his is gone.
    pub(super) fn room(&self, by: &Certified, gone: Held, come: Held) -> Result<(), Refused> {
        // A renewal takes the room that it had.
        if gone == come {
            return Ok(());
        }
        let fits = |held: Option<Held>, records_max: usize, bytes_max: usize| {
            let held = held.unwrap_or_default();
            (held.records.saturating_sub(gone.records) as usize) < records_max
                && held.bytes.saturating_sub(gone.bytes).saturating_add(come.bytes) as usize <= bytes_max
        };
        let own = self.signers.get(&by.certificate.node).map(|share| share.held);
        if !fits(own, RECORDS_PER_SIGNER_MAX, BYTES_PER_SIGNER_MAX) {
            return Err(Refused::SignerFull);
        }
        if !fits(self.operators.get(&by.operator).copied(), RECORDS_PER_OPERATOR_MAX, usize::MAX) {
            return Err(Refused::OperatorFull);
        }
        let neighbours = self.jurisdictions.get(&by.certificate.jurisdiction).copied();
        if !fits(neighbours, RECORDS_PER_JURISDICTION_MAX, BYTES_PER_JURISDICTION_MAX) {
            return Err(Refused::JurisdictionFull);
        }
        Ok(())
    }

    /// Of a signer's records these are gone and those have come. `by` is asked for his certificate when his first one comes.
    pub(super) fn account<'a>(&mut self, signer: NodeId, by: impl FnOnce() -> &'a Certified, gone: Held, come: Held) {
        if gone == come {
            return;
        }
        let after = |held: Held| Some(held.and(come).less(gone)).filter(|held| held.records > 0);
        let first = |by: &Certified| Share {
            held: Held::NOTHING,
            operator: by.operator,
            jurisdiction: by.certificate.jurisdiction,
        };
        let mut before = None;
        self.signers.update(signer, |share| {
            before = share.copied().or_else(|| (gone.records == 0).then(by).map(first));
            Some(Share { held: after(before?.held)?, ..before? })
        });
        let Some(Share { operator, jurisdiction, .. }) = before else { return };
        self.operators.update(operator, |held| after(held.copied().unwrap_or_default()));
        match after(self.jurisdictions.get(&jurisdiction).copied().unwrap_or_default()) {
            Some(held) => self.jurisdictions.insert(jurisdiction, held),
            None => self.jurisdictions.remove(&jurisdiction),
        };
    }

    /// Whether anything of a signer's is held.
    pub(super) fn has(&self, signer: NodeId) -> bool {
        self.signers.contains_key(&signer)
    }

    pub(super) fn prefetch(&self) {
        self.signers.prefetch();
        self.operators.prefetch();
    }
}
