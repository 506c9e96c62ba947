//! The record in which a node reports its own placements and those that it sees in its cells.

use std::collections::BTreeMap;

use bocage_base::{
    codec::{self, Blob},
    id::OperatorId,
    resources::Jurisdiction,
};
use bocage_membership::{
    identity::NodeCertificate,
    record::{Content, Kind, Known, Scope},
};
use minicbor::{Decode, Encode};

use crate::{
    capacity::{Offer, reserve::Reserve},
    placement::Measurements,
};

/// One placement in a record. Up to six witnesses can split it evenly.
pub const UNIT: u64 = 60;
/// Rows in one record. A node omits the smallest of the others.
pub const ROWS_MAX: usize = 128;

/// What is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Measure {
    Votes,
    Leaders,
    Instances,
    /// It steers new placements, and moves nothing.
    Storage,
}

impl Measure {
    pub const ALL: [Self; 4] = [Self::Votes, Self::Leaders, Self::Instances, Self::Storage];
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Counts {
    #[n(0)]
    pub votes: u64,
    #[n(1)]
    pub leaders: u64,
    #[n(2)]
    pub instances: u64,
    /// The disk space that voters reserve.
    #[n(3)]
    pub stored_mib: u64,
}

impl Counts {
    #[must_use]
    pub fn get(mut self, measure: Measure) -> u64 {
        *self.field(measure)
    }

    pub fn add(&mut self, measure: Measure, amount: u64) {
        let count = self.field(measure);
        *count = count.saturating_add(amount);
    }

    pub fn add_all(&mut self, other: Self) {
        for measure in Measure::ALL {
            self.add(measure, other.get(measure));
        }
    }

    fn field(&mut self, measure: Measure) -> &mut u64 {
        match measure {
            Measure::Votes => &mut self.votes,
            Measure::Leaders => &mut self.leaders,
            Measure::Instances => &mut self.instances,
            Measure::Storage => &mut self.stored_mib,
        }
    }
}

/// What an operator holds in a jurisdiction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Row {
    #[n(0)]
    pub jurisdiction: Jurisdiction,
    #[n(1)]
    pub operator: OperatorId,
    #[n(2)]
    pub placed: Counts,
    /// The part that the cap applies to: work that four owners there could take, and that is not already moving.
    #[n(3)]
    pub capped: Counts,
}

impl Row {
    #[must_use]
    pub fn empty(jurisdiction: Jurisdiction, operator: OperatorId) -> Self {
        Self { jurisdiction, operator, placed: Counts::default(), capped: Counts::default() }
    }
}

/// A mesh-wide record whose subject is its signer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Holdings {
    /// A placement on the signer counts as [`UNIT`]. The voters of other operators split another `UNIT` for it.
    #[n(0)]
    pub rows: Vec<Row>,
    /// Offers stay in their jurisdiction, and witnesses elsewhere must know who could take an app.
    #[n(1)]
    pub offer: Option<Offer>,
}

impl Content for Holdings {
    const KIND: Kind = Kind::HOLDINGS;
    const NAME: &'static str = "holdings";
}

impl Holdings {
    /// The content rule of [`Kind::HOLDINGS`].
    pub fn rule(record: &Known, by: &NodeCertificate) -> Result<(), &'static str> {
        if record.body.subject.0 != by.node.0 || record.body.scope != Scope::Mesh {
            return Err("holdings must be mesh-wide and about their signer");
        }
        match record.says::<Self>() {
            Some(holdings) if holdings.rows.len() <= ROWS_MAX => Ok(()),
            _ => Err("the holdings are malformed or have too many rows"),
        }
    }
}

/// [`Holdings`] with further fields, which older nodes skip.
#[derive(Encode, Decode)]
pub(crate) struct MeasuredHoldings {
    #[n(0)]
    rows: Vec<Row>,
    #[n(1)]
    offer: Option<Offer>,
    /// Milliseconds, by the first eight bytes of each peer's id.
    #[n(2)]
    pub(crate) round_trips: Option<BTreeMap<u64, u16>>,
    /// What is deducted from the offer.
    #[n(3)]
    reserve: Option<Reserve>,
}

impl MeasuredHoldings {
    pub(crate) fn read(content: &[u8]) -> Option<Self> {
        codec::decode(Holdings::NAME, content).ok()
    }
}

impl Reserve {
    /// The content of a holdings record. Unlike an offer, it reaches the other jurisdictions.
    #[must_use]
    pub fn report(&self, Holdings { rows, offer }: Holdings, measurements: Measurements) -> Blob {
        let round_trips = Some(measurements.0).filter(|it| !it.is_empty());
        codec::encode(&MeasuredHoldings { rows, offer, round_trips, reserve: self.abridged() })
    }

    /// The one in the content of a holdings record.
    #[must_use]
    pub fn reported_in(content: &[u8]) -> Option<Self> {
        MeasuredHoldings::read(content)?.reserve
    }
}
