//! Typed quantities, one per line, in any text encoding. An accepted value must survive printing and parsing again.
use bocage_protocol::{
    quantity::{self, OfferPrice, Region},
    text,
};

use super::Target;

pub(super) const TARGET: Target =
    Target { name: "quantity", about: "typed quantities", run, seeds, bytes_max: 1 << 10, heap: None };

fn run(bytes: &[u8]) {
    let Ok(text) = text::decode(bytes) else { return };
    for line in text.lines() {
        if let Ok(size) = quantity::size(line) {
            assert_eq!(quantity::size(&format!("{size} B")), Ok(size));
            assert!(quantity::mebibytes(line).ok().is_none_or(|whole| whole == size >> 20));
        }
        if let Ok(rate) = quantity::bandwidth(line) {
            assert_eq!(quantity::bandwidth(&format!("{rate} B/s")), Ok(rate));
        }
        if let Ok(millis) = quantity::cpu(line) {
            assert_eq!(quantity::cpu(&format!("{millis}m")), Ok(millis));
        }
        if let Ok(duration) = quantity::duration(line) {
            assert_eq!(quantity::duration(&format!("{}ms", duration.as_millis())), Ok(duration));
        }
        let offered = line.parse::<OfferPrice>();
        if let Ok(price) = quantity::monthly_price(line) {
            assert_eq!(offered.and_then(|offered| offered.minor_units(price.currency)), Ok(price.minor));
        }
        if let Ok(region) = line.parse::<Region>() {
            assert_eq!(region.to_string().parse(), Ok(region));
            assert!(!region.members().is_empty());
        }
    }
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    vec![("each".into(), "512mb\n0.5 GiB\n100 Mbit/s\n250m\n1h 30m\n€12,50/month\nfr\nEEA\n".into())]
}
