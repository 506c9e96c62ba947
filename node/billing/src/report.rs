//! A bill or an earnings report: the same sum, over a tenant's lines or an operator's.

use std::collections::{BTreeMap, BTreeSet};

use bocage_protocol::{
    cell::billing::{Amount, Line, Statement},
    id::{OperatorId, TenantId},
    resources::Currency,
};
use serde::Serialize;

use crate::{Error, Ledger, add, excess, margin, text, unify};

/// The lines to add. `None` selects all.
#[derive(Clone, Copy, Debug, Default)]
pub struct Selection {
    pub operator: Option<OperatorId>,
    pub currency: Option<Currency>,
}

/// Amounts are in millionths of the currency's main unit, before VAT.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// `None` if there are no lines.
    pub currency: Option<Currency>,
    pub total_micros: u64,
    pub signed_micros: u64,
    pub estimated_micros: u64,
    pub lines: Vec<Row>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Row {
    pub app: String,
    pub operator: String,
    pub item: String,
    pub amount_micros: u64,
    /// No signed statement covers it yet.
    pub estimate: bool,
    pub duration_ms: u64,
    /// The operator that invoices the tenant for it.
    pub billed_by: String,
    pub tenant_id: TenantId,
    pub operator_id: OperatorId,
}

/// What one operator earns from one line: its price, or the margin on it.
struct Share<'a> {
    statement: &'a Statement,
    line: &'a Line,
    estimate: bool,
    operator: (&'a str, OperatorId),
    item: &'a str,
    amount_micros: u64,
    duration_ms: u64,
    /// A margin of 0%.
    is_void: bool,
}

fn shares<'a>(ledger: &'a Ledger, estimates: &'a [Statement]) -> impl Iterator<Item = Share<'a>> {
    let estimates = estimates.iter().zip(excess::fitting(estimates.iter())).filter(|(_, fits)| *fits);
    let statements = ledger.statements().map(|it| (it, false)).chain(estimates.map(|(it, _)| (it, true)));
    statements.flat_map(|(statement, estimate)| {
        let rate = statement.clauses().margin_basis_points;
        statement.lines.iter().flat_map(move |line| {
            let Line { ref tariff, amount_micros, duration_ms, .. } = *line;
            let (operator, item) = ((&*tariff.operator, tariff.operator_id), &*tariff.item);
            let price = Share { statement, line, estimate, operator, item, amount_micros, duration_ms, is_void: false };
            let added = statement.billing_hoster.as_ref().map(|hoster| Share {
                operator: (&hoster.operator, hoster.operator_id),
                item: margin::ITEM,
                amount_micros: margin::of(line, rate),
                duration_ms: 0,
                is_void: rate == 0,
                ..price
            });
            std::iter::once(price).chain(added)
        })
    })
}

impl Share<'_> {
    fn is_billed_by(&self, operator: OperatorId) -> bool {
        !self.is_void && self.statement.payee(self.line) == operator
    }
}

impl Report {
    /// A margin is a row of its own, which the billing hoster earns.
    pub fn new(ledger: &Ledger, estimates: &[Statement], selection: Selection) -> Result<Self, Error> {
        let own = || shares(ledger, estimates).filter(|it| selection.operator.is_none_or(|id| id == it.operator.1));
        // Earnings list an invited tenant who runs elsewhere even without a margin, unless that mixes currencies.
        let first = own().find(|it| !it.is_void).or_else(|| own().next());
        let currency = selection.currency.or(first.map(|it| it.line.tariff.currency));
        let is_listed = |line: &Line| {
            selection.operator.is_some_and(|id| id != line.tariff.operator_id) && currency == Some(line.tariff.currency)
        };
        Self::sum(own().filter(|it| !it.is_void || is_listed(it.line)), selection.currency)
    }

    /// All that `payee` invoices tenants for, on any operator's nodes, with its margin.
    pub fn billed_by(
        ledger: &Ledger,
        estimates: &[Statement],
        payee: OperatorId,
        currency: Option<Currency>,
    ) -> Result<Self, Error> {
        Self::sum(shares(ledger, estimates).filter(|it| it.is_billed_by(payee)), currency)
    }

    /// What `hoster` invoices its tenants for and owes to other operators, with one report per currency.
    pub fn passed_on(ledger: &Ledger, estimates: &[Statement], hoster: OperatorId) -> Result<Vec<Self>, Error> {
        let owed = || shares(ledger, estimates).filter(|it| it.is_billed_by(hoster) && it.operator.1 != hoster);
        let currencies: BTreeSet<_> = owed().map(|it| it.line.tariff.currency).collect();
        currencies.into_iter().map(|currency| Self::sum(owed(), Some(currency))).collect()
    }

    fn sum<'a>(shares: impl Iterator<Item = Share<'a>>, currency: Option<Currency>) -> Result<Self, Error> {
        let (mut report, mut rows) = (Self { currency, ..Self::default() }, BTreeMap::new());
        for share in shares.filter(|it| currency.is_none_or(|only| only == it.line.tariff.currency)) {
            let Share { statement, line, estimate, operator, item, .. } = share;
            unify(&mut report.currency, line.tariff.currency)?;
            let place = (estimate, item == margin::ITEM, operator, statement.payee(line), item);
            let row = rows.entry((statement.tenant, &statement.app, place)).or_insert_with(|| Row {
                app: statement.app.clone(),
                operator: operator.0.into(),
                item: item.into(),
                amount_micros: 0,
                estimate,
                duration_ms: 0,
                billed_by: statement.billing_hoster.as_ref().map_or(operator.0, |it| &it.operator).into(),
                tenant_id: statement.tenant,
                operator_id: operator.1,
            });
            add(&mut row.duration_ms, share.duration_ms)?;
            let part = if estimate { &mut report.estimated_micros } else { &mut report.signed_micros };
            for sum in [&mut row.amount_micros, part, &mut report.total_micros] {
                add(sum, share.amount_micros)?;
            }
        }
        Ok(Self { lines: rows.into_values().collect(), ..report })
    }

    /// The part of the total that is margin.
    #[must_use]
    pub fn margin_micros(&self) -> u64 {
        self.lines.iter().filter(|it| it.item == margin::ITEM).map(|it| it.amount_micros).sum()
    }

    #[must_use]
    pub fn to_csv(&self) -> String {
        let header = [
            "app",
            "operator",
            "item",
            "amount_micros",
            "amount",
            "currency",
            "estimate",
            "duration_ms",
            "billed_by",
            "tenant_id",
            "operator_id",
        ];
        let rows = self.lines.iter().cloned().zip(self.currency.into_iter().cycle()).map(|(row, currency)| {
            [
                row.app,
                row.operator,
                row.item,
                row.amount_micros.to_string(),
                Amount { micros: row.amount_micros, currency }.decimal(6),
                currency.to_string(),
                row.estimate.to_string(),
                row.duration_ms.to_string(),
                row.billed_by,
                row.tenant_id.to_string(),
                row.operator_id.to_string(),
            ]
        });
        text::csv(header, rows)
    }
}
