//! The record in which a node reports its own placements and those that it sees in its cells.

use bocage_base::{id::OperatorId, resources::Jurisdiction};
use bocage_membership::{
    identity::NodeCertificate,
    record::{Content, Kind, Known, Scope},
};
use minicbor::{Decode, Encode};

use crate::capacity::Offer;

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
