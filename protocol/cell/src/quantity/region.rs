//! Countries and groups of countries.
//!
//! A certificate can hold any two capital letters, so a mesh may have nodes certified as `UK` or `EU`. A [`Region`]
//! therefore covers its own literal code as well as the countries it stands for.
use std::{fmt, str::FromStr};

use bocage_base::resources::Jurisdiction;

use super::{QuantityError, parse};

const EU: &str = "AT BE BG CY CZ DE DK EE ES FI FR GR HR HU IE IT LT LU LV MT NL PL PT RO SE SI SK";

/// A jurisdiction as typed, before `UK`, `EU` and `EEA` are resolved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Region {
    /// Any two letters, in upper case.
    Code(Jurisdiction),
    /// The European Economic Area.
    Eea,
}

impl Region {
    /// Every certificate code that this region matches.
    #[must_use]
    pub fn members(self) -> Vec<Jurisdiction> {
        let codes = match &self {
            Self::Eea => [EU, "IS LI NO EU"],
            Self::Code(code) => match code.as_str() {
                "EU" => [EU, "EU"],
                "UK" => ["GB", "UK"],
                other => [other, ""],
            },
        };
        codes.into_iter().flat_map(str::split_whitespace).map(known).collect()
    }

    /// The single country meant, with `UK` resolved to `GB`. Fails for `EU` and `EEA`.
    pub fn country(self) -> Result<Jurisdiction, QuantityError> {
        let code = self.literal()?;
        match code.as_str() {
            "EU" => Err(self.not_one_country()),
            "UK" => Ok(known("GB")),
            _ => Ok(code),
        }
    }

    /// The two letters, unresolved. Fails for `EEA`.
    pub fn literal(self) -> Result<Jurisdiction, QuantityError> {
        match self {
            Self::Code(code) => Ok(code),
            Self::Eea => Err(self.not_one_country()),
        }
    }

    fn not_one_country(self) -> QuantityError {
        let fix = "use the code of one member state, such as FR or DE";
        QuantityError::new("jurisdiction", &self.to_string(), "it is a group of countries", fix)
    }
}

impl FromStr for Region {
    type Err = QuantityError;

    fn from_str(text: &str) -> Result<Self, QuantityError> {
        parse("jurisdiction", r#""FR""#, text, |text| match text.to_ascii_uppercase().as_str() {
            "EEA" => Ok(Self::Eea),
            code => code.parse().map(Self::Code).map_err(|_| "expected one two-letter ISO 3166-1 code".into()),
        })
    }
}

impl fmt::Display for Region {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Code(code) => f.pad(code.as_str()),
            Self::Eea => f.pad("EEA"),
        }
    }
}

/// A warning if `code` is not an ISO 3166-1 country. It is not an error, since codes such as `XK` are in real use.
#[must_use]
pub fn country_warning(code: Jurisdiction) -> Option<String> {
    let fix = match code.as_str() {
        code if isocountry::CountryCode::for_alpha2(code).is_ok() => return None,
        "UK" => "use GB for the United Kingdom",
        "EL" => "use GR for Greece",
        "EU" => "use the code of one member state, such as FR or DE",
        _ => "check the spelling, because placement matches codes exactly",
    };
    Some(format!("unknown jurisdiction {code}: it is not an ISO 3166-1 country code; {fix}"))
}

fn known(code: &str) -> Jurisdiction {
    code.parse().expect("the code is two capital letters")
}
