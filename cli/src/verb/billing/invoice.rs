//! `bocage invoice [TENANT]`: issues an invoice, and writes it as UBL and as a printable page.

use std::{
    fs,
    path::{Path, PathBuf},
};

use bocage_billing::{Buyer, Invoice as Issued, InvoiceOrder, VatRate, text::plain};
use bocage_node::durable;
use bocage_protocol::{
    cell::billing::{Amount, Month, Statement},
    id::OperatorId,
    quantity,
    resources::Currency,
};
use clap::Args;
use serde_json::json;

use super::{
    books::{Books, earning_node, parse_id},
    view,
};
use crate::{
    control::{self, Control, Repeat},
    failure::Failure,
    invocation::Invocation,
    say,
    verb::offer::Whose,
};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage invoice TENANT --draft --name 'Example Ltd' --street '1 Main Street' --city Cork --country IE
  bocage invoice TENANT --period last
  bocage invoice --number INV-000001

Your own details and VAT rate are under [billing] in bocage.toml. The tenant's are kept from their last invoice.")]
pub(crate) struct Invoice {
    /// Tenant ID or alias, as listed by `bocage earnings` [default: your only tenant]
    tenant: Option<String>,
    /// Last month to include, such as 2027-01 or `last` [default: all use until now]
    #[arg(long, alias = "month", value_name = "MONTH", value_parser = view::month)]
    period: Option<Month>,
    /// Preview the invoice without issuing it
    #[arg(long)]
    draft: bool,
    /// Write an issued invoice again
    #[arg(long, conflicts_with_all = ["tenant", "period", "draft", "currency", "Recipient"])]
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
    /// Tenant's legal name
    #[arg(long)]
    name: Option<String>,
    /// Tenant's street and number
    #[arg(long)]
    street: Option<String>,
    /// Tenant's postcode
    #[arg(long)]
    postcode: Option<String>,
    /// Tenant's city
    #[arg(long)]
    city: Option<String>,
    /// Tenant's country code [default: yours]
    #[arg(long, value_name = "CODE", value_parser = bocage_billing::country)]
    country: Option<String>,
    /// Tenant's VAT identification number
    #[arg(long, value_name = "ID", value_parser = bocage_billing::vat_id)]
    vat_id: Option<String>,
    /// VAT rate for this invoice, instead of your usual one
    #[arg(long, value_name = "PERCENT", group = "vat")]
    vat_rate: Option<VatRate>,
    /// Charge no VAT on this invoice, for this legal reason
    #[arg(long, value_name = "TEXT", group = "vat")]
    vat_exemption: Option<String>,
    /// The tenant accounts for the VAT on this invoice
    #[arg(long, group = "vat")]
    reverse_charge: bool,
}

impl Invoice {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let control = earning_node(&self.whose, at).await?;
        fs::create_dir_all(&self.out).map_err(|error| Failure::io(self.out.display(), &error))?;
        let invoice: Issued = match &self.number {
            Some(number) => control
                .get(&format!("/v1/invoices/{}", control::encode(number)))
                .await
                .map_err(|it| Failure { next: None, ..it })?,
            None => self.issue(control).await?,
        };
        let (xml, html) = (
            write(&invoice, &self.out, "xml", &invoice.to_xml())?,
            write(&invoice, &self.out, "html", &invoice.to_html())?,
        );
        let total = Amount { micros: invoice.total_micros, currency: invoice.currency };
        let statements = say::counted(invoice.statements.len(), "statement");
        at.say.step(format!(
            "Invoice {} to {}: {total} with VAT, for {statements}.",
            invoice.number,
            plain(&invoice.buyer.name)
        ));
        if invoice.buyer.street.is_empty() {
            say::warning("it has no postal address, which tax law usually requires: see bocage invoice --help");
        }
        let mut value = json!(invoice);
        (value["xml"], value["html"]) = (json!(xml), json!(html));
        at.say.result(&value, |_| format!("{xml}\n{html}\n"));
        Ok(())
    }

    async fn issue(&self, control: Control) -> Result<Issued, Failure> {
        let me: OperatorId = parse_id(&control.status().await?.operator_id)?;
        let pays_me = |it: &Statement| it.lines.iter().any(|line| it.payee(line) == me);
        let mut books = Books::of_operator(control, None).await?;
        let tenants = books.statements().filter(|it| pays_me(it)).map(|it| it.tenant).collect();
        let tenant = books.tenant(self.tenant.as_deref(), tenants).await?;
        books
            .sign(|it| it.tenant == tenant && pays_me(it) && self.period.is_none_or(|last| it.month() <= last))
            .await?;
        books.warn();

        let Recipient { name, street, postcode, city, country, vat_id, vat_rate, vat_exemption, reverse_charge } =
            self.recipient.clone();
        let [name, street, postcode, city, country, vat_id] =
            [name, street, postcode, city, country, vat_id].map(Option::unwrap_or_default);
        let buyer = Buyer { name, street, postcode, city, country, vat_id };
        let order = InvoiceOrder {
            tenant,
            buyer,
            through: self.period,
            currency: self.currency,
            vat_rate,
            vat_exemption,
            reverse_charge,
            draft: self.draft,
        };
        let invoice: Issued =
            control::read(&books.control.post("/v1/invoices", json!(order).to_string().into(), Repeat::Never).await?)?;
        books.fetched.retain(|it| invoice.statements.contains(&it.id));
        super::warn_of_unconfirmed(&books.fetched);
        Ok(invoice)
    }
}

/// Returns the file's path. Only a draft replaces a different file.
fn write(invoice: &Issued, directory: &Path, extension: &str, text: &str) -> Result<String, Failure> {
    let number = &invoice.number;
    let path = directory.join(number.replace(|c: char| !c.is_ascii_alphanumeric(), "-")).with_extension(extension);
    let is_taken = number != "DRAFT" && fs::read(&path).is_ok_and(|there| there != text.as_bytes());
    let written = if is_taken { Err(std::io::ErrorKind::AlreadyExists.into()) } else { durable::write(&path, text) };
    let next = format!("write it to another directory: bocage invoice --number {number} --out DIR");
    written.map(|()| path.display().to_string()).map_err(|error| Failure::io(path.display(), &error).next(next))
}
