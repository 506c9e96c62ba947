//! Turns signed statements into bills, settlements and invoices. See `docs/design/billing.md`.
//!
//! A [`Ledger`] holds verified statements, from a [`mod@file`] or an [`Archive`]. Everything else is a pure function of it.
#![forbid(unsafe_code)]

mod ledger;
mod excess;
pub mod file;
mod archive;
pub mod estimate;
pub mod margin;
mod report;
mod settlement;
mod parties;
mod business;
mod invoice;
mod balance;
pub mod text;
#[doc(hidden)]
pub mod fixture;

pub use archive::{Archive, Known};
pub use balance::{Balance, Payment, PaymentOrder};
pub use business::Business;
pub use invoice::{CreditOrder, Invoice, InvoiceOrder, InvoiceRequest};
pub use ledger::{Entry, Ledger};
pub use parties::{Buyer, Seller, VatRate, country, peppol_id, vat_id};
pub use report::{Report, Row, Selection};
pub use settlement::{Settlement, Transfer};

use bocage_protocol::{cell::billing::StatementId, resources::Currency};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Invalid(String),
    #[error("statement {0} is duplicated")]
    Duplicated(StatementId),
    #[error("statement {0} is replayed: {1}")]
    Replayed(StatementId, &'static str),
    #[error("mixed currencies: {0} and {1} cannot be added; choose one with --currency")]
    MixedCurrencies(Currency, Currency),
    #[error("the amounts are too large to add")]
    Overflow,
    #[error("{0}: {1}")]
    Io(std::path::PathBuf, std::io::Error),
}

/// The only currency of a sum.
fn unify(known: &mut Option<Currency>, next: Currency) -> Result<(), Error> {
    match *known.get_or_insert(next) {
        first if first == next => Ok(()),
        first => Err(Error::MixedCurrencies(first, next)),
    }
}

fn add(sum: &mut u64, amount: u64) -> Result<(), Error> {
    *sum = sum.checked_add(amount).ok_or(Error::Overflow)?;
    Ok(())
}
