//! The rules for an electronic invoice between two French parties (AFNOR XP Z12-012), which replace Peppol's own.

use serde::{Deserialize, Serialize};

use super::{
    Invoice,
    registers::{self, SIREN, SIRET},
};
use crate::Seller;

/// The scheme of addresses in the national directory. They start with a SIREN.
const DIRECTORY: &str = "0225";
const FRENCH_VAT_ID: &str = "9957";
const NUMBER_BYTES_MAX: usize = 35;
const ADDRESS_BYTES_MAX: usize = 125;
/// In hundredths of a percent, with those of Corsica and the overseas departments.
const RATES: [u16; 10] = [0, 2_000, 1_000, 550, 210, 1_300, 850, 175, 105, 90];

/// The terms that article L441-10 of the Commercial Code sets unless a contract differs, by UNTDID 4451 code.
const MENTIONS: [(&str, &str); 3] = [
    ("PMT", "Indemnité forfaitaire pour frais de recouvrement en cas de retard de paiement : 40 EUR."),
    ("PMD", "Pénalités de retard : taux de refinancement de la BCE majoré de 10 points."),
    ("AAB", "Pas d'escompte pour paiement anticipé."),
];

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct French {
    pub(super) seller_siren: String,
    /// `None`: the buyer is not known to be a business.
    pub(super) buyer_siren: Option<String>,
    /// Each with its subject code.
    pub(super) mentions: Vec<(String, String)>,
    /// Whether the buyer's platform is found in the national directory.
    pub(super) is_routed: bool,
}

impl French {
    /// `None` if the rules do not apply.
    pub(super) fn of(invoice: &Invoice) -> Result<Option<Self>, String> {
        let Invoice { seller, seller_details, buyer, buyer_peppol_id, number, vat, .. } = invoice;
        if !invoice.is_peppol() || seller.country != "FR" || buyer.country != "FR" {
            return Ok(None);
        }
        if number.len() > NUMBER_BYTES_MAX || number.contains('.') {
            return Err(format!(
                "France allows no dot and at most {NUMBER_BYTES_MAX} characters in an invoice number such as \
                 {number}: change invoice_prefix under [billing] in bocage.toml"
            ));
        }
        if !RATES.contains(&vat.rate.0) {
            return Err(format!("France has no VAT rate of {}%: set vat_rate, or pass --vat-rate", vat.rate));
        }
        let seller_siren = seller_siren(&seller_details.peppol_id, seller)?;
        let buyer_siren =
            siren(buyer_peppol_id, &buyer.vat_id).map_err(|why| format!("{why}: correct --peppol-id or --vat-id"))?;
        Ok(Some(Self {
            seller_siren,
            buyer_siren,
            mentions: MENTIONS.map(|(code, text)| (code.to_owned(), text.to_owned())).into(),
            is_routed: buyer_peppol_id.starts_with(DIRECTORY),
        }))
    }
}

/// A member of a VAT group uses the group's VAT ID, so `registration` overrules that.
fn seller_siren(peppol_id: &str, seller: &Seller) -> Result<String, String> {
    let invalid = |why| format!("{why}: correct peppol_id or vat_id under [billing] in bocage.toml");
    let (addressed, taxed) = (siren(peppol_id, "").map_err(invalid)?, siren("", &seller.vat_id).map_err(invalid)?);
    let (key, own) = in_register(&seller.registration).map_or(("vat_id", taxed), |own| ("registration", Some(own)));
    match (addressed, own) {
        (Some(addressed), Some(own)) if addressed != own => Err(format!(
            "peppol_id has the SIREN {addressed}, and {key} has {own}: correct one under [billing] in bocage.toml. \
             In a VAT group, set registration to your own SIREN"
        )),
        (Some(siren), _) | (None, Some(siren)) => Ok(siren),
        (None, None) => {
            Err("a French Peppol invoice needs your SIREN: set registration under [billing] in bocage.toml".into())
        }
    }
}

/// From the first of a party's IDs that contains one.
fn siren(peppol_id: &str, vat_id: &str) -> Result<Option<String>, String> {
    let after_key = |vat_id: &'_ str| Some(vat_id.strip_prefix("FR")?.get(2..)?.to_owned());
    let found = match peppol_id.split_once(':') {
        Some((DIRECTORY, address)) if address.len() > ADDRESS_BYTES_MAX || address.contains([':', '~']) => {
            return Err(format!("{address:?} is no French address, which is a SIREN with an optional _SUFFIX"));
        }
        Some((DIRECTORY | SIREN | SIRET, number)) => Some(number.chars().take(9).collect()),
        Some((FRENCH_VAT_ID, number)) => after_key(number),
        _ => None,
    };
    found.or_else(|| after_key(vat_id)).map(|it| registers::number(SIREN, &it)).transpose()
}

fn in_register(registration: &str) -> Option<String> {
    let number = registers::number(SIREN, registration).or_else(|_| registers::number(SIRET, registration));
    number.ok().map(|it| it.chars().take(9).collect())
}
