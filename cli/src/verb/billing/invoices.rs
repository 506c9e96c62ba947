//! `bocage invoices`: lists issued invoices, records payments and issues credit notes.

use std::{collections::BTreeMap, fmt::Write as _, fs, path::PathBuf};

use bocage_billing::{Balance, CreditOrder, PaymentOrder, text::plain};
use bocage_client::{
    billing::books::earning_node,
    control::{self, Repeat},
    failure::{Exit, Failure},
    invocation::Invocation,
    old_nodes::explain_old_node,
    whose::Whose,
};
use bocage_protocol::cell::billing::Amount;
use clap::{Args, Subcommand};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::invoice::deliver;
use crate::say::{self, Results as _};

#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:
  bocage invoices --open
  bocage invoices paid INV-000001
  bocage invoices credit INV-000001 --reason 'Outage on 3 May' --amount 5.00"
)]
pub(crate) struct Invoices {
    #[command(subcommand)]
    change: Option<Change>,
    /// List only invoices with something left to pay or to refund
    #[arg(long)]
    open: bool,
    #[command(flatten)]
    whose: Whose,
}

#[derive(Debug, Subcommand)]
enum Change {
    /// Record a payment or a refund
    Paid(Paid),
    /// Issue a credit note that cancels or reduces an invoice
    Credit(Credit),
}

#[derive(Debug, Args)]
struct Which {
    /// Invoice number
    number: String,
    #[command(flatten)]
    whose: Whose,
}

#[derive(Debug, Args)]
struct Paid {
    /// Amount with VAT, such as 12.50 [default: all that is due]
    #[arg(long)]
    amount: Option<String>,
    /// Day of the payment, such as 2027-01-31 [default: today]
    #[arg(long)]
    date: Option<String>,
    /// Text for your own records, such as the bank's reference
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
    /// You paid the buyer back, or reverse a payment that you recorded by mistake
    #[arg(long)]
    refund: bool,
    #[command(flatten)]
    invoice: Which,
}

#[derive(Debug, Args)]
struct Credit {
    /// Reason, which the buyer sees
    #[arg(long, value_name = "TEXT")]
    reason: String,
    /// Amount to waive, before VAT [default: cancel the invoice, so that the next one covers its use]
    #[arg(long)]
    amount: Option<String>,
    /// Preview the credit note without issuing it
    #[arg(long)]
    draft: bool,
    /// Directory for the XML and HTML files
    #[arg(long, default_value = ".", value_name = "DIR")]
    out: PathBuf,
    #[command(flatten)]
    invoice: Which,
}

impl Invoices {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        match self.change {
            Some(Change::Paid(paid)) => paid.run(at).await,
            Some(Change::Credit(credit)) => credit.run(at).await,
            None => {
                let control = earning_node(&self.whose, at).await?;
                let mut all: Vec<Balance> = control.get("/v1/invoices").await.map_err(explain_old_node)?;
                all.retain(|it| !self.open || it.open_micros > 0 || it.refund_due_micros > 0);
                let none = if self.open { "No open invoices.\n" } else { "No invoices.\n" };
                at.say.result(&all, |all| if all.is_empty() { none.into() } else { table(all) + &totals(all) });
                Ok(())
            }
        }
    }
}

impl Paid {
    async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let mut order = PaymentOrder::default();
        (order.amount, order.date, order.refund) = (self.amount, self.date, self.refund);
        order.note = self.note.unwrap_or_default();
        let balance: Balance = self.invoice.post("payments", json!(order), at).await?;
        if !order.refund && balance.refund_due_micros > 0 {
            say::warning(format!(
                "that is more than was due; to reverse the excess: bocage invoices paid {} --refund",
                balance.number
            ));
        }
        if order.date.is_some_and(|date| date.trim() < balance.issued.as_str()) {
            say::warning(format!("the date is before the invoice, which was issued on {}", balance.issued));
        }
        at.say.result(&balance, |it| table(std::slice::from_ref(it)));
        Ok(())
    }
}

impl Credit {
    async fn run(self, at: &Invocation) -> Result<(), Failure> {
        fs::create_dir_all(&self.out).map_err(|error| Failure::io(self.out.display(), &error))?;
        let mut order = CreditOrder::default();
        (order.reason, order.amount, order.draft) = (self.reason, self.amount, self.draft);
        deliver(&self.invoice.post("credit-notes", json!(order), at).await?, &self.out, at)?;
        if order.amount.is_none() && !order.draft {
            at.say.step("The invoice is cancelled. The next `bocage invoice` to this buyer covers its use again.");
        }
        Ok(())
    }
}

impl Which {
    async fn post<T: DeserializeOwned>(&self, part: &str, order: Value, at: &Invocation) -> Result<T, Failure> {
        let path = format!("/v1/invoices/{}/{part}", control::encode(self.number.trim()));
        let answer = earning_node(&self.whose, at).await?.post(&path, order.to_string().into(), Repeat::Never).await;
        let hint = |it: Failure| if it.exit == Exit::NotFound { it.next("list them: bocage invoices") } else { it };
        control::read(&answer.map_err(explain_old_node).map_err(hint)?)
    }
}

fn table(all: &[Balance]) -> String {
    let rows = all.iter().map(|it| {
        let [total, mut credited, paid, open, refund] =
            [it.total_micros, it.credited_micros, it.paid_micros, it.open_micros, it.refund_due_micros]
                .map(|micros| Amount { micros, currency: it.currency }.to_string());
        if !it.credit_notes.is_empty() {
            let _ = write!(credited, " ({})", it.credit_notes.join(", "));
        }
        let open = if it.refund_due_micros > 0 { format!("-{refund}") } else { open };
        [&it.number, &it.buyer, &it.due, &total, &credited, &paid, &open, &it.status].map(|text| plain(text))
    });
    say::table(["NUMBER", "BUYER", "DUE", "TOTAL", "CREDITED", "PAID", "OPEN", "STATUS"], rows)
}

fn totals(all: &[Balance]) -> String {
    let mut open = BTreeMap::<_, u64>::new();
    for balance in all {
        let sum = open.entry(balance.currency).or_default();
        *sum = sum.saturating_add(balance.open_micros);
    }
    let amounts: Vec<_> = open.into_iter().map(|(currency, micros)| Amount { micros, currency }.to_string()).collect();
    format!("\nowed to you: {}\n", amounts.join(", "))
}
