//! The register of invoices, credit notes and payments. It numbers consecutively, and invoices each statement once.

use std::{fs, io, path::PathBuf, sync::Arc};

use bocage_billing::{Balance, Business, CreditOrder, Error, Invoice, InvoiceRequest, PaymentOrder};
use bocage_protocol::refusal::{Code, Refusal};
use bocage_task::blocking;

use super::{Billing, read_all, refusal, write_json};
use crate::{settings::Hosting, time};

impl Billing {
    pub(crate) async fn issue(self: Arc<Self>, request: InvoiceRequest) -> Result<Invoice, Refusal> {
        self.with_register(move |this, all| {
            let ledger = this.archive.load_for(Some(this.operator), None, request.tenant()).map_err(refusal)?;
            let issued = Invoice::issue(&request, this.operator, this.business()?, &ledger, all, time::now());
            this.record(issued.map_err(refusal)?.ok_or_else(|| nothing_left(&request, all))?, request.order.draft)
        })
        .await
    }

    pub(crate) async fn has_invoices(&self) -> bool {
        let directory = self.directory.join("invoices");
        blocking(move || fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_some())).await
    }

    pub(crate) async fn credit(self: Arc<Self>, number: String, order: CreditOrder) -> Result<Invoice, Refusal> {
        self.with_register(move |this, all| {
            let note = find_invoice(all, &number)?.credit_note(&order, &this.business()?.seller, all, time::now());
            this.record(note.map_err(refusal)?, order.draft)
        })
        .await
    }

    pub(crate) async fn pay(self: Arc<Self>, number: String, order: PaymentOrder) -> Result<Balance, Refusal> {
        self.with_register(move |this, all| {
            let invoice = find_invoice(all, &number)?;
            let mut balance = this.balance(invoice, all)?;
            balance.payments.extend(balance.payment(&order, time::now()).map_err(refusal)?);
            write_json(this.file("payments", invoice), &balance.payments).map_err(refusal)?;
            this.balance(invoice, all)
        })
        .await
    }

    pub(crate) async fn balances(self: Arc<Self>) -> Result<Vec<Balance>, Refusal> {
        self.with_register(|this, all| {
            let notes: Vec<_> = all.iter().filter(|it| it.is_credit_note()).cloned().collect();
            all.iter().filter(|it| !it.is_credit_note()).map(|it| this.balance(it, &notes)).collect()
        })
        .await
    }

    /// Never a credit note, which an older CLI would print as an invoice.
    pub(crate) async fn invoice(self: Arc<Self>, number: String) -> Result<Invoice, Refusal> {
        self.with_register(move |_, all| find_invoice(all, &number).cloned()).await
    }

    pub(crate) async fn credit_note(self: Arc<Self>, number: String) -> Result<Invoice, Refusal> {
        self.with_register(move |_, all| {
            let found = find(all, &number).filter(|it| it.is_credit_note()).cloned();
            found.ok_or_else(|| Refusal::definite(Code::NotFound, format!("there is no credit note {number:?}")))
        })
        .await
    }

    /// Works on a thread, so that a caller who hangs up cannot release the lock early.
    async fn with_register<T: Send + 'static>(
        self: Arc<Self>,
        work: impl FnOnce(&Self, &[Invoice]) -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        blocking(move || {
            let _numbering = self.numbering.blocking_lock();
            let mut all: Vec<Invoice> = read_all(&self.directory.join("invoices")).map_err(refusal)?;
            all.sort_by_key(|it| it.serial);
            work(&self, &all)
        })
        .await
    }

    /// Read each time, so that new legal details need no restart.
    fn business(&self) -> Result<Business, Refusal> {
        let settings = Hosting::read(&self.host.folder);
        settings.map(|it| it.business).map_err(|error| Refusal::definite(Code::Invalid, error.to_string()))
    }

    fn record(&self, invoice: Invoice, is_draft: bool) -> Result<Invoice, Refusal> {
        if !is_draft {
            write_json(self.file("invoices", &invoice), &invoice).map_err(refusal)?;
        }
        Ok(invoice)
    }

    fn balance(&self, invoice: &Invoice, all: &[Invoice]) -> Result<Balance, Refusal> {
        let path = self.file("payments", invoice);
        let payments = match fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            read => read.map_err(|error| refusal(Error::Io(path, error)))?,
        };
        Ok(Balance::new(invoice, all, payments, time::now()))
    }

    fn file(&self, part: &str, invoice: &Invoice) -> PathBuf {
        self.directory.join(format!("{part}/{:06}.json", invoice.serial))
    }
}

fn find<'a>(all: &'a [Invoice], number: &str) -> Option<&'a Invoice> {
    all.iter().find(|it| it.number.eq_ignore_ascii_case(number) || number.parse() == Ok(it.serial))
}

fn find_invoice<'a>(all: &'a [Invoice], number: &str) -> Result<&'a Invoice, Refusal> {
    let detail = match find(all, number) {
        Some(it) if it.is_credit_note() => format!("{} is a credit note, not an invoice", it.number),
        Some(it) => return Ok(it),
        None => format!("there is no invoice {number:?} among the {} that this node has issued", all.len()),
    };
    Err(Refusal::definite(Code::NotFound, detail))
}

fn nothing_left(request: &InvoiceRequest, all: &[Invoice]) -> Refusal {
    let buyer = match request.hoster {
        Some(hoster) => format!("hoster {}", hoster.short()),
        None => format!("tenant {}", request.order.tenant.short()),
    };
    let last = all.iter().rfind(|it| request.continues(it));
    let hint = last.map(|it| format!("; to write the last invoice again: bocage invoice --number {}", it.number));
    let hint = hint.unwrap_or_default();
    let period = if request.order.through.is_some() { " up to that month (omit --period for later ones)" } else { "" };
    Refusal::definite(Code::Conflict, format!("{buyer} has no signed statements left to invoice{period}{hint}"))
}
