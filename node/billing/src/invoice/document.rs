//! Writes an invoice or a credit note as UBL and as a page.

use askama::Template;
use bocage_protocol::cell::billing::Amount;

use super::{Invoice, peppol::REGISTERS, registers::SIREN};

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

#[derive(Template)]
#[template(path = "v1/invoice.xml")]
struct UblV1<'a> {
    it: &'a Invoice,
}

#[derive(Template)]
#[template(path = "v1/invoice.html")]
struct PageV1<'a> {
    it: &'a Invoice,
}

impl Invoice {
    /// UBL 2.1.
    #[must_use]
    pub fn to_xml(&self) -> String {
        if self.version == 1 { format!("{}\n", UblV1 { it: self }) } else { format!("{}\n", Ubl { it: self }) }
    }

    #[must_use]
    pub fn to_html(&self) -> String {
        if self.version == 1 { format!("{}\n", PageV1 { it: self }) } else { format!("{}\n", Page { it: self }) }
    }

    #[must_use]
    pub fn title(&self) -> &'static str {
        if self.is_credit_note() { "Credit note" } else { "Invoice" }
    }

    /// The scheme and the value.
    fn endpoint<'a>(&self, peppol_id: &'a str) -> Option<(&'a str, &'a str)> {
        peppol_id.split_once(':').filter(|_| self.is_peppol())
    }

    fn registration<'a>(&self, peppol_id: &'a str) -> Option<(&'a str, &'a str)> {
        self.endpoint(peppol_id).filter(|(scheme, _)| REGISTERS.iter().any(|it| it.1 == *scheme))
    }

    fn buyer_registration(&self) -> Option<(&str, &str)> {
        match &self.french {
            Some(french) => french.buyer_siren.as_deref().map(|it| (SIREN, it)),
            None => self.registration(&self.buyer_peppol_id),
        }
    }

    pub(super) fn seller_registration(&self) -> Option<(&str, &str)> {
        if let Some(french) = &self.french {
            return Some((SIREN, &french.seller_siren));
        }
        let number = Some(&*self.seller.registration).filter(|it| self.is_peppol() && !it.is_empty());
        let scheme = REGISTERS.iter().find(|it| it.0 == self.seller.country).map(|it| it.1);
        self.registration(&self.seller_details.peppol_id).or(scheme.zip(number))
    }

    /// From UNTDID 4461: a credit transfer, which Denmark accepts only as a SEPA one.
    fn payment_means(&self) -> u8 {
        if self.seller.country == "DK" { 58 } else { 30 }
    }

    fn buyer_id(&self) -> String {
        self.hoster_id.map_or_else(|| self.tenant_id.to_string(), |it| it.to_string())
    }

    fn root(&self) -> &'static str {
        if self.is_credit_note() { "CreditNote" } else { "Invoice" }
    }

    fn money(&self, micros: impl std::borrow::Borrow<u64>) -> String {
        Amount { micros: *micros.borrow(), currency: self.currency }.decimal(self.currency.minor_digits().min(2))
    }
}
