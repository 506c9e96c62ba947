//! Invoices that follow one another, credit notes, payments and Peppol.

use std::time::Duration;

use bocage_billing::{
    Balance, Buyer, Error, Invoice, InvoiceRequest, Seller,
    fixture::{ledger, with_margin},
};
use bocage_protocol::cell::{
    billing::Statement,
    fixture::{FOUNDED, Host, hosts},
};
use serde_json::{Value, from_value, json};

use crate::{
    invoices::{ADDRESS, MARKUP, TAXED, check},
    rejected,
};

/// The books of one of three hosts. The first is the billing hoster, with a margin of 20%.
pub(crate) struct Office {
    pub(crate) hosts: Vec<Host>,
    seller: usize,
    pub(crate) settings: String,
    customer: Option<Buyer>,
    days: Vec<Statement>,
    pub(crate) issued: Vec<Invoice>,
}

impl Office {
    pub(crate) fn new() -> Self {
        let buyer =
            json!({"name": "Buyer", "street": "Weg 1", "city": "Kassel", "country": "DE", "vat_id": "DE123456789"});
        let (settings, customer) = (format!("{ADDRESS}{TAXED}\n"), from_value(buyer).unwrap());
        Self { hosts: hosts(3), seller: 0, settings, customer, days: Vec::new(), issued: Vec::new() }
    }

    /// Invoices after one more day of use.
    pub(crate) fn invoice(&mut self, request: Value) -> Result<Invoice, Error> {
        self.days.push(with_margin("shop", self.days.len() as u64, &self.hosts, &self.hosts[0], 2_000));
        let mut request: InvoiceRequest = from_value(request).unwrap();
        (request.order.tenant, request.customer) = (self.days[0].tenant, self.customer.clone());
        let (seller, business) =
            (self.hosts[self.seller].operator.operator_id(), toml::from_str(&self.settings).unwrap());
        let invoice =
            Invoice::issue(&request, seller, business, &ledger(&self.days, &self.hosts), &self.issued, FOUNDED)?;
        Ok(self.record(invoice.unwrap()))
    }

    pub(crate) fn credit(&mut self, index: usize, amount: Option<&str>) -> Result<Invoice, Error> {
        let order = from_value(json!({"reason": format!("#12 #13 {MARKUP}"), "amount": amount})).unwrap();
        let note = self.issued[index].credit_note(&order, &Seller::default(), &self.issued, FOUNDED)?;
        Ok(self.record(note))
    }

    fn record(&mut self, invoice: Invoice) -> Invoice {
        let stored: Invoice = from_value(json!(invoice)).unwrap();
        assert_eq!((stored.to_xml(), stored.to_html()), (invoice.to_xml(), invoice.to_html()));
        assert!(!(stored.to_xml() + &stored.to_html()).contains("<script"));
        self.issued.push(stored);
        invoice
    }

    fn tax(&mut self, request: Value) -> String {
        self.invoice(request).unwrap().tax_treatment()
    }
}

#[test]
fn an_invoice_has_unit_prices_the_margin_and_payment_details() {
    let mut office = Office::new();
    office.settings += "bic = 'west gb 22'\npayment_note = 'Or by card'";
    let it = office.invoice(json!({})).unwrap();
    assert_eq!((it.margin_micros(), it.net_micros, it.total_micros), (288_000, 1_730_000, 1_870_000));
    for part in [">24", ">0.03<", "margin of 20%", ">0.288<", "GB82WEST", "WESTGB22", "Or by card", "Weg 1"] {
        assert!(it.to_xml().contains(part) && it.to_html().contains(part), "{part}");
    }
}

#[test]
fn a_buyer_keeps_a_special_tax_treatment_and_others_follow_the_settings() {
    let mut office = Office::new();
    for (request, treatment) in [
        (json!({"reverse_charge": true}), "without VAT (Reverse charge)"),
        (json!({"vat_rate": 19}), "with 19% VAT"),
        (json!({"vat_exemption": "Export"}), "without VAT (Export)"),
    ] {
        assert_eq!([office.tax(request), office.tax(json!({})), office.tax(json!({}))], [treatment; 3]);
    }
    rejected(office.invoice(json!({"buyer": {"country": "FR"}})), "--usual-vat");
    assert_eq!(office.tax(json!({"usual_vat": true})), "with 8.1% VAT");
    office.settings = office.settings.replace("8.1", "9");
    assert_eq!(office.tax(json!({})), "with 9% VAT");
    rejected(from_value::<InvoiceRequest>(json!({"reverse_charg": true})), "unknown field");
}

#[test]
fn the_newest_address_is_used_and_only_a_small_domestic_invoice_needs_none() {
    let mut office = Office::new();
    office.invoice(json!({"buyer": {"street": "Weg 2"}})).unwrap();
    assert_eq!(office.invoice(json!({})).unwrap().buyer.street, "Weg 2");
    office.customer.as_mut().unwrap().street = "Weg 3".into();
    assert_eq!(office.invoice(json!({})).unwrap().buyer.street, "Weg 3");

    let mut office = Office { customer: None, ..Office::new() };
    let abroad = json!({"street": " ", "country": "DE"});
    rejected(office.invoice(json!({"buyer": abroad})), "--street, --city");
    rejected(office.invoice(json!({"buyer": {"vat_id": "FR123"}, "reverse_charge": true})), "--street");
    for request in [json!({}), json!({"buyer": abroad, "draft": true})] {
        assert!(office.invoice(request).unwrap().warnings()[0].contains("address"));
    }

    let mut office = Office { customer: None, ..Office::new() };
    office.hosts.iter_mut().for_each(|it| it.price.currency = "JPY".parse().unwrap());
    rejected(office.invoice(json!({})), "--street");
}

#[test]
fn a_host_invoices_the_billing_hoster_once_and_without_the_margin() {
    let mut office = Office { seller: 1, ..Office::new() };
    let request = json!({"hoster": office.hosts[0].operator.operator_id()});
    for _ in 0..2 {
        let it = office.invoice(request.clone()).unwrap();
        assert_eq!((it.net_micros, it.margin_micros(), it.statements.len()), (480_000, 0, 1));
    }
}

#[test]
fn cancelled_use_is_invoiced_again_and_waived_use_is_not() {
    let mut office = Office::new();
    let first = office.invoice(json!({})).unwrap();
    let note = office.credit(0, None).unwrap();
    assert_eq!((&*note.number, note.total_micros), ("INV-000002", first.total_micros));
    rejected(office.credit(0, None), "already cancelled");
    rejected(office.credit(1, None), "is a credit note");

    let second = office.invoice(json!({})).unwrap();
    assert_eq!(second.net_micros, 3_460_000);
    for amount in ["0", "-1", "1 USD", "1.200", "1,200", "much"] {
        rejected(office.credit(2, Some(amount)), "invalid amount");
    }
    let parts = ["0.06", "0,06", "€0.06", "3.28 eur"].map(|it| office.credit(2, Some(it)).unwrap().total_micros);
    assert_eq!(parts.iter().sum::<u64>(), second.total_micros);
    rejected(office.credit(2, Some("0.01")), "0.00 EUR of it is left");
    rejected(office.credit(2, None), "0.00 EUR of it is left");
    assert_eq!(office.invoice(json!({})).unwrap().statements.len(), 1);
}

#[test]
fn payments_credit_notes_and_refunds_balance_an_invoice() {
    let mut office = Office::new();
    let (invoice, mut payments) = (office.invoice(json!({})).unwrap(), Vec::new());
    let after = |days: u64| Balance::new(&invoice, &[], Vec::new(), FOUNDED + Duration::from_hours(24 * days)).status;
    assert_eq!([14, 15].map(after), ["open", "overdue"]);
    let mut pay = |all: &[Invoice], order: Value| {
        let before = Balance::new(&invoice, all, payments.clone(), FOUNDED);
        payments.extend(before.payment(&from_value(order).unwrap(), FOUNDED)?);
        let it = Balance::new(&invoice, all, payments.clone(), FOUNDED);
        Ok::<_, Error>((it.status, it.open_micros, it.refund_due_micros, it.payments.len()))
    };
    assert_eq!(pay(&[], json!({"amount": "1"})).unwrap(), ("open".into(), 870_000, 0, 1));
    rejected(pay(&[], json!({"amount": "2", "refund": true})), "1.00 EUR");
    rejected(pay(&[], json!({"date": "01/02/2027"})), "invalid date");
    assert_eq!(pay(&[], json!({})).unwrap(), ("paid".into(), 0, 0, 2));
    office.credit(0, None).unwrap();
    assert_eq!(pay(&office.issued, json!({})).unwrap(), ("refund-due".into(), 0, 1_870_000, 2));
    assert_eq!(pay(&office.issued, json!({"refund": true})).unwrap(), ("cancelled".into(), 0, 0, 3));
}

#[test]
fn peppol_needs_both_ids_and_remembers_the_buyers() {
    let mut office = Office::new();
    assert!(!office.invoice(json!({"peppol_id": "9930:de 123456789"})).unwrap().to_xml().contains("Endpoint"));
    office.settings += "peppol_id = '9957:FR00123456789'";
    rejected(office.invoice(json!({})), "--postcode");
    let xml = office.invoice(json!({"buyer": {"postcode": "34117"}})).unwrap().to_xml();
    assert!(xml.contains("poacc:billing:3.0") && xml.contains(r#"<cbc:EndpointID schemeID="9930">DE123456789<"#));
    assert!(!office.invoice(json!({"peppol_id": ""})).unwrap().is_peppol());
}

/// Release 0.2.0 wrote these files, for a buyer under reverse charge.
fn released() -> Invoice {
    serde_json::from_str(include_str!("../released/invoice.json")).unwrap()
}

#[test]
fn a_released_invoice_prints_the_same_and_passes_on_its_tax_treatment() {
    let mut old = released();
    assert_eq!(old.to_xml(), include_str!("../released/invoice.xml"));
    assert_eq!(old.to_html(), include_str!("../released/invoice.html"));
    old.tenant_id = Office::new().invoice(json!({})).unwrap().tenant_id;
    let next = Office { issued: vec![old], customer: None, ..Office::new() }.invoice(json!({})).unwrap();
    assert_eq!((next.serial, next.vat_micros), (2, 0));
}

#[test]
#[ignore = "needs a python3 with the packages that en16931.py names"]
fn credit_notes_and_peppol_invoices_pass_the_en_16931_rules() {
    let mut office = Office { seller: 1, issued: vec![released()], ..Office::new() };
    office.credit(0, None).unwrap();
    office.invoice(json!({"hoster": office.hosts[0].operator.operator_id(), "reverse_charge": true})).unwrap();
    let mut all = office.issued;
    for (country, currency, id) in [
        ("CH", "JPY", "9927:CHE123456789"),
        ("CH", "KWD", ""),
        ("DE", "EUR", "9930:DE123456789"),
        ("BE", "EUR", "0208:0123456749"),
        ("NL", "EUR", "0106:12345678"),
        ("DK", "DKK", "0184:12345678"),
    ] {
        let mut office = Office::new();
        office.hosts.iter_mut().for_each(|it| it.price.currency = currency.parse().unwrap());
        let settings = office.settings.replace("'fr", &format!("'{country}"));
        office.settings =
            format!("{settings}peppol_id = '{id}'\nphone = '+00 123'\nbic = 'WESTGB22'\npayment_note = '<script>'");
        let buyer = json!({"name": MARKUP, "postcode": "1000", "country": country, "vat_id": format!("{country}123")});
        office.invoice(json!({"buyer": buyer, "peppol_id": id})).unwrap();
        office.credit(0, None).unwrap();
        office.invoice(json!({"reference": MARKUP, "reverse_charge": true})).unwrap();
        office.credit(2, Some(if currency == "KWD" { "0.1" } else { "1" })).unwrap();
        all.extend(office.issued);
    }
    check(&all.iter().map(Invoice::to_xml).collect::<Vec<_>>()).unwrap();
}
