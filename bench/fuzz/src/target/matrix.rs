//! The simulator's latency matrices.

use super::Target;

pub(super) const TARGET: Target =
    Target { name: "matrix", about: "latency matrices in CSV", run, seeds, bytes_max: 1 << 10, heap: None };

fn run(bytes: &[u8]) {
    if let Ok(pairs) = bocage_simulator::geo::round_trips_us(bytes) {
        assert!(pairs.iter().all(|(a, b, micros)| a != b && (1..=60_000_000).contains(micros)), "{pairs:?}");
    }
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    [("r", "\"a\" \"b.1\"\n\"a\" 0 1e2\n\"b-1\" NA 0\n"), ("sheet", "Title\n;a;b\na;0;1.201,5\nb;-;0\n")]
        .map(|(name, text)| (name.to_owned(), text.into()))
        .into()
}
