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
fn an_error_names_the_damage_from_pasting() {
    for (body, expected) in [
        ("```", "line 3, column 1: this line is a Markdown fence"),
        ("[env]\r\nA\u{a0}=\u{a0}'b'", "line 4, column 2: this line has a no-break space"),
        ("\u{a0}\u{a0}scale.min = 1\n\u{a0}scale.max = 1", "line 3, column 1: this line has a no-break space"),
        ("scale.min = 1\u{202f}", "line 3, column 14: this line has a no-break space"),
        ("\u{a0}", "line 3, column 1: this line has a no-break space"),
        ("scale.mim = 1 # a\u{a0}b", "unknown key"),
        ("env.A = 'a\u{a0}b", "string"),
    ] {
        let error = parse(body).unwrap_err().to_string();
        assert!(error.contains(expected), "{body:?}: {error}");
    }
    let fenced = Manifest::parse("```toml\napp = 'a'\nsite.path = '.'\n```\n").unwrap_err();
    assert_eq!((fenced.line, fenced.message.as_str()), (1, "this line is a Markdown fence"));
}

#[test]
fn doubtful_values_get_one_warning() {
    for (body, expected) in [
        ("place.home = ['xx']", "unknown jurisdiction XX"),
        ("place.away = ['EU']", "AT, BE, BG"),
        ("cut.home_cut = 'EU'\nplace.home = ['EU']", "literal code EU"),
        ("resources.memory = '2Gi'", "1 GiB"),
        ("scale = { max = 1, target_concurrency = 5 }", "scale.target_concurrency has no effect"),
        ("scale = { max = 1, cooldown = '5s' }", "scale.cooldown has no effect"),
        ("cut.away = 'stale'", "place.away is empty"),
        ("cut.stale_for_max = '1h'\nplace.away = ['CN']", "cut.away is \"stop\""),
        ("place.away = ['CN']\nscale.min = 0", "no instance runs"),
    ] {
        let (_, warnings) = parse(body).unwrap();
        assert!(matches!(&warnings[..], [one] if one.line == 3 && one.message.contains(expected)), "{warnings:?}");
    }
    assert!(parse("resources.memory = '1Gi'").unwrap().1.is_empty());
}

#[test]
fn keys_of_another_kind_of_app_get_a_warning() {
    for body in [
        "site.path = '.'\n[env]\nA = 1",
        "container.image = 'a'\n[state.a]",
        "container = { image = 'a', public = false, http2 = true }",
    ] {
        let (_, warnings) = Manifest::parse_with_warnings(&format!("app = 'a'\n{body}")).unwrap();
        assert!(matches!(&warnings[..], [one] if one.message.contains("has no effect")), "{body}: {warnings:?}");
    }
}

#[test]
fn jobs_are_checked() {
    let job = |schedule: &str, rest: &str| parse(&format!("[[cron]]\nschedule = '{schedule}'\n{rest}"));
    for schedule in ["30 3 * * mon-fri", " */5  * * * * ", "0/15 * * * *", "*/2 * * * * *", "@daily"] {
        assert_eq!(job(schedule, "path = '/a?b=c'\nmethod = 'post'").unwrap().0.policy.cron[0].name, "job-1");
    }
    for schedule in ["", "* * *", "61 * * * *", "*/0 * * * *", "@reboot", "é * * * *"] {
        assert_eq!(job(schedule, "path = '/'").unwrap_err().line, 4, "{schedule}");
    }
    for (rest, expected) in [
        ("", "exactly one"),
        ("command = 'ls'", "only containers"),
        ("path = 'a b'", "invalid path"),
        ("path = '/'\nservice = 'db'", "public service"),
        ("path = '/'\n[[cron]]\nname = 'job-1'\nschedule = '@daily'", "two jobs"),
    ] {
        assert!(job("@daily", rest).unwrap_err().message.contains(expected), "{rest}");
    }
}
