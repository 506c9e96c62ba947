//! Serde adapters for quantities in `bocage.toml`. A bare integer is in the unit that its key names.
use std::path::Path;

use bocage_protocol::{
    quantity::{self, OfferPrice, QuantityError, Region},
    resources::{Currency, Jurisdiction},
};
use serde::{Deserialize, Deserializer};

use super::{Bandwidth, Folder, OfferSettings, Settings};

/// `[offer]` before its prices are checked against its currency.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Offer {
    #[serde(deserialize_with = "cpu")]
    cpu_millis: u64,
    #[serde(deserialize_with = "mebibytes")]
    memory_mib: u64,
    #[serde(deserialize_with = "gibibytes")]
    disk_gib: u64,
    #[serde(deserialize_with = "currency")]
    currency: Currency,
    #[serde(deserialize_with = "price")]
    cpu_core_month: OfferPrice,
    #[serde(deserialize_with = "price")]
    memory_gib_month: OfferPrice,
    #[serde(deserialize_with = "price")]
    disk_gib_month: OfferPrice,
    #[serde(default)]
    bandwidth: Bandwidth,
}

/// All of `[offer]`, since [`OfferSettings`] cannot grow.
#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "Offer")]
pub(super) struct FullOffer {
    pub(super) settings: OfferSettings,
    pub(super) bandwidth: Bandwidth,
}

impl TryFrom<Offer> for FullOffer {
    type Error = String;

    fn try_from(offer: Offer) -> Result<Self, String> {
        Ok(Self { bandwidth: offer.bandwidth, settings: offer.try_into()? })
    }
}

impl TryFrom<Offer> for OfferSettings {
    type Error = String;

    fn try_from(offer: Offer) -> Result<Self, String> {
        let minor =
            |key, price: OfferPrice| price.minor_units(offer.currency).map_err(|error| format!("offer.{key}: {error}"));
        Ok(Self {
            cpu_millis: offer.cpu_millis,
            memory_mib: offer.memory_mib,
            disk_gib: offer.disk_gib,
            currency: offer.currency,
            cpu_core_month: minor("cpu_core_month", offer.cpu_core_month)?,
            memory_gib_month: minor("memory_gib_month", offer.memory_gib_month)?,
            disk_gib_month: minor("disk_gib_month", offer.disk_gib_month)?,
        })
    }
}

/// Resolves `UK` to `GB`, unless the node in `directory` is already certified as `UK`. Automatic renewal would
/// otherwise move that node out of the home jurisdiction of the apps it runs.
pub(super) fn resolve_country(mut settings: Settings, directory: &Path) -> Settings {
    let typed = settings.node.jurisdiction;
    let certified = || Some(Folder::certificate(directory).ok()?.open().ok()?.jurisdiction);
    if let Ok(country) = Region::Code(typed).country()
        && country != typed
        && certified() != Some(typed)
    {
        settings.node.jurisdiction = country;
    }
    settings
}

pub(super) fn jurisdiction<'de, D: Deserializer<'de>>(d: D) -> Result<Jurisdiction, D::Error> {
    quantity::deserialize(d, |text| text.parse::<Region>()?.literal())
}

pub(super) fn bandwidth<'de, D: Deserializer<'de>>(d: D) -> Result<u64, D::Error> {
    integer_or(d, quantity::bandwidth)
}

pub(super) fn optional_bandwidth<'de, D: Deserializer<'de>>(d: D) -> Result<Option<u64>, D::Error> {
    bandwidth(d).map(Some)
}

pub(super) fn optional_count<'de, D: Deserializer<'de>, T: std::str::FromStr>(d: D) -> Result<Option<T>, D::Error> {
    let invalid = |text: &str| format!("invalid count {text:?}: use a positive whole number, such as 100");
    quantity::deserialize(d, |text| text.trim().parse::<T>().map(Some).map_err(|_| invalid(text)))
}

fn mebibytes<'de, D: Deserializer<'de>>(d: D) -> Result<u64, D::Error> {
    integer_or(d, quantity::mebibytes)
}

fn gibibytes<'de, D: Deserializer<'de>>(d: D) -> Result<u64, D::Error> {
    integer_or(d, quantity::gibibytes)
}

fn cpu<'de, D: Deserializer<'de>>(d: D) -> Result<u64, D::Error> {
    quantity::deserialize(d, |text| {
        text.trim().parse().or_else(|_| match quantity::cpu(text) {
            Ok(_) if !text.contains(char::is_alphabetic) => Err(format!(
                "cpu_millis = {text} could mean cores or thousandths of a core; use an integer or \"{text} cores\""
            )),
            parsed => parsed.map_err(|error| error.to_string()),
        })
    })
}

fn currency<'de, D: Deserializer<'de>>(d: D) -> Result<Currency, D::Error> {
    quantity::deserialize(d, quantity::currency)
}

fn price<'de, D: Deserializer<'de>>(d: D) -> Result<OfferPrice, D::Error> {
    quantity::deserialize(d, str::parse)
}

fn integer_or<'de, D: Deserializer<'de>>(
    d: D,
    parser: fn(&str) -> Result<u64, QuantityError>,
) -> Result<u64, D::Error> {
    quantity::deserialize(d, |text| text.trim().parse().or_else(|_| parser(text)))
}

#[cfg(test)]
mod tests {
    use bocage_protocol::id::MeshId;

    use super::*;
    use crate::{
        keyfile::{KeyFile, Kind},
        settings::{FILE, wall},
    };

    const SETTINGS: &str = "
        mesh.zone = 'localhost'
        node = { jurisdiction = 'uk', site = 'a' }
        listen = { mesh = [], edge = '127.0.0.1:0', control = '127.0.0.1:0' }
        relay = { offer = true, bytes_per_second_max = 125000 }
        [offer]
        cpu_millis = 500
        memory_mib = 2048
        disk_gib = 18
        currency = 'EUR'
        cpu_core_month = 400
        memory_gib_month = 150
        disk_gib_month = 5";

    #[test]
    fn units_mean_the_same_as_integers() {
        let with = |from: &str, to: &str| {
            toml::from_str::<Settings>(&SETTINGS.replace(&format!("= {from}"), &format!("= {to}")))
        };
        for (from, to) in [
            ("500", "'0.5 cores'"),
            ("2048", "'2Gi'"),
            ("18", "'20gb'"),
            ("'EUR'", "'€'"),
            ("400", "'€4/month'"),
            ("125000", "'1 Mbit/s'"),
        ] {
            assert_eq!(with(from, to).unwrap(), with(from, from).unwrap());
        }
        for (from, to, cause) in [("500", "2.0", "cores or"), ("400", "4.00", "cents or"), ("400", "'£4'", "in GBP")] {
            assert!(with(from, to).unwrap_err().message().contains(cause), "{to}");
        }
    }

    #[test]
    fn uk_means_gb_unless_the_node_is_certified_as_uk() {
        for (mesh, expected) in [(None, "GB"), (Some(MeshId::of(b"mesh")), "UK")] {
            let directory = tempfile::tempdir().unwrap();
            let mut settings: Settings = toml::from_str(SETTINGS).unwrap();
            settings.mesh.id = mesh;
            let operator = KeyFile::generate(Kind::Operator, "a", wall());
            Folder::create(directory.path(), &settings, &operator, wall()).unwrap();
            let utf16: Vec<u8> = SETTINGS.encode_utf16().flat_map(u16::to_le_bytes).collect();
            std::fs::write(directory.path().join(FILE), utf16).unwrap();
            assert_eq!(Settings::read(directory.path()).unwrap().node.jurisdiction.as_str(), expected);
        }
    }
}
