//! The VAT treatment of an invoice.

use bocage_protocol::resources::Currency;
use serde::{Deserialize, Serialize};

use super::{Invoice, InvoiceOrder, InvoiceRequest, round, unset};
use crate::{Buyer, Error, Seller, VatRate, text::plain};

pub(super) const REVERSE_CHARGE: &str = "AE";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Vat {
    /// From UNTDID 5305.
    pub(super) category: String,
    pub(super) rate: VatRate,
    pub(super) exemption: String,
}

impl Vat {
    /// A buyer keeps a treatment that differed from the seller's usual one. Other buyers follow the settings.
    pub(super) fn choose(
        request: &InvoiceRequest,
        previous: Option<&Invoice>,
        seller: &Seller,
        buyer: &Buyer,
    ) -> Result<Self, Error> {
        let special = previous.filter(|it| !request.usual_vat && it.vat != Self::at(it.seller.vat_rate, &it.seller));
        let vat = match (Self::ordered(&request.order, seller), special) {
            (Some(vat), _) => vat,
            (None, Some(it)) if it.buyer.country == buyer.country => it.vat.clone(),
            (None, Some(it)) => {
                return Err(Error::Invalid(format!(
                    "the buyer's country was {} on invoice {} and is now {}, so its tax treatment may differ: pass \
                     --usual-vat, --reverse-charge, --vat-rate or --vat-exemption",
                    it.buyer.country, it.number, buyer.country
                )));
            }
            (None, None) => Self::at(seller.vat_rate, seller),
        };
        vat.check(seller, buyer).map(|()| vat)
    }

    fn ordered(order: &InvoiceOrder, seller: &Seller) -> Option<Self> {
        match &order.vat_exemption {
            _ if order.reverse_charge => Some(Self::untaxed(REVERSE_CHARGE, "Reverse charge")),
            Some(why) => Some(Self::untaxed("E", why)),
            None => order.vat_rate.map(|rate| Self::at(Some(rate), seller)),
        }
    }

    fn at(rate: Option<VatRate>, seller: &Seller) -> Self {
        match rate {
            None | Some(VatRate(0)) => Self::untaxed("E", &seller.vat_exemption),
            Some(rate) => Self { category: "S".into(), rate, exemption: String::new() },
        }
    }

    fn untaxed(category: &str, why: &str) -> Self {
        Self { category: category.into(), rate: VatRate(0), exemption: plain(why) }
    }

    /// Checks the details that EN 16931 requires for the category.
    fn check(&self, seller: &Seller, buyer: &Buyer) -> Result<(), Error> {
        let required = [
            ("name", seller.name.is_empty()),
            ("street", seller.street.is_empty()),
            ("city", seller.city.is_empty()),
            ("country", seller.country.is_empty()),
            ("vat_id (or tax_number)", seller.vat_id.is_empty() && seller.tax_number.is_empty()),
            ("vat_rate (or vat_exemption)", self.rate.0 == 0 && self.exemption.is_empty()),
        ];
        if let Some(keys) = unset(required) {
            return Err(Error::Invalid(format!(
                "an invoice needs your legal details: set {keys} under [billing] in bocage.toml"
            )));
        }
        if self.category == REVERSE_CHARGE && buyer.vat_id.is_empty() {
            return Err(Error::Invalid("reverse charge needs the buyer's VAT ID: pass --vat-id".into()));
        }
        if self.category == REVERSE_CHARGE && seller.vat_id.is_empty() {
            return Err(Error::Invalid(
                "reverse charge needs your own VAT ID: set vat_id under [billing] in bocage.toml".into(),
            ));
        }
        Ok(())
    }

    pub(super) fn on(&self, net_micros: u64, currency: Currency) -> u64 {
        round(net_micros / 10_000 * u64::from(self.rate.0), currency)
    }
}

impl Invoice {
    /// Such as `with 20% VAT`.
    #[must_use]
    pub fn tax_treatment(&self) -> String {
        match self.vat.rate {
            VatRate(0) => format!("without VAT ({})", plain(&self.vat.exemption)),
            rate => format!("with {rate}% VAT"),
        }
    }
}
