//! Credit notes, which cancel an invoice or reduce it by an amount.

use std::collections::BTreeSet;

use bocage_protocol::{cell::billing::Amount, time::Timestamp};
use serde::{Deserialize, Serialize};

use super::{Invoice, VERSION, lines::Position, next_number};
use crate::{
    Error, Seller,
    text::{self, date, plain},
};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct CreditOrder {
    pub reason: String,
    /// Before VAT, such as `12.50`. `None` cancels the invoice, so that its statements can be invoiced again.
    pub amount: Option<String>,
    /// Uses no number, and is not recorded.
    pub draft: bool,
}

/// Names the invoice that a credit note corrects.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Credit {
    serial: u64,
    pub(super) number: String,
    pub(super) issued: String,
    pub(super) reason: String,
    pub(super) cancels: bool,
}

impl Invoice {
    /// A credit note with this invoice's parties and tax treatment. `seller` gives only the prefix of its number.
    pub fn credit_note(
        &self,
        order: &CreditOrder,
        seller: &Seller,
        earlier: &[Self],
        now: Timestamp,
    ) -> Result<Self, Error> {
        let (serial, number) = next_number(earlier, seller, order.draft)?;
        let (currency, reason) = (self.currency, plain(&order.reason));
        let credited: u64 = self.credit_notes(earlier).map(|it| it.net_micros).sum();
        let left = Amount { micros: self.net_micros.saturating_sub(credited), currency };
        let amount = order.amount.as_ref().map(|it| text::amount(it, currency)).transpose()?;
        let net_micros = amount.unwrap_or(self.net_micros);
        let refuse = |why: &str| Err(Error::Invalid(format!("cannot credit {}: {why}", self.number)));
        if self.is_credit_note() {
            return refuse("it is a credit note");
        } else if self.is_cancelled(earlier) {
            return refuse("it is already cancelled");
        } else if reason.is_empty() {
            return refuse("a credit note needs a --reason");
        } else if net_micros > left.micros {
            return refuse(&format!("{left} of it is left before VAT, so pass at most that as --amount"));
        }
        // From the running total, so that partial credit notes add up to the invoice's VAT.
        let vat_micros = self.vat.on(credited + net_micros, currency) - self.vat.on(credited, currency);
        let (lines, statements) = match amount {
            Some(micros) => {
                let line = Position {
                    item: reason.clone(),
                    exact_micros: micros,
                    amount_micros: micros,
                    ..Position::default()
                };
                (vec![line], BTreeSet::new())
            }
            None => (self.lines.clone(), self.statements.clone()),
        };
        let note = Self {
            version: VERSION,
            serial,
            number,
            issued: date(now),
            due: date(now),
            lines,
            net_micros,
            vat_micros,
            total_micros: net_micros + vat_micros,
            statements,
            credit: Some(Credit {
                serial: self.serial,
                number: self.number.clone(),
                issued: self.issued.clone(),
                reason,
                cancels: amount.is_none(),
            }),
            national_vat: self.national_vat.map(|it| it.for_vat(vat_micros)).transpose()?,
            ..self.clone()
        };
        // The details of an invoice that missed a national rule cannot be corrected, yet it must be cancelled.
        let is_fit = self.version == VERSION;
        note.clone().fit_for_peppol().or_else(|error| if is_fit { Err(error) } else { Ok(note) })
    }

    #[must_use]
    pub fn is_credit_note(&self) -> bool {
        self.credit.is_some()
    }

    pub(crate) fn credit_notes<'a>(&self, all: &'a [Self]) -> impl Iterator<Item = &'a Self> {
        all.iter().filter(|it| it.credit.as_ref().is_some_and(|credit| credit.serial == self.serial))
    }

    pub(crate) fn is_cancelled(&self, all: &[Self]) -> bool {
        self.credit_notes(all).flat_map(|it| &it.credit).any(|it| it.cancels)
    }
}
