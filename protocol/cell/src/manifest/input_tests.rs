//! Region expansion, unquoted `[env]` values and warnings.
use super::{Manifest, ManifestError};

fn parse(body: &str) -> Result<(Manifest, Vec<ManifestError>), ManifestError> {
    Manifest::parse_with_warnings(&format!("\u{feff}app = 'a'\r\ncomponent.path = 'a.wasm'\r\n{body}"))
}

#[test]
fn regions_expand_and_the_narrower_entry_wins() {
    for (home, away, home_count, expanded_away) in [
        ("'fr', 'EU', 'DE'", "'uk'", 28, "[GB, UK]"),
        ("'EU'", "'FR'", 27, "[FR]"),
        ("'EU'", "'EEA'", 28, "[IS, LI, NO]"),
        ("'GB'", "'UK'", 1, "[UK]"),
        ("'GB', 'UK'", "", 2, "[]"),
    ] {
        let (Manifest { policy, .. }, warnings) = parse(&format!("[place]\nhome = [{home}]\naway = [{away}]")).unwrap();
        assert_eq!((policy.home.len(), format!("{:?}", policy.away).as_str()), (home_count, expanded_away));
        assert!(warnings.is_empty(), "{warnings:?}");
    }
    assert!(parse("[place]\nhome = ['EEA']\naway = ['EU', 'IS', 'LI', 'NO']").is_err());
}

#[test]
fn home_cut_resolves_to_one_code() {
    for (home, typed, code) in [("EU", "fr", "FR"), ("GB", "UK", "GB"), ("UK", "GB", "GB"), ("UK", "UK", "UK")] {
        let (manifest, _) = parse(&format!("place.home = ['{home}']\ncut.home_cut = '{typed}'")).unwrap();
        assert_eq!(manifest.policy.cut.home_cut.unwrap().as_str(), code);
    }
}

#[test]
fn env_values_stay_as_typed() {
    for typed in ["8080", "1.10", "true", "-0", "1e3", "0x1F", "1_000", "123456789012345678901234"] {
        assert_eq!(parse(&format!("[env]\r\nA = {typed} # é\r\n")).unwrap().0.env[0].1, typed);
    }
}

#[test]
fn doubtful_values_get_one_warning() {
    for (body, expected) in [
        ("place.home = ['xx']", "unknown jurisdiction XX"),
        ("place.away = ['EU']", "AT, BE, BG"),
        ("cut.home_cut = 'EU'\nplace.home = ['EU']", "literal code EU"),
        ("resources.memory = '2Gi'", "1 GiB"),
    ] {
        let (_, warnings) = parse(body).unwrap();
        assert!(matches!(&warnings[..], [one] if one.line == 3 && one.message.contains(expected)), "{warnings:?}");
    }
    assert!(parse("resources.memory = '1Gi'").unwrap().1.is_empty());
}
