//! `bocage invoice [TENANT]`: issues an invoice, and writes it as UBL and as a printable page.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use bocage_api::durable;
use bocage_billing::{Buyer, Invoice as Issued, InvoiceOrder, InvoiceRequest, VatRate, text::plain};
use bocage_client::{
    billing::books::{Books, earning_node, parse_id},
    control::{self, Control, Repeat},
    failure::{Exit, Failure},
    invocation::Invocation,
    whose::{Whose, is_id},
};
use bocage_protocol::{
    cell::billing::{Amount, Month, Statement},
    id::OperatorId,
    quantity,
    resources::Currency,
};
use clap::Args;
use serde_json::json;

use super::view;
use crate::say::{self, Results as _};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage invoice TENANT --draft --name 'Example Ltd' --street '1 Main Street' --city Cork --country IE
  bocage invoice TENANT --period last
  bocage invoice --hoster birch --period last
  bocage invoice --number INV-000001

Your own details and VAT rate are under [billing] in bocage.toml. The buyer's come from your customer register
and their last invoice, which also gives the tax treatment. For payments and credit notes, see `bocage invoices`.")]
pub(crate) struct Invoice {
    /// Tenant ID or alias, as listed by `bocage earnings` [default: your only tenant]
    tenant: Option<String>,
    /// Invoice this operator, by name or ID, for hosting the tenants that it invited
    #[arg(long, value_name = "OPERATOR", conflicts_with = "tenant")]
    hoster: Option<String>,
    /// Last month to include, such as 2027-01 or `last` [default: all use until now]
    #[arg(long, alias = "month", value_name = "MONTH", value_parser = view::month)]
    period: Option<Month>,
    /// Preview the invoice without issuing it
    #[arg(long)]
    draft: bool,
    /// Write an issued invoice or credit note again
    #[arg(long, conflicts_with_all = ["tenant", "hoster", "period", "draft", "currency", "Recipient"])]
    number: Option<String>,
    /// Directory for the XML and HTML files
    #[arg(long, default_value = ".", value_name = "DIR")]
    out: PathBuf,
    /// Include only amounts in this currency
    #[arg(long, value_name = "CODE", value_parser = quantity::currency)]
    currency: Option<Currency>,
    #[command(flatten)]
    recipient: Recipient,
    #[command(flatten)]
    whose: Whose,
}

#[derive(Clone, Debug, Args)]
struct Recipient {
    /// Buyer's legal name
    #[arg(long)]
    name: Option<String>,
    /// Buyer's street and number
    #[arg(long)]
    street: Option<String>,
    /// Buyer's postcode
    #[arg(long)]
    postcode: Option<String>,
    /// Buyer's city
    #[arg(long)]
    city: Option<String>,
    /// Buyer's country code [default: yours, or that of a hoster's node]
    #[arg(long, value_name = "CODE", value_parser = bocage_billing::country)]
    country: Option<String>,
    /// Buyer's VAT identification number
    #[arg(long, value_name = "ID", value_parser = bocage_billing::vat_id)]
    vat_id: Option<String>,
    /// VAT rate for this buyer, instead of your usual one
    #[arg(long, value_name = "PERCENT", group = "vat")]
    vat_rate: Option<VatRate>,
    /// Charge this buyer no VAT, for this legal reason
    #[arg(long, value_name = "TEXT", group = "vat")]
    vat_exemption: Option<String>,
    /// The buyer accounts for the VAT
    #[arg(long, group = "vat")]
    reverse_charge: bool,
    /// Return this buyer to your usual VAT rate
    #[arg(long, group = "vat")]
    usual_vat: bool,
    /// Buyer's Peppol participant ID, such as 9930:DE123456789, or '' to remove it
    #[arg(long, value_name = "ID")]
    peppol_id: Option<String>,
    /// Reference that the buyer wants on its invoices, or '' to remove it
    #[arg(long, value_name = "TEXT")]
    reference: Option<String>,
    /// Price of one unit of the invoice's currency in your national one, in which the VAT is shown too
    #[arg(long, value_name = "RATE")]
    exchange_rate: Option<String>,
}

impl Invoice {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let control = earning_node(&self.whose, at).await?;
        fs::create_dir_all(&self.out).map_err(|error| Failure::io(self.out.display(), &error))?;
        let invoice = match &self.number {
            Some(number) => fetch(&control, &control::encode(number)).await?,
            None => self.issue(control).await?,
        };
        deliver(&invoice, &self.out, at)
    }

    async fn issue(&self, control: Control) -> Result<Issued, Failure> {
        let me: OperatorId = parse_id(&control.status().await?.operator_id)?;
        let (mut books, mut request) = (Books::of_operator(control, None).await?, self.request());
        if let Some(typed) = &self.hoster {
            request.hoster = Some(hoster(&books, me, typed.trim())?);
        } else {
            let pays_me = |it: &&Statement| it.lines.iter().any(|line| it.payee(line) == me);
            let tenants = books.statements().filter(pays_me).map(|it| it.tenant).collect();
            request.order.tenant = books.tenant(self.tenant.as_deref(), tenants).await?;
        }
        books.sign(|it| it.lines.iter().any(|line| request.covers(me, it, line))).await?;
        books.warn();
        let body = json!(request).to_string().into();
        let invoice: Issued = control::read(&books.control.post("/v1/invoices", body, Repeat::Never).await?)?;
        books.fetched.retain(|it| invoice.statements.contains(&it.id));
        super::warn_of_unconfirmed(&books.fetched);
        Ok(invoice)
    }

    fn request(&self) -> InvoiceRequest {
        let to = self.recipient.clone();
        let [name, street, postcode, city, country, vat_id] =
            [to.name, to.street, to.postcode, to.city, to.country, to.vat_id].map(Option::unwrap_or_default);
        let mut request = InvoiceRequest::from(InvoiceOrder {
            buyer: Buyer { name, street, postcode, city, country, vat_id },
            through: self.period,
            currency: self.currency,
            vat_rate: to.vat_rate,
            vat_exemption: to.vat_exemption,
            reverse_charge: to.reverse_charge,
            draft: self.draft,
            ..InvoiceOrder::default()
        });
        (request.usual_vat, request.peppol_id, request.reference) = (to.usual_vat, to.peppol_id, to.reference);
        request.exchange_rate = to.exchange_rate;
        request
    }
}

/// One of the billing hosters whose tenants this operator has hosted.
fn hoster(books: &Books, me: OperatorId, typed: &str) -> Result<OperatorId, Failure> {
    let hosters = books.statements().filter_map(|it| it.billing_hoster.as_ref()).filter(|it| it.operator_id != me);
    let all: BTreeMap<_, _> = hosters.map(|it| (it.operator_id, plain(&it.operator))).collect();
    let mut found = all.iter().filter(|(id, name)| name.eq_ignore_ascii_case(typed) || is_id(&id.to_string(), typed));
    let failure = match (found.next(), found.next()) {
        (Some((id, _)), None) => return Ok(*id),
        (Some(_), Some(_)) => Failure::new(Exit::Usage, "ambiguous", "more than one operator could be meant"),
        (None, _) => Failure::new(Exit::NotFound, "not-found", format!("you have hosted no tenant of {typed:?}")),
    };
    let names: Vec<_> = all.iter().map(|(id, name)| format!("{} ({name})", id.short())).collect();
    Err(if names.is_empty() { failure } else { failure.next(format!("name one of: {}", names.join(", "))) })
}

async fn fetch(control: &Control, number: &str) -> Result<Issued, Failure> {
    match control.get(&format!("/v1/invoices/{number}")).await {
        Err(failure) if failure.exit == Exit::NotFound => {
            control.get(&format!("/v1/credit-notes/{number}")).await.map_err(|_| Failure { next: None, ..failure })
        }
        answer => answer,
    }
}

/// Writes the files of an invoice or a credit note, and prints the result.
pub(super) fn deliver(invoice: &Issued, directory: &Path, at: &Invocation) -> Result<(), Failure> {
    let xml = write(invoice, directory, "xml", &invoice.to_xml())?;
    let html = write(invoice, directory, "html", &invoice.to_html())?;
    let total = Amount { micros: invoice.total_micros, currency: invoice.currency };
    let covered = match invoice.statements.len() {
        0 => String::new(),
        count => format!(", for {}", say::counted(count, "statement")),
    };
    let (title, buyer, vat) = (invoice.title(), plain(&invoice.buyer.name), invoice.tax_treatment());
    at.say.step(format!("{title} {} to {buyer}: {total} {vat}{covered}.", invoice.number));
    invoice.warnings().into_iter().for_each(say::warning);
    let mut value = json!(invoice);
    (value["xml"], value["html"]) = (json!(xml), json!(html));
    (value["margin_micros"], value["peppol"]) = (json!(invoice.margin_micros()), json!(invoice.is_peppol()));
    at.say.result(&value, |_| format!("{xml}\n{html}\n"));
    Ok(())
}

/// Returns the file's path. Only a draft replaces a different file.
fn write(invoice: &Issued, directory: &Path, extension: &str, text: &str) -> Result<String, Failure> {
    let number = &invoice.number;
    let path = directory.join(number.replace(|c: char| !c.is_ascii_alphanumeric(), "-")).with_extension(extension);
    let is_taken = number != "DRAFT" && fs::read(&path).is_ok_and(|there| there != text.as_bytes());
    let written = if is_taken { Err(std::io::ErrorKind::AlreadyExists.into()) } else { durable::write(&path, text) };
    let next = match &number[..] {
        "DRAFT" => "write it to another directory with --out DIR".to_owned(),
        _ => format!("{number} is issued; write it to another directory: bocage invoice --number {number} --out DIR"),
    };
    written.map(|()| path.display().to_string()).map_err(|error| Failure::io(path.display(), &error).next(next))
}
