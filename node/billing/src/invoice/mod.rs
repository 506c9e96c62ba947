//! An EN 16931 invoice for the statements that no earlier invoice covers.

mod lines;
mod tax;
mod exchange;
mod registers;
mod france;
mod peppol;
mod credit;
mod document;

use std::collections::BTreeSet;

use bocage_protocol::{
    cell::billing::{Amount, Line, Month, Statement, StatementId},
    id::{OperatorId, TenantId},
    resources::Currency,
    time::Timestamp,
};
use serde::{Deserialize, Serialize};

pub use self::credit::CreditOrder;
use self::{credit::Credit, exchange::NationalVat, france::French, lines::Position, tax::Vat};
use crate::{
    Business, Buyer, Error, Ledger, Seller, VatRate,
    business::Details,
    margin, peppol_id,
    text::{date, plain},
};

/// An issued invoice must never change. So version 1 has its own templates, and all that version 3 adds to those of
/// version 2 depends on fields that are absent before it.
const VERSION: u32 = 3;
/// The total of an invoice without the buyer's address, in millionths of its currency.
const SIMPLIFIED_MICROS_MAX: u64 = 100_000_000;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct InvoiceOrder {
    pub tenant: TenantId,
    /// Fields that are not set come from the tenant's previous invoice.
    pub buyer: Buyer,
    /// Leaves out the statements of later months.
    pub through: Option<Month>,
    pub currency: Option<Currency>,
    pub vat_rate: Option<VatRate>,
    pub vat_exemption: Option<String>,
    pub reverse_charge: bool,
    /// Uses no number, and is not recorded.
    pub draft: bool,
}

/// An [`InvoiceOrder`] and further options. Unset ones are left out of its JSON, so that older nodes accept it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct InvoiceRequest {
    #[serde(flatten)]
    pub order: InvoiceOrder,
    /// Invoices this billing hoster for hosting its tenants, instead of the order's tenant.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hoster: Option<OperatorId>,
    /// The buyer's. `None` keeps that of the previous invoice, and empty text removes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peppol_id: Option<String>,
    /// What the buyer routes invoices by. It is kept and removed in the same way.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
    /// Drops the tax treatment of the previous invoice.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub usual_vat: bool,
    /// The price of one unit of the invoice's currency in the seller's national one, such as `11.25`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exchange_rate: Option<String>,
    /// The buyer's entry in the customer register.
    #[serde(skip)]
    pub customer: Option<Buyer>,
}

/// An invoice or a credit note. It has all that its documents show, so that they can be written again unchanged.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Invoice {
    pub version: u32,
    pub serial: u64,
    pub number: String,
    pub issued: String,
    pub due: String,
    pub from: String,
    pub until: String,
    pub operator_id: OperatorId,
    pub seller: Seller,
    /// Zero if the buyer is a hoster.
    pub tenant_id: TenantId,
    pub buyer: Buyer,
    pub currency: Currency,
    lines: Vec<Position>,
    vat: Vat,
    pub net_micros: u64,
    pub vat_micros: u64,
    pub total_micros: u64,
    pub statements: BTreeSet<StatementId>,
    /// The buyer, if it is a billing hoster.
    pub hoster_id: Option<OperatorId>,
    #[serde(default)]
    seller_details: Details,
    #[serde(default)]
    buyer_peppol_id: String,
    #[serde(default)]
    buyer_reference: String,
    /// The register's entry at the time, by which the next invoice notices a change.
    customer: Option<Buyer>,
    credit: Option<Credit>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    national_vat: Option<NationalVat>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    french: Option<French>,
}

impl Invoice {
    /// [`Self::issue`] without the further options, which accepts a buyer without an address and converts no VAT.
    pub fn new(
        order: &InvoiceOrder,
        operator_id: OperatorId,
        seller: Seller,
        ledger: &Ledger,
        earlier: &[Self],
        now: Timestamp,
    ) -> Result<Option<Self>, Error> {
        Self::compose(
            &order.clone().into(),
            operator_id,
            Business { seller, ..Business::default() },
            ledger,
            earlier,
            now,
        )
    }

    /// `earlier` must hold all of this operator's invoices and credit notes, oldest first. `None`: nothing is left to
    /// invoice.
    pub fn issue(
        request: &InvoiceRequest,
        operator_id: OperatorId,
        business: Business,
        ledger: &Ledger,
        earlier: &[Self],
        now: Timestamp,
    ) -> Result<Option<Self>, Error> {
        let Some(invoice) = Self::compose(request, operator_id, business, ledger, earlier, now)? else {
            return Ok(None);
        };
        let Buyer { street, city, .. } = &invoice.buyer;
        if let Some(flags) = unset([("--street", street.is_empty()), ("--city", city.is_empty())])
            && !request.order.draft
            && !invoice.may_be_simplified()
        {
            return Err(Error::Invalid(format!("an invoice needs the buyer's address: pass {flags}")));
        }
        let vat = Amount { micros: invoice.vat_micros, currency: invoice.currency };
        let national_vat = NationalVat::of(vat, &invoice.seller.country, request.exchange_rate.as_deref())?;
        Self { national_vat, ..invoice }.fit_for_peppol().map(Some)
    }

    /// A small domestic invoice to a tenant needs no address.
    fn may_be_simplified(&self) -> bool {
        self.total_micros <= SIMPLIFIED_MICROS_MAX
            && self.buyer.country == self.seller.country
            && self.vat.category != tax::REVERSE_CHARGE
            && self.hoster_id.is_none()
            && !self.is_peppol()
    }

    fn compose(
        request: &InvoiceRequest,
        operator_id: OperatorId,
        Business { seller, details, .. }: Business,
        ledger: &Ledger,
        earlier: &[Self],
        now: Timestamp,
    ) -> Result<Option<Self>, Error> {
        let (serial, number) = next_number(earlier, &seller, request.order.draft)?;
        let mut own: Vec<_> = earlier.iter().filter(|it| request.continues(it)).collect();
        let previous = own.last().copied();
        own.retain(|it| !it.is_cancelled(earlier));
        let open = request.open_lines(operator_id, ledger, &own);
        let Some((statement, line)) = open.last() else { return Ok(None) };
        let currency = line.tariff.currency;
        let lines = lines::positions(&open, currency, request.hoster.is_none())?;
        let buyer = request.buyer(previous, statement, &seller);
        let vat = Vat::choose(request, previous, &seller, &buyer)?;
        let net_micros: u64 = lines.iter().map(|it| it.amount_micros).sum();
        let vat_micros = vat.on(net_micros, currency);
        let dates = || open.iter().flat_map(|(it, _)| [it.from_ms, it.until_ms]);
        let id = request.peppol_id.as_ref().or(previous.map(|it| &it.buyer_peppol_id)).filter(|it| !it.is_empty());
        let reference = request.reference.as_ref().or(previous.map(|it| &it.buyer_reference));
        Ok(Some(Self {
            version: VERSION,
            serial,
            number,
            issued: date(now),
            due: date(now + seller.payment_term),
            from: date(dates().min().unwrap_or(now)),
            until: date(dates().max().unwrap_or(now)),
            operator_id,
            seller,
            tenant_id: request.tenant().unwrap_or_default(),
            buyer,
            currency,
            lines,
            vat,
            net_micros,
            vat_micros,
            total_micros: net_micros + vat_micros,
            statements: open.iter().map(|(it, _)| it.id).collect(),
            hoster_id: request.hoster,
            seller_details: details,
            buyer_peppol_id: id.map(|it| peppol_id(it)).transpose().map_err(Error::Invalid)?.unwrap_or_default(),
            buyer_reference: reference.map(|it| plain(it)).unwrap_or_default(),
            customer: request.customer.clone(),
            credit: None,
            national_vat: None,
            french: None,
        }))
    }

    /// The margin before rounding, as in `bocage bill`.
    #[must_use]
    pub fn margin_micros(&self) -> u64 {
        self.lines.iter().filter(|it| it.item == margin::ITEM).map(|it| it.exact_micros).sum()
    }

    /// What its issuer should check before sending it.
    #[must_use]
    pub fn warnings(&self) -> Vec<&'static str> {
        let Self { seller, seller_details, buyer, .. } = self;
        let all = [
            (
                buyer.street.is_empty() || buyer.city.is_empty(),
                "it lacks the buyer's address: see --name, --street and --city",
            ),
            (
                seller.iban.is_empty() && seller_details.payment_note.is_empty(),
                "it does not say how to pay: set iban or payment_note under [billing] in bocage.toml",
            ),
            (
                buyer.country != seller.country && !buyer.vat_id.is_empty() && self.vat.rate.0 > 0,
                "it charges VAT to a business in another country: check whether --reverse-charge applies",
            ),
            (
                !self.buyer_peppol_id.is_empty() && !self.is_peppol(),
                "it is not a Peppol invoice: set your own peppol_id under [billing] in bocage.toml",
            ),
        ];
        all.into_iter().filter_map(|(applies, text)| (applies && !self.is_credit_note()).then_some(text)).collect()
    }
}

impl From<InvoiceOrder> for InvoiceRequest {
    fn from(order: InvoiceOrder) -> Self {
        Self { order, ..Self::default() }
    }
}

impl InvoiceRequest {
    /// `None` if the buyer is a hoster.
    #[must_use]
    pub fn tenant(&self) -> Option<TenantId> {
        self.hoster.is_none().then_some(self.order.tenant)
    }

    /// Whether `earlier` is an invoice to the same buyer.
    #[must_use]
    pub fn continues(&self, earlier: &Invoice) -> bool {
        !earlier.is_credit_note()
            && earlier.hoster_id == self.hoster
            && self.tenant().is_none_or(|it| it == earlier.tenant_id)
    }

    /// Whether the buyer owes `seller` for this line, and the order selects it.
    #[must_use]
    pub fn covers(&self, seller: OperatorId, statement: &Statement, line: &Line) -> bool {
        let (order, payee) = (&self.order, statement.payee(line));
        let is_owed = match self.hoster {
            Some(hoster) => payee == hoster && hoster != seller && line.tariff.operator_id == seller,
            None => payee == seller && statement.tenant == order.tenant,
        };
        is_owed
            && order.through.is_none_or(|last| statement.month() <= last)
            && order.currency.is_none_or(|it| it == line.tariff.currency)
    }

    fn open_lines<'a>(
        &self,
        seller: OperatorId,
        ledger: &'a Ledger,
        earlier: &[&Invoice],
    ) -> Vec<(&'a Statement, &'a Line)> {
        let lines = ledger.statements().flat_map(|statement| statement.lines.iter().map(move |line| (statement, line)));
        let is_invoiced = |statement: &Statement, line: &Line| {
            earlier.iter().any(|it| it.currency == line.tariff.currency && it.statements.contains(&statement.id))
        };
        lines
            .filter(|(statement, line)| self.covers(seller, statement, line) && !is_invoiced(statement, line))
            .collect()
    }

    /// The newest details win: the order's, then the register's if they changed, then the previous invoice's.
    fn buyer(&self, previous: Option<&Invoice>, statement: &Statement, seller: &Seller) -> Buyer {
        let changed = self.customer.clone().filter(|it| !it.street.is_empty());
        let changed = changed.filter(|_| previous.is_none_or(|it| it.customer != self.customer));
        let (name, country) = match statement.billing_hoster.as_ref().filter(|_| self.hoster.is_some()) {
            Some(hoster) => (Some(&hoster.operator), crate::country(hoster.jurisdiction.as_str()).ok()),
            None => (statement.mandate.as_ref().map(|it| &it.tenant.genesis.name), None),
        };
        let (name, country) = (name.cloned().unwrap_or_default(), country.unwrap_or_else(|| seller.country.clone()));
        self.order
            .buyer
            .clone()
            .or(changed.or_else(|| Some(previous?.buyer.clone())).unwrap_or_default())
            .or(Buyer {
                name: self.customer.as_ref().map(|it| it.name.clone()).unwrap_or_default(),
                ..Buyer::default()
            })
            .or(Buyer { name, country, ..Buyer::default() })
            .or(Buyer { name: self.order.tenant.to_string(), ..Buyer::default() })
    }
}

/// Invoices and credit notes share one series.
fn next_number(earlier: &[Invoice], seller: &Seller, is_draft: bool) -> Result<(u64, String), Error> {
    if let Some(newer) = earlier.iter().find(|it| it.version > VERSION) {
        return Err(Error::Invalid(format!("invoice {} was written by a newer version", newer.number)));
    }
    let serial = earlier.last().map_or(0, |it| it.serial).saturating_add(1);
    Ok((serial, if is_draft { "DRAFT".into() } else { format!("{}{serial:06}", seller.invoice_prefix) }))
}

/// Lists the names that are marked as missing.
fn unset<const N: usize>(required: [(&str, bool); N]) -> Option<String> {
    let missing: Vec<_> = required.into_iter().filter_map(|(name, is_missing)| is_missing.then_some(name)).collect();
    (!missing.is_empty()).then(|| missing.join(", "))
}

/// Half up to the minor unit, and to at most the two decimals that EN 16931 allows.
fn round(micros: u64, currency: Currency) -> u64 {
    let unit = Amount::minor_unit(currency).max(10_000);
    (micros + unit / 2) / unit * unit
}
