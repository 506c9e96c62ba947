//! What is left to pay of an invoice, after its credit notes and payments.

use std::cmp::Ordering;

use bocage_protocol::{
    cell::billing::Amount,
    id::{OperatorId, TenantId},
    resources::Currency,
    time::Timestamp,
};
use serde::{Deserialize, Serialize};

use crate::{
    Error, Invoice,
    text::{self, date, plain},
};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct PaymentOrder {
    /// With VAT, such as `12.50`. `None`: all that is due.
    pub amount: Option<String>,
    /// Such as `2027-01-31`. `None`: today.
    pub date: Option<String>,
    pub note: String,
    /// The money went back to the buyer.
    pub refund: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Payment {
    pub date: String,
    pub amount_micros: u64,
    pub note: String,
    pub refund: bool,
}

/// Amounts include VAT.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Balance {
    pub number: String,
    pub buyer: String,
    pub tenant_id: Option<TenantId>,
    pub hoster_id: Option<OperatorId>,
    pub issued: String,
    pub due: String,
    /// `open`, `overdue`, `paid`, `cancelled` or `refund-due`.
    pub status: String,
    pub currency: Currency,
    pub total_micros: u64,
    pub credited_micros: u64,
    /// After refunds.
    pub paid_micros: u64,
    pub open_micros: u64,
    /// What the buyer has paid too much.
    pub refund_due_micros: u64,
    pub credit_notes: Vec<String>,
    pub payments: Vec<Payment>,
}

impl Balance {
    /// `all` must include the invoice's credit notes.
    #[must_use]
    pub fn new(invoice: &Invoice, all: &[Invoice], payments: Vec<Payment>, now: Timestamp) -> Self {
        let paid_micros = payments.iter().fold(0_u64, |sum, it| {
            if it.refund { sum.saturating_sub(it.amount_micros) } else { sum.saturating_add(it.amount_micros) }
        });
        let credited_micros = invoice.credit_notes(all).map(|it| it.total_micros).sum();
        let owed = invoice.total_micros.saturating_sub(credited_micros);
        let status = match paid_micros.cmp(&owed) {
            Ordering::Less if invoice.due < date(now) => "overdue",
            Ordering::Less => "open",
            Ordering::Equal if invoice.is_cancelled(all) => "cancelled",
            Ordering::Equal => "paid",
            Ordering::Greater => "refund-due",
        };
        Self {
            number: invoice.number.clone(),
            buyer: invoice.buyer.name.clone(),
            tenant_id: invoice.hoster_id.is_none().then_some(invoice.tenant_id),
            hoster_id: invoice.hoster_id,
            issued: invoice.issued.clone(),
            due: invoice.due.clone(),
            status: status.into(),
            currency: invoice.currency,
            total_micros: invoice.total_micros,
            credited_micros,
            paid_micros,
            open_micros: owed.saturating_sub(paid_micros),
            refund_due_micros: paid_micros.saturating_sub(owed),
            credit_notes: invoice.credit_notes(all).map(|it| it.number.clone()).collect(),
            payments,
        }
    }

    /// The payment to record. `None`: the order names no amount, and nothing is due.
    pub fn payment(&self, order: &PaymentOrder, now: Timestamp) -> Result<Option<Payment>, Error> {
        let amount_micros = match &order.amount {
            Some(amount) => text::amount(amount, self.currency)?,
            None if order.refund => self.refund_due_micros,
            None => self.open_micros,
        };
        if order.refund && amount_micros > self.paid_micros {
            let paid = Amount { micros: self.paid_micros, currency: self.currency };
            return Err(Error::Invalid(format!("a refund cannot exceed the {paid} that was paid for {}", self.number)));
        }
        let day = order.date.clone().unwrap_or_else(|| date(now));
        let Ok(day) = day.trim().parse::<jiff::civil::Date>() else {
            return Err(Error::Invalid(format!("invalid date {day:?}: write it as {}", date(now))));
        };
        let payment = Payment { date: day.to_string(), amount_micros, note: plain(&order.note), refund: order.refund };
        Ok((amount_micros > 0).then_some(payment))
    }
}
