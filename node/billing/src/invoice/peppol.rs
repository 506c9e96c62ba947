//! What Peppol and its national rules add to EN 16931.

use super::{Invoice, france::French, registers, unset};
use crate::{Error, Seller, VatRate};

/// Peppol's rules for these countries require the seller's number in this company register (ISO 6523).
pub(super) const REGISTERS: [(&str, &str); 3] = [("NL", "0106"), ("DK", "0184"), ("IS", "0196")];

const SWEDISH_RATES: [u16; 4] = [0, 2_500, 1_200, 600];
const SWEDISH_TAX_STATUS: &str = "Godkänd för F-skatt";
const IN_SETTINGS: &str = "under [billing] in bocage.toml";

impl Invoice {
    /// Whether it can be sent through Peppol, for which both parties need an ID.
    #[must_use]
    pub fn is_peppol(&self) -> bool {
        !self.seller_details.peppol_id.is_empty() && !self.buyer_peppol_id.is_empty()
    }

    /// Brings a new document into the form that an access point accepts, or says which detail prevents that.
    pub(super) fn fit_for_peppol(mut self) -> Result<Self, Error> {
        if self.is_peppol() {
            self.check_details().and_then(|()| self.follow_national_rules()).map_err(Error::Invalid)?;
        }
        Ok(self)
    }

    fn check_details(&self) -> Result<(), String> {
        let Self { seller, buyer, .. } = self;
        let is_german = seller.country == "DE" && buyer.country == "DE";
        let needs_register = REGISTERS.iter().any(|it| it.0 == seller.country);
        let required = [
            ("--postcode", buyer.postcode.is_empty()),
            ("billing.postcode", seller.postcode.is_empty()),
            ("billing.iban", seller.iban.is_empty()),
            ("billing.email", is_german && seller.email.is_empty()),
            ("billing.phone", is_german && self.seller_details.phone.is_empty()),
            ("billing.registration", needs_register && self.seller_registration().is_none()),
        ];
        unset(required).map_or(Ok(()), |names| Err(format!("a Peppol invoice needs more details: set {names}")))
    }

    fn follow_national_rules(&mut self) -> Result<(), String> {
        self.seller_details.peppol_id = participant(&self.seller_details.peppol_id)
            .map_err(|why| format!("{why}: correct peppol_id {IN_SETTINGS}"))?;
        self.buyer_peppol_id =
            participant(&self.buyer_peppol_id).map_err(|why| format!("{why}: correct --peppol-id"))?;
        if self.seller.country == "SE" {
            follow_swedish_rules(&mut self.seller, self.vat.rate)?;
        }
        self.french = French::of(self)?;
        if self.french.is_some() {
            self.lines.iter_mut().for_each(super::Position::drop_decimals);
        }
        Ok(())
    }
}

/// Without the hyphens and dots that people write in a register's number.
fn participant(id: &str) -> Result<String, String> {
    let Some((scheme, value)) = id.split_once(':') else { return Ok(id.to_owned()) };
    Ok(format!("{scheme}:{}", registers::number(scheme, value)?))
}

fn follow_swedish_rules(seller: &mut Seller, rate: VatRate) -> Result<(), String> {
    if let Some(digits) = seller.vat_id.strip_prefix("SE") {
        if digits.len() != 12 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(format!(
                "a Swedish VAT ID is SE, the organisation number and 01: correct vat_id {IN_SETTINGS}"
            ));
        }
        if !SWEDISH_RATES.contains(&rate.0) {
            return Err(format!("Sweden has no VAT rate of {rate}%: set vat_rate, or pass --vat-rate"));
        }
    }
    if seller.registration.is_empty() {
        return Ok(());
    }
    seller.registration = registers::number(registers::SWEDEN, &seller.registration)
        .map_err(|why| format!("{why}: correct registration {IN_SETTINGS}"))?;
    if !seller.tax_number.is_empty() && seller.tax_number.to_lowercase() != SWEDISH_TAX_STATUS.to_lowercase() {
        return Err(format!("Sweden allows only {SWEDISH_TAX_STATUS:?} as tax_number: set or remove it {IN_SETTINGS}"));
    }
    Ok(())
}
