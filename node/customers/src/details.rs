//! A customer's name and addresses, and their validation.

use std::collections::BTreeMap;

use bocage_billing::{Buyer, text::plain};
use lettre::{Address, message::Mailbox};
use serde::{Deserialize, Serialize};

/// Characters in one field.
const FIELD_CHARS_MAX: usize = 200;

/// Empty text means that a field is not set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Details {
    pub name: String,
    pub street: String,
    pub postcode: String,
    pub city: String,
    pub country: String,
    pub vat_id: String,
    pub email: String,
}

/// What is wrong, by the field's name.
pub(crate) type Mistakes = BTreeMap<&'static str, String>;

impl Details {
    pub(crate) fn fields(&mut self) -> [(&'static str, &mut String); 7] {
        [
            ("name", &mut self.name),
            ("street", &mut self.street),
            ("postcode", &mut self.postcode),
            ("city", &mut self.city),
            ("country", &mut self.country),
            ("vat_id", &mut self.vat_id),
            ("email", &mut self.email),
        ]
    }

    /// Brings the valid fields into their usual form, and reports the others.
    pub(crate) fn normalise(&mut self, required: &[&str]) -> Mistakes {
        let mut mistakes = Mistakes::new();
        for (key, value) in self.fields() {
            let text = plain(value).split_whitespace().collect::<Vec<_>>().join(" ");
            let parsed = match key {
                _ if text.is_empty() && required.contains(&key) => Err("this is required".into()),
                _ if text.is_empty() => Ok(text),
                _ if text.chars().count() > FIELD_CHARS_MAX => Err(format!("use at most {FIELD_CHARS_MAX} characters")),
                "country" => bocage_billing::country(&text),
                "vat_id" => bocage_billing::vat_id(&text),
                "email" => address(&text).map(|it| it.to_string()),
                _ => Ok(text),
            };
            match parsed {
                Ok(text) => *value = text,
                Err(why) => drop(mistakes.insert(key, why)),
            }
        }
        mistakes
    }

    /// The same for addresses that differ only in case or in a `+tag`, which usually reach one person.
    pub(crate) fn mailbox(&self) -> String {
        let (user, domain) = self.email.rsplit_once('@').unwrap_or_default();
        format!("{}@{domain}", user.split('+').next().unwrap_or_default()).to_lowercase()
    }

    pub(crate) fn buyer(self) -> Buyer {
        let Self { name, street, postcode, city, country, vat_id, .. } = self;
        Buyer { name, street, postcode, city, country, vat_id }
    }
}

/// Rejects quoting, source routes and IP addresses, with which a stranger could choose where the relay connects.
pub(crate) fn address(text: &str) -> Result<Address, String> {
    let is_ordinary = |it: &Address| {
        !it.user().contains(['"', '%', '!'])
            && it.domain().rsplit_once('.').is_some_and(|(_, last)| last.starts_with(char::is_alphabetic))
            && it.domain().chars().all(|c| c.is_alphanumeric() || ".-".contains(c))
    };
    let address = text.trim().parse::<Mailbox>().ok().map(|it| it.email).filter(is_ordinary);
    address.ok_or_else(|| format!("invalid email address {text:?}: write one such as name@example.org"))
}
