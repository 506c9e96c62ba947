use proptest::{prelude::*, test_runner::RngSeed};

use super::*;

/// Checks each accepted text against its value, and each rejected text against its cause.
fn check(parser: impl Fn(&str) -> Result<u64, QuantityError>, accepted: &[(&str, u64)], rejected: &[(&str, &str)]) {
    for (text, value) in accepted {
        assert_eq!(parser(text), Ok(*value), "{text}");
    }
    for (text, cause) in rejected {
        let error = parser(text).expect_err(text).to_string();
        assert!(error.contains(cause) && error.contains("; use "), "{error}");
    }
}

#[test]
fn sizes() {
    check(
        size,
        &[
            ("64 MiB", 64 << 20),
            ("512mb", 512_000_000),
            ("1KB", 1_000),
            ("512m", 512 << 20),
            ("2Gi", 2 << 30),
            ("0.5 GiB", 1 << 29),
            (" 1,5\u{a0}gib ", 3 << 29),
            ("1.G", 1 << 30),
            ("0.001k", 1),
            ("18446744073709551615B", u64::MAX),
        ],
        &[
            ("", "a number"),
            ("64", "unit is missing"),
            ("64 megs", "unknown unit"),
            ("-1GiB", "negative"),
            ("1,024 MiB", "comma could"),
            ("1 024 MiB", "thousands"),
            ("99999999999 GiB", "too large"),
        ],
    );
    check(mebibytes, &[("512mb", 488), ("0 B", 0)], &[("1 KiB", "whole number of MiB")]);
    check(gibibytes, &[("20GB", 18)], &[("1.5 GiB", r#""1 GiB" or "2 GiB""#)]);
}

#[test]
fn bandwidths() {
    check(
        bandwidth,
        &[
            ("8 MiB/s", 8 << 20),
            ("8mib", 8 << 20),
            ("100 Mbit/s", 12_500_000),
            ("8Mbps", 1_000_000),
            ("8MBps", 8_000_000),
        ],
        &[("8 Mb/s", "bits or bytes"), ("100M", "bits or bytes"), ("1 GB/month", "unknown unit")],
    );
}

#[test]
fn cpu_amounts() {
    check(
        cpu,
        &[("0.1", 100), ("2", 2_000), ("1.000", 1_000), (".5", 500), ("250m", 250), ("2 vCPU", 2_000)],
        &[("0.0001", "smallest step"), ("50%", "one core or"), ("inf", "a number")],
    );
}

#[test]
fn durations() {
    check(
        |text| duration(text).map(bocage_base::time::millis),
        &[
            ("500ms", 500),
            ("+5s", 5_000),
            ("1h30m", 5_400_000),
            ("1h,30m", 5_400_000),
            ("1.5 Hours", 5_400_000),
            ("1w", 604_800_000),
        ],
        &[
            ("", "a number"),
            ("1h 30", "unit is missing"),
            ("1M", "minutes or months"),
            ("1y", "vary"),
            ("0.5ms", "smallest step"),
            ("213503982334601d", "too large"),
        ],
    );
}

#[test]
fn prices() {
    check(
        |text| monthly_price(text).map(|price| price.minor),
        &[
            ("12 EUR/month", 1_200),
            ("€12/month", 1_200),
            ("12,50 € / mo", 1_250),
            ("usd 0.5 per month", 50),
            ("1200 JPY/month", 1_200),
            ("1.234 KWD/month", 1_234),
        ],
        &[
            ("12 EUR", "period is missing"),
            ("12/month", "currency is missing"),
            ("$12/month", "several currencies"),
            ("€1.200/month", "thousands"),
            ("€12/year", "per month"),
            ("€12 USD/month", "one currency"),
            ("-€1/month", "negative"),
            ("1e3 EUR/month", "unknown currency"),
        ],
    );
    check(
        |text| text.parse::<OfferPrice>()?.minor_units(currency("eur")?),
        &[("400", 400), ("5 cents", 5), ("€4", 400), ("1.50 EUR/month", 150)],
        &[("4.0", "cents or"), ("£4", "in GBP")],
    );
}

#[test]
fn jurisdictions() {
    check(
        |text| text.parse().map(|region: Region| region.members().len() as u64),
        &[("fr", 1), ("UK", 2), ("eu", 28), (" EEA", 31)],
        &[("France", "two-letter"), ("é", "two-letter")],
    );
    let country = |text: &str| text.parse::<Region>()?.country();
    assert_eq!(country("uk").unwrap().as_str(), "GB");
    assert!(country("EU").is_err() && country("EEA").is_err());
    let unknown = Region::Eea.members().into_iter().filter_map(country_warning);
    assert_eq!(unknown.count(), 1, "only the literal EU is not a country");
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn decimals_are_exact(value in 0_u64..1 << 40, space in "[ \t\u{a0}]{0,2}", unit in "[kK][bB]") {
        let number = format!("{space}{}.{:03}{space}", value / 1_000, value % 1_000);
        prop_assert_eq!(size(&format!("{number}{unit}")), Ok(value));
        prop_assert_eq!(cpu(&number), Ok(value));
        prop_assert_eq!(duration(&format!("{number}s"))?.as_millis(), u128::from(value));
        prop_assert_eq!(monthly_price(&format!("{number}KWD/month"))?.minor, value);
    }

    #[test]
    fn no_text_panics(text in "[€+−]?[0-9]{0,42}[.,]?[0-9]{0,42} ?(TiB|w|m|Gbps|EUR/month|\\PC{0,4})") {
        let _ = (gibibytes(&text), bandwidth(&text), cpu(&text), duration(&text), monthly_price(&text));
    }
}
