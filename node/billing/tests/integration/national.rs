//! The rules of single countries, reverse charge and foreign currencies.

use bocage_billing::{Error, Invoice};
use serde_json::{Value, from_value, json};

use crate::{invoices::check, register::Office, rejected};

const SHARED: &str = "name = 'Example'\nstreet = '1 Example Street'\npostcode = '12345'\ncity = 'Town'\n\
    iban = 'GB82WEST12345698765432'\n";
const FRENCH: &str = "country = 'FR'\nvat_id = 'FR 11 123456782'\nvat_rate = 20\npeppol_id = '0225:123456782'\n\
    registration = 'RCS Rennes 123 456 782'\n";
const SWEDISH: &str = "country = 'SE'\nvat_id = 'SE556677-889901'\nvat_rate = 25\npeppol_id = '0007:556677-8899'\n\
    registration = 'Org.nr 556677-8899'\ntax_number = 'Godkänd för F-skatt'\n";

fn office(settings: &str, currency: &str) -> Office {
    let mut office = Office::new();
    office.settings = format!("{SHARED}{settings}");
    for host in &mut office.hosts {
        host.price.currency = currency.parse().unwrap();
    }
    office
}

fn to(country: &str, vat_id: &str, peppol_id: &str) -> Value {
    let buyer = json!({"postcode": "54321", "country": country, "vat_id": vat_id});
    json!({"buyer": buyer, "peppol_id": peppol_id})
}

fn to_french() -> Value {
    to("FR", "FR96987654324", "0225:987654324_achats")
}

fn to_swedish() -> Value {
    to("SE", "SE556036079301", "0007:556036-0793")
}

fn with(mut request: Value, key: &str, value: impl Into<Value>) -> Value {
    request[key] = value.into();
    request
}

fn issue(settings: &str, currency: &str, request: Value) -> Result<Invoice, Error> {
    office(settings, currency).invoice(request)
}

#[test]
fn a_french_invoice_names_both_sirens_and_the_legal_terms() {
    let invoice = issue(FRENCH, "EUR", to_french()).unwrap();
    for part in ["123456782", "987654324", "40 EUR", "escompte"] {
        assert!(invoice.to_xml().contains(part) && invoice.to_html().contains(part), "{part}");
    }
    assert!(invoice.to_xml().contains(">S1<") && invoice.to_xml().contains("#BAR#B2B"));
    let abroad = issue(FRENCH, "EUR", to("DE", "DE123456789", "9930:DE123456789")).unwrap();
    assert!(abroad.to_xml().contains("poacc:billing:3.0") && !abroad.to_xml().contains("#PMT#"));
}

#[test]
fn an_invoice_of_version_2_gains_nothing_but_its_credit_note_does() {
    let mut office = office(FRENCH, "EUR");
    let mut stored = with(json!(office.invoice(to_french()).unwrap()), "version", 2);
    stored.as_object_mut().unwrap().remove("french").unwrap();
    office.issued = vec![from_value(stored).unwrap()];
    let printed = office.issued[0].to_xml() + &office.issued[0].to_html();
    assert!(printed.contains("poacc:billing:3.0") && !printed.contains("escompte") && !printed.contains("0002"));
    assert!(office.credit(0, None).unwrap().to_xml().contains("#PMT#"));
}

#[test]
fn swedish_numbers_lose_their_hyphen() {
    let xml = issue(SWEDISH, "SEK", to_swedish()).unwrap().to_xml();
    for part in [r#""0007">5566778899<"#, r#""0007">5560360793<"#, "<cbc:CompanyID>5566778899<"] {
        assert!(xml.contains(part), "{part}");
    }
}

#[test]
fn vat_in_a_foreign_currency_is_converted_and_a_credit_note_keeps_the_rate() {
    let mut office = office(SWEDISH, "EUR");
    let invoice = office.invoice(with(to_swedish(), "exchange_rate", "11,25")).unwrap();
    assert_eq!(invoice.vat_micros, 430_000);
    assert!(invoice.to_xml().contains(r#"currencyID="SEK">4.84<"#));
    assert!(invoice.to_html().contains("4.84 SEK, at 11.25 SEK for 1 EUR"));
    assert!(office.credit(0, Some("1")).unwrap().to_xml().contains(r#"currencyID="SEK">2.81<"#));
    // No VAT needs no rate, and yesterday's rate is never used.
    rejected(office.invoice(json!({})), "price of 1 EUR in SEK");
    office.invoice(json!({"reverse_charge": true})).unwrap();
}

#[test]
fn what_an_access_point_would_reject_is_refused() {
    let without_vat_id = "country = 'DE'\ntax_number = '12/345'\nvat_rate = 19";
    let without_siren = "country = 'FR'\ntax_number = '1'\nvat_rate = 20\npeppol_id = '0088:5790000435968'";
    for (settings, currency, request, reason) in [
        (without_vat_id.into(), "EUR", json!({"reverse_charge": true}), "your own VAT ID"),
        (without_siren.into(), "EUR", to_french(), "needs your SIREN"),
        (format!("{FRENCH}invoice_prefix = 'F.'"), "EUR", to_french(), "change invoice_prefix"),
        (FRENCH.replace("0225:123456782", "0225:987654324"), "EUR", to_french(), "and registration has 123456782"),
        (
            format!("{without_siren}\nvat_id = 'FR11123456782'").replace("0088:5790000435968", "0225:987654324"),
            "EUR",
            to_french(),
            "and vat_id has 123456782",
        ),
        (FRENCH.into(), "EUR", with(to_french(), "vat_rate", 19), "no VAT rate of 19%"),
        (FRENCH.into(), "EUR", with(to_french(), "peppol_id", "0225:987654321"), "correct --peppol-id"),
        (FRENCH.into(), "EUR", with(to_french(), "exchange_rate", "1"), "needs no --exchange-rate"),
        (FRENCH.into(), "USD", to_french(), "pass --exchange-rate"),
        (FRENCH.into(), "USD", with(to_french(), "exchange_rate", "-1"), "invalid exchange rate"),
        (SWEDISH.replace("Org.nr 556677-8899", "556677-8898"), "SEK", to_swedish(), "correct registration"),
        (SWEDISH.replace("889901", "8899"), "SEK", to_swedish(), "correct vat_id"),
        (SWEDISH.replace("Godkänd för F-skatt", "123"), "SEK", to_swedish(), "as tax_number"),
        (SWEDISH.into(), "SEK", with(to_swedish(), "vat_rate", 20), "no VAT rate of 20%"),
    ] {
        rejected(issue(&settings, currency, request), reason);
    }
}

#[test]
#[ignore = "needs a python3 with the packages that en16931.py names"]
fn national_invoices_and_their_credit_notes_pass_the_rules() {
    let abroad = || with(to("DE", "DE123456789", "9930:DE123456789"), "reverse_charge", true);
    let mut documents = Vec::new();
    for (settings, currency, request) in [
        (FRENCH, "EUR", to_french()),
        (FRENCH, "EUR", to("FR", "FR96987654324", "0009:987 654 324 00019")),
        (FRENCH, "EUR", with(to_french(), "vat_exemption", "TVA non applicable, art. 293 B du CGI")),
        (FRENCH, "USD", with(to_french(), "exchange_rate", "0.92")),
        (FRENCH, "JPY", with(to_french(), "exchange_rate", "0.0061")),
        (FRENCH, "KWD", with(to_french(), "exchange_rate", "3")),
        (FRENCH, "EUR", abroad()),
        (SWEDISH, "SEK", to_swedish()),
        (SWEDISH, "EUR", with(to_swedish(), "exchange_rate", "11.25")),
        (SWEDISH, "EUR", abroad()),
    ] {
        let mut office = office(settings, currency);
        // Prices with many decimals.
        office.hosts.iter_mut().for_each(|it| it.price.cpu_core_hour += 7);
        office.invoice(request).unwrap();
        office.credit(0, None).unwrap();
        documents.extend(office.issued.iter().map(Invoice::to_xml));
    }
    check(&documents).unwrap();
    rejected(check(&[documents[0].replace("#PMT#", "")]), "BR-FR-05");
}
