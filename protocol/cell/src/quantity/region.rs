//! Countries and groups of countries.
//!
//! A certificate can hold any two capital letters, so a mesh may have nodes certified as `UK` or `EU`. A [`Region`]
//! therefore covers its own literal code as well as the countries it stands for.
use std::{fmt, str::FromStr};

use bocage_base::resources::Jurisdiction;

use super::{QuantityError, parse};

const EU: &str = "AT BE BG CY CZ DE DK EE ES FI FR GR HR HU IE IT LT LU LV MT NL PL PT RO SE SI SK";

/// The assigned ISO 3166-1 alpha-2 codes.
const COUNTRIES: &str = "\
    AD AE AF AG AI AL AM AO AQ AR AS AT AU AW AX AZ BA BB BD BE BF BG BH BI BJ BL BM BN BO BQ BR BS BT BV BW BY BZ \
    CA CC CD CF CG CH CI CK CL CM CN CO CR CU CV CW CX CY CZ DE DJ DK DM DO DZ EC EE EG EH ER ES ET FI FJ FK FM FO \
    FR GA GB GD GE GF GG GH GI GL GM GN GP GQ GR GS GT GU GW GY HK HM HN HR HT HU ID IE IL IM IN IO IQ IR IS IT JE \
    JM JO JP KE KG KH KI KM KN KP KR KW KY KZ LA LB LC LI LK LR LS LT LU LV LY MA MC MD ME MF MG MH MK ML MM MN MO \
    MP MQ MR MS MT MU MV MW MX MY MZ NA NC NE NF NG NI NL NO NP NR NU NZ OM PA PE PF PG PH PK PL PM PN PR PS PT PW \
    PY QA RE RO RS RU RW SA SB SC SD SE SG SH SI SJ SK SL SM SN SO SR SS ST SV SX SY SZ TC TD TF TG TH TJ TK TL TM \
    TN TO TR TT TV TW TZ UA UG UM US UY UZ VA VC VE VG VI VN VU WF WS YE YT ZA ZM ZW";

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
        code if COUNTRIES.split(' ').any(|country| country == code) => return None,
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
