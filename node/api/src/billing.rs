//! An app's budget and suspension, and the pages of statements that a node returns.

use std::collections::{BTreeMap, BTreeSet};

use bocage_billing::Known;
use bocage_protocol::{
    cell::billing::{Account, Amount, Attested, BillingHoster, Month, Suspension},
    id::{CellId, TenantId},
    metering::Estimate,
};
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Standing {
    /// The operator that invoices the app. Without one, each operator does.
    pub billing_hoster: Option<String>,
    pub budget: Option<Budget>,
    pub suspension: Option<SuspensionNotice>,
}

/// For this month, in millionths of the currency's main unit.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Budget {
    pub currency: String,
    pub limit_micros: u64,
    pub spent_micros: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct SuspensionNotice {
    pub reason: String,
    pub from_ms: u64,
    pub in_force: bool,
}

/// The apps that a billing hoster's order concerned, grouped by its result.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Suspended {
    pub applied: Vec<String>,
    /// Apps for which this node is not the billing hoster.
    pub foreign: Vec<String>,
    /// Apps that could not be reached. The node keeps trying.
    pub unreachable: Vec<String>,
}

impl Standing {
    fn new(hoster: Option<&BillingHoster>, spending: Option<(u64, Amount)>, suspension: Option<&Suspension>) -> Self {
        Self {
            billing_hoster: hoster.map(|it| it.operator.clone()),
            budget: spending.map(|(spent_micros, limit)| Budget {
                currency: limit.currency.to_string(),
                limit_micros: limit.micros,
                spent_micros,
            }),
            suspension: suspension.map(|it| SuspensionNotice {
                reason: it.reason.clone(),
                from_ms: it.from.0,
                in_force: it.scale.is_some(),
            }),
        }
    }
}

impl From<&Account> for Standing {
    fn from(it: &Account) -> Self {
        Self::new(it.hoster.as_ref(), it.spending(|_, meter| meter.accrued_ms), it.suspension.as_ref())
    }
}

impl From<&Estimate> for Standing {
    fn from(it: &Estimate) -> Self {
        Self::new(
            it.statement.billing_hoster.as_ref(),
            it.budget.map(|(spent, limit)| (spent, limit.into())),
            it.suspension.as_ref(),
        )
    }
}

#[derive(Clone, Debug, Default, Encode, Decode)]
pub struct Query {
    #[n(0)]
    pub tenant: Option<TenantId>,
    #[n(1)]
    pub month: Option<Month>,
    /// Statements to leave out.
    #[n(2)]
    pub known: Known,
    /// Asks these cells for a statement now.
    #[n(3)]
    pub sign: BTreeSet<CellId>,
    /// Limits the estimates to the app of this name.
    #[n(4)]
    pub app: Option<String>,
}

#[derive(Debug, Default, Encode, Decode)]
pub struct Page {
    #[n(0)]
    pub statements: Vec<Attested>,
    #[n(1)]
    pub has_more: bool,
    #[n(2)]
    pub estimates: BTreeMap<CellId, Estimate>,
    /// Why an app lacks an estimate, or a requested statement.
    #[n(3)]
    pub problems: BTreeMap<CellId, String>,
}
