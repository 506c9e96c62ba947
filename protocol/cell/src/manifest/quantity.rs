//! Serde adapters for manifest values. The grammar of quantities is in [`crate::quantity`].
use std::{fmt, time::Duration};

use bocage_base::{id::OperatorId, resources::Money};
use serde::{
    Deserialize, Deserializer,
    de::{Error, Visitor},
};

use crate::quantity::{self, Region};

/// A `Q` parsed from the form that people type.
#[derive(Clone, Copy, Debug)]
pub(super) struct Written<Q>(pub(super) Q);

#[derive(Clone, Copy, Debug)]
pub(super) struct Bytes(pub(super) u64);

/// Thousandths of a core.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cores(pub(super) u64);

#[derive(Clone, Copy, Debug)]
pub(super) struct MonthlyPrice(pub(super) Money);

macro_rules! written {
    ($kind:ty, $parser:expr) => {
        impl<'de> Deserialize<'de> for Written<$kind> {
            fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
                quantity::deserialize(d, $parser).map(Self)
            }
        }
    };
}

written!(Duration, quantity::duration);
written!(Bytes, |text| quantity::size(text).map(Bytes));
written!(Cores, |text| quantity::cpu(text).map(Cores));
written!(MonthlyPrice, |text| quantity::monthly_price(text).map(MonthlyPrice));
written!(Region, str::parse::<Region>);
written!(u32, |text| plain(text, "a non-negative integer such as 3"));
written!(OperatorId, |text| plain(text, "a 52-character operator id, as shown by bocage operator list"));

fn plain<T: std::str::FromStr>(text: &str, expected: &str) -> Result<T, String> {
    text.trim().parse().map_err(|_| format!("{:?} is not {expected}", text.chars().take(40).collect::<String>()))
}

/// A value in `[env]`.
#[derive(Debug)]
pub(super) enum EnvValue {
    Quoted(String),
    /// A number or boolean. Its source text is the value, so that `1.10` stays `1.10`.
    Bare,
}

impl EnvValue {
    pub(super) fn as_typed<'a>(value: &'a toml::Spanned<Self>, manifest: &'a str) -> &'a str {
        match value.get_ref() {
            Self::Quoted(text) => text,
            Self::Bare => &manifest[value.span()],
        }
    }
}

impl<'de> Deserialize<'de> for EnvValue {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        d.deserialize_any(EnvVisitor)
    }
}

struct EnvVisitor;

macro_rules! bare {
    ($($visit:ident: $kind:ty),*) => {$(
        fn $visit<E: Error>(self, _: $kind) -> Result<EnvValue, E> {
            Ok(EnvValue::Bare)
        }
    )*};
}

impl Visitor<'_> for EnvVisitor {
    type Value = EnvValue;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string, number or boolean (put dates, lists and dotted names in quotes)")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<EnvValue, E> {
        Ok(EnvValue::Quoted(text.to_owned()))
    }

    bare!(visit_bool: bool, visit_i64: i64, visit_u64: u64, visit_i128: i128, visit_u128: u128, visit_f64: f64);
}
