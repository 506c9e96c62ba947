//! The simulator's load traces.

use super::Target;

pub(super) const TARGET: Target =
    Target { name: "load", about: "load traces in CSV", run, seeds, bytes_max: 4 << 10, heap: None };

fn run(bytes: &[u8]) {
    if let Ok(points) = bocage_simulator::scenario::load_trace::parse(bytes, None) {
        assert!(points.iter().all(|[time, rate]| !time.is_nan() && *rate >= 0.0), "{points:?}");
    }
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    [
        ("rates", "time_s;requests_per_s\n0;1\n10;2,5\n"),
        ("minutes", "function,minute_1,minute_2\na,60,120\n"),
        ("calls", "app,func,end_timestamp,duration\na,b,1.5,0.2\na,b,70,3\n"),
    ]
    .map(|(name, text)| (name.to_owned(), text.into()))
    .into()
}
