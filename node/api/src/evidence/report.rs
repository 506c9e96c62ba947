//! What a proof says, and the file that holds both.

use bocage_protocol::{
    cell::{
        AppClaim,
        history::{Ledger, Origin, Tenure},
    },
    codec,
    id::{CellId, NodeId, OperatorId, TenantId},
    identity::NodeCertificate,
    time::Timestamp,
};
use data_encoding::BASE64;
use serde::{Deserialize, Serialize};

use super::{Erasure, FullReport, Proof, altered};
use crate::wording::{plain, rfc3339};

const FORMAT: &str = "bocage-evidence/1";
/// Adds `erasures` and `confirmations`.
const FORMAT_OF_DELETED: &str = "bocage-evidence-deleted/1";
/// Adds `faults` and `fault_proofs` to either.
const FORMAT_WITH_FAULTS: &str = "bocage-evidence-faults/1";
/// An evidence file: several times the largest ledger.
pub const EVIDENCE_BYTES_MAX: u64 = 16 << 20;

/// Times are in RFC 3339, in UTC.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Report {
    pub app: String,
    pub cell: CellId,
    pub tenant: TenantId,
    /// Every holder from then until `as_of` is listed.
    pub complete_since: String,
    /// What happened at that time: `created`, `upgraded`, `recovered` or `truncated`.
    pub origin: String,
    /// The earliest of the signers' clocks.
    pub as_of: String,
    pub holders: Vec<Holder>,
    pub signers: Vec<Signer>,
    pub voters: usize,
    /// One operator could have produced the signatures alone.
    pub single_operator: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Holder {
    /// `replica` or `instance`.
    pub role: String,
    pub operator: String,
    pub operator_id: OperatorId,
    pub site: String,
    pub jurisdiction: String,
    pub node_id: NodeId,
    pub from: String,
    pub until: Option<String>,
    /// The node held the app only for parts of this period.
    pub intermittent: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Signer {
    pub operator: String,
    pub operator_id: OperatorId,
    pub node_id: NodeId,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    format: String,
    /// For readers without Bocage. Verification derives it again from the proof.
    report: Report,
    proof: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    erasures: Option<Vec<Erasure>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    confirmations: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    faults: Vec<super::ProvenFault>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    fault_proofs: Option<String>,
}

#[derive(Deserialize)]
struct Header {
    format: String,
}

impl Report {
    pub(super) fn new(
        tenant: TenantId,
        claim: &AppClaim,
        ledger: &Ledger,
        signers: &[(NodeCertificate, Timestamp)],
        voters: usize,
        single_operator: bool,
    ) -> Self {
        let replicas = ledger.replicas.iter().map(|it| holder("replica", it));
        let signer = |(by, _): &(NodeCertificate, _)| Signer {
            operator: plain(&by.operator.name),
            operator_id: by.operator_id(),
            node_id: by.node,
        };
        let origin = match ledger.origin {
            Origin::Created => "created",
            Origin::Upgraded => "upgraded",
            Origin::Recovered => "recovered",
            Origin::Truncated => "truncated",
        };
        Self {
            app: plain(&claim.app),
            cell: claim.cell,
            tenant,
            complete_since: rfc3339(ledger.complete_since),
            origin: origin.into(),
            as_of: rfc3339(signers.iter().map(|(_, signed)| *signed).min().unwrap_or_default()),
            holders: replicas.chain(ledger.instances.iter().map(|it| holder("instance", it))).collect(),
            signers: signers.iter().map(signer).collect(),
            voters,
            single_operator,
        }
    }
}

fn holder(role: &str, Tenure { holder, from, until, is_merged }: &Tenure) -> Holder {
    Holder {
        role: role.into(),
        operator: plain(&holder.operator),
        operator_id: holder.operator_id,
        site: plain(&holder.site.0),
        jurisdiction: holder.jurisdiction.to_string(),
        node_id: holder.node,
        from: rfc3339(*from),
        until: until.map(rfc3339),
        intermittent: *is_merged,
    }
}

#[must_use]
pub fn write_file(proof: &Proof, report: &Report) -> String {
    FullReport {
        report: report.clone(),
        erasures: None,
        confirmations: None,
        faults: Vec::new(),
        fault_proofs: Vec::new(),
    }
    .to_file(proof)
}

/// Verifies a file, as [`Proof::verify`] does.
pub fn read_file(bytes: &[u8]) -> Result<Report, String> {
    FullReport::from_file(bytes).map(|it| it.report)
}

impl FullReport {
    #[must_use]
    pub fn to_file(&self, proof: &Proof) -> String {
        let file = File {
            format: self.format().into(),
            report: self.report.clone(),
            proof: BASE64.encode(&codec::encode(proof)),
            erasures: self.erasures.clone(),
            faults: self.faults.clone(),
            fault_proofs: (!self.faults.is_empty()).then(|| BASE64.encode(&codec::encode(&self.fault_proofs))),
            confirmations: self.confirmations.as_ref().map(|all| BASE64.encode(&codec::encode(all))),
        };
        serde_json::to_string_pretty(&file).expect("it is plain JSON") + "\n"
    }

    /// Verifies every signature in a file.
    pub fn from_file(bytes: &[u8]) -> Result<Self, String> {
        let text =
            bocage_protocol::text::decode(bytes).map_err(|error| format!("it is not an evidence file: {error}"))?;
        let Header { format } =
            serde_json::from_str(&text).map_err(|error| format!("it is not an evidence file: {error}"))?;
        if ![FORMAT, FORMAT_OF_DELETED, FORMAT_WITH_FAULTS].contains(&&format[..]) {
            return Err(format!(
                "it has format {format:?}, but this version reads {FORMAT:?}, {FORMAT_OF_DELETED:?} and \
                 {FORMAT_WITH_FAULTS:?}"
            ));
        }
        let file: File = serde_json::from_str(&text).map_err(altered)?;
        let signed =
            Self::new(decode::<Proof>(&file.proof)?.verify()?, file.confirmations.as_deref().map(decode).transpose()?)?
                .with_faults(file.fault_proofs.as_deref().map(decode).transpose()?.unwrap_or_default())?;
        if signed.report != file.report
            || signed.erasures != file.erasures
            || signed.faults != file.faults
            || signed.format() != format
        {
            return Err(altered("its report differs from what was signed"));
        }
        Ok(signed)
    }

    const fn format(&self) -> &'static str {
        if !self.faults.is_empty() {
            FORMAT_WITH_FAULTS
        } else if self.erasures.is_some() {
            FORMAT_OF_DELETED
        } else {
            FORMAT
        }
    }
}

fn decode<T: for<'b> minicbor::Decode<'b, ()>>(text: &str) -> Result<T, String> {
    codec::decode("proof", &BASE64.decode(text.as_bytes()).map_err(altered)?).map_err(altered)
}
