//! A statement of one app's use, and its voters' signatures.

use std::{collections::BTreeSet, fmt, time::Duration};

use bocage_base::{
    codec::{self, Blob},
    id::{CellId, ContentHash, MeshId, NodeId, OperatorId, TenantId},
    resources::{Currency, Jurisdiction, Resources},
    time::Timestamp,
};
use bocage_membership::identity::{self, NodeCertificate, NodeIdentity, Signed};
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

use super::{BillingHoster, Mandate, Month, charge, terms::certified};

const FORMAT: u32 = 1;
/// A statement that closes later than this after the end of its month rolls forward.
const GRACE: Duration = Duration::from_hours(48);
/// Well above the five voters that a cell can have.
const SIGNERS_MAX: usize = 16;

/// The statements of one cell in one recovery epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode, Serialize, Deserialize)]
pub struct Series {
    #[n(0)]
    pub cell: CellId,
    /// The time of the recovery that began the epoch, or 0.
    #[n(1)]
    pub recovered_ms: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct StatementId {
    #[n(0)]
    pub series: Series,
    /// From 1, without gaps.
    #[n(1)]
    pub number: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode, Serialize)]
pub struct Statement {
    #[n(0)]
    pub id: StatementId,
    #[n(1)]
    pub mesh: MeshId,
    #[n(2)]
    pub tenant: TenantId,
    #[n(3)]
    pub app: String,
    /// The dates choose the month. No amount depends on them.
    #[n(4)]
    pub from_ms: Timestamp,
    #[n(5)]
    pub until_ms: Timestamp,
    /// The app was deleted, and no statement follows.
    #[n(6)]
    pub is_final: bool,
    #[n(7)]
    pub voters: Vec<Voter>,
    #[n(8)]
    pub lines: Vec<Line>,
    #[n(9)]
    pub billing_hoster: Option<BillingHoster>,
    #[n(10)]
    #[serde(skip)]
    pub mandate: Option<Mandate>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode, Serialize)]
pub struct Voter {
    #[n(0)]
    pub node: NodeId,
    #[n(1)]
    pub operator_id: OperatorId,
}

/// What one meter added since the previous statement.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode, Serialize)]
pub struct Line {
    #[n(0)]
    pub meter: u64,
    #[n(1)]
    #[serde(flatten)]
    pub tariff: Tariff,
    /// The meter's time in earlier statements.
    #[n(2)]
    pub earlier_ms: u64,
    #[n(3)]
    pub duration_ms: u64,
    #[n(4)]
    pub amount_micros: u64,
}

/// Something that a node holds, and its price.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode, Serialize)]
pub struct Tariff {
    #[n(0)]
    pub node: NodeId,
    #[n(1)]
    pub operator_id: OperatorId,
    #[n(2)]
    pub operator: String,
    #[n(3)]
    pub jurisdiction: Jurisdiction,
    /// The name of an [`Item`]. It is text, so that older nodes can read later items.
    #[n(4)]
    pub item: String,
    #[n(5)]
    pub resources: Resources,
    /// In millionths of the minor unit, as in offers.
    #[n(6)]
    pub price_per_hour_micro: u64,
    #[n(7)]
    pub currency: Currency,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Item {
    Instance,
    Parked,
    Replica,
    Storage,
    Volume,
}

/// What a voter signs.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Approval {
    #[n(0)]
    pub statement: ContentHash,
}

impl identity::Statement for Approval {
    const DOMAIN: &'static str = "bocage/v1/billing-approval";
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Attestation {
    #[n(0)]
    pub certificate: Signed<NodeCertificate>,
    #[n(1)]
    pub approval: Signed<Approval>,
}

/// An encoded [`Statement`] and its signatures.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Attested {
    #[n(0)]
    pub format: u32,
    #[n(1)]
    pub payload: Blob,
    #[n(2)]
    pub attestations: Vec<Attestation>,
}

impl Item {
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Instance => "instance",
            Self::Parked => "parked",
            Self::Replica => "replica",
            Self::Storage => "storage",
            Self::Volume => "volume",
        }
    }
}

impl Tariff {
    /// Rounds the meter's running total, so that the number of statements does not change their sum.
    #[must_use]
    pub fn amount(&self, earlier_ms: u64, duration_ms: u64) -> u64 {
        let total = |ms| charge(self.price_per_hour_micro, ms, self.currency);
        total(earlier_ms.saturating_add(duration_ms)) - total(earlier_ms)
    }
}

impl Statement {
    /// The month in which it began, unless it is late.
    #[must_use]
    pub fn month(&self) -> Month {
        Month::of(self.from_ms.max(self.until_ms - GRACE))
    }

    /// The operator that the tenant pays for this line.
    #[must_use]
    pub fn payee(&self, line: &Line) -> OperatorId {
        self.billing_hoster.as_ref().map_or(line.tariff.operator_id, |hoster| hoster.operator_id)
    }

    /// The nodes that earn or invoice something.
    pub fn parties(&self) -> impl Iterator<Item = (NodeId, OperatorId, Jurisdiction)> {
        let hosts = self.lines.iter().map(|Line { tariff: it, .. }| (it.node, it.operator_id, it.jurisdiction));
        hosts.chain(self.billing_hoster.iter().map(|it| (it.node, it.operator_id, it.jurisdiction)))
    }
}

impl Attestation {
    #[must_use]
    pub fn signer(&self) -> NodeId {
        NodeId(self.approval.key().0)
    }

    pub(in crate::cell) fn verify(&self, payload: &[u8], statement: &Statement) -> Result<(), String> {
        let approval = self.approval.verify().map_err(|error| format!("it was altered: {error}"))?;
        if approval.statement != ContentHash::of(payload) {
            return Err("it was altered after it was signed".into());
        }
        let by = certified(&self.certificate)?;
        let voter = Voter { node: by.node, operator_id: by.operator_id() };
        if by.node != self.signer() || by.mesh != statement.mesh || !statement.voters.contains(&voter) {
            return Err(format!("node {:?} signed it, but is not one of its voters", self.signer()));
        }
        Ok(())
    }
}

impl Attested {
    #[must_use]
    pub fn draft(statement: &Statement) -> Self {
        Self { format: FORMAT, payload: codec::encode(statement), attestations: Vec::new() }
    }

    #[must_use]
    pub fn attest(&self, by: &NodeIdentity) -> Attestation {
        let approval = by.seal(&Approval { statement: ContentHash::of(&self.payload) });
        Attestation { certificate: by.signed_certificate().clone(), approval }
    }

    #[must_use]
    pub fn is_signed_by(&self, node: NodeId) -> bool {
        self.attestations.iter().any(|it| it.signer() == node)
    }

    /// Decodes the statement without checking it.
    pub fn open(&self) -> Result<Statement, String> {
        if self.format != FORMAT {
            return Err(format!("it has format {}, but this version reads format {FORMAT}", self.format));
        }
        codec::decode("statement", &self.payload).map_err(|error| error.to_string())
    }

    /// Checks the signatures, the quorum, the arithmetic and the tenant's terms.
    pub fn verify(&self) -> Result<Statement, String> {
        let statement = self.open()?;
        let signers: BTreeSet<_> = self.attestations.iter().map(Attestation::signer).collect();
        let (signed, voters) = (signers.len(), statement.voters.len());
        if signed <= voters / 2 {
            return Err(format!("{signed} of its {voters} voters signed it, which is not a quorum"));
        }
        if signed < self.attestations.len() || voters > SIGNERS_MAX {
            return Err("it has too many signatures or voters".into());
        }
        self.attestations.iter().try_for_each(|it| it.verify(&self.payload, &statement))?;
        if statement.lines.iter().any(|it| it.amount_micros != it.tariff.amount(it.earlier_ms, it.duration_ms)) {
            return Err("an amount is not its time multiplied by its price".into());
        }
        let terms =
            statement.mandate.as_ref().map(|it| it.verify(statement.mesh, statement.tenant, statement.id.series.cell));
        if terms.transpose()?.and_then(|(_, hoster)| hoster) != statement.billing_hoster {
            return Err("its billing hoster is not the one in the tenant's terms".into());
        }
        Ok(statement)
    }
}

impl fmt::Display for StatementId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.series.cell, self.series.recovered_ms, self.number)
    }
}

impl From<StatementId> for String {
    fn from(id: StatementId) -> Self {
        id.to_string()
    }
}

impl TryFrom<String> for StatementId {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let mut parts = text.splitn(3, '-');
        let mut parse = || {
            let series = Series { cell: parts.next()?.parse().ok()?, recovered_ms: parts.next()?.parse().ok()? };
            Some(Self { series, number: parts.next()?.parse().ok()? })
        };
        parse().ok_or("invalid statement ID")
    }
}
