//! The whole `[billing]` section: the keys of [`Seller`], which cannot grow, and the others.

use std::fmt;

use bocage_protocol::{cell::billing::Clauses, quantity, time::millis};
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{DeserializeSeed, IntoDeserializer as _, MapAccess, Visitor, value::MapAccessDeserializer},
};

use crate::{
    Seller,
    parties::{basis_points, compact, optional, peppol_id},
    text::plain,
};

#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Business {
    pub seller: Seller,
    /// For new invites.
    pub clauses: Clauses,
    pub(crate) details: Details,
}

/// What an invoice shows of its seller besides [`Seller`]. Empty text means that a key is not set.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Details {
    pub(crate) phone: String,
    pub(crate) bic: String,
    pub(crate) payment_note: String,
    pub(crate) peppol_id: String,
}

impl Default for Business {
    fn default() -> Self {
        let mut clauses = Clauses::default();
        clauses.may_hold = true;
        Self { seller: Seller::default(), clauses, details: Details::default() }
    }
}

impl<'de> Deserialize<'de> for Business {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Section)
    }
}

struct Section;

impl<'de> Visitor<'de> for Section {
    type Value = Business;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a table")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Business, A::Error> {
        let mut business = Business::default();
        let seller = Seller::deserialize(MapAccessDeserializer::new(SellerKeys(map, &mut business)))?;
        Ok(Business { seller, ..business })
    }
}

/// Takes the other keys out of the section. `serde(flatten)` would lose the line of an invalid value.
struct SellerKeys<'a, A>(A, &'a mut Business);

impl<'de, A: MapAccess<'de>> MapAccess<'de> for SellerKeys<'_, A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, A::Error> {
        let Self(map, Business { clauses, details, .. }) = self;
        while let Some(key) = map.next_key_seed(Text(known_key))? {
            match key.as_str() {
                "margin" => clauses.margin_basis_points = map.next_value::<Margin>()?.0,
                "hold" => clauses.may_hold = map.next_value()?,
                "operator_notice" => clauses.operator_notice_ms = millis(map.next_value::<Period>()?.0),
                "phone" => details.phone = map.next_value_seed(Text(|it| Ok(plain(it))))?,
                "bic" => details.bic = map.next_value_seed(Text(bic))?,
                "payment_note" => details.payment_note = map.next_value_seed(Text(|it| Ok(plain(it))))?,
                "peppol_id" => details.peppol_id = map.next_value_seed(Text(peppol_id))?,
                _ => return seed.deserialize(key.into_deserializer()).map(Some),
            }
        }
        Ok(None)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.0.next_value_seed(seed)
    }
}

/// Rejects an unknown key while the parser is still at its line.
fn known_key(key: &str) -> Result<String, String> {
    const KEYS: &str = "name street postcode city country vat_id tax_number registration email phone iban bic \
        payment_note peppol_id vat_rate vat_exemption invoice_prefix payment_term notice margin hold operator_notice";
    let known = KEYS.split(' ').find(|it| *it == key).map(String::from);
    known.ok_or_else(|| format!("unknown field `{key}`, expected one of `{}`", KEYS.replace(' ', "`, `")))
}

struct Text(fn(&str) -> Result<String, String>);

impl<'de> DeserializeSeed<'de> for Text {
    type Value = String;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<String, D::Error> {
        optional(deserializer, self.0)
    }
}

#[derive(Deserialize)]
#[serde(transparent)]
struct Period(#[serde(deserialize_with = "crate::parties::duration")] std::time::Duration);

struct Margin(u32);

impl<'de> Deserialize<'de> for Margin {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        quantity::deserialize(deserializer, |text| match basis_points::<u32>(text) {
            // Both 0.2 and 1.2 are common ways to write a fifth more.
            Some(1..200) if !text.contains('%') => {
                Err(format!("the margin {text} is ambiguous: write a percentage, such as \"20%\""))
            }
            Some(margin @ 0..=100_000) => Ok(Self(margin)),
            _ => Err(format!("invalid margin {text:?}: use a percentage from 0 to 1000, such as \"12.5%\"")),
        })
    }
}

fn bic(text: &str) -> Result<String, String> {
    Some(compact(text))
        .filter(|it| matches!(it.len(), 8 | 11) && it.bytes().all(|byte| byte.is_ascii_alphanumeric()))
        .ok_or_else(|| format!("invalid BIC {text:?}: expected 8 or 11 letters and digits"))
}
