//! A bill or an earnings report: the same sum, over a tenant's lines or an operator's.

use std::collections::BTreeMap;

use bocage_protocol::{
    cell::billing::{Amount, Statement},
    id::{OperatorId, TenantId},
    resources::Currency,
};
use serde::Serialize;

use crate::{Error, Ledger, add, text, unify};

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

impl Report {
    pub fn new(ledger: &Ledger, estimates: &[Statement], selection: Selection) -> Result<Self, Error> {
        let (mut report, mut rows) = (Self { currency: selection.currency, ..Self::default() }, BTreeMap::new());
        let statements = ledger.statements().map(|it| (it, false)).chain(estimates.iter().map(|it| (it, true)));
        for (statement, estimate) in statements {
            for line in &statement.lines {
                let tariff = &line.tariff;
                if selection.operator.is_some_and(|it| it != tariff.operator_id)
                    || selection.currency.is_some_and(|it| it != tariff.currency)
                {
                    continue;
                }
                unify(&mut report.currency, tariff.currency)?;
                let operator = (&tariff.operator, tariff.operator_id, statement.payee(line));
                let row = rows
                    .entry((statement.tenant, &statement.app, estimate, operator, &tariff.item))
                    .or_insert_with(|| Row {
                        app: statement.app.clone(),
                        operator: tariff.operator.clone(),
                        item: tariff.item.clone(),
                        amount_micros: 0,
                        estimate,
                        duration_ms: 0,
                        billed_by: statement
                            .billing_hoster
                            .as_ref()
                            .map_or(&tariff.operator, |it| &it.operator)
                            .clone(),
                        tenant_id: statement.tenant,
                        operator_id: tariff.operator_id,
                    });
                add(&mut row.duration_ms, line.duration_ms)?;
                let part = if estimate { &mut report.estimated_micros } else { &mut report.signed_micros };
                for sum in [&mut row.amount_micros, part, &mut report.total_micros] {
                    add(sum, line.amount_micros)?;
                }
            }
        }
        Ok(Self { lines: rows.into_values().collect(), ..report })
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
