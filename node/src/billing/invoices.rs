//! The register of issued invoices, which gives each a consecutive number and each statement one invoice.

use std::sync::Arc;

use bocage_billing::{Error, Invoice, InvoiceOrder};
use bocage_protocol::refusal::{Code, Refusal};

use super::{Billing, on_disk, read_all, write_json};
use crate::settings::{Hosting, wall};

impl Billing {
    pub(crate) async fn issue(self: Arc<Self>, order: InvoiceOrder) -> Result<Invoice, Refusal> {
        // On a thread, so that a caller who hangs up cannot release the lock early.
        on_disk(move || {
            let _numbering = self.numbering.blocking_lock();
            // Read again, so that new legal details need no restart.
            let seller = Hosting::read(&self.host.folder).map_err(|error| Error::Invalid(error.to_string()))?.billing;
            let (ledger, earlier) = (self.archive.load(None, Some(order.tenant))?, self.register()?);
            let Some(invoice) = Invoice::new(&order, self.operator, seller, &ledger, &earlier, wall())? else {
                let last = earlier.iter().rfind(|it| it.tenant_id == order.tenant);
                let hint =
                    last.map(|it| format!("; to write the last invoice again: bocage invoice --number {}", it.number));
                let detail = format!(
                    "tenant {} has no signed statements left to invoice{}",
                    order.tenant.short(),
                    hint.unwrap_or_default()
                );
                return Ok(Err(Refusal::definite(Code::Conflict, detail)));
            };
            if !order.draft {
                write_json(self.directory.join(format!("invoices/{:06}.json", invoice.serial)), &invoice)?;
            }
            Ok(Ok(invoice))
        })
        .await?
    }

    pub(crate) async fn invoice(self: Arc<Self>, number: &str) -> Result<Invoice, Refusal> {
        let all = on_disk(move || self.register()).await?;
        let detail = format!("there is no invoice {number:?} among the {} that this node has issued", all.len());
        let found =
            all.into_iter().find(|it| it.number.eq_ignore_ascii_case(number) || number.parse() == Ok(it.serial));
        found.ok_or_else(|| Refusal::definite(Code::NotFound, detail))
    }

    fn register(&self) -> Result<Vec<Invoice>, Error> {
        let mut all: Vec<Invoice> = read_all(&self.directory.join("invoices"))?;
        all.sort_by_key(|it| it.serial);
        Ok(all)
    }
}
