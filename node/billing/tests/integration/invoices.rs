use std::{fs, process::Command};

use bocage_billing::{
    Buyer, Error, Invoice, InvoiceOrder, Seller,
    fixture::{ledger, statement},
};
use bocage_protocol::cell::{
    billing::Statement,
    fixture::{FOUNDED, hosts},
};

use crate::rejected;

pub(crate) const ADDRESS: &str =
    "name = 'Example & Co'\nstreet = '1 Example Street'\npostcode = 35000\ncity = 'Rennes'\ncountry = 'fr'\n";
pub(crate) const TAXED: &str = "vat_id = 'fr 00 123456789'\nvat_rate = 8.1\niban = 'gb82 west 1234 5698 7654 32'\nemail = 'a@example.org'\nregistration = 'RCS 1'";
pub(crate) const MARKUP: &str = "<script>\"&amp;]]>\u{0}\u{ffff}</script>";

/// From the first of three hosts.
fn invoice(
    settings: &str,
    order: InvoiceOrder,
    all: &[Statement],
    earlier: &[Invoice],
) -> Result<Option<Invoice>, Error> {
    let (hosts, seller) = (hosts(3), toml::from_str(&format!("{ADDRESS}{settings}")).unwrap());
    let order = InvoiceOrder { tenant: all[0].tenant, ..order };
    Invoice::new(&order, hosts[0].operator.operator_id(), seller, &ledger(all, &hosts), earlier, FOUNDED)
}

fn day(app: &str, day: u64, currency: &str) -> Statement {
    let mut hosts = hosts(3);
    for host in &mut hosts {
        host.price.currency = currency.parse().unwrap();
    }
    statement(app, day, &hosts, hosts.first())
}

fn to(name: &str) -> InvoiceOrder {
    let buyer = Buyer { name: name.into(), city: name.into(), vat_id: "DE123456789".into(), ..Buyer::default() };
    InvoiceOrder { buyer, ..InvoiceOrder::default() }
}

#[test]
fn each_statement_is_invoiced_once_by_its_payee() {
    let hosts = hosts(3);
    let all =
        [day("shop", 0, "EUR"), statement("direct", 30, &hosts, None), statement("other", 0, &hosts, hosts.last())];
    let january = InvoiceOrder { through: "2027-01".parse().ok(), ..to("Buyer") };
    let first = invoice(TAXED, january, &all, &[]).unwrap().unwrap();
    assert_eq!((first.net_micros, first.vat_micros, first.total_micros), (1_440_000, 120_000, 1_560_000));
    let mut done: Vec<Invoice> = vec![serde_json::from_str(&serde_json::to_string(&first).unwrap()).unwrap()];
    assert_eq!(done[0].to_xml(), first.to_xml());
    done.extend(invoice(TAXED, InvoiceOrder::default(), &all, &done).unwrap());
    assert_eq!((&*done[1].number, done[1].net_micros, &*done[1].buyer.name), ("INV-000002", 240_000, "Buyer"));
    assert!(invoice(TAXED, to("Buyer"), &all, &done).unwrap().is_none());
}

#[test]
fn missing_details_and_mixed_currencies_are_rejected() {
    let all = [day("shop", 0, "EUR"), day("blog", 0, "CHF")];
    rejected(invoice(TAXED, to("Buyer"), &all, &[]), "mixed currencies");
    rejected(invoice("", to("Buyer"), &all[..1], &[]), "set vat_id (or tax_number), vat_rate");
    rejected(
        invoice(TAXED, InvoiceOrder { reverse_charge: true, ..InvoiceOrder::default() }, &all[..1], &[]),
        "--vat-id",
    );
    for (text, reason) in [
        ("vat_rate = 0.2", "ambiguous"),
        ("vat_rate = -1", "percentage"),
        ("country = 'France'", "two-letter"),
        ("vat_id = 123456", "country code"),
        ("iban = 'GB82WEST12345698765433'", "typos"),
    ] {
        rejected(toml::from_str::<Seller>(text), reason);
    }
    assert_eq!(toml::from_str::<Seller>("vat_rate = '25,5 %'").unwrap().vat_rate.unwrap().to_string(), "25.5");
}

#[test]
fn names_stay_text_in_xml_and_html() {
    let [marked, plain] =
        [MARKUP, "plain"].map(|name| invoice(TAXED, to(name), &[day(name, 0, "EUR")], &[]).unwrap().unwrap());
    let syntax = |text: &str| text.matches(['<', '>', '"', '\0', '\u{ffff}']).collect::<String>();
    for render in [Invoice::to_xml, Invoice::to_html] {
        assert_eq!(syntax(&render(&marked)), syntax(&render(&plain)));
        assert!(render(&marked).contains("&#60;script&#62;&#34;&#38;amp;"));
    }
}

#[test]
#[ignore = "needs a python3 with the packages that en16931.py names"]
fn invoices_pass_the_en_16931_rules() {
    let cases = [
        (TAXED, to(MARKUP), "EUR"),
        (TAXED, InvoiceOrder::default(), "JPY"),
        (TAXED, to("Buyer"), "KWD"),
        (TAXED, InvoiceOrder { reverse_charge: true, ..to("Buyer") }, "EUR"),
        ("tax_number = '12/345'\nvat_exemption = 'Small business'", to("Buyer"), "EUR"),
    ];
    let valid = cases.map(|(settings, order, currency)| {
        invoice(settings, order, &[day(MARKUP, 0, currency), day("shop", 1, currency)], &[]).unwrap().unwrap().to_xml()
    });
    check(&valid).unwrap();
    rejected(check(&[valid[0].replace(">3.11<", ">3.12<")]), "BR-CO-15");
}

/// Runs `en16931.py`.
pub(crate) fn check(documents: &[String]) -> Result<(), String> {
    let (directory, mut python) = (tempfile::tempdir().unwrap(), Command::new("python3"));
    python.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/en16931.py"));
    for (index, xml) in documents.iter().enumerate() {
        let path = directory.path().join(format!("{index}.xml"));
        fs::write(&path, xml).unwrap();
        python.arg(path);
    }
    let output = python.output().unwrap();
    if output.status.success() { Ok(()) } else { Err(String::from_utf8(output.stderr).unwrap()) }
}
