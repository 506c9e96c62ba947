//! `[tcp]`: public TCP ports. The section's presence opts in to them.

use std::{net::IpAddr, num::NonZeroU16, ops::RangeInclusive};

use bocage_protocol::app::ports::RANGE;
use serde::{Deserialize, Deserializer, de::Error as _};

/// The port of MQTT over TLS, whose clients then need no setting.
const TLS_PORT: u16 = 8_883;
const POSTGRES_PORT: u16 = 5_432;

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TcpSettings {
    /// The ports that this node gives to apps. No other node may have any of them.
    #[serde(deserialize_with = "range")]
    pub(crate) allot: RangeInclusive<u16>,
    /// `None`: the address of `public.https`.
    pub(crate) listen: Option<IpAddr>,
    tls_port: Option<NonZeroU16>,
    postgres_port: Option<NonZeroU16>,
}

impl TcpSettings {
    pub(crate) fn tls_port(&self) -> u16 {
        self.tls_port.map_or(TLS_PORT, NonZeroU16::get)
    }

    pub(crate) fn postgres_port(&self) -> u16 {
        self.postgres_port.map_or(POSTGRES_PORT, NonZeroU16::get)
    }

    pub(crate) fn check(&self) -> Result<(), &'static str> {
        let are_apart = self.tls_port() != self.postgres_port();
        are_apart.then_some(()).ok_or("tcp.tls_port and tcp.postgres_port are the same\nChange one of them.")
    }
}

fn range<'de, D: Deserializer<'de>>(deserializer: D) -> Result<RangeInclusive<u16>, D::Error> {
    let (text, (low, high)) = (String::deserialize(deserializer)?, RANGE.into_inner());
    let port = |text: &str| text.trim().parse().ok().filter(|it| RANGE.contains(it));
    let range = text.split_once(['-', '–', ':']).and_then(|(first, last)| Some(port(first)?..=port(last)?));
    let invalid = || format!("{text:?} is not a range of ports within {low}-{high}, such as \"20100-20199\"");
    range.filter(|it| !it.is_empty()).ok_or_else(|| D::Error::custom(invalid()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_lies_within_the_meshs() {
        let read = |text| toml::from_str::<TcpSettings>(&format!("allot = '{text}'")).ok().map(|it| it.allot);
        assert_eq!(read("20100 - 20199"), Some(20_100..=20_199));
        for text in ["", "20100", "22-20199", "20199-20100", "20000-40000"] {
            assert_eq!(read(text), None, "{text}");
        }
    }
}
