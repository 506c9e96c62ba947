//! An EN 16931 invoice for the statements that no earlier invoice covers.

use std::collections::{BTreeMap, BTreeSet};

use askama::Template;
use bocage_protocol::{
    cell::billing::{Amount, Line, Month, Statement, StatementId},
    id::{OperatorId, TenantId},
    resources::Currency,
    time::Timestamp,
};
use serde::{Deserialize, Serialize};

use crate::{
    Buyer, Error, Ledger, Seller, VatRate, add,
    text::{date, plain},
    unify,
};

const VERSION: u32 = 1;
/// Totals above this are refused, so that rounding and VAT cannot overflow.
const INVOICE_MICROS_MAX: u64 = u64::MAX / 4;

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

/// All that its documents show, so that they can be written again unchanged.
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
    pub tenant_id: TenantId,
    pub buyer: Buyer,
    pub currency: Currency,
    lines: Vec<Position>,
    vat: Vat,
    pub net_micros: u64,
    pub vat_micros: u64,
    pub total_micros: u64,
    pub statements: BTreeSet<StatementId>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Position {
    app: String,
    item: String,
    duration_ms: u64,
    exact_micros: u64,
    amount_micros: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Vat {
    /// From UNTDID 5305.
    category: String,
    rate: VatRate,
    exemption: String,
}

#[derive(Template)]
#[template(path = "invoice.xml")]
struct Ubl<'a> {
    it: &'a Invoice,
}

#[derive(Template)]
#[template(path = "invoice.html")]
struct Page<'a> {
    it: &'a Invoice,
}

impl Invoice {
    /// `earlier` must hold all of this operator's invoices, oldest first. `None`: nothing is left to invoice.
    pub fn new(
        order: &InvoiceOrder,
        operator_id: OperatorId,
        seller: Seller,
        ledger: &Ledger,
        earlier: &[Self],
        now: Timestamp,
    ) -> Result<Option<Self>, Error> {
        if let Some(newer) = earlier.iter().find(|it| it.version != VERSION) {
            return Err(Error::Invalid(format!("invoice {} was written by a newer version", newer.number)));
        }
        let own: Vec<_> = earlier.iter().filter(|it| it.tenant_id == order.tenant).collect();
        let open = order.open_lines(operator_id, ledger, &own);
        let Some((statement, line)) = open.last() else { return Ok(None) };
        let currency = line.tariff.currency;
        let lines = positions(&open, currency)?;
        let key_name = statement.mandate.as_ref().map(|it| it.tenant.genesis.name.clone()).unwrap_or_default();
        let buyer = order
            .buyer
            .clone()
            .or(own.last().map(|it| it.buyer.clone()).unwrap_or_default())
            .or(Buyer { name: key_name, country: seller.country.clone(), ..Buyer::default() })
            .or(Buyer { name: order.tenant.to_string(), ..Buyer::default() });
        let vat = order.vat(&seller, &buyer)?;
        let net_micros: u64 = lines.iter().map(|it| it.amount_micros).sum();
        let vat_micros = round(net_micros / 10_000 * u64::from(vat.rate.0), currency);
        let serial = earlier.last().map_or(0, |it| it.serial).saturating_add(1);
        let dates = || open.iter().flat_map(|(it, _)| [it.from_ms, it.until_ms]);
        Ok(Some(Self {
            version: VERSION,
            serial,
            number: if order.draft { "DRAFT".into() } else { format!("{}{serial:06}", seller.invoice_prefix) },
            issued: date(now),
            due: date(now + seller.payment_term),
            from: date(dates().min().unwrap_or(now)),
            until: date(dates().max().unwrap_or(now)),
            operator_id,
            seller,
            tenant_id: order.tenant,
            buyer,
            currency,
            lines,
            vat,
            net_micros,
            vat_micros,
            total_micros: net_micros + vat_micros,
            statements: open.iter().map(|(it, _)| it.id).collect(),
        }))
    }

    /// UBL 2.1.
    #[must_use]
    pub fn to_xml(&self) -> String {
        Ubl { it: self }.to_string() + "\n"
    }

    #[must_use]
    pub fn to_html(&self) -> String {
        Page { it: self }.to_string() + "\n"
    }

    fn money(&self, micros: impl std::borrow::Borrow<u64>) -> String {
        Amount { micros: *micros.borrow(), currency: self.currency }.decimal(self.currency.minor_digits().min(2))
    }
}

impl InvoiceOrder {
    fn open_lines<'a>(
        &self,
        payee: OperatorId,
        ledger: &'a Ledger,
        earlier: &[&Invoice],
    ) -> Vec<(&'a Statement, &'a Line)> {
        let statements = ledger
            .statements()
            .filter(|it| it.tenant == self.tenant && self.through.is_none_or(|last| it.month() <= last));
        let lines = statements.flat_map(|statement| statement.lines.iter().map(move |line| (statement, line)));
        lines
            .filter(|(statement, line)| {
                let currency = line.tariff.currency;
                let is_invoiced =
                    earlier.iter().any(|it| it.currency == currency && it.statements.contains(&statement.id));
                !is_invoiced && statement.payee(line) == payee && self.currency.is_none_or(|it| it == currency)
            })
            .collect()
    }

    /// Also checks the details that EN 16931 requires for the category.
    fn vat(&self, seller: &Seller, buyer: &Buyer) -> Result<Vat, Error> {
        let untaxed =
            |category: &str, why: &str| Vat { category: category.into(), rate: VatRate(0), exemption: plain(why) };
        let vat = match (&self.vat_exemption, self.vat_rate.or(seller.vat_rate)) {
            _ if self.reverse_charge => untaxed("AE", "Reverse charge"),
            (Some(why), _) => untaxed("E", why),
            (None, None | Some(VatRate(0))) => untaxed("E", &seller.vat_exemption),
            (None, Some(rate)) => Vat { category: "S".into(), rate, exemption: String::new() },
        };
        let required = [
            ("name", seller.name.is_empty()),
            ("street", seller.street.is_empty()),
            ("city", seller.city.is_empty()),
            ("country", seller.country.is_empty()),
            ("vat_id (or tax_number)", seller.vat_id.is_empty() && seller.tax_number.is_empty()),
            ("vat_rate (or vat_exemption)", vat.rate.0 == 0 && vat.exemption.is_empty()),
        ];
        let missing: Vec<_> = required.into_iter().filter_map(|(key, is_missing)| is_missing.then_some(key)).collect();
        if !missing.is_empty() {
            return Err(Error::Invalid(format!(
                "an invoice needs your legal details: set {} under [billing] in bocage.toml",
                missing.join(", ")
            )));
        }
        if self.reverse_charge && buyer.vat_id.is_empty() {
            return Err(Error::Invalid("reverse charge needs the tenant's VAT ID: pass --vat-id".into()));
        }
        Ok(vat)
    }
}

impl Position {
    fn hours(&self) -> String {
        let thousandths = self.duration_ms.div_ceil(3_600);
        format!("{}.{:03}", thousandths / 1_000, thousandths % 1_000)
    }
}

/// Rounds the running total, so that the lines add up to the rounded sum of the statements.
fn positions(lines: &[(&Statement, &Line)], currency: Currency) -> Result<Vec<Position>, Error> {
    let mut sums = BTreeMap::<_, Position>::new();
    for (statement, line) in lines {
        unify(&mut Some(currency), line.tariff.currency)?;
        let position = sums.entry((plain(&statement.app), plain(&line.tariff.item))).or_default();
        add(&mut position.duration_ms, line.duration_ms)?;
        add(&mut position.exact_micros, line.amount_micros)?;
    }
    let mut total = 0_u64;
    sums.into_iter()
        .map(|((app, item), position)| {
            let before = round(total, currency);
            total = total
                .checked_add(position.exact_micros)
                .filter(|it| *it <= INVOICE_MICROS_MAX)
                .ok_or(Error::Overflow)?;
            Ok(Position { app, item, amount_micros: round(total, currency) - before, ..position })
        })
        .collect()
}

/// Half up to the minor unit, and to at most the two decimals that EN 16931 allows.
fn round(micros: u64, currency: Currency) -> u64 {
    let unit = Amount::minor_unit(currency).max(10_000);
    (micros + unit / 2) / unit * unit
}
